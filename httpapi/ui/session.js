// Signing in and out. The token is kept in sessionStorage, which belongs to one tab and one origin. A cookie would not
// do, because browsers send it to every port of the host.

import { storage } from './dom.js';
import { forget, read, request, state } from './live.js';

const saved = storage('sessionStorage'), storageKey = 'lookupd-token';
const maxTokenLength = 4096;

state.token = saved[storageKey] ?? '';

function setToken(token) {
  if (token) saved[storageKey] = token;
  else delete saved[storageKey];
  state.token = token;
  state.revoked = false;
  forget();
}

// withEitherHeader returns the session that get reads. A peer of 0.6.0, which sends no may_write, finds a token only in
// the header Authorization. Once one has responded, as behind a load balancer during an upgrade, the page sets that too.
async function withEitherHeader(token, get) {
  const hadAuthorization = state.sendsAuthorization, me = await get();
  if (!token || hadAuthorization || 'may_write' in me) return me;
  state.sendsAuthorization = true;
  return get();
}

// signIn keeps the token if the peer accepts it. Its error has words for people.
export async function signIn(token) {
  if (/[^!-~]/.test(token)) {
    throw new Error('A token has only ASCII letters, digits and punctuation, and no spaces. Copy it again.');
  }
  if (token.length > maxTokenLength) throw new Error('This is too long for a token. Copy it again.');
  const me = await withEitherHeader(token, async () => (await request('GET', '/ui/session?sign_in=true', { token })).json());
  if (!me.signed_in) throw new Error('This token is not accepted.');
  state.me = me;
  setToken(token);
}

// signOut needs no response from the peer, so it also works while the peer is down. The user has no access until
// readSession says otherwise.
export function signOut() {
  state.me = { ...state.me, admin_by: '', may_read: false, may_write: false, signed_in: false };
  setToken('');
}

// readSession reads what the user may do. It drops a token that the peer no longer accepts, so that the reads which
// follow it are not refused.
export async function readSession() {
  const me = await withEitherHeader(state.token, () => read('/ui/session', false));
  if (state.token && !me.signed_in) {
    setToken('');
    state.revoked = true;
  }
  if (me.may_read !== state.me.may_read) forget();
  state.me = me;
}
