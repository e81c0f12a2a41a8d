// The frame around every page: addresses, search, keys, and who is signed in.

let me = null; // who the node takes this browser for
const $ = selector => document.querySelector(selector);
const pages = { overview: overviewPage, map: mapPage, keys: keysPage, issuers: issuersPage, certificates: certificatesPage, consumers: consumersPage, principals: principalsPage,
  renewals: renewalsPage, revocations: revocationsPage, approvals: approvalsPage, log: logPage, denials: denialsPage, nodes: nodesPage, search: searchPage };
const menu = [['overview', 'Overview', 'o'], ['map', 'Trust map', 'm'], ['keys', 'Keys', 'k'], ['issuers', 'Issuers', 'i'], ['certificates', 'Certificates', 'c'], ['renewals', 'Renewals', 'e'], ['consumers', 'Consumers', 'v'],
  ['principals', 'Principals', 'p'], ['revocations', 'Revocations', 'r'], ['approvals', 'Approvals', 'a'], ['log', 'Log', 'l'], ['denials', 'Denials', 'x'], ['nodes', 'Nodes', 'n']];

// counts stand beside the names of pages, where there is something to say.
function counts(s) {
  const open = new Set([...s.open_fences.map(f => f.key || f.index), ...doubts().map(p => p.subject)]).size, late = answers.get('reports/certificates')?.value?.late;
  return { revocations: open ? open + ' open' : '', certificates: late ? number(late) + ' late' : '', nodes: s.nodes.filter(signs).length + '/' + s.nodes.length };
}

// readableCounts counts the keys and proposals that the caller can read. Status counts those of all teams.
async function readableCounts(s) {
  const count = async path => {
    const l = await may(path).catch(() => null); // a missing count must not hide the page
    return l?.items.length ? number(l.items.length) + (l.next ? '+' : '') : '';
  };
  const [keys, approvals] = await Promise.all([s.warnings?.length ? count('keys?limit=1000') : number(s.keys.total), s.open_proposals ? count('proposals') : '']);
  return { keys, approvals };
}

function drawFrame(page, readable) {
  const n = status ? { ...counts(status), ...readable } : {};
  const pageName = menu.find(([to]) => to === page)?.[1];
  const opener = h('button', { class: 'plain opener', type: 'button', 'data-do': 'menu', 'aria-expanded': String(menuIsOpen()) }, b(pageName), 'Menu');
  patchAll($('nav'), [opener, ...menu.map(([to, name, key]) => h('a', { href: '#/' + to, title: 'g ' + key, 'aria-current': to === page ? 'page' : null }, name, n[to] && soft(n[to]))),
    h('p', {}, 'Signed in as ', principalLink(me.principal), me.person && [' (', me.person, ')'], '. The console is read-only.'), h('p', {}, me.token_id && h('button', { class: 'plain', type: 'button', 'data-do': 'out' }, 'Sign out')), h('p', {}, h('button', { class: 'plain', type: 'button', 'data-do': 'help' }, 'Keyboard: ', h('kbd', {}, '?')))]);
  if (status) patchAll($('#fresh'), [b(status.cluster), h('span', { class: 'wide' }, ', status from ', status.answered_by, ' at ', fixed(status.as_of, clock(status.as_of) + ' UTC'))]);
}

// On a narrow screen, the menu is one row until it is opened.
const menuIsOpen = () => $('nav .opener')?.getAttribute('aria-expanded') === 'true';
const openMenu = open => $('nav .opener')?.setAttribute('aria-expanded', String(open));

// patch brings a part of the page up to date and keeps what is in it: focus, selection, text
// that is being typed. Whatever a click does is found by attributes, see below.
function patch(old, fresh) {
  if (old.nodeName !== fresh.nodeName) { old.replaceWith(fresh); return; }
  if (old.nodeType === Node.TEXT_NODE) { if (old.data !== fresh.data) old.data = fresh.data; return; }
  for (const { name } of [...old.attributes]) if (!fresh.hasAttribute(name) && name !== 'style' && name !== 'open') old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (name !== 'style' && old.getAttribute(name) !== value) old.setAttribute(name, value);
  if (old.style.cssText !== fresh.style.cssText) old.style.cssText = fresh.style.cssText;
  const { value } = fresh; // a select loses it when its options move
  patchAll(old, [...fresh.childNodes]);
  if (old.dataset.filter && old !== document.activeElement) old.value = value;
}

function patchAll(parent, children) {
  const old = [...parent.childNodes];
  children.flat(9).filter(c => c != null && c !== false && c !== '').forEach((c, i) => {
    const node = c instanceof Node ? c : document.createTextNode(c);
    if (old[i]) patch(old[i], node); else parent.append(node);
    old[i] &&= null;
  });
  for (const left of old) left?.remove();
}

// show draws the page of the address. still: the same one, as it is now, which waits until
// the last drawing is done.
let drawing = 0, underWay = 0, again = false;
async function show(still) {
  if (!me) return;
  if (still && underWay) { again = true; return; }
  const turn = underWay = ++drawing;
  try { await draw(turn, still); } finally {
    if (turn === underWay) {
      underWay = 0;
      if (again) soon();
      again = false;
    }
  }
}

async function draw(turn, still) {
  const [path, query] = (location.hash.replace(/^#\/?/, '') || 'overview').split('?'), [name, ...more] = path.split('/'), page = pages[name] ? name : 'overview', q = new URLSearchParams(query), before = shown;
  let id = more.join('/'), content;
  shown = new Set();
  if (!still) { unfinished = ''; document.body.classList.add('busy'); }
  try {
    id = more.map(decodeURIComponent).join('/');
    content = await pages[page](id, q);
  } catch (e) {
    if (e.status === 401) { signedOut(ended); return; }
    if (still) { shown = before; failingSince ||= now(); age(); return; } // the page stays, and says how old it is
    if (!(e instanceof Refused)) console.error(e);
    content = [title('This page could not be read'), lead(e instanceof Refused ? e.message : 'The node does not answer.', ' It is tried again by itself.')];
    setTimeout(soon, 2000);
  }
  const readable = status && await readableCounts(status);
  if (turn !== drawing) return;
  failingSince = 0;
  document.body.classList.remove('busy');
  drawFrame(page, readable);
  patchAll($('main'), content);
  performance.mark('shown');
  document.title = ($('main h1')?.textContent || 'Chancery') + ' · Chancery';
  if (!still) (id && page !== 'keys' && document.getElementById(id) || $('main')).scrollIntoView({ block: id && document.getElementById(id) ? 'start' : 'end', inline: 'nearest' });
  if (!still && !(id && document.getElementById(id))) scrollTo(0, 0);
}

// ---- signing in

async function signIn(session) {
  if (session) await post('/console/session', session);
  const [who] = await Promise.all([request('/v1/auth/whoami'), readStatus()]);
  me = who;
}

function signedOut(why) {
  outdated(() => true); // the next user must not get the responses that are still in flight
  asked.clear();
  me = null; status = null; lastEvent = ''; answers.clear(); drawing++;
  closeSearch();
  document.body.classList.remove('busy', 'old');
  $('nav').replaceChildren(); $('#fresh').replaceChildren(); $('#old').hidden = true;
  $('main').replaceChildren(title('Sign in to see this cluster'), why ? h('p', { class: 'alert' }, mark('red'), h('span', {}, why)) : '', h('div', { id: 'providers' }), lead('Type this where you use the command line; it opens this page with a session that can only read:'), h('p', { class: 'after' }, command('chancery console')),
    section('Or with a token', h('form', { id: 'token' }, h('input', { type: 'password', name: 'token', 'aria-label': 'Token', placeholder: 'chy_...', autocomplete: 'off', required: true }), ' ', h('button', { class: 'go' }, 'Sign in')), h('p', { class: 'soft after' }, 'It is traded for a session of at most eight hours, and not kept.')));
  document.title = 'Sign in · Chancery';
  offerProviders($('#providers'));
}

async function withToken(token) {
  const authorized = { Authorization: 'Bearer ' + token.trim() }, made = await post('/v1/auth/session', {}, authorized);
  await signIn({ token: made.token, index: made.position.index });
}

async function begin() {
  const code = /^#([A-Z2-7]{20,})$/.exec(location.hash)?.[1];
  let why;
  if (code) history.replaceState(null, '', location.pathname); // it is worth nothing now, and must not look as if it were
  const returned = takeProviderResponse();
  try {
    if (returned) await finishSSO(returned);
    await signIn(code && { code });
  } catch (e) {
    if (!(e instanceof Refused)) why = 'The node does not answer. Load this page again when it does.';
    else if (code || returned || e.status !== 401) why = e.message;
    signedOut(why);
    return;
  }
  await start();
}

async function start() {
  age();
  await show();
}

// ---- what people do

function theme() {
  const root = document.documentElement, dark = root.dataset.theme ? root.dataset.theme === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches;
  root.dataset.theme = dark ? 'light' : 'dark';
  try { localStorage.theme = root.dataset.theme; } catch { /* a private window */ }
}

async function copy(button) {
  try { await navigator.clipboard.writeText(button.textContent); } catch { getSelection().selectAllChildren(button); return; }
  button.classList.add('done');
  setTimeout(() => button.classList.remove('done'), 1500);
}

async function signOut() {
  const id = me.token_id;
  try { await post('/console/session', {}); } catch { /* the node has gone: the cookie ends by itself */ }
  signedOut('You have signed out here. To end the session everywhere: chancery token revoke ' + id);
}

document.addEventListener('click', e => {
  const button = e.target.closest('button'), time = e.target.closest('time');
  if (button?.classList.contains('cmd')) copy(button);
  else if (button?.dataset.do === 'out') signOut();
  else if (button?.dataset.do === 'sso') startSSO(button.dataset.provider, button.dataset.principal);
  else if (button?.dataset.do === 'help') $('dialog').showModal();
  else if (button?.dataset.do === 'menu') openMenu(!menuIsOpen());
  else if (button?.dataset.do === 'theme') theme();
  else if (button?.dataset.do === 'close') $('dialog').close();
  else if (time && !time.closest('a') && !time.hasAttribute('data-fixed')) { exactly = !exactly; show(true); }
  if (e.target.closest('#hits a')) closeSearch();
  if (e.target.closest('a')) openMenu(false);
  if (e.target.closest('.skip')) { e.preventDefault(); $('main').focus(); }
});

document.addEventListener('submit', async e => {
  e.preventDefault();
  if (e.target.id !== 'token') return;
  const token = new FormData(e.target).get('token');
  try { await withToken(token); } catch (x) { signedOut(x instanceof Refused ? x.message : 'The node does not answer.'); return; }
  await start();
});

let typed;
document.addEventListener('input', e => {
  clearTimeout(typed);
  if (e.target.id === 'q') typed = setTimeout(suggest, 150);
  const page = e.target.dataset.filter;
  if (!page) return;
  const { name, value } = e.target; // a refresh may reset the field before the timer fires
  typed = setTimeout(() => { // the address says what is shown, and the way back leads to the page before
    history.replaceState(null, '', '#/' + withQuery(page, location.hash.split('?')[1], { [name || 'q']: value, cursor: '' }));
    show(true);
  }, 250);
});

let chord = 0;
document.addEventListener('keydown', e => {
  if (e.target.id === 'q') {
    if (e.key === 'ArrowDown' || e.key === 'ArrowUp') { e.preventDefault(); drawSuggestions(e.key === 'ArrowDown' ? 1 : -1); }
    if (e.key === 'Enter') choose();
    if (e.key === 'Escape') closeSearch();
  }
  if (e.ctrlKey || e.metaKey || e.altKey || /INPUT|SELECT|TEXTAREA/.test(e.target.tagName)) return;
  const go = e.timeStamp - chord < 1200 && menu.find(m => m[2] === e.key);
  chord = e.key === 'g' ? e.timeStamp : 0;
  if (go) location.hash = '#/' + go[0];
  else if (e.key === '/') { e.preventDefault(); $('#q').focus(); } else if (e.key === 't') { exactly = !exactly; show(true); } else if (e.key === 'd') theme(); else if (e.key === '?') $('dialog').showModal();
});

addEventListener('hashchange', () => { if (/^#[A-Z2-7]{20,}$/.test(location.hash)) begin(); else show(); });
document.addEventListener('visibilitychange', () => { if (!visible()) stream?.abort(); else if (me) readStatus().then(() => { age(); show(true); }, () => age()); });
setInterval(() => { for (const t of document.querySelectorAll('time:not([data-fixed])')) { const text = relative(Date.parse(t.dateTime)); if (t.textContent !== text) t.textContent = text; } if (me) age(); }, 1000);

$('dialog dl').append(...[['/', 'search'], ...menu.map(m => ['g ' + m[2], m[1]]), ['t', 'times in full, or how long ago'], ['d', 'dark or light']].flatMap(([key, text]) => [h('dt', {}, h('kbd', {}, key)), h('dd', {}, text)]));
try { if (localStorage.theme) document.documentElement.dataset.theme = localStorage.theme; } catch { /* a private window */ }
begin();
watchStatus();
watchEvents();
