// One stream of events for all tabs of a browser: browsers open few connections to a
// host. It is closed while no tab is visible, and then goes on from where it was.

const latest = 200; // events for tabs that open later
const before = 300; // entries of the log from before the first tab opened

const tabs = new Map(); // port -> whether it is visible
const recent = []; // the newest first
let stream, began, last, opened;

onconnect = ({ ports: [tab] }) => {
  tab.onmessage = ({ data: { visible, index, restart } }) => {
    if (restart) {
      stream?.close();
      stream = began = last = null;
      recent.length = 0;
    }
    began ??= index;
    last ??= Math.max(0, index - before);
    tabs.set(tab, visible);
    follow();
  };
  tab.postMessage(recent);
};

function follow() {
  if (![...tabs.values()].includes(true)) {
    stream?.close();
    stream = null;
  } else if (!stream) {
    stream = new EventSource(`../v1/events?consistency=stale&since=${last}`);
    stream.onopen = () => { opened = Date.now(); };
    stream.onmessage = ({ data }) => take(JSON.parse(data));
    // Some are missing, which matters only after others.
    stream.addEventListener('reset', ({ data }) => {
      const { index } = JSON.parse(data);
      if (index < last) [began, recent.length] = [index, 0]; // it is another cluster's
      take({ index, changes: recent.length ? [{ kind: 'reset' }] : [] });
    });
    stream.onerror = () => {
      if (stream?.readyState !== EventSource.CLOSED) return; // the browser tries again
      stream = null;
      setTimeout(follow, 5000);
    };
  }
}

function take({ index, changes }) {
  last = index;
  // The stream does not tell when an entry was written. What comes as it opens is from before.
  const events = changes.map((change, i) => ({ ...change, index, key: `${index}.${i}`, at: index > began && Date.now() - opened > 2000 ? Date.now() : 0 })).reverse();
  if (!events.length) return;
  recent.unshift(...events);
  recent.length = Math.min(recent.length, latest);
  for (const tab of tabs.keys()) tab.postMessage(events);
}
