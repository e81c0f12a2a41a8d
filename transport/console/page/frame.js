// The frame around every page: addresses, search and keys.

let me = null; // who the node takes this browser for
const $ = selector => document.querySelector(selector);
const pages = { overview: overviewPage, map: mapPage, keys: keysPage, issuers: issuersPage, certificates: certificatesPage, consumers: consumersPage, principals: principalsPage,
  renewals: renewalsPage, revocations: revocationsPage, approvals: approvalsPage, log: logPage, denials: denialsPage, nodes: nodesPage, search: searchPage };
const menu = [['overview', 'Overview', 'o'], ['map', 'Trust map', 'm'], ['keys', 'Keys', 'k'], ['issuers', 'Issuers', 'i'], ['certificates', 'Certificates', 'c'], ['renewals', 'Renewals', 'e'], ['consumers', 'Consumers', 'v'],
  ['principals', 'Principals', 'p'], ['revocations', 'Revocations', 'r'], ['approvals', 'Approvals', 'a'], ['log', 'Log', 'l'], ['denials', 'Denials', 'x'], ['nodes', 'Nodes', 'n']];

// counts stand beside the names of pages, where there is something to say.
function counts(s) {
  const open = new Set([...s.open_fences.map(f => f.key || f.index), ...doubts().map(p => p.subject)]).size;
  return { revocations: open ? open + ' open' : '', nodes: unreachable ? '' : s.nodes.filter(signs).length + '/' + s.nodes.length };
}

// readableCounts counts the keys and proposals that the caller can read. Status counts those of all teams.
async function readableCounts(s) {
  const count = async path => {
    const l = await may(path).catch(() => null); // a missing count must not hide the page
    return l?.items.length ? number(l.items.length) + (l.next ? '+' : '') : '';
  };
  const countLate = async () => { // once a page has read it, it is kept up to date
    const report = answers.get('reports/certificates')?.value && await may('reports/certificates').catch(() => null);
    return report?.late ? number(report.late) + ' late' : '';
  };
  const [keys, approvals, certificates] = await Promise.all([s.warnings?.length ? count('keys?limit=1000') : number(s.keys.total), s.open_proposals ? count('proposals') : '', countLate()]);
  return { keys, approvals, certificates };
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

function decodeAddress(part) {
  try { return decodeURIComponent(part); } catch { throw new InvalidInput(`“${part}” has an invalid percent sign. The link may have been cut off.`); }
}

async function draw(turn, still) {
  const [path, query] = (location.hash.replace(/^#\/?/, '') || 'overview').split('?'), [name, ...more] = path.split('/'), page = Object.hasOwn(pages, name) ? name : 'overview', q = new URLSearchParams(query), before = shown;
  let id = more.join('/'), content;
  shown = new Set();
  if (!still) { unfinished = ''; document.body.classList.add('busy'); }
  try {
    id = more.map(decodeAddress).join('/');
    content = await pages[page](id, q);
  } catch (e) {
    if (turn !== drawing) return;
    if (e.status === 401) { signedOut(ended); return; }
    if (e instanceof InvalidInput || e.status === 400) {
      content = [above(page, capital(page)), title('This address is not valid'), lead(e.message)];
    } else if (still) { // the page stays, and says how old it is
      shown = before;
      failingSince ||= now();
      age();
      return;
    } else {
      content = [title('This page could not be read'), lead(failureText(e), ' It is tried again by itself.')];
      setTimeout(soon, 2000);
    }
  }
  const readable = status && !unreachable && await readableCounts(status);
  if (turn !== drawing) return;
  failingSince = 0;
  document.body.classList.remove('busy');
  drawFrame(page, readable);
  patchAll($('main'), [remark && banner('amber', remark), content]);
  performance.mark('shown');
  document.title = ($('main h1')?.textContent || 'Chancery') + ' · Chancery';
  if (!still) (id && page !== 'keys' && document.getElementById(id) || $('main')).scrollIntoView({ block: id && document.getElementById(id) ? 'start' : 'end', inline: 'nearest' });
  if (!still && !(id && document.getElementById(id))) scrollTo(0, 0);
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
  if (e.target.closest('#hits a')) closeSearch(); else if (!e.target.closest('.find')) hideSuggestions();
  if (e.target.closest('a')) openMenu(false);
  if (e.target.closest('.skip')) { e.preventDefault(); $('main').focus(); }
});

document.addEventListener('submit', async e => {
  e.preventDefault();
  if (e.target.id !== 'token') return;
  const token = new FormData(e.target).get('token');
  try { await withToken(token); } catch (x) { signedOut(failureText(x)); return; }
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

$('#q').addEventListener('focus', () => drawSuggestions());
document.addEventListener('focusin', e => { if (!e.target.closest('.find')) hideSuggestions(); });
addEventListener('hashchange', () => {
  remark = '';
  if (/^#[A-Z2-7]{20,}$/.test(location.hash)) begin(); else show();
});
document.addEventListener('visibilitychange', () => { if (!visible()) stream?.abort(); else if (me) readStatus().then(() => { age(); show(true); }, () => age()); });
setInterval(() => { for (const t of document.querySelectorAll('time:not([data-fixed])')) { const text = relative(Date.parse(t.dateTime)); if (t.textContent !== text) t.textContent = text; } if (me) age(); }, 1000);

$('dialog dl').append(...[['/', 'search'], ...menu.map(m => ['g ' + m[2], m[1]]), ['t', 'times in full, or how long ago'], ['d', 'dark or light']].flatMap(([key, text]) => [h('dt', {}, h('kbd', {}, key)), h('dd', {}, text)]));
try { if (localStorage.theme) document.documentElement.dataset.theme = localStorage.theme; } catch { /* a private window */ }
begin();
watchStatus();
watchEvents();
