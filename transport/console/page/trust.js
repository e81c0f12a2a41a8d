// The trust report, which the map and the pages of issuers, keys, consumers and principals share.

const trustReport = 'reports/trust?limit=1000';

async function readTrust() {
  const trust = await readAll(trustReport) || { items: [], warnings: ['your roles do not allow you to read keys or issuers'] };
  return trust.next ? { ...trust, items: trust.items.map(n => ({ ...n, uncounted: isCA(n) })) } : trust; // CAs below may be missing
}

const severities = ['red', 'amber', 'idle', 'ok'];
const bySeverity = (x, y) => severities.indexOf(x.kind) - severities.indexOf(y.kind);
const leastSafe = states => [...states].sort(bySeverity)[0];
const stateLine = state => [mark(state.kind), state.label];

// trustStates presents the API's states of a consumer or machine, the least safe first.
const trustStates = {
  trusts: { kind: 'red', label: 'trusts revoked' },
  outdated: { kind: 'amber', label: 'outdated' },
  unknown: { kind: 'amber', label: 'unknown' },
  loaded: { kind: 'idle', label: 'loaded, not tested' },
  tested: { kind: 'ok', label: 'tested' },
};
const trustOrder = Object.values(trustStates);
const trustState = name => trustStates[name] || trustStates.unknown;
const isSafe = name => name === 'loaded' || name === 'tested';
const verifierState = verifier => trustState(verifier.state);

// trustOf and trustCell take a consumer, one of its keys, or a machine.
const trustOf = x => x.retired_at ? { kind: 'idle', label: 'retired' } : trustState(x.trust);
const trustCell = x => [stateLine(trustOf(x)), x.trust_detail && small(timed(x.trust_detail))];

const isCA = node => node.purpose === 'certificate' || node.purpose === 'ssh';

function typeOf(node) {
  if (node.issuer_kind) return { root: 'root CA', external: 'CA with external parent' }[node.issuer_kind] || 'CA';
  return { ssh: 'SSH CA', token: 'JWT key' }[node.purpose] || node.purpose + ' key';
}

const problemState = p => ({ kind: p.severity === 'critical' ? 'red' : 'amber', label: p.code.replaceAll('_', ' ').replace('crl', 'CRL') });

// healthOf returns the most urgent fact about a key or CA. A leak that verifiers still trust comes first.
function healthOf(node) {
  const problems = status?.problems.filter(p => p.subject === node.name && (ofKey.test(p.code) || ofIssuer.test(p.code))) || [];
  const own = ownState(node), states = problems.map(problemState);
  const worst = leastSafe(own.kind === 'red' || node.state !== 'active' ? [own, ...states] : [...states, own]);
  const leak = problems.find(p => p.code === 'leaked_key_trusted');
  return leak ? { ...problemState(leak), kind: worst.kind } : worst;
}

// ownState returns the most urgent fact in the trust report, which lacks the problems of status.
function ownState(node) {
  const expiry = Date.parse(node.expires_at), deadline = Date.parse(node.deadline?.at), rotation = Date.parse(node.rotate_by);
  const nextMonth = now() + 30 * DAY;
  if (node.state !== 'active') return { kind: { compromised: 'red', suspended: 'amber' }[node.state] || 'idle', label: node.state };
  if (node.issuer_kind && !expiry) return { kind: 'red', label: 'no valid chain' };
  if (node.deadline?.passed || expiry < now()) return { kind: 'red', label: 'verifiers reject it' };
  if (node.unavailable) return { kind: 'red', label: 'cannot sign' };
  if (deadline < Math.min(expiry, nextMonth)) return { kind: 'amber', label: 'chain fails ' + relative(deadline) };
  if (expiry < nextMonth) return { kind: 'amber', label: 'expires ' + relative(expiry) };
  if (rotation < now()) return { kind: 'amber', label: 'rotation overdue' };
  if (node.restricted) return { kind: 'idle', label: 'not checked' }; // status hides its problems
  if (expiry) return { kind: 'ok', label: 'expires ' + day(expiry) };
  return { kind: 'ok', label: rotation ? 'rotate by ' + day(rotation) : 'active' };
}

// certificateCount ends with a plus sign if it is a lower bound.
const certificateCount = nodes => number(nodes.reduce((sum, n) => sum + n.certificates, 0)) + (nodes.some(n => n.uncounted) ? '+' : '');

const nodesBelow = (nodes, name) => nodes.filter(n => n.above?.includes(name));

// groupBy puts each item under every key that keysOf returns.
function groupBy(items, keysOf) {
  const groups = new Map();
  for (const item of items) {
    for (const key of keysOf(item)) {
      if (!groups.has(key)) groups.set(key, []);
      groups.get(key).push(item);
    }
  }
  return groups;
}

// asTree returns each node once, after its parent and with its depth, even if the parents form a cycle.
function asTree(nodes) {
  const names = new Set(nodes.map(n => n.name)), children = groupBy(nodes, n => [n.parent]), rows = new Map();
  const visit = (node, depth) => {
    if (rows.has(node.name)) return;
    rows.set(node.name, { node, depth });
    for (const child of children.get(node.name) || []) visit(child, depth + 1);
  };
  for (const node of [...nodes.filter(n => !names.has(n.parent)), ...nodes]) visit(node, 0);
  return [...rows.values()];
}

const maxIndent = 5;
const indented = (depth, ...content) => h('div', { class: depth ? 'branch' : null, style: { marginLeft: Math.min(depth, maxIndent) * 20 + 'px' } }, content);
const impactLink = name => a('map/' + address(name), 'What breaks if I revoke this?');
