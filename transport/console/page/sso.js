// Single sign-on. The node talks to the provider; the page only carries the code, and sees no token.

const loginFailed = message => new Refused(401, { code: 'login_failed', message });

let ambiguous = null; // { provider, principals } after a login that matched several principals

// offerProviders fills place with a button for each provider, or for each principal that the person can choose.
async function offerProviders(place) {
  const button = (provider, principal) => h('p', { class: 'after' }, h('button', { class: 'go', type: 'button', 'data-do': 'sso', 'data-provider': provider, 'data-principal': principal },
    principal ? 'Continue as ' + principal : 'Sign in with ' + provider));
  if (ambiguous) place.append(...ambiguous.principals.map(name => button(ambiguous.provider, name)));
  ambiguous = null;
  const list = await request('/v1/login/providers').catch(() => null); // the other ways to sign in remain
  place.append(...(list?.items || []).map(p => button(p.name)));
}

async function startSSO(provider, principal) {
  try {
    const { url, ...login } = await post('/console/sso/start', { provider });
    // The provider returns to that address, and another origin cannot read this one's sessionStorage.
    if (new URL(login.redirect_uri).origin !== location.origin) throw loginFailed('Single sign-on works only at ' + login.redirect_uri);
    sessionStorage.sso = JSON.stringify({ ...login, provider, principal, page: location.hash });
    location.assign(url);
  } catch (e) {
    signedOut(e instanceof DOMException ? 'Single sign-on needs session storage, which this browser blocks.' : failureText(e));
  }
}

// takeProviderResponse returns the parameters of the provider's redirect, or null, and removes them from the address.
function takeProviderResponse() {
  const response = new URLSearchParams(location.search);
  if (!['code', 'state', 'error'].some(name => response.has(name))) return null;
  history.replaceState(null, '', location.pathname);
  return response;
}

async function finishSSO(response) {
  const login = JSON.parse(sessionStorage.sso || 'null');
  // Anyone can link here with any parameters, so nothing in them is shown or sent before the state matches.
  if (!login || response.get('state') !== login.state) throw loginFailed('This sign-in was not started in this tab. Sign in again.');
  sessionStorage.removeItem('sso');
  if (response.has('iss') && response.get('iss') !== login.issuer) throw loginFailed('The response is from another identity provider than ' + login.provider + '.');
  if (response.has('error')) throw loginFailed(login.provider + ' refused the sign-in: ' + (response.get('error_description') || response.get('error')));
  if (login.page.startsWith('#/')) history.replaceState(null, '', login.page);
  try {
    await post('/console/sso', { provider: login.provider, code: response.get('code') || '', nonce: login.nonce, verifier: login.verifier, principal: login.principal });
  } catch (e) {
    if (e.principals) ambiguous = { provider: login.provider, principals: e.principals }; // the code is spent, so the choice starts a new login
    throw e;
  }
}
