// The trust map: who signs with each key, who verifies it, and what its revocation would break.
//
// Each column has a bounded number of cards. What does not fit is merged into one card, which keeps
// the lines and the least safe state of its members.

const defaultCards = 8;

// urgencyOf ranks keys: first those that are unsafe or have an unsafe verifier, then the most used.
function urgencyOf(nodes) {
  const unsafe = nodes.flatMap(n => [healthOf(n), ...n.verifiers.map(verifierState)]).filter(s => s.kind === 'red' || s.kind === 'amber');
  return { kind: leastSafe(unsafe)?.kind || 'ok', use: nodes.reduce((sum, n) => sum + n.certificates + n.verifiers.length, 0) };
}

const byUrgency = (x, y) => bySeverity(x, y) || y.use - x.use;
const ranked = nodes => nodes.map(node => ({ node, ...urgencyOf([node]) })).sort(byUrgency).map(x => x.node);

function certificateLabel(nodes) {
  const count = certificateCount(nodes);
  return nodes.some(isCA) && count + (count === '1' ? ' certificate' : ' certificates');
}

function keyCard(node, depth, view) {
  const below = view.below.get(node.name) || [];
  return { nodes: [node], depth, title: node.name, to: 'map/' + address(node.name), state: healthOf(node), note: typeOf(node) + ' · ' + node.owner,
    count: certificateLabel([node, ...below]), style: view.styleOf?.(node) };
}

function groupCard(nodes, card) {
  const states = nodes.map(healthOf), { kind } = leastSafe(states);
  const idle = nodes.some(n => n.restricted) ? ' not checked' : ' inactive';
  const label = number(states.filter(s => s.kind === kind).length) + { red: ' critical', amber: ' with warnings', idle, ok: ' active' }[kind];
  return { nodes, state: { kind, label }, count: certificateLabel(nodes), note: '', ...card };
}

const restCard = (nodes, noun, view) => groupCard(nodes, { title: many(nodes.length, 'more ' + noun), to: view.more, style: 'rest ' + (view.styleOf?.(nodes[0]) || '') });

// treeCards shows the most urgent nodes, each with the CAs above it.
function treeCards(nodes, view) {
  const kept = new Set(view.pinned);
  for (const node of ranked(nodes)) {
    if (kept.size >= view.limit && nodes.length > view.limit + 1) break;
    for (const name of [node.name, ...node.above || []]) kept.add(name);
  }
  const cards = asTree(nodes.filter(n => kept.has(n.name))).map(({ node, depth }) => keyCard(node, depth, view));
  const others = nodes.filter(n => !kept.has(n.name));
  return others.length ? [...cards, restCard(others, others.every(isCA) ? 'CA' : 'key', view)] : cards;
}

// standaloneCards shows the most urgent keys, and groups the others by owner.
function standaloneCards(nodes, view) {
  const sorted = ranked(nodes), oneOwner = nodes.every(n => n.owner === nodes[0].owner);
  const singles = oneOwner || nodes.length <= view.limit ? view.limit : Math.ceil(view.limit / 2);
  const cards = sorted.slice(0, singles).map(node => keyCard(node, 0, view));
  const groups = [...groupBy(sorted.slice(singles), n => [n.owner])];
  for (const [owner, keys] of groups.splice(0, view.limit - singles)) {
    const group = { title: owner, count: many(keys.length, 'key'), note: 'grouped by owner', to: view.ofOwner(owner), style: 'group' };
    cards.push(keys.length === 1 ? keyCard(keys[0], 0, view) : groupCard(keys, group));
  }
  return groups.length ? [...cards, restCard(groups.flatMap(([, keys]) => keys), 'key', view)] : cards;
}

// sideCard connects a signer or verifier with rows. A link has a name, a node, its row, and for a verifier a state.
function sideCard(links, card) {
  const worst = some => leastSafe(some.map(l => l.state)), state = worst(links), keys = new Set(links.map(l => l.node.name));
  const edges = [...groupBy(links, l => [l.row])].map(([row, some]) => ({ row, kind: worst(some)?.kind }));
  const use = links.reduce((sum, l) => sum + 1 / l.row.nodes.length, 0); // favors the keys that have their own card
  return { links, edges, state, kind: state?.kind, use, note: keys.size > 2 ? many(keys.size, 'key') : [...keys].join(', '), ...card };
}

const sideCards = (links, page) => [...groupBy(links, l => [l.name])].map(([name, own]) => sideCard(own, { title: name, to: page + '/' + address(name) })).sort(byUrgency);

function fitColumn(cards, noun, view) {
  if (!cards.length) return [{ title: 'No known ' + noun, note: '', edges: [], style: 'none' }];
  const limit = Math.ceil(view.limit * 1.5), others = cards.slice(limit - 1);
  if (cards.length <= limit) return cards;
  return [...cards.slice(0, limit - 1), sideCard(others.flatMap(c => c.links), { title: many(others.length, 'more ' + noun), to: view.more, style: 'rest' })];
}

// signerCards merges those who may sign with every key, whose lines would hide the others.
function signerCards(placed, view) {
  const cards = sideCards(placed.flatMap(p => p.node.signers.map(name => ({ ...p, name }))), 'principals');
  const signsAll = card => card.links.length === placed.length, global = cards.filter(signsAll);
  if (global.length < 2 || placed.length < 3 || view.limit > defaultCards) return cards;
  const merged = { title: global.map(c => c.title).join(', '), note: 'all ' + many(placed.length, 'key'), to: view.more, style: 'group' };
  return [sideCard(global[0].links, merged), ...cards.filter(c => !signsAll(c))];
}

function drawMap(rows, view, showsSigners = () => true) {
  const placed = rows.flatMap(row => row.nodes.map(node => ({ row, node })));
  const signing = signerCards(placed.filter(p => showsSigners(p.node)), view);
  const verifying = sideCards(placed.flatMap(p => p.node.verifiers.map(v => ({ ...p, name: v.consumer, state: verifierState(v) }))), 'consumers');
  return [diagram(fitColumn(signing, 'signer', view), rows, fitColumn(verifying, 'consumer', view)),
    h('p', { class: 'soft after' }, 'Verifiers that are not registered as consumers are not shown. A CA’s count includes the CAs below it, and can be a minute old. It omits the cluster’s own certificates, such as those of its nodes, and any that it has no record of.')];
}

async function mapPage(name, q) {
  const trust = await readTrust(), limit = Math.max(defaultCards, parseInt(q.get('show'), 10) || 0);
  const view = { limit, below: groupBy(trust.items, n => n.above || []), more: withQuery(name ? 'map/' + address(name) : 'map', q, { show: limit * 4 }),
    ofOwner: owner => withQuery('map', q, { owner }) };
  if (name) return impactPage(name, trust, view);
  const text = (q.get('q') || '').trim().toLowerCase(), owner = q.get('owner');
  const mentions = n => [n.name, n.owner, ...n.signers, ...n.verifiers.map(v => v.consumer)].some(s => s.toLowerCase().includes(text));
  const matches = trust.items.filter(n => (!owner || n.owner === owner) && mentions(n));
  const names = new Set(matches.flatMap(n => [n.name, ...n.above || []])), nodes = trust.items.filter(n => names.has(n.name));
  const inTree = n => n.issuer_kind || n.parent;
  const rows = [...treeCards(nodes.filter(inTree), view), ...standaloneCards(nodes.filter(n => !inTree(n)), view)];
  return [title('Trust map'), lead('Select a CA or key to see what breaks if you revoke it.'),
    h('div', { class: 'chips' }, filter('map', q.get('q') || '', 'Key, owner, signer or consumer'), activeFilters('map', q, ['owner']),
      soft(many(matches.length, 'key'), matches.some(isCA) && [', ', certificateLabel(matches)])),
    notices(trust, status), rows.length ? drawMap(rows, view) : h('p', { class: 'soft' }, 'No keys found.')];
}

const figure = (value, label, consequence) => h('div', {}, h('dt', {}, label), h('dd', {}, b(value), small(consequence)));
const consumersOf = nodes => new Set(nodes.flatMap(n => n.verifiers.map(v => v.consumer)));

// impactFigures shows counts as lower bounds if the report is incomplete.
function impactFigures(affected, verifierCount, incomplete) {
  const atLeast = n => number(n) + (incomplete ? '+' : ''), [key] = affected;
  return h('dl', { class: 'figures' },
    isCA(key) ? figure(certificateCount(affected), 'Valid certificates', 'stop verifying') : figure('All', 'Signatures', 'of the revoked versions stop verifying'),
    key.issuer_kind && figure(atLeast(affected.length - 1), 'CAs and keys below', 'lose this chain'),
    figure(atLeast(new Set(affected.flatMap(n => n.signers)).size), 'Signers', 'need another key'),
    verifierCount ? figure(atLeast(verifierCount), 'Consumers', key.issuer_kind === 'root' ? 'must remove this root' : 'trust it until they reload')
      : figure('Unknown', 'Consumers', 'none was found'));
}

function impactPage(name, trust, view) {
  const key = trust.items.find(n => n.name === name), back = above('map', 'Trust map');
  if (!key) return [notFound('map', 'Trust map', 'Key', name), notices(trust)];
  const affected = [key, ...view.below.get(name) || []], lost = new Set(affected), parents = key.above || [];
  const nodes = trust.items.filter(n => lost.has(n) || parents.includes(n.name)), verifying = consumersOf(nodes);
  const siblings = key.issuer_kind ? [...consumersOf(parents.flatMap(p => view.below.get(p)))].filter(c => !verifying.has(c)) : [];
  const names = new Set(affected.map(n => n.name)), otherChain = affected.slice(1).filter(n => !names.has(n.parent)).map(n => n.name);
  const warnings = [
    otherChain.length > 0 && `some certificates may stay valid, because only a former or cross-signed chain leads here from ${someOf(otherChain)}`,
    siblings.length > 0 && `the consumers of other CAs under the same root may also trust it: ${someOf(siblings)}`];
  const styleOf = node => node === key ? 'lost chosen' : lost.has(node) ? 'lost' : '';
  return [back, title('What breaks if ', h('span', { class: 'whole' }, name), ' is revoked?'),
    lead('The shaded cards are lost if all its versions are revoked as compromised. ', a((key.issuer_kind ? 'issuers/' : 'keys/') + address(name), 'Details of ', name)),
    impactFigures(affected, verifying.size, trust.warnings.length > 0), notices(trust, status, { warnings }),
    drawMap(treeCards(nodes, { ...view, styleOf, pinned: [name, ...parents] }), view, node => lost.has(node)),
    section('Owners to notify', h('p', { class: 'names' }, someOf([...new Set(affected.map(n => n.owner))], most)),
      isCA(key) && h('p', { class: 'soft after' }, 'Also notify each CA’s certificate requesters, for example: ',
        command(`chancery cert list --issuer ${quoted(affected.find(n => n.certificates)?.name || name)} --status good --leaf`))),
    section('Commands', commands([['Preview the revocation', `chancery key revoke ${quoted(name)} --reason keyCompromise`], ['List every dependent (cluster-wide admin, operator or auditor)', 'chancery report dependents ' + quoted(name)]]))];
}
