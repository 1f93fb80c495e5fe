// The page: which view the address asks for, the header, and when all is drawn again.

import { $, el, link, shape, since, storage, update } from './dom.js';
import { follow, read, refresh, request, state } from './live.js';
import { readSession, signOut } from './session.js';
import { overview, peers, toggleWithout } from './peers.js';
import { producer, producers, topic, topics } from './lists.js';
import { clients, readClients } from './clients.js';
import { events, togglePause } from './events.js';
import { allowed, ask, askForToken, denied, find, revokedNotice, signInToRead } from './dialogs.js';

// A view draws itself from the state and, if its path says what to read, from that. A view with
// a query for clients also gets those.
const lists = new Map([['', overview], ['topics', topics], ['producers', producers], ['clients', clients], ['peers', peers], ['events', events]]);
const items = new Map([['topics', topic], ['producers', producer]]);
const names = [['', 'Overview'], ['topics', 'Topics'], ['producers', 'nsqds'], ['clients', 'Clients'], ['peers', 'Peers'], ['events', 'Events']];

const preferences = storage('localStorage');

let route; // what is shown, with data
let wanted; // what the address asks for; route until that is read

function parse() {
  const [path, query] = location.hash.replace(/^#\/?/, '').split('?');
  let place = '', item;
  try {
    [place, item] = path.split('/').map(decodeURIComponent);
  } catch { /* no address of this page: the overview */ }
  const view = (item ? items : lists).get(place);
  return { view: view || overview, place: view ? place : '', item: view && item, query: new URLSearchParams(query), rows: 100 };
}

// load reads the state again or, for another view, what only that needs. The view before
// stays until it is there.
async function load(next = route, again = next === route || !state.status) {
  const path = next.view.path?.(next);
  const session = again ? readSession() : Promise.resolve(); // It decides which of the other reads are sent.
  const [access, , answer] = await Promise.allSettled([
    session, again && session.then(refresh), path && session.then(() => read(path)),
  ]);
  if (access.status === 'rejected') state.lost ||= Date.now();
  // A peer neither refuses nor redirects the request for the session.
  if (again) state.isIntercepted = Boolean(access.reason?.isRedirect) || [401, 403].includes(access.reason?.status);
  if (next.view.clients && !(state.lost && next.clients)) next.clients = await readClients(next.view.clients(next));
  if (next !== wanted) return; // the user went on
  if (answer.status === 'fulfilled') [next.data, next.error] = [answer.value, null];
  else if (!next.data || [401, 404].includes(answer.reason.status)) next.error = answer.reason;
  if (answer.reason && !answer.reason.status) state.lost ||= Date.now(); // it is no answer of the peer
  const before = route;
  route = next;
  if (before?.view !== next.view) $('#view').replaceChildren(); // nothing of one view is another's
  draw();
}

// loadAfresh reads everything again, and keeps nothing of what the view has read with the user's previous access.
function loadAfresh() {
  wanted = parse();
  return load(wanted, true);
}

async function go() {
  const before = route;
  wanted = parse();
  await load(wanted);
  const filter = $('[data-filter]');
  if (filter && document.activeElement !== filter) filter.value = route.query.get('q') || '';
  if (before && (before.view !== route.view || before.item !== route.item)) {
    scrollTo(0, 0);
    $('main').focus({ preventScroll: true });
  }
}

function draw() {
  const { status, lost } = state, bad = { degraded: ['\u25b2', 's-warn', 'Degraded'], no_quorum: ['\u25a0', 's-crit', 'No quorum'] }[status?.state];
  const title = route.item || names.find(([place]) => place === route.place)[1];
  document.title = [`${bad ? bad[0] + ' ' : ''}${title}`, status?.cluster_name, 'lookupd'].filter(Boolean).join(' \u00b7 ');
  update($('.top nav'), names.map(([place, name]) => el('a', { href: `#/${place}`, 'aria-current': place === route.place && 'page' }, name)));
  $('.alarm').hidden = !bad || route.view === overview;
  update($('.alarm'), bad && [shape(bad[1]), bad[2]]);
  update($('.brand span'), status?.cluster_name || status?.seen_by);
  update($('#lost'), lost > 0 && gone(lost));
  update($('#revoked'), revokedNotice());
  if (!status) update($('#view'), el('h1', {}, 'lookupd'), !state.isIntercepted && el('p.sentence', {}, 'This peer does not answer.'));
  else if (route.error) update($('#view'), el('h1', {}, title), el('p.sentence', {}, route.error.message), signInToRead() || denied());
  else update($('#view'), route.view.draw(route, route.data));
  update($('#about'), status && `lookupd ${status.version}, cluster ${status.cluster_id.slice(0, 8)}`);
  update($('#me'), sessionButton());
}

function sessionButton() {
  if (state.token) return el('button.quiet', { type: 'button', 'data-do': 'sign-out' }, 'Sign out');
  return !allowed() && el('button.quiet', { type: 'button', 'data-do': 'sign-in' }, 'Sign in');
}

// gone says why the page gets no data. If the peer that serves it does not answer, it offers the others.
function gone(lost) {
  if (state.isIntercepted) {
    return [shape('crit'), el('p', {}, el('b', {}, 'A proxy has turned this page away for ', since(Date.now() - lost)),
      ', so the data below is old. Your session there may have expired: reload the page.')];
  }
  const { peers = [], seen_by: serving = 'This peer' } = state.status || {};
  const others = peers.filter(p => p.name !== serving && p.health === 'ok' && p.http_address);
  const links = others.map((p, i) => [i > 0 && ' or ', el('a', { href: `${location.protocol}//${p.http_address}/ui/${location.hash}` }, p.name)]);
  return [shape('crit'), el('p', {}, el('b', {}, `${serving} has not answered for `, since(Date.now() - lost)),
    '. This page shows what it knew until then.', links.length > 0 && [' Go on with ', links, '.'])];
}

// ---- Input ----

// copyOld copies where browsers have no clipboard: on a page without HTTPS.
function copyOld(text) {
  const focus = document.activeElement, field = el('textarea.sr', { 'aria-hidden': 'true' });
  field.value = text;
  (document.querySelector('dialog[open]') || document.body).append(field);
  field.select();
  const done = document.execCommand('copy');
  field.remove();
  focus?.focus();
  return done;
}

// What buttons do, by data-do. Any other name is a change that ask knows.
const commands = {
  async copy(button) {
    const label = $('span', button), text = button.dataset.of;
    const copied = navigator.clipboard ? await navigator.clipboard.writeText(text).then(() => true, () => copyOld(text)) : copyOld(text);
    label.textContent = copied ? 'Copied' : 'Select it';
    setTimeout(() => { label.textContent = 'Copy'; }, 1500);
  },
  theme() {
    const dark = preferences.theme ? preferences.theme === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches;
    document.documentElement.dataset.theme = preferences.theme = dark ? 'light' : 'dark';
  },
  more() { route.rows += 100; return load(); },
  pause() { togglePause(); draw(); },
  without({ dataset }) { toggleWithout(dataset.of); draw(); },
  find,
  skip() { $('main').focus(); },
  async 'sign-in'() { if (await askForToken()) await loadAfresh(); },
  'sign-out'() { signOut(); return loadAfresh(); },
};

// A link cannot send the token, without which these documents lack details. So the page fetches them itself.
document.addEventListener('click', async e => {
  const anchor = e.target.closest('a[data-json]');
  if (!anchor || !state.token) return;
  e.preventDefault();
  let url = anchor.href;
  try {
    const response = await request('GET', anchor.dataset.json);
    url = URL.createObjectURL(await response.blob());
  } catch { /* The plain link shows what is wrong. */ }
  window.open(url, e.ctrlKey || e.metaKey || e.shiftKey ? '_blank' : '_self', 'noopener');
});
document.addEventListener('click', async ({ target }) => {
  if (target.tagName === 'DIALOG') target.close(); // beside its content
  const button = target.closest('[data-do]');
  if (!button) return;
  const { do: name, of, with: second } = button.dataset;
  if (commands[name]) await commands[name](button);
  else if (await ask(name, of, second)) await load();
});
document.addEventListener('keydown', e => {
  if (e.key !== '/' || e.target.matches('input') || $('dialog[open]')) return;
  e.preventDefault();
  find();
});
// The address follows the filter, so that it can be shared.
document.addEventListener('input', ({ target }) => {
  if (!target.dataset.filter) return;
  const query = new URLSearchParams(route.query);
  if (target.value) query.set('q', target.value);
  else query.delete('q');
  history.replaceState(null, '', link(route.place, '', query.toString()));
  go();
});
addEventListener('hashchange', go);

if (preferences.theme) document.documentElement.dataset.theme = preferences.theme;
await go().finally(() => follow(load, () => $('.feed') && draw()));
