// Signing in and out.

let remark = ''; // about the sign-in; shown above the first page

// signIn exchanges a session or a link's code for the cookie. Without either, it uses the browser's cookie.
async function signIn(session) {
  if (session) {
    await post('/console/session', session);
    setUnfinishedSignOut(null); // its cookie has been replaced
    outdated(() => true); // they may have been read with another session
  }
  const [who] = await Promise.all([request('/v1/auth/whoami'), readStatus()]);
  me = who;
}

// signedOut removes what the page knows of the cluster, and shows the sign-in form.
function signedOut(why, kind = 'red') {
  outdated(() => true); // the next user must not get the responses that are still in flight
  asked.clear();
  stream?.abort();
  me = null; status = null; lastEvent = ''; remark = ''; answers.clear(); drawing++;
  closeSearch();
  document.body.classList.remove('busy', 'old');
  $('nav').replaceChildren(); $('#fresh').replaceChildren(); $('#old').hidden = true;
  $('main').replaceChildren(title('Sign in to see this cluster'), why ? banner(kind, why) : '', h('div', { id: 'providers' }), lead('Type this where you use the command line; it opens this page with a session that can only read:'), h('p', { class: 'after' }, command('chancery console')),
    section('Or with a token', h('form', { id: 'token' }, h('input', { type: 'password', name: 'token', 'aria-label': 'Token', placeholder: 'chy_...', autocomplete: 'off', required: true }), ' ', h('button', { class: 'go' }, 'Sign in')), h('p', { class: 'soft after' }, 'It is traded for a session of at most eight hours, and not kept.')));
  document.title = 'Sign in · Chancery';
  offerProviders($('#providers'));
}

// withToken opens a session with a token. The token itself is not stored, and a sign-out does not revoke it.
async function withToken(text) {
  const token = text.replace(/^[\s"'`‘-‟«»\u200b]+|[\s"'`‘-‟«»\u200b]+$/g, ''); // as copied from a chat or a document
  if (!/^[!-~]+$/.test(token)) throw new InvalidInput('This is not a token, because it has spaces or special characters. Copy it again from its file.');
  await afterSignOut(async () => {
    const made = await post('/v1/auth/session', {}, { Authorization: 'Bearer ' + token });
    await signIn({ token: made.token, index: made.position.index });
  });
}

// withLink falls back to the browser's own session, because people open a link twice.
async function withLink(code) {
  try {
    await signIn({ code });
  } catch (e) {
    if (e.code !== 'login_failed' || unfinishedSignOut()) throw e;
    await signIn().catch(() => { throw e; });
    remark = `${capital(e.message)}. You are still signed in as ${me.principal}.`;
  }
}

async function withProviderResponse(response) {
  await finishSSO(response);
  setUnfinishedSignOut(null); // its cookie has been replaced
  await signIn();
}

async function begin() {
  const code = /^#([A-Z2-7]{20,})$/.exec(location.hash)?.[1];
  if (code) history.replaceState(null, '', location.pathname); // it is worth nothing now, and must not look as if it were
  const returned = takeProviderResponse();
  if (!code && !returned && unfinishedSignOut()) {
    await finishSignOut();
    return;
  }
  try {
    if (returned) await afterSignOut(() => withProviderResponse(returned));
    else if (code) await afterSignOut(() => withLink(code));
    else await signIn();
  } catch (e) {
    const hasNoSession = e.status === 401 && !code && !returned;
    signedOut(!hasNoSession && [failureText(e), e instanceof Unanswered && ' Load this page again when it does.']);
    return;
  }
  await start();
}

async function start() {
  age();
  await show();
}

// Only the node can remove the cookie. Until it has, the browser stores the session's ID and expiry, so
// that no reload and no other tab signs in with that cookie.
let signOutInMemory = null; // for a browser without local storage

function unfinishedSignOut() {
  try { return JSON.parse(localStorage.signOut || 'null') || signOutInMemory; } catch { return signOutInMemory; }
}

function setUnfinishedSignOut(session) {
  signOutInMemory = null;
  try {
    if (session) localStorage.signOut = JSON.stringify(session); else localStorage.removeItem('signOut');
  } catch {
    signOutInMemory = session;
  }
}

async function signOut() {
  setUnfinishedSignOut({ id: me.token_id, expires: me.expires_at });
  signedOut('Ending your session…', 'idle');
  await finishSignOut();
}

let signOutRequest = null, signOutRetry = 0;

const retrySignOut = () => { signOutRetry = setTimeout(finishSignOut, 3e3); };

// afterSignOut tries an unfinished sign-out once more, and then signs in. It pauses the retries meanwhile,
// because one could end the new session.
async function afterSignOut(signInAnew) {
  await finishSignOut();
  clearTimeout(signOutRetry);
  try { await signInAnew(); } finally { retrySignOut(); }
}

// finishSignOut ends the session of an unfinished sign-out, if there is one. It sends one request at a time.
function finishSignOut() {
  const session = unfinishedSignOut();
  if (session) signOutRequest ||= endSession(session).finally(() => { signOutRequest = null; });
  return signOutRequest;
}

async function endSession({ id, expires }) {
  const revoke = ['To end it from the command line: ', command('chancery token revoke ' + quoted(id))];
  clearTimeout(signOutRetry);
  try {
    const response = await post('/console/session', {});
    setUnfinishedSignOut(null);
    if (response.ended || Date.parse(expires) < now()) reportSignOut('ok', 'You have signed out, and the session has ended.');
    else reportSignOut('amber', ['This browser no longer has your session, but it may still be valid. ', revoke]);
  } catch (e) {
    reportSignOut('red', [b('Your session has not ended yet. '), capital(failureText(e)).replace(/\.?$/, '. '), 'This page retries, also when you next open it. ', revoke]);
    retrySignOut();
  }
}

// reportSignOut retains the form, in which the next user may be typing.
function reportSignOut(kind, text) {
  const shownBanner = $('#token') && $('main .alert');
  if (shownBanner) patch(shownBanner, banner(kind, text)); else signedOut(text, kind);
}

// The tab in which the user has signed out reports the result.
addEventListener('storage', e => {
  const isSignedIn = Boolean(me), isSigningOut = Boolean(e.newValue);
  if (e.key === 'signOut' && isSignedIn === isSigningOut) signedOut();
});
