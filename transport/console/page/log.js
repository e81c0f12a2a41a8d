// What happened, in sentences, and the proof of each line.

// Serial numbers begin with a timestamp, so their last digits distinguish them.
const certificatesIn = e => e.serial ? ['certificate ', a('certificates/' + e.serial, '…' + e.serial.slice(-8))] : 'certificates';

// testCertificatesIn names an event's test certificates, with the consumers that a search has found for them.
function testCertificatesIn(e, consumers) {
  const certificates = e.serial ? ['test ', certificatesIn(e)] : many(e.data.serials?.length, 'test certificate');
  return [certificates, e.key && ' of ' + e.key, consumers.length > 0 && [' for ', b(someOf(consumers))]];
}

// said is an event in words; what has none is named as the log names it.
function said(e, consumers = []) {
  const key = e.key && a('keys/' + address(e.key), b(e.key)), v = e.version ? ' v' + e.version : '', note = [e.reason, e.detail !== e.node && e.detail].filter(Boolean).join(': '), why = note && soft(' · ', timed(note)), who = b(e.consumer || e.node || e.after || e.before || ''), asked = e.proposal && a('approvals/' + address(e.proposal), e.proposal);
  const sentence = {
    'key.created': [key, ' was created'], 'key.prepared': [key, v, ' is being generated'], 'key.published': [key, v, ' was published'], 'key.activated': [key, v, ' was activated'], 'key.deactivated': [key, v, ' was deactivated'],
    'key.revoked': [key, v, ' was revoked', why], 'key.replaced': [key, ' was replaced in an emergency; v', e.version, ' takes over', why], 'key.suspended': [key, v, ' was suspended', why], 'key.resumed': [key, v, ' was resumed', why],
    'key.fenced': [key, v, ' has stopped signing on every node'], 'key.settled': [key, v, ': no late signature is accepted any more'], 'key.policy_changed': ['the policy of ', key, ' was changed'], 'key.withdrawn': [key, v, ' was withdrawn'],
    'instance.ready': [b(e.node), ' generated its key pair of ', key, v], 'instance.compromised': ['the key pair of ', key, v, ' on ', b(e.node), ' was revoked', why],
    'instance.lost': [b(e.node), ' has lost its key pair of ', key, v], 'rotation.paused': ['the rotation of ', key, ' was paused', why], 'rotation.resumed': ['the rotation of ', key, ' was resumed'],
    'consumer.registered': [who, ' was registered as a consumer'], 'consumer.enrolled': [who, ' was enrolled'], 'consumer.confirmed': [who, ' verifies ', key, ' as published'], 'consumer.loaded': [who, ' has loaded ', key, ' on some instances'], 'consumer.retired': [who, ' was retired'],
    'consumer.changed': [who, ' was updated', why], 'consumer.lapsed': [who, '’s confirmation of ', key, ' has expired', why], 'consumer.silent': [who, ' has stopped reporting for ', key, why],
    'consumer.waived': [who, ' was waived for ', key, v, why], 'consumer.dropped': [who, ' no longer trusts the revoked ', key, v, why], 'consumer.exposed': [who, ' accepts something revoked of ', key, why], 'consumer.instance_retired': ['a machine of ', who, ' was retired', why],
    'testcert.issued': [testCertificatesIn(e, consumers), ' issued'], 'testcert.offered': [testCertificatesIn(e, consumers), ' offered to probes'], 'testcert.revoked': [testCertificatesIn(e, consumers), ' revoked routinely'],
    'principal.added': [who, ' was added', why], 'principal.changed': [who, ' was updated', why], 'principal.revoked': [who, ' was revoked', why], 'token.created': ['a token was created for ', who, why], 'token.revoked': ['a token of ', who, ' was revoked', why],
    'node.joined': [who, ' joined'], 'node.token_created': ['a join token was created'], 'node.updated': [who, ' reported its address and version'], 'node.roles_changed': [who, ' has the roles ' + (e.after || 'none').replace(',', ' and ')], 'cluster.created': ['the cluster was created'], 'node.removed': [who, ' was removed'], 'node.quarantined': [who, ' was quarantined', why], 'cluster.settings_changed': ['the settings of the cluster were changed'],
    'cert.issued': [certificatesIn(e), ' issued by ', key], 'cert.revoked': [certificatesIn(e), ' of ', key, ' revoked', why],
    'proposal.opened': ['approval requested: ', asked, why], 'proposal.approved': ['approved ', asked],
    'proposal.executed': ['executed: ', asked], 'proposal.rejected': ['rejected ', asked, why], 'proposal.withdrawn': ['withdrew ', asked, why], 'proposal.expired': [asked, ' expired without enough approvals'],
  }[e.kind];
  if (!sentence && e.consumer) return [who, ': ', e.kind.replace('consumer.', '').replace(/[._]/g, ' '), key && [' for ', key], v, why];
  return sentence || [e.kind.replace(/[._]/g, ' '), key && ' ', key, v, !key && e.node && [' ', who], why];
}

const logFilters = {
  '': ['Changes', { except: 'signature,responder,crl.allocated,cert.issued,testcert,consumer.loaded,instance.planned,instance.ready,instance.admitted,key.settled' }],
  off: ['Revocations', { kinds: ['key.revoked,key.replaced,key.suspended,key.deactivated,key.withdrawn,key.exposed,key.destroyed,instance.compromised,instance.lost',
    'cert.revoked,issuer.revoked,principal.revoked,token.revoked,source.revoked,idp.removed,node.removed,node.compromised,node.quarantined,node.sealed'].join() }],
  access: ['Access', { kinds: 'principal,token,idp,source,proposal' }],
  certs: ['Certificates', { kinds: 'cert' }],
  people: ['By principals', { manual: true }],
  all: ['All events', {}],
};

function logLines(items) {
  return h('ul', { class: 'log' }, items.map(({ number: n, event: e, consumers }, i) => {
    const firstOfDay = i === 0 || day(items[i - 1].event.at) !== day(e.at);
    return [firstOfDay && h('li', { class: 'day' }, day(e.at), soft(' · ', dayName(e.at))),
      h('li', {}, fixed(e.at, clock(e.at) + ' UTC'), h('span', {}, said(e, consumers)), soft(e.actor), h('a', { class: 'num soft', href: '#/log/' + n }, '#' + n))];
  }));
}

async function logPage(leaf, q) {
  if (leaf) return leafPage(+leaf);
  const kind = Object.hasOwn(logFilters, q.get('f')) ? q.get('f') : '', lastDay = Date.parse(dayParameter(q));
  const selection = { key: q.get('key'), principal: q.get('principal'), node: q.get('node'), until: lastDay > 0 && new Date(lastDay + DAY).toISOString() };
  const result = await searchBackwards(withQuery('log/search', logFilters[kind][1], { limit: pageSize, ...selection }), q.get('cursor'));
  if (!result) return forbidden('the log');
  const filtered = f => withQuery('log', q, { f, cursor: '' });
  return [title('Log'), lead('Newest first. Open an event’s number to verify its inclusion proof in this browser. ', !kind && 'This view omits issuance and routine events.'),
    h('div', { class: 'chips' }, chips(filtered(kind), Object.entries(logFilters).map(([f, [name]]) => [filtered(f), name])), activeFilters('log', q, ['key', 'principal', 'node']),
      h('label', {}, 'Up to ', h('input', { type: 'date', name: 'day', 'data-filter': 'log', value: q.get('day'), max: '9998-12-31' }))),
    notices(result), result.items.length ? logLines(result.items) : h('p', { class: 'soft after' }, 'No matching events in the records searched.'), pager('log', q, result.next)];
}

// proven recomputes the root of the tree from one leaf (RFC 9162, section 2.1.3.2).
async function proven(leaf, proof) {
  const digest = async (...parts) => new Uint8Array(await crypto.subtle.digest('SHA-256', new Uint8Array(parts.flatMap(p => [...p])))), bytes = s => Uint8Array.from(atob(s), c => c.charCodeAt(0));
  let root = await digest([0], new TextEncoder().encode(leaf)), at = proof.leaf, last = proof.position.log_size - 1;
  for (const sibling of (proof.inclusion || []).map(bytes)) {
    if (last === 0) return false;
    if (at % 2 || at === last) {
      root = await digest([1], sibling, root);
      while (at && at % 2 === 0) { at /= 2; last = Math.floor(last / 2); }
    } else root = await digest([1], root, sibling);
    at = Math.floor(at / 2); last = Math.floor(last / 2);
  }
  return last === 0 && btoa(String.fromCharCode(...root)) === proof.position.log_root;
}

async function leafPage(n) {
  const [page, proof] = await Promise.all([may('log?limit=1&from=' + n), may('log/proof?leaf=' + n)]), l = page?.items[0];
  if (!l || !proof || l.number !== n) return notFound('log', 'Log', 'Proof of event', n);
  const holds = await proven(l.leaf, proof), e = l.event;
  return [above('log', 'Log'), h('h1', { class: 'said' }, said(e)), lead(b(e.actor), ', ', at(e.at), ', entry ', e.index),
    h('p', { class: 'after', id: 'proof' }, mark(holds ? 'ok' : 'red'), holds ? [b('This browser has checked it.'), ' These bytes are line ' + n + ' of the log; the checksum of all its ' + number(proof.position.log_size) + ' lines is ', h('code', {}, proof.position.log_root)] : b('The proof does not hold: this node shows something that the log does not have.')),
    h('pre', {}, l.leaf), section('Check it yourself', commands([['This line, exactly as it is hashed', 'chancery log show ' + n], ['The whole log, line by line', 'chancery log verify']]))];
}
