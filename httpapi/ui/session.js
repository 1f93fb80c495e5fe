// Signing in and out. The token is kept in sessionStorage, which belongs to one tab and one origin. A cookie would not
// do, because browsers send it to every port of the host.

import { forget, read, request, state } from './live.js';

const storageKey = 'lookupd-token';
const maxTokenLength = 4096;

state.token = sessionStorage.getItem(storageKey) ?? '';

function setToken(token) {
  if (token) sessionStorage.setItem(storageKey, token);
  else sessionStorage.removeItem(storageKey);
  state.token = token;
  state.revoked = false;
  forget();
}

// signIn keeps the token if the peer accepts it. Its error has words for people.
export async function signIn(token) {
  if (/[^!-~]/.test(token)) {
    throw new Error('A token has only ASCII letters, digits and punctuation, and no spaces. Copy it again.');
  }
  if (token.length > maxTokenLength) throw new Error('This is too long for a token. Copy it again.');
  const response = await request('GET', '/ui/session?sign_in=true', { token });
  const me = await response.json();
  if (!me.signed_in) throw new Error('This token is not accepted.');
  state.me = me;
  setToken(token);
}

// signOut needs no response from the peer, so it also works while the peer is down. The user has no access until
// readSession says otherwise.
export function signOut() {
  state.me = { ...state.me, admin_by: '', may_read: false };
  setToken('');
}

// readSession reads what the user may do. It drops a token that the peer no longer accepts, so that the reads which
// follow it are not refused.
export async function readSession() {
  const me = await read('/ui/session', false);
  if (state.token && !me.signed_in) {
    setToken('');
    state.revoked = true;
  }
  if (me.may_read !== state.me.may_read) forget();
  state.me = me;
}
