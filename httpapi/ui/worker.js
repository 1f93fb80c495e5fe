// Tabs share their stream of events, because browsers open few connections to a host. Only tabs with the same token
// do, so that no tab sees more than its own token allows.
//
// A tab sends { token, headers, visible, index } after each successful read of the state, and when it is hidden. It
// sends { leave: true } when its access changes. The worker never reconnects by itself: it waits for the next message
// of a visible tab, whose token the peer has then just accepted.

const latest = 200; // events for tabs that open later
const before = 300; // entries of the log from before the first tab opened

// A Feed is the stream for one token. It is closed while none of its tabs is visible, and then resumes where it was.
class Feed {
  tabs = new Map(); // port -> whether it is visible
  recent = []; // the newest first
  stream = null; // the AbortController of the open request
  opened = 0;
  headers = {}; // those that carry the token

  constructor(token, index) {
    this.token = token;
    this.began = index;
    this.last = Math.max(0, index - before);
  }

  update(tab, visible, headers) {
    this.headers = headers;
    if (!this.tabs.has(tab)) tab.postMessage(this.recent);
    this.tabs.set(tab, visible);
    if (visible) this.open();
    else this.closeIfUnwatched();
  }

  remove(tab) {
    this.tabs.delete(tab);
    this.closeIfUnwatched();
  }

  closeIfUnwatched() {
    if ([...this.tabs.values()].includes(true)) return;
    this.stream?.abort();
    this.stream = null;
  }

  async open() {
    if (this.stream) return;
    const stream = new AbortController();
    this.stream = stream;
    try {
      await this.read(stream.signal);
    } catch { /* The tabs notice by themselves if the peer is gone. */ }
    stream.abort();
    if (this.stream === stream) this.stream = null;
  }

  // read uses fetch, because EventSource cannot send a header.
  async read(signal) {
    const headers = { ...this.headers, Accept: 'text/event-stream' };
    const url = `../v1/events?consistency=stale&since=${this.last}`;
    const response = await fetch(url, { headers, signal, cache: 'no-store', redirect: 'error' });
    if (!response.ok) return;
    this.opened = Date.now();
    for await (const { event, data } of serverSentEvents(response.body)) {
      if (signal.aborted) return;
      if (event === 'reset') this.reset(JSON.parse(data));
      else this.take(JSON.parse(data));
    }
  }

  // reset notes that some events are missing, which matters only after others.
  reset({ index }) {
    if (index < this.last) { // The earlier events are another cluster's.
      this.began = index;
      this.recent = [];
    }
    this.take({ index, changes: this.recent.length ? [{ kind: 'reset' }] : [] });
  }

  take({ index, changes }) {
    this.last = index;
    // The stream does not tell when an entry was written. What comes as it opens is from before.
    const isLive = index > this.began && Date.now() - this.opened > 2000;
    const at = isLive ? Date.now() : 0;
    const events = changes.map((change, i) => ({ ...change, index, key: `${index}.${i}`, at })).reverse();
    if (!events.length) return;
    this.recent = [...events, ...this.recent].slice(0, latest);
    for (const tab of this.tabs.keys()) tab.postMessage(events);
  }
}

// serverSentEvents yields the fields of each complete message, in the form in which lookupd writes them.
async function* serverSentEvents(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let incomplete = '';
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    const messages = (incomplete + value).split('\n\n');
    incomplete = messages.pop();
    for (const message of messages) {
      const fields = Object.fromEntries(message.split('\n').map(line => line.split(/: (.*)/s, 2)));
      if (fields.data) yield fields;
    }
  }
}

const feeds = new Map(); // token -> Feed. The token of tabs that have not signed in is empty.

onconnect = ({ ports: [tab] }) => {
  tab.onmessage = ({ data: { leave, token, headers, visible, index } }) => {
    if (leave) {
      for (const feed of feeds.values()) {
        feed.remove(tab);
        if (!feed.tabs.size) feeds.delete(feed.token);
      }
      return;
    }
    if (!feeds.has(token)) feeds.set(token, new Feed(token, index));
    feeds.get(token).update(tab, visible, headers);
  };
};
