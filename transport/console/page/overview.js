// What is wrong, what comes next, and whether nodes sign.

// timed turns the times in a sentence of the API into times that people read.
const timed = text => text.split(/(\d{4}-\d\d-\d\dT[\d:.]+Z)/).map((part, i) => i % 2 ? fixed(part, day(part) === day(now()) ? clock(part) + ' UTC' : utc(part)) : part);

const nodesByName = s => [...s.nodes].sort((x, y) => x.node < y.node ? -1 : 1);
const silent = n => n.state === 'unreachable', signs = n => n.lease.usable && !silent(n);
const signers = s => s.nodes.filter(n => n.roles.includes('signer'));

const ofKey = /^(rotation_|instance_|no_active_version|business_reason|leaked_key|key_|no_key_pair|pinned_|holder_|single_holder|shared_key|transfer_|imported_)/;
const ofIssuer = /^(crl_|revocation_unpublished|reissue_|certificates_unverifiable|issuer_)/, ofUnusableKey = /^(key_unavailable|no_key_pair|key_pairs_wait)$/;

// subjectOf leads from a problem to the page about it.
function subjectOf(p, s) {
  if (p.code === 'certificates_ending') return a('certificates?f=late', 'certificates');
  if (ofIssuer.test(p.code)) return issuerLink(p.subject);
  if (s.nodes.some(n => n.node === p.subject)) return a('nodes/' + address(p.subject), p.subject);
  if (ofKey.test(p.code)) return a('keys/' + address(p.subject), p.subject);
  return p.subject || a('nodes', 'cluster');
}

const severityMark = p => mark(p.severity === 'critical' ? 'red' : 'amber');

function problemRow(p, s) {
  const about = p.subject + ' ', message = p.subject && p.message.startsWith(about) ? p.message.slice(about.length) : p.message;
  return h('li', {}, severityMark(p), b(subjectOf(p, s)), h('div', {}, timed(message), small(p.code), p.code === 'leaked_key_trusted' && small(a('revocations', s.open_fences.some(f => f.key === p.subject) ? 'A node may still sign with it' : 'No node signs with it any more'))), h('div', {}, advice(p.hint)));
}

// groupedRows has one row for each group of problems, which unfolds to its members.
const groupedRows = s => s.problems.map(p => {
  if (!p.group) return problemRow(p, s);
  const members = s.problems.filter(x => x.group === p.group && x.severity === p.severity);
  return members[0] === p && h('li', {}, severityMark(p), b(many(members.length, 'problem')),
    h('div', {}, h('details', {}, h('summary', {}, p.group), members.map(x => h('p', {}, subjectOf(x, s), ': ', timed(x.message)))), small(p.code)), h('div', {}, small('For ', p.subject), advice(p.hint)));
});

// problemsOf lists the problems of the named keys and issuers.
function problemsOf(...names) {
  const found = (status?.problems || []).filter(p => names.includes(p.subject) && p.code !== 'leaked_key_trusted' && (ofKey.test(p.code) || ofIssuer.test(p.code)));
  return found.length > 0 && h('ul', { class: 'rows' }, found.map(p => problemRow(p, status)));
}

const forMe = p => p.approvers.includes(me.principal) && p.requested_by !== me.principal && !p.approvals.some(x => x.by === me.principal);

// A critical problem with one of these codes replaces the headline about signing.
const headlines = [[/^(crl_expired|certificates_unverifiable)$/, 'Verifiers reject certificates. '], [/^revocation_unpublished$/, 'A revocation is on no CRL. '], [ofUnusableKey, 'Some keys cannot sign. ']];

function verdict(s, red, others) {
  const all = signers(s).length, sign = signers(s).filter(signs).length;
  const works = sign === 0 ? signers(s).some(n => n.lease.usable) ? 'No node is known to sign. ' : 'No node signs. ' : sign === all ? 'Every node signs. ' : 'Signing works, on ' + sign + ' of ' + many(all, 'node') + '. ';
  if (!red && !others) return works + (s.warnings?.length ? 'No problems are visible to you.' : 'Nothing is wrong.');
  const headline = sign > 0 && headlines.find(([code]) => s.problems.some(p => p.severity === 'critical' && code.test(p.code)))?.[1];
  return (headline || works) + [red && many(red, 'critical problem'), others && many(others, 'warning')].filter(Boolean).join(', ') + '.';
}

// agenda is what happens by itself, or should, in the order of time.
function agenda(rotations, days, proposals) {
  const out = [], add = (t, kind, ...text) => t && Date.parse(t) > now() && out.push({ t, kind, text });
  for (const k of rotations) {
    if (!k.rotation.paused) {
      const step = k.rotation, key = a('keys/' + address(k.key), k.key), waits = step.waits_for.filter(w => w.kind === 'consumer').map(w => w.name);
      if (step.next === 'prepare') add(step.earliest_at, 'idle', key, ' gets its next version');
      if (step.next === 'activate' && !nextHasNoHolder(k.key)) add(step.earliest_at, waits.length ? 'amber' : 'idle', key, ' v' + step.version + ' starts to sign', waits.length > 0 && ', if ' + haveLoaded(waits));
    }
    for (const old of k.rotation.retiring) if (old.next === 'withdraw') add(old.earliest_at, 'idle', a('keys/' + address(k.key), k.key), ' v' + old.version + ' is withdrawn');
  }
  for (const d of days.slice(0, 15)) {
    for (const c of d.first) add(endOf(c), c.late ? 'amber' : 'idle', c.ssh ? 'SSH certificate for ' : 'Certificate for ', a('certificates/' + c.serial, c.name), ' expires', soft(c.late ? ' · not renewed by ' : ' · requested by ', c.requester));
    const more = d.ending - d.first.length;
    if (more > 0) add(d.day + 'T23:59:59Z', 'idle', a('certificates?day=' + d.day, many(more, 'more certificate')), more > 1 ? ' expire on that day' : ' expires on that day');
  }
  for (const p of proposals) add(p.expires_at, 'idle', a('approvals/' + address(p.id), wish(p)), ' expires without more approvals');
  return out.sort((x, y) => x.t < y.t ? -1 : 1);
}

function agendaList(entries) {
  let last;
  return h('ul', { class: 'agenda' }, entries.map(e => {
    const name = dayName(e.t), first = name !== last;
    last = name;
    return [first && h('li', { class: 'day' }, name), h('li', {}, at(e.t), mark(e.kind), h('span', {}, e.text))];
  }));
}

const nodeRow = n => h('tr', {}, h('td', {}, a('nodes/' + address(n.node), b(n.node)), small(n.state)),
  h('td', {}, signs(n) ? [mark(), 'signs'] : n.lease.usable ? [mark('amber'), 'may sign'] : [mark(n.roles.includes('signer') ? 'red' : 'idle'), 'does not sign']),
  h('td', { class: 'num soft' }, n.lease.usable && n.lease.expires_in_ms != null ? 'lease ' + span(n.lease.expires_in_ms) : 'no lease', n.staleness_ms != null && small('state ' + span(n.staleness_ms) + ' old')));

function backupLines(s) {
  const failed = n => s.problems.some(p => p.code === 'backup_failed' && p.subject === n.node), writers = nodesByName(s).filter(n => n.backup_at || failed(n));
  return writers.length ? writers.map(n => h('p', {}, mark(failed(n) && 'amber'), n.node, soft(failed(n) && ' is failing;', ' last written ', at(n.backup_at)))) : h('p', { class: 'soft' }, 'No node reports a backup.');
}

async function overviewPage() {
  const [s, rotations, ending, waiting] = await Promise.all([need('status'), may('rotations?state=soon&limit=15'), may('reports/certificates'), status?.open_proposals ? may('proposals') : null]);
  const proposals = waiting?.items || [], mine = proposals.filter(forMe).length, red = s.problems.filter(p => p.severity === 'critical').length, others = s.problems.length - red;
  const next = agenda(rotations?.items || [], ending?.days || [], proposals);
  return [title(verdict(s, red, others)), notices(s),
    (s.problems.length > 0 || proposals.length > 0) && h('ul', { class: 'rows' }, groupedRows(s),
      proposals.length > 0 && h('li', {}, mark('idle'), b(a('approvals', 'approvals')), h('div', {}, many(proposals.length, 'change'), proposals.length > 1 ? ' wait' : ' waits', mine > 0 && [', ', b(mine, ' for you')]), h('div', {}, command('chancery proposal list')))),
    h('div', { class: 'cols' },
      section('Upcoming', next.length ? agendaList(next.slice(0, 15)) : h('p', { class: 'soft' }, 'Nothing is scheduled.'), h('p', { class: 'after' }, a('certificates', 'Calendar of certificates'))),
      h('div', {}, section('Nodes', h('table', {}, h('tbody', {}, nodesByName(s).map(nodeRow)))),
        section('Backups', backupLines(s)),
        section('Keys', h('p', {}, a('keys', many(s.keys.total, 'key')), soft(' in the cluster, ', number(s.keys.overdue), ' overdue, ', number(s.keys.without_active), ' without an active version')))))];
}
