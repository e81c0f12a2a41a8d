// Answers of the API. A page asks for what it shows; what changed is asked for again.

const answers = new Map(); // path -> { value, old }
const asked = new Map(); // likewise, of requests under way: { answer, old }
let shown = new Set(); // paths that the page on the screen was made from

class Refused extends Error {
  constructor(status, e) { super(e.message || 'The node answered ' + status + '.'); this.status = status; this.code = e.code; this.hint = e.hint; this.principals = e.principals; }
}

// Unanswered means that no response arrived.
class Unanswered extends Error {
  constructor() { super('The node does not answer.'); }
}

// InvalidInput is a mistake in the page's address or in a form, which a retry cannot fix.
class InvalidInput extends Error {}

// failureText describes an error to the user. It blames the node only if that has not responded.
function failureText(e) {
  if (e instanceof Refused || e instanceof Unanswered || e instanceof InvalidInput) return e.message;
  console.error(e);
  return 'The console has failed: ' + e.message + '.';
}

// request asks the node that served this page for what it knows. Without a leader that gets
// old, and the page says how old.
async function request(path, options = {}) {
  const unanswered = () => { throw new Unanswered(); };
  const r = await fetch(path, { cache: 'no-store', credentials: 'same-origin', signal: AbortSignal.timeout(20e3), ...options, headers: { 'Chancery-Consistency': 'stale', ...options.headers } }).catch(unanswered);
  const date = Date.parse(r.headers.get('Date'));
  if (date && Math.abs(date - now()) > 3e3) clockOffset = date + 500 - Date.now(); // the header has whole seconds
  const text = await r.text().catch(unanswered);
  if (!r.ok) {
    let e = {};
    try { e = JSON.parse(text); } catch { /* a proxy answered */ }
    throw new Refused(r.status, e);
  }
  return r.headers.get('Content-Type').startsWith('application/json') ? JSON.parse(text) : text;
}

const post = (path, body, headers = {}) => request(path, { method: 'POST', body: JSON.stringify(body), headers: { 'Content-Type': 'application/json', ...headers } });

// need gives an answer, from here while nothing has changed it.
async function need(path) {
  shown.add(path);
  const kept = answers.get(path);
  if (kept && !kept.old) return kept.value;
  const one = asked.get(path) || { answer: request('/v1/' + path).finally(() => asked.delete(path)), old: false };
  asked.set(path, one);
  const value = await one.answer;
  answers.set(path, { value, old: one.old });
  if (answers.size > 200) answers.delete(answers.keys().next().value);
  return value;
}

// may gives an answer, or null when this person may not have it, or there is none.
async function may(path) {
  try { return await need(path); } catch (e) {
    if (!(e instanceof Refused) || ![403, 404, 501].includes(e.status)) throw e;
    answers.set(path, { value: null, old: false });
    return null;
  }
}

const maxPages = 10, pageSize = 100;

// readAll is like may, but joins the pages of a list. It adds a warning if there are too many.
async function readAll(path) {
  const first = await may(path);
  if (!first) return null;
  const parts = [first];
  while (parts.at(-1).next && parts.length < maxPages) parts.push(await need(path + '&cursor=' + address(parts.at(-1).next)));
  const items = parts.flatMap(p => p.items), warnings = parts.flatMap(p => p.warnings || []);
  if (parts.at(-1).next) warnings.push(`this page is incomplete: it covers only the first ${number(items.length)} entries of a longer list`);
  return { ...first, items, warnings, next: parts.at(-1).next };
}

// searchBackwards follows a newest-first list until it has a page of results, or has sent maxPages requests.
async function searchBackwards(path, cursor) {
  const first = await may(path + (cursor ? '&cursor=' + address(cursor) : ''));
  if (!first) return null;
  const result = { items: [...first.items], next: first.next, warnings: [...first.warnings || []] };
  try {
    for (let n = 1; n < maxPages && result.next && result.items.length < pageSize; n++) {
      const older = await need(path + '&cursor=' + result.next);
      result.items.push(...older.items);
      result.next = older.next;
    }
  } catch (e) {
    if (e.status === 401) throw e;
    result.warnings.push('older records are unavailable: ' + e.message);
  }
  return result;
}

// changesSilently reports whether a response can change without an event, as when a verifier's report expires.
const changesSilently = path => /^(reports\/(trust|renewals|revocations|certificates)|certificates|consumers|rotations)/.test(path) || (path.startsWith('audit') && !path.includes('cursor='));

// concerns says whether an event can change an answer. Names in paths spare those of other keys.
function concerns(event, path) {
  const about = event.kind.split('.')[0], [what, name] = path.split('?')[0].split('/');
  if (/^principal\.(changed|revoked)$/.test(event.kind) && [event.before, event.after].includes(me?.principal)) return true;
  if (what === 'log' || what === 'events') return !path.includes('cursor=');
  if (path.startsWith(trustReport)) return event.kind !== 'cert.issued' && !['signature', 'token', 'responder'].includes(about);
  if (what === 'principals') return ['principal', 'token', 'consumer'].includes(about);
  // Issuing is too frequent to refresh these lists, which are also polled.
  if (path.startsWith('reports/renewals')) return event.kind !== 'cert.issued' && ['cert', 'issuer', 'token'].includes(about);
  if (about === 'cert' && (what === 'consumers' || path.startsWith('reports/revocations'))) return event.kind !== 'cert.issued';
  if (about === 'cert' || about === 'issuer') return what === 'certificates' || path === 'reports/certificates';
  if (about === 'signature') return what === 'keys' && name === event.key;
  if (['token', 'principal', 'crl', 'responder', 'profile'].includes(about)) return false;
  if (about === 'proposal') return what === 'proposals' || what === 'operations';
  if (about === 'node' || about === 'cluster') return ['operations', 'keys'].includes(what);
  if (what === 'reports' && !path.startsWith('reports/revocations')) return false; // signatures cost every node a search
  if (what === 'keys' && name && event.key) return decodeURIComponent(name) === event.key;
  return ['keys', 'rotations', 'consumers', 'operations', 'reports'].includes(what);
}

// outdated marks answers that must be asked for again, and says whether one is on the screen.
function outdated(changed) {
  let any = false;
  for (const [path, answer] of answers) {
    if (changed(path)) { answer.old = true; any ||= shown.has(path); }
  }
  for (const [path, one] of asked) if (changed(path)) one.old = any = true; // the answer may be older than the change
  return any;
}

// later gives an answer that a page does not wait for: undefined until it is there, null
// when there is none.
function later(path) {
  const kept = answers.get(path);
  if (kept && !kept.old) return kept.value;
  answers.set(path, { value: kept?.value, old: false });
  request('/v1/' + path).catch(() => null).then(value => {
    const answer = { value, old: false };
    answers.set(path, answer);
    if (value?.complete === false) setTimeout(() => { answer.old = true; }, 30e3); // a node was silent: it may be back
    soon();
  });
  return kept?.value;
}
