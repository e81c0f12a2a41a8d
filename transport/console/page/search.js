// Search, in the header's box and on its own page. A hit is a name, a type and an address.

// findSerial accepts a serial number as OpenSSL prints it, and the key ID of an SSH certificate.
async function findSerial(text) {
  const serial = text.trim().replace(/^(serial=|0x|.*\/)/i, '').replace(/[: ]/g, '');
  if (!/^[0-9a-f]{2,42}$/i.test(serial)) return {};
  try {
    return { certificate: await need('certificates/' + serial) };
  } catch (e) {
    if (![400, 403, 404].includes(e.status)) throw e;
    const isWord = serial.length < 8 && !e.hint; // such as db or ca
    return isWord ? {} : { warnings: [e.message + (e.hint ? '; ' + e.hint : '')] };
  }
}

const shortestKID = 6;

// searchable lists a collection. It does not repeat a denied request, because each is written to the audit journal.
async function searchable(path) {
  const denied = answers.get(path)?.value === null;
  return (!denied && await readAll(path)) || { items: [], warnings: ['your roles do not allow you to search ' + path.split('?')[0]] };
}

async function lookUp(text) {
  const [trust, consumers, principals, byKID, bySerial] = await Promise.all([readTrust(), searchable(everyConsumer), searchable(everyPrincipal),
    text.length >= shortestKID && readAll('keys?kid=' + address(text)), findSerial(text)]);
  const hit = (name, type, page) => [name, type, page + '/' + address(name)], { certificate } = bySerial;
  const named = [...menu.map(([to, name]) => [name, 'page', to]),
    ...trust.items.map(n => hit(n.name, typeOf(n), n.issuer_kind ? 'issuers' : 'keys')),
    ...consumers.items.map(c => hit(c.name, 'consumer', 'consumers')), ...principals.items.map(p => hit(p.name, 'principal', 'principals')),
    ...(status?.nodes || []).map(n => hit(n.node, 'node', 'nodes')),
    ...(answers.get('proposals')?.value?.items || []).map(p => [wish(p), 'approval', 'approvals/' + address(p.id)])];
  const offset = ([name]) => name.toLowerCase().indexOf(text.toLowerCase());
  const hits = [...certificate ? [[certificateName(certificate), 'serial number', 'certificates/' + certificate.serial]] : [],
    ...(byKID?.items || []).map(k => hit(k.name, 'key ID', 'keys')),
    ...named.filter(x => offset(x) >= 0).sort((x, y) => offset(x) - offset(y) || x[0].length - y[0].length)];
  return { hits, sources: [trust, consumers, principals, byKID, bySerial] };
}

async function searchPage(_, q) {
  const text = (q.get('q') || '').trim();
  if (!text) return [title('Search'), lead('Enter a name, a serial number or a key ID in the box above.')];
  const byName = state => readPage(certificateQuery({ state, text }), new URLSearchParams());
  const [{ hits, sources }, ...lists] = await Promise.all([lookUp(text), byName('unrevoked'), byName('on_hold')]);
  const certificateHit = c => [certificateName(c), c.status === 'good' ? 'certificate' : ['certificate, ', certificateStatus(c)], 'certificates/' + c.serial];
  const all = [...hits.slice(0, most), ...lists.flatMap(l => l?.items || []).map(certificateHit)];
  return [title('Results for “', text, '”'), notices(...sources, ...lists, lists.some(l => l?.next) && { warnings: ['more certificates may match'] }),
    h('div', { class: 'after' }, table(['Name', 'Type'], all.map(([name, type, to]) => [a(to, b(name)), type]), 'Nothing found.')), rest(hits.length),
    h('p', { class: 'after' }, 'Revoked and expired certificates are not searched by name. ', a('certificates?f=good&q=' + address(text), 'More certificates'))];
}

let suggestions = { text: '', hits: [] }, pick = 0;

function drawSuggestions(move = 0) {
  const { hits } = suggestions;
  pick = move ? (pick + move + hits.length) % Math.max(1, hits.length) : 0;
  $('#hits').hidden = !hits.length;
  $('#hits').replaceChildren(...hits.map(([name, type, to], i) => h('a', { href: '#/' + to, role: 'option', id: 'hit' + i, 'aria-selected': String(i === pick) }, h('span', {}, name), h('span', {}, type))));
  $('#q').setAttribute('aria-expanded', String(hits.length > 0));
  if (hits.length) $('#q').setAttribute('aria-activedescendant', 'hit' + pick); else $('#q').removeAttribute('aria-activedescendant');
}

function hideSuggestions() {
  $('#hits').hidden = true;
  $('#q').setAttribute('aria-expanded', 'false');
  $('#q').removeAttribute('aria-activedescendant');
}

async function suggest() {
  const text = $('#q').value.trim();
  let hits = [];
  if (text === suggestions.text) return;
  if (text && me) {
    const result = await lookUp(text).catch(() => ({ hits })); // the results page reports the error
    hits = [...result.hits.slice(0, 8), ['All results for “' + text + '”', 'with certificates', 'search?q=' + address(text)]];
  }
  if (text !== $('#q').value.trim()) return;
  suggestions = { text, hits };
  drawSuggestions();
  if (!document.activeElement.closest('.find')) hideSuggestions(); // the user has moved on
}

async function choose() {
  await suggest();
  if (suggestions.hits[pick]) location.hash = '#/' + suggestions.hits[pick][2];
  closeSearch();
}

function closeSearch() {
  $('#q').value = '';
  $('#q').blur();
  suggest();
}
