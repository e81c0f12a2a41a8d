// Issuers: their chains, the holders of their keys, and the freshness of their CRLs.

const issuerLink = name => a('issuers/' + address(name), name);

const crlExpired = ca => Date.parse(ca.crl_next_update) < now();

// crlState returns a mark and a label.
function crlState({ crl, revoked, in_use, external }) {
  if (revoked) return ['idle', 'CA revoked'];
  if (crl.outdated && !crl.expired) return crl.blocked ? ['red', 'lacks a revocation'] : ['amber', 'being updated'];
  if (!in_use && (crl.blocked || crl.overdue)) return ['idle', 'no longer needed'];
  if (crl.expired) return ['red', 'expired'];
  if (in_use && external?.some(crlExpired)) return ['red', 'expired above this CA'];
  if (crl.missing) return [crl.blocked ? 'red' : 'amber', 'missing on this node'];
  if (!crl.next_update) return ['amber', 'not signed yet'];
  return crl.blocked ? ['amber', 'cannot be re-signed'] : crl.overdue ? ['amber', 'overdue'] : ['ok', 'current'];
}

function crlCell(ca) {
  const [kind, label] = crlState(ca), { crl } = ca;
  return [mark(kind), label, crl.next_update && small('signed ', at(crl.signed_at), crl.expired ? ', expired ' : ', expires ', at(crl.next_update)),
    ca.in_use && ca.deadline?.passed && h('small', { class: 'red' }, 'Certificates are rejected: ', timed(ca.deadline.detail))];
}

// currentHolders omits a removed node if its replacement has the same name.
const currentHolders = holders => holders.filter(x => x.state !== 'removed' || !holders.some(y => y.node === x.node && y.state !== 'removed'));

// A removed holder must not be mistaken for a member of the same name.
const holderName = ({ node, state }) => state === 'removed' && status?.nodes.some(n => n.node === node) ? 'former ' + node : node;

const holderLine = ({ node, state }) => h('div', {}, mark({ running: 'ok', removed: 'idle', retired: 'idle' }[state] || 'red'), holderName({ node, state }), state !== 'running' && soft(' ', state.replace('_', ' ')));

// rootExpiry warns if copies of a root in trust stores expire soon.
const rootExpiry = name => (status?.notices || []).filter(n => n.code === 'root_expiring' && n.subject === name)
  .map(n => small(mark('amber'), 'Copies of this root expire ', at(n.deadline), '. Redistribute it.'));

function issuerRow(node, depth, issuer, trust) {
  const rank = ca => ['red', 'amber', 'ok', 'idle'].indexOf(crlState(ca)[0]), cas = [...issuer?.cas || []].sort((x, y) => rank(x) - rank(y));
  const holders = new Map(cas.filter(ca => ca.in_use).flatMap(ca => currentHolders(ca.holders)).map(x => [x.node + x.state, x]));
  const below = nodesBelow(trust.items, node.name).filter(isCA), external = !node.parent && cas[0]?.external?.[0].subject, health = healthOf(node);
  return [indented(depth, b(issuerLink(node.name)), small(external ? ['under ', external] : node.parent ? ['under ', node.parent] : typeOf(node), ' · ', node.owner), rootExpiry(node.name)),
    [stateLine(health), node.expires_at && !health.label.startsWith('expires') && small('expires ', day(node.expires_at))],
    [certificateCount([node, ...below]), below.length > 0 && small('with ', many(below.length, 'CA'), ' below')],
    h('div', { class: 'holders' }, [...holders.keys()].sort().map(id => holderLine(holders.get(id)))), cas.length ? crlCell(cas[0]) : soft(issuer ? 'no CA certificate' : 'unknown')];
}

// limits lists the name constraints of a CA certificate.
const limits = ca => Object.entries(ca.name_constraints || {}).map(([kind, names]) => small(kind.replace('_', ' '), ': ', names.join(', ')));

const externalLink = ca => h('div', {}, '↳ ', ca.subject, limits(ca), small('external, expires ', at(ca.not_after)),
  ca.crl_next_update ? small(mark(crlExpired(ca) && 'red'), crlExpired(ca) ? 'its CRL expired ' : 'its CRL expires ', at(ca.crl_next_update)) : small('its CRL was not imported'));

async function issuersPage(name) {
  if (name) return issuerPage(name);
  const [all, trust] = await Promise.all([readAll('issuers?limit=' + most), readTrust()]);
  if (!all) return forbidden('issuers');
  const details = new Map(all.items.map(issuer => [issuer.name, issuer]));
  const rows = asTree(trust.items.filter(n => n.issuer_kind)).map(({ node, depth }) => issuerRow(node, depth, details.get(node.name), trust));
  return [title(many(rows.length, 'issuer')), lead('Verifiers that check CRLs need a current one from every CA in a chain. Only a holder of the CA key can sign it.'), notices(all, trust),
    h('div', { class: 'after' }, table(['Issuer', '=State', '>Valid certificates', '=Holders', '=CRL'], rows, 'No issuer exists yet.'))];
}

function childrenOf(name, trust) {
  const row = ({ node, depth }) => [indented(depth, b(node.issuer_kind ? issuerLink(node.name) : a('keys/' + address(node.name), node.name))),
    soft(ownerName(node.owner)), stateLine(healthOf(node)), isCA(node) && certificateCount([node])];
  const rows = asTree(nodesBelow(trust.items, name)).map(row);
  return rows.length > 0 && section('CAs and keys below', table(['Name', '=Owner', '=State', '>Valid certificates'], rows));
}

const rootDownload = issuer => h('a', { href: 'data:application/x-pem-file,' + encodeURIComponent(issuer.roots_pem), download: issuer.name + '-roots.pem' }, 'Download root certificates');

async function issuerPage(name) {
  const [issuer, key, trust] = await Promise.all([may('issuers/' + address(name)), may('keys/' + address(name)), readTrust()]), back = above('issuers', 'Issuers');
  if (!issuer) return notFound('issuers', 'Issuers', 'Issuer', name);
  const cas = issuer.cas || [], parents = cas.flatMap(ca => ca.chain.map(link => link.issuer));
  const row = ca => [[b('v' + ca.version), ' ', h('code', { title: ca.kid }, ca.kid.slice(0, 8)), small('expires ', at(ca.chain[0].not_after)), ca.earlier_expiry && small('earlier copies expire ', at(ca.earlier_expiry))],
    [ca.chain.map((link, i) => h('div', {}, i ? ['↳ ', a('issuers/' + address(link.issuer), link.subject)] : link.subject, limits(link))), ca.external?.map(externalLink)], currentHolders(ca.holders).map(holderLine), crlCell(ca)];
  return [back, title(name), lead(capital(issuer.business_reason), '. ', impactLink(name), issuer.roots_pem && [' · ', rootDownload(issuer)]), notices(trust), problemsOf(name, ...parents),
    facts([['Owner', ownerName(issuer.owner)], ['Kind', issuer.kind + ', ' + issuer.alg], ...key ? custodyFacts(key) : [], ['CRL lifetime', lengthOf(issuer.terms.crl_valid)],
      issuer.root_elsewhere && ['External root', issuer.root_elsewhere]]),
    childrenOf(name, trust), section('CA certificates', table(['Key', '=Chain', 'Holders', '=CRL'], cas.map(row), 'No valid CA certificate.')),
    section('Commands', commands([['Export the root', `chancery issuer show ${quoted(name)} --roots root.pem`], ['List its certificates', 'chancery cert list --issuer ' + quoted(name)]])),
    key && h('p', { class: 'after' }, a('keys/' + address(name), 'Key versions'))];
}
