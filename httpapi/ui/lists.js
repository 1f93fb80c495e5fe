// Topics and producers: the lists, and one topic or producer in full.

import {
  byID, column, commonPart, copy, el, link, many, more, mostRows, number, operands, producerLink, quote, sentence, shape,
  since, style, tools, until,
} from './dom.js';
import { isAlone, isAt, markOrphans, noQuorum, sessionAt, state, withoutQuorum } from './live.js';
import { button, denied, signInToRead } from './dialogs.js';
import { consumersOf } from './clients.js';

// ---- Parts of topics and producers ----

// settled keeps rows where they were when the list was opened, whatever changes meanwhile.
function settled(route, rows, key) {
  const order = route.order ??= new Map(rows.map((row, i) => [key(row), i]));
  const at = row => order.get(key(row)) ?? order.size;
  return rows.toSorted((a, b) => at(a) - at(b));
}

const section = (id, title, ...content) => el('section', { 'aria-labelledby': id }, el('h2', { id }, title), content);
const zonesOf = producers => [...new Set(producers.map(p => p.topology_zone))].sort();
const httpAddress = p => `${p.broadcast_address.includes(':') ? `[${p.broadcast_address}]` : p.broadcast_address}:${p.http_port}`;

// nsqadmin shows what this page does not: depths and rates.
const inNSQAdmin = path => state.me.nsqadmin_url &&
  el('a', { href: `${state.me.nsqadmin_url.replace(/\/$/, '')}/${path}` }, 'Open in nsqadmin');

// staleNote says that a view shows this peer's own copy of the registry, which no majority has confirmed.
function staleNote() {
  if (!noQuorum()) return null;
  const when = state.known > 0 ? [since(Date.now() - state.known), ' ago'] : 'last';
  return el('p.incomplete.stale', {}, shape('s-warn'),
    `This may be out of date: it is what ${state.status.seen_by} knew `, when, '.');
}

// ---- Topics ----

export const topics = {
  path({ query, rows }) {
    const wanted = { limit: Math.min(rows, mostRows), part: query.get('q') || '', state: query.get('state') || '', without: query.get('without') || '' };
    return `/v1/topics?${new URLSearchParams(wanted)}`;
  },
  draw(route, { topics, next, without }) {
    const all = state.status.counts.topics, zones = zonesOf(state.producers).filter(Boolean);
    const lanes = zones.length > 1 && zones.length < 5 ? zones : [];
    return [
      el('div.title', {}, el('h1', {}, 'Topics'), el('p.actions', {}, button('create-topic', 'Create topic'))),
      staleNote(), denied(),
      without ? el('p.sentence', {}, wouldLose(route.query.get('without'), without), ' ', el('a', { href: '#/topics' }, 'Show all topics.'))
        : tools('topics', route.query, 'Part of the name', 'Topics whose name has',
          [['', 'All', all], ['none', 'No nsqd'], ['lost', 'Lost', state.status.lost_topics], ['one', 'One nsqd'], ['tombstoned', 'Tombstoned']]),
      topics.length > 0 && el('table.list', {},
        el('caption.sr', {}, 'Topics with the nsqds that consumers find'),
        el('thead', {}, el('tr', {}, column('Topic'), column('nsqds'), lanes.map(zone => column(zone, '.wide.lane')), column('Channels', '.wide'))),
        el('tbody', {}, settled(route, topics, t => t.name).map(t => topicRow(t, lanes)))),
      all ? (topics.length > 0 || !without) && more(topics.length, next) : el('p.sentence', {}, 'There is no topic yet. An nsqd creates one with its first message.'),
    ];
  },
};

// wouldLose says what would be if an nsqd, a host or a zone were gone.
const wouldLose = (name, { nsqds, topics }) => `Without ${name}${nsqds > 1 ? ` (${nsqds} nsqds)` : ''}, ${topics
  ? `consumers of ${many(topics, 'topic')} would find no nsqd.` : 'consumers would still find an nsqd for every topic that has one.'}`;
const ifItDied = name => name && el('a.what-if', { href: link('topics', '', new URLSearchParams({ without: name }).toString()) }, 'What if it died?');

function topicRow(t, lanes) {
  const inZone = zone => t.zones.find(z => z.zone === zone)?.producers ?? 0;
  return el('tr', { 'data-key': t.name },
    el('th', { scope: 'row' }, el('a', { href: link('topics', t.name) }, t.name)),
    el('td', {}, t.producers ? number(t.producers) : noProducer(t.absence),
      t.tombstoned > 0 && el('span.faint', {}, `, ${t.tombstoned} tombstoned`)),
    lanes.map(zone => el('td.wide.lane', {}, squares(inZone(zone)))),
    el('td.wide.faint', {}, number(t.channels)));
}

// noProducer warns only of a lost topic.
function noProducer(absence) {
  if (!absence) return el('span.faint', {}, 'none yet');
  const text = `none: ${absence.acknowledged ? 'acknowledged' : absence.state === 'deleted' ? 'deleted on nsqd' : `nsqd ${absence.state}`}`;
  return absence.lost ? el('span.state.warn', {}, shape('s-warn'), text) : el('span.faint', {}, text);
}

function squares(count) {
  const most = 6;
  return count > 0 && el('span.cells', { role: 'img', 'aria-label': many(count, 'nsqd') },
    Array.from({ length: Math.min(count, most) }, () => el('i.cell')), count > most && `+${count - most}`);
}

export const topic = {
  path: ({ item }) => `/v1/topics/${encodeURIComponent(item)}`,
  clients: ({ item }) => ({ topic: item, limit: 20 }),
  draw({ clients }, { name, channels, producers, hidden = [], absence }) {
    producers = producers.filter(p => !hidden.some(h => h.id === p.id && isRepairing(h)));
    const found = producers.filter(p => !p.tombstoned);
    const peer = state.status.peers.find(p => p.name === state.status.seen_by);
    const mayAcknowledge = !noQuorum() && absence?.lost && ['gone', 'drained'].includes(absence.state);
    const getsEmptyList = !noQuorum() && !hidden.some(isRepairing);
    const url = `${location.protocol}//${peer?.http_address || location.host}/lookup?topic=${encodeURIComponent(name)}`;
    return [
      el('p.up', {}, el('a', { href: '#/topics' }, 'Topics')),
      el('div.title', {},
        el('div', {}, el('h1', {}, name),
          el('p.sentence', {}, found.length > 0 && refusalOf(name) || foundOf(found, hidden, absence)), copy(`lookupctl why ${operands(name)}`),
          mayAcknowledge && el('p.note', {}, 'If that is intended: ', copy(`lookupctl topic ack ${operands(name)}`))),
        el('p.actions', {}, inNSQAdmin(`topics/${encodeURIComponent(name)}`),
          button('create-channel', 'Create channel', name), button('delete-topic', 'Delete', name))),
      staleNote(), denied(),
      el('div.split', {},
        section('producers-title', 'nsqds', producers.length ? producersOf(name, producers)
          : getsEmptyList && el('p.faint', {}, 'Consumers get an empty list until an nsqd has a message for the topic.'),
          hidden.filter(p => p.state !== 'tombstoned').map(p => el('p', { 'data-key': p.id },
            shape(p.state === 'drained' || isRepairing(p) ? 's-wait' : 's-warn'),
            ' ', producerLink(p.id), ` is ${isRepairing(p) ? 'being repaired' : p.state}: lookups leave it out.`))),
        section('channels-title', 'Channels',
          el('ul.plain', {}, channels.map(c => el('li', { 'data-key': c }, c, button('delete-channel', 'Delete', name, c, 'quiet')))),
          !channels.length && el('p.faint', {}, 'None yet. The first consumer creates one.'))),
      section('consumers-title', 'Consumers', consumersOf(name, clients)),
      section('lookup-title', noQuorum() ? 'What consumers got last' : 'What consumers get',
        el('div.terminal', {}, copy(`curl ${quote(url)}`, 'button.copy.line'),
          el('pre', { tabindex: 0, 'aria-label': 'Answer' }, answerOf(channels, found)))),
    ];
  },
};

// refusalOf says that consumers of a topic are refused, if they are.
const refusalOf = topic => state.status.refusals?.some(r => r.topics?.includes(topic)) &&
  [shape('s-warn'), 'lookupd keeps refusing consumers of this topic.'];

const isRepairing = p => p.state === 'repairing';

// foundOf says whom consumers of a topic find and, if nobody, why.
function foundOf(found, hidden, absence) {
  const zones = zonesOf(found).filter(Boolean).length, all = found.length + hidden.length;
  if (noQuorum()) {
    const last = found.length ? many(found.length, 'nsqd') : 'no nsqd';
    return `Consumers get ${withoutQuorum()} from this peer. It last knew of ${last} for this topic.`;
  }
  if (found.length) return `Consumers find ${hidden.length ? `${found.length} of ` : ''}${many(all, 'nsqd')}${zones > 1 ? `, in ${zones} zones` : ''}.`;
  if (hidden.some(isRepairing)) return 'Consumers find no nsqd for a moment, while lookupd creates missing channels.';
  if (!absence) return 'No nsqd has registered this topic.';
  const nsqd = absence.connected ? producerLink(absence.nsqd) : absence.nsqd;
  const ago = absence.at > 0 && [' ', since(Date.now() - state.ahead - absence.at), ' ago'];
  const reason = {
    gone: [nsqd, ' left', ago, absence.connected && ' and is back without the topic'],
    deleted: ['the topic was deleted', ago, ' on ', nsqd],
    drained: [nsqd, ' was drained', ago],
  }[absence.state] ?? [nsqd, ` is ${absence.state}`];
  return [absence.lost && shape('s-warn'), 'Consumers find no nsqd: ', reason, '.', absence.acknowledged && ' That is acknowledged.'];
}

// producersOf is the table of a topic's producers, by zone.
function producersOf(topic, producers) {
  const zones = zonesOf(producers), common = commonPart(zones);
  const marks = p => [p.tombstoned && 'tombstoned', mark(p)].filter(Boolean).join(', ');
  const row = (p, i, of) => el('tr', {},
    i === 0 && el('th.zone', { scope: 'rowgroup', rowspan: of.length },
      p.topology_zone ? [el('span.common', {}, common), p.topology_zone.slice(common.length)] : 'no zone'),
    el('th', { scope: 'row' }, el('span.state', {}, p.tombstoned ? shape('s-wait') : el('i.cell'), producerLink(p.id)),
      el('span.sub.plan', {}, marks(p))),
    el('td.wide', {}, marks(p)),
    el('td.num', {}, !p.tombstoned && button('tombstone', 'Tombstone', topic, httpAddress(p), 'quiet')));
  return el('table.list.zoned', {}, el('caption.sr', {}, 'nsqds of the topic, by zone'),
    el('thead.sr', {}, el('tr', {}, column('Zone'), column('nsqd'), column('State', '.wide'), column('Action'))),
    zones.map(zone => el('tbody', { 'data-key': zone }, producers.filter(p => p.topology_zone === zone).sort(byID).map(row))));
}

// answerOf writes what /lookup answers, a producer a line.
function answerOf(channels, producers) {
  const lines = producers.map(({ id, tombstoned, draining, ...info }) => '\n  ' + JSON.stringify(info));
  return `{"channels":${JSON.stringify(channels)},\n "producers":[${lines.join(',')}]}`;
}

// ---- Producers ----

const words = { open: 'open', orphan: 'connection lost', alone: 'connection lost', suspended: 'silent', none: 'none' };
const mark = p => p.drained ? 'drained' : p.draining ? 'draining' : '';
const has = state => p => p.sessions.some(s => s.state === state);
const kinds = [
  ['', 'All', () => true], ['alone', 'Not connected', isAlone], ['orphan', 'Connection lost', has('orphan')],
  ['suspended', 'Silent', has('suspended')], ['draining', 'Draining', mark],
];

// trouble says what is wrong with a producer, null if nothing is.
function trouble(p) {
  if (isAlone(p)) {
    const ends = Math.max(...p.sessions.map(s => s.ends_in_seconds ?? 0));
    return ['not connected', ends > 0 && [', found for ', until(ends * 1000), ' more']];
  }
  const found = state.check.findings.find(f => f.subject === p.id && f.level !== 'ok');
  const labels = {
    producers: `loopback address of ${p.hostname}`, shared: 'address of two nsqds',
    verified: 'waits long for commits', coverage: 'not covered by channel repair',
  };
  if (found) return labels[found.rule] || found.what;
  // As in the check, a firewall is no trouble by default, unless some peers get through.
  const isRequired = state.status.peers.some(peer => peer.repair_channels);
  const isTrouble = n => n.producer === p.id && (isRequired || n.reached_by);
  const misses = peer => ['leader', 'voter'].includes(peer.role) && peer.coverage?.first?.some(isTrouble);
  if (state.status.peers.some(misses)) return labels.coverage; // Only the first few have a finding of their own.
  return p.sessions.every(s => s.state === 'suspended') ? 'silent, not found by consumers' : null;
}

// departed names the nsqds that have just left without a drain. The rule's finding has an impact only if there are any.
export function departed() {
  const note = state.check.findings.find(f => f.rule === 'departed' && f.impact);
  return note && el('p.note.departed', {}, [note.what, note.impact, note.next].map(sentence));
}

export const producers = {
  draw(route) {
    if (state.unseen) return [el('h1', {}, 'nsqds'), el('p.sentence', {}, state.unseen.message), signInToRead()];
    const { peers } = state.status, text = (route.query.get('q') || '').toLowerCase();
    const [, , is] = kinds.find(([key]) => key === route.query.get('state')) || kinds[0];
    const found = state.producers.filter(p => is(p) && [p.id, p.hostname].some(name => name.toLowerCase().includes(text)));
    const worstFirst = found.toSorted((a, b) => isAlone(b) - isAlone(a) || !!trouble(b) - !!trouble(a));
    const rows = settled(route, worstFirst, p => p.id).slice(0, Math.min(route.rows, mostRows));
    return [
      el('div', {}, el('h1', {}, 'nsqds'), staleNote(), departed()),
      tools('producers', route.query, 'Address or host name', 'nsqds whose address or host name has',
        kinds.map(([key, name, is]) => [key, name, state.producers.filter(is).length])),
      rows.length > 0 && el('table.list', {},
        el('caption.sr', {}, 'nsqds with the peers that hold their sessions'),
        el('thead', {}, el('tr', {}, column('nsqd'), column('Host name', '.wide'), column('Zone', '.wide'),
          peers.map(p => column([p.health !== 'ok' && shape('s-warn'), p.name], '.peer')), column('State', '.wide'))),
        el('tbody', {}, rows.map(p => producerRow(p, peers)))),
      state.producers.length ? more(rows.length, found.length > rows.length)
        : el('p.sentence', {}, 'No nsqd is connected. Start nsqd with -lookupd-tcp-address for two or more of the peers.'),
    ];
  },
};

function producerRow(p, peers) {
  const wrong = trouble(p);
  return el('tr', { 'data-key': p.id },
    el('th', { scope: 'row' }, producerLink(p.id), wrong && el('span.sub', {}, isAlone(p) ? 'not connected' : wrong),
      el('span.sub.plan', {}, mark(p))),
    el('td.wide.faint.cut', {}, p.hostname),
    el('td.wide.cut', {}, p.topology_zone || '\u2013'),
    peers.map(peer => el('td.peer', {}, el(`i.cell.${sessionAt(p, peer)}`), el('span.sr', {}, words[sessionAt(p, peer)]))),
    el('td.wide', {}, wrong ? el('span.state.warn', {}, shape('s-warn'), el('span', {}, wrong)) : mark(p)));
}

export const producer = {
  path: ({ item }) => `/v1/producers/${encodeURIComponent(item)}`,
  draw(_, registered) {
    const p = structuredClone(registered);
    markOrphans(p.sessions);
    const open = p.sessions.filter(s => s.state === 'open').length, marked = mark(state.producers.find(q => q.id === p.id) || {});
    const facts = {
      Address: p.broadcast_address, 'TCP port': p.tcp_port, 'HTTP port': p.http_port, 'Host name': p.hostname,
      'Comes from': p.remote_address, Version: p.version, Zone: p.topology_zone, Region: p.topology_region,
      ...Object.fromEntries((p.addresses ?? []).map(a => [`In ${a.network}`, a.address])),
    };
    return [
      el('p.up', {}, el('a', { href: '#/producers' }, 'nsqds')),
      el('div.title', {},
        el('div', {}, el('h1', {}, p.id), el('p.sentence', {},
          trouble(p) ? [shape('s-warn'), 'State: ', trouble(p), '.'] : `It has ${many(p.topics.length, 'topic')}. It is connected to ${many(open, 'peer')}.`,
          { draining: ' It is being drained: move its publishers, unless they use package discovery.', drained: ' It is drained: it reports no messages, and lookups leave it out.' }[marked], ' ', ifItDied(p.id))),
        el('p.actions', {}, inNSQAdmin(`nodes/${encodeURIComponent(httpAddress(p))}`),
          marked ? button('undrain', 'Stop draining', p.id) : button('drain', 'Drain', p.id))),
      staleNote(), denied(),
      el('div.split', {},
        el('div', {},
          section('sessions-title', 'Sessions', el('div.scroll', {}, sessionsOf(p))),
          section('topics-title', el('span', {}, 'Topics ', el('span.faint', {}, number(p.topics.length))),
            el('ul.plain.columns', {}, p.topics.slice(0, mostRows).map(t => el('li', { 'data-key': t }, el('a', { href: link('topics', t) }, t)))),
            p.topics.length > mostRows && el('p.more-rows', {}, `The first ${number(mostRows)}.`))),
        section('facts-title', 'What it says of itself',
          el('dl', {}, Object.entries(facts).map(([name, value]) => [el('dt', {}, name), el('dd', {}, String(value || '\u2013'), /Host|Zone/.test(name) && [' ', ifItDied(value)])])))),
    ];
  },
};

function sessionsOf(p) {
  const { peers } = state.status;
  const row = (name, value) => el('tr', {}, el('th', { scope: 'row' }, el('span', {}, name)), peers.map(peer => {
    const session = p.sessions.find(s => isAt(s, peer));
    return el('td', {}, session ? value(session, peer) : '\u2013');
  }));
  const ends = s => s.ends_in_seconds != null && [', ends in ', until(s.ends_in_seconds * 1000)];
  return style(el('div.map.flat', {}, el('table', {}, el('caption.sr', {}, 'Sessions by peer'),
    el('colgroup', {}, el('col'), peers.map(() => el('col'))),
    el('thead', {}, el('tr', {}, el('td'), peers.map(peer => column(el('b', {}, peer.name))))),
    el('tbody.facts', {},
      row('State', (s, peer) => el('span.state', {}, el(`i.cell.${sessionAt(p, peer)}`), el('span', {}, words[s.state], ends(s)))),
      row('Last ping', s => s.last_ping_seconds == null ? '\u2013' : `${Math.round(s.last_ping_seconds)} s ago`),
      row('Pending', s => s.last_ping_seconds == null ? '\u2013' : number(s.pending || 0))))), { peers: peers.length });
}
