// The nodes, and how many more may go.

// speed shows how long a disk or key store takes, and marks one that the server calls slow.
const speed = (part, ms) => h('span', { class: speedKind(part) }, part.slow && 'slow', part.slow && ms != null && ', ', ms != null && span(ms));

function keystoreState(n) {
  if (silent(n)) return soft('not known');
  if (!n.keystore.ok) return h('span', { class: 'red' }, n.keystore.why || 'not heard');
  return [n.keystore.driver, ', ', n.keystore.slow ? speed(n.keystore, n.keystore.sign_ms) : 'works'];
}

async function nodesPage() {
  if (unreachable) return unreachableOverview();
  const s = await need('status'), q = s.quorum, r = s.redundancy;
  const otherLeader = !s.leader && s.nodes.find(n => n.leader)?.leader;
  const heading = otherLeader ? `${s.answered_by} is cut off from the leader, ${otherLeader}` : !s.leader ? 'No node leads: nothing can be changed' : r.can_lose > 0 ? 'The cluster can lose ' + many(r.can_lose, 'more node')
    : q.can_lose > 0 ? 'Losing one more node could make a key or CA unavailable' : 'Losing one more node would stop all changes';
  const row = n => [[a('nodes/' + address(n.node), b(n.node)), ' ', h('span', { class: 'soft word' }, n.cut_off ? 'cut off' : n.status === 'member' ? n.state : n.status)], signs(n) ? [mark(), 'yes', n.unusable_keys && small('except with ', many(n.unusable_keys, 'key'))] : n.lease.usable ? [mark('amber'), 'not known', small('it may, until its lease ends')] : [mark(n.roles.includes('signer') ? 'red' : 'idle'), 'no', n.lease.why && small(n.lease.why)],
    n.lease.usable && n.lease.expires_in_ms != null ? 'in ' + span(n.lease.expires_in_ms) : 'no lease', n.staleness_ms == null ? 'not known' : span(n.staleness_ms), [number(n.applied_index), s.position.index > n.applied_index && small(number(s.position.index - n.applied_index), ' behind')],
    keystoreState(n), n.disk ? speed(n.disk, n.disk.sync_ms) : soft('not known'), n.clock_offset_ms == null ? 'not known' : (n.clock_offset_ms < 0 ? '−' : '') + span(n.clock_offset_ms), at(n.cert_expires_at)];
  const one = n => {
    const word = quoted(n.node), gone = isDown(n, s);
    return h('section', { id: n.node }, h('h2', {}, n.node, soft(' · ', n.api_addr, ' · ', 'version ', n.version || 'not known', ' · ', a('log?f=all&node=' + address(n.node), 'History'))),
      silent(n) && !gone && h('p', {}, 'It is running, but ', s.answered_by, ' cannot reach it.'),
      gone && h('p', {}, n.lease.usable ? 'It does not answer. It may sign until its lease ends.' : 'It does not answer, and its lease has run out: wherever it is, it does not sign.'),
      commands(gone ? [['Start it, on its machine', 'systemctl start chancery'], ['It is lost, but its HSM is intact', 'chancery node token --adopt ' + word], ['It is lost with its HSM', 'chancery node token --replace ' + word], ['Its disk was wiped', 'chancery node rebuild ' + word], ['Its HSM is lost', 'chancery node reprovision ' + word]]
        : [['Quarantine', 'chancery node quarantine ' + word], n.state === 'leader' && ['Transfer leadership', 'chancery node transfer-leader']]));
  };
  return [title(heading), lead(r.why && r.why + '. ', q.reachable + ' of ' + many(q.voters, 'voter') + (q.reachable === 1 ? ' answers. ' : ' answer. '), s.leader && [b(s.leader), ' leads, in term ' + s.term + '. '], 'Without a leader, certificates and other strict signatures stop at once, and the rest when the leases expire.'),
    h('div', { class: 'after' }, table(['Node', 'Signs', '>Lease expires', '>State age', '>Entry', 'Key store', '>Disk sync', '>Clock offset', '>Certificate expires'], nodesByName(s).map(row))),
    regionDiagram(s), brokenLinks(s), nodesByName(s).sort((x, y) => x.lease.usable - y.lease.usable).map(one)];
}
