// What happened: the list on the overview, and the view of all events.

import { $, el, link, many, number, shape, shortAddress, tools } from './dom.js';
import { needsToken, state } from './live.js';
import { signInToRead } from './dialogs.js';

const name = text => el('b', {}, text);
const topic = e => el('a', { href: link('topics', e.topic) }, name(e.topic));
const nsqd = e => !e.nsqd ? name(many(e.count, 'nsqd')) : el('a', { href: link('producers', e.nsqd) }, name(shortAddress(e.nsqd)));
const recreated = e => e.recreated_index ? ' (created again later)' : '';
const sentences = {
  topic_created: e => ['topic ', topic(e), ' created'],
  topic_deleted: e => ['topic ', name(e.topic), ' deleted', recreated(e)],
  topic_acknowledged: e => ['loss of ', topic(e), ' acknowledged'],
  topic_withdrawn: e => [topic(e), ' deleted on its last nsqd'],
  channel_created: e => [topic(e), ' has a new channel ', name(e.channel)],
  channel_deleted: e => [topic(e), ' lost its channel ', name(e.channel), recreated(e)],
  channels_repaired: e => ['lookupd gave ', e.nsqd ? nsqd(e) : 'an nsqd', ' the channels of ', topic(e)],
  producer_added: e => [nsqd(e), ' registered ', topic(e)],
  producer_removed: e => [nsqd(e), ' no longer has ', topic(e)],
  tombstoned: e => [nsqd(e), ' tombstoned in ', topic(e)],
  tombstone_ended: e => [nsqd(e), ' is back in ', topic(e)],
  nsqd_added: e => [nsqd(e), ' connected'],
  nsqd_removed: e => [e.nsqd ? name(shortAddress(e.nsqd)) : nsqd(e), ' left'],
  nsqd_draining: e => [nsqd(e), ' is being drained'],
  nsqd_drained: e => [nsqd(e), ' is drained'],
  nsqd_addressed: e => [e.nsqd === '*' ? name('nsqds') : nsqd(e), ' got another address in a network'],
  nsqd_undrained: e => e.by ? [nsqd(e), ' is in use again'] : ['drain of ', nsqd(e), ' ended'],
  peer_down: e => [shape('s-warn'), name(e.peer), ' is down'],
  peer_stuck: e => [shape('s-warn'), name(e.peer), ' is stuck'],
  peer_up: e => [shape('s-ok'), name(e.peer), ' is up'],
  leader: e => [name(e.peer), ' leads now'],
  leader_elected: e => [name(e.member), ' became the leader'],
  leadership_transferred: e => ['leadership transferred to ', name(e.member)],
  peer_joined: e => ['peer ', name(e.member), ' joined'],
  peer_removed: e => ['peer ', name(e.member), ' removed'],
  snapshot_restored: () => 'snapshot restored',
  cluster_recovered: e => ['cluster started from the recovered data of ', name(e.member)],
  reset: () => 'Some events are missing here',
};
const ofNewerRelease = e => [e.kind.replaceAll('_', ' '), ' ', name(e.nsqd || e.topic || '')];

const of = kinds => e => kinds.test(e.kind);
const groups = [
  ['', 'All', () => true], ['people', 'By people', e => e.by], ['topics', 'Topics and channels', of(/^(topic|channels?)_/)],
  ['registrations', 'Registrations', of(/^producer_/)], ['tombstones', 'Tombstones', of(/^tombstone/)],
  ['cluster', 'nsqds and peers', of(/^(nsqd_|peer_|leader|cluster_|snapshot_)/)],
];

// time is the hour, and the day if it was another one.
function time(at) {
  const when = new Date(at), hour = when.toTimeString().slice(0, 8);
  return Date.now() - at < 12 * 3600 * 1000 ? hour : `${when.toLocaleDateString('en', { month: 'short', day: 'numeric' })}, ${hour.slice(0, 5)}`;
}

let paused = false, held = [];
export const togglePause = () => { paused = !paused; };
export const pauseButton = () => el('button.quiet', { type: 'button', 'data-do': 'pause', 'aria-pressed': String(paused) }, paused ? 'Go on' : 'Pause');

let used = 0; // when the pointer or the keyboard was last
for (const kind of ['pointermove', 'keydown']) addEventListener(kind, () => { used = Date.now(); });

// together makes one event of neighbours that tell of one nsqd's topics.
function together(events) {
  const all = [];
  for (const e of events) {
    const last = all.at(-1);
    if (last?.kind === e.kind && last.nsqd === e.nsqd && /^producer_/.test(e.kind)) all[all.length - 1] = { ...last, count: (last.count ?? 1) + 1 };
    else all.push(e);
  }
  return all;
}

// feed lists the latest events. Nothing moves while it is paused, or for some seconds under a
// pointer or focus that is in use: one that rests there must not hide what happens.
export function feed(most, long, is = () => true) {
  if (!paused && !(Date.now() - used < 10000 && $('.feed:hover, .feed:focus-within'))) held = state.events;
  if (needsToken()) held = state.events; // A pause must not keep events on the page after a sign-out.
  const events = together(held.filter(is)).slice(0, most);
  return el(`ol.feed${long ? '.long' : ''}`, {}, events.map(e => el(`li${Date.now() - e.at < 1600 ? '.new' : ''}`, { 'data-key': e.key },
    el('time', {}, e.at ? time(e.at) : 'earlier'),
    long && el('small', {}, e.index ? `#${number(e.index)}` : ''),
    el('span', {}, (sentences[e.kind] || ofNewerRelease)(e), e.count > 1 && (e.nsqd || e.topic) && (e.topic ? ` and ${number(e.count - 1)} more` : ` (${number(e.count)} times)`), e.by && ` by ${e.by}`, long && e.index && e.peer && el('small', {}, `via ${e.peer}`)))),
  state.historyError ? el('li.none', {}, state.historyError.status === 401 ? 'Events need a token.' : 'Earlier events could not be read.')
    : !events.length && el('li.none', {}, long ? 'No such change is recorded.' : 'Nothing has changed yet.'));
}

export const events = {
  draw({ query }) {
    const [, , is] = groups.find(([key]) => key === query.get('state')) || groups[0], text = query.get('q');
    return [
      el('div.title', {}, el('h1', {}, 'Events'), el('p.actions', {}, pauseButton())),
      signInToRead(),
      tools('events', query, 'Topic or nsqd', 'Events of a topic or an nsqd', groups.map(([key, name]) => [key, name])),
      feed(200, true, e => is(e) && (!text || [e.topic, e.nsqd, e.peer, e.member, e.by].some(name => name?.includes(text)))),
      el('p.note', {}, 'These are the latest 200 at most. ', state.reach > 0 && `The filters search back to ${time(state.reach)}; changes by people are kept longer. `,
        el('code', {}, 'lookupctl events'), ' shows more.'),
    ];
  },
};
