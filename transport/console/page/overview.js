// Who still accepts something revoked, what must be renewed, what else is wrong, and what comes next.

// timed turns the times in a sentence of the API into times that people read.
const timed = text => text.split(/(\d{4}-\d\d-\d\dT[\d:.]+Z)/).map((part, i) => i % 2 ? fixed(part, day(part) === day(now()) ? clock(part) + ' UTC' : utc(part)) : part);

const nodesByName = s => [...s.nodes].sort((x, y) => x.node < y.node ? -1 : 1);
const silent = n => n.state === 'unreachable', signs = n => n.lease.usable && !silent(n);
const signers = s => s.nodes.filter(n => n.roles.includes('signer'));

const ofKey = /^(rotation_|instance_|no_active_version|business_reason|leaked_key|key_|no_key_pair|pinned_|holder_|single_holder|shared_key|transfer_|imported_)/;
const ofIssuer = /^(crl_|chain_expiring|revocation_unpublished|reissue_|certificates_unverifiable|issuer_)/, ofUnusableKey = /^(key_unavailable|no_key_pair|key_pairs_wait)$/;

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

// A critical problem with one of these codes has a headline of its own.
const headlines = [[/^(crl_expired|certificates_unverifiable)$/, 'Verifiers reject certificates.'], [/^revocation_unpublished$/, 'A revocation is on no CRL.'], [ofUnusableKey, 'Some keys cannot sign.']];

function signingSummary(s) {
  const all = signers(s).length;
  const signing = signers(s).filter(signs).length;
  if (signing === 0) return signers(s).some(n => n.lease.usable) ? 'No node is known to sign.' : 'No node signs.';
  return signing === all ? 'Every node signs.' : `Signing works, on ${signing} of ${many(all, 'node')}.`;
}

function problemCounts(problems) {
  const critical = problems.filter(p => p.severity === 'critical').length;
  const warnings = problems.length - critical;
  return [critical > 0 && many(critical, 'critical problem'), warnings > 0 && many(warnings, 'warning')].filter(Boolean).join(', ');
}

// headline names the most urgent matter. It reports that nothing is wrong only if both answers are known.
function headline(s, accepted, renewals, others) {
  const critical = others.filter(p => p.severity === 'critical');
  if (!signers(s).some(signs)) return signingSummary(s);
  const known = headlines.find(([code]) => critical.some(p => code.test(p.code)));
  if (known) return known[1];
  if (accepted.kind === 'red') return accepted.unknown ? 'Something revoked may still be accepted.' : 'Something revoked is still accepted.';
  if (critical.length > 0) return problemCounts(critical) + '.';
  if (renewals.kind !== 'ok' && !renewals.unknown) return 'Something must be renewed.';
  if (others.length > 0) return problemCounts(others) + '.';
  if (accepted.unknown || renewals.unknown) return 'No problem was found, but not everything is known.';
  return s.warnings?.length ? 'No problems are visible to you.' : 'Nothing is wrong.';
}

// agenda is what happens by itself, or should, in the order of time.
function agenda(rotations, proposals) {
  const out = [], add = (t, kind, ...text) => t && Date.parse(t) > now() && out.push({ t, kind, text });
  for (const k of rotations) {
    if (!k.rotation.paused) {
      const step = k.rotation, key = a('keys/' + address(k.key), k.key), waits = step.waits_for.filter(w => w.kind === 'consumer').map(w => w.name);
      if (step.next === 'prepare') add(step.earliest_at, 'idle', key, ' gets its next version');
      if (step.next === 'activate' && !nextHasNoHolder(k.key)) add(step.earliest_at, waits.length ? 'amber' : 'idle', key, ' v' + step.version + ' starts to sign', waits.length > 0 && ', if ' + haveLoaded(waits));
    }
    for (const old of k.rotation.retiring) if (old.next === 'withdraw') add(old.earliest_at, 'idle', a('keys/' + address(k.key), k.key), ' v' + old.version + ' is withdrawn');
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

// expiryList has a row for each of the next days on which certificates expire that are not late.
function expiryList(report) {
  const days = report.days.filter(d => d.ending > d.late).slice(0, expiryDays);
  if (days.length === 0) return h('p', { class: 'soft' }, 'None within five weeks.');
  const row = d => {
    const count = d.ending - d.late;
    const example = d.first.find(c => !c.late)?.name;
    const text = example ? [example, count > 1 && ` and ${number(count - 1)} more`] : many(count, 'certificate');
    return h('tr', {}, h('td', { class: 'soft' }, dayName(d.day)), h('td', {}, a('certificates?day=' + d.day, text)));
  };
  return h('table', {}, h('tbody', {}, days.map(row)));
}

function nodeSigning(n) {
  if (signs(n)) return [mark(), 'signs'];
  if (n.lease.usable) return [mark('amber'), 'may sign'];
  return [mark(n.roles.includes('signer') ? 'red' : 'idle'), 'does not sign'];
}

const nodeRow = n => h('tr', {}, h('td', {}, a('nodes/' + address(n.node), b(n.node)), soft(' ', n.state)), h('td', {}, nodeSigning(n)));

function backupLines(s) {
  const failed = n => s.problems.some(p => p.code === 'backup_failed' && p.subject === n.node), writers = nodesByName(s).filter(n => n.backup_at || failed(n));
  return writers.length ? writers.map(n => h('p', {}, mark(failed(n) && 'amber'), n.node, soft(failed(n) && ' is failing;', ' last written ', at(n.backup_at)))) : h('p', { class: 'soft' }, 'No node reports a backup.');
}

function approvalsRow(proposals) {
  const mine = proposals.filter(forMe).length;
  return h('li', {}, mark('idle'), b(a('approvals', 'approvals')),
    h('div', {}, many(proposals.length, 'change'), proposals.length > 1 ? ' wait' : ' waits', mine > 0 && [', ', b(mine, ' for you')]),
    h('div', {}, command('chancery proposal list')));
}

const agendaRows = 5;
const expiryDays = 3;

// unreachableOverview claims nothing about the present, and needs no request.
function unreachableOverview() {
  return [title(unreachableHeadline()), lead('This node serves the page, so the state of the cluster is unknown. ', otherConsoles(), 'Or run: ', command('chancery status')),
    status.problems.length > 0 && section('Problems when it last answered', h('ul', { class: 'rows' }, groupedRows(status)))];
}

async function overviewPage() {
  if (unreachable) return unreachableOverview();
  const [s, consumers, late, rotations, expiries, waiting] = await Promise.all([
    need('status'),
    attempt(readAll, everyConsumer),
    attempt(may, lateRenewals),
    attempt(may, 'rotations?state=soon&limit=15'),
    attempt(may, 'reports/certificates'),
    status?.open_proposals ? may('proposals') : null]);
  const accepted = acceptedAnswer(consumers);
  const renewals = renewalsAnswer(late);
  const others = s.problems.filter(p => !accepted.covers(p) && !renewals.covers(p));
  const proposals = waiting?.items || [];
  const scheduled = agenda(rotations.value?.items || [], proposals).slice(0, agendaRows);
  const unknown = ({ failure }) => failure && h('p', { class: 'soft' }, 'Unknown. ', failure);

  return [
    title(headline(s, accepted, renewals, others)),
    signers(s).some(signs) && lead(signingSummary(s)),
    notices(s),
    h('div', { class: 'ask' }, answerCard(acceptedQuestion, accepted), answerCard(renewalsQuestion, renewals)),
    others.length + proposals.length > 0 && section(['Other problems', others.length > 0 && soft(' · ', problemCounts(others))],
      h('ul', { class: 'rows' }, groupedRows({ ...s, problems: others }), proposals.length > 0 && approvalsRow(proposals))),
    h('div', { class: 'cols even' },
      h('div', {},
        section('Nodes', h('table', {}, h('tbody', {}, nodesByName(s).map(nodeRow)))),
        section('Backups', backupLines(s)),
        section('Keys', h('p', {}, a('keys', many(s.keys.total, 'key')), soft(' in the cluster, ', number(s.keys.overdue), ' overdue, ', number(s.keys.without_active), ' without an active version')))),
      h('div', {},
        (scheduled.length > 0 || rotations.failure) && section('Scheduled changes', unknown(rotations), scheduled.length > 0 && agendaList(scheduled)),
        section('Routine expiries', unknown(expiries) || expiryList(expiries.value), h('p', { class: 'after' }, a('certificates', 'Calendar of certificates')))))];
}
