// Replaces the trust report with one of 2,000 keys, 30,000 certificates, 100 signers and 300 verifiers.
// The last verifier trusts a revoked key, and the last CA cannot sign.
const items = Array.from({ length: 2000 }, (_, i) => ({
  name: 'key-' + i, purpose: 'token', owner: `team-${i % 70}@example.com`, state: 'active', certificates: 0, signers: ['admin', 'deploy-' + i % 99],
  verifiers: [{ consumer: 'app-' + i % 300, state: i === 1999 ? 'trusts' : 'loaded' }],
}));
const ca = { purpose: 'certificate', expires_at: '2099-01-01T00:00:00Z' };
Object.assign(items[0], ca, { name: 'root', issuer_kind: 'root' });
for (let i = 1; i <= 60; i++) {
  Object.assign(items[i], ca, { name: 'ca-' + i, issuer_kind: 'intermediate', parent: 'root', above: ['root'], certificates: 500, unavailable: i === 60 });
}
const realNeed = need;
need = async path => {
  if (!path.startsWith(trustReport)) return realNeed(path);
  return path.includes('cursor=') ? { items: items.slice(1000) } : { items: items.slice(0, 1000), next: 'key-1000' };
};
return '';
