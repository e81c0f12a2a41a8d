// Who still accepts something revoked? The API decides that for each consumer, and these functions count its states.

const acceptedQuestion = 'Who still accepts something revoked?';

const namedPerRow = 4;

const leaks = () => (status?.problems || []).filter(p => p.code === 'leaked_key_trusted');

// doubts returns the findings of status that contradict the answer "no consumer". They can concern
// consumers that the caller cannot read, or a revocation that no consumer can load yet.
function doubts() {
  const codes = ['leaked_key_trusted', 'leaked_certificate_trusted', 'revoked_certificate_accepted', 'revoked_ca_accepted', 'revocation_unpublished', 'revocation_lost'];
  return [...status?.problems || [], ...status?.notices || []].filter(p => codes.includes(p.code));
}

// leaksOf returns the leaks of the keys for which a consumer is not known to be safe.
function leaksOf(c) {
  const unsafeKeys = c.keys.filter(k => !isSafe(k.trust)).map(k => k.key);
  return leaks().filter(p => unsafeKeys.includes(p.subject));
}

function leakNote(p) {
  const signing = status.open_fences.some(f => f.key === p.subject) ? 'a node may still sign with it' : 'no node signs with it any more';
  return small(a('revocations', 'Key ', p.subject, ' has leaked'), '; ', signing, '.');
}

// trustedNote links to what a consumer still trusts, except for the keys that have a leakNote.
function trustedNote(c, ownLeaks = [], limit = Infinity) {
  const others = (c.still_trusts || []).filter(r => r.serial || !ownLeaks.some(p => p.subject === r.key));
  const link = r => r.serial ? ['certificate ', a('certificates/' + r.serial, r.name || r.serial)] : ['key ', a('keys/' + address(r.key), r.key)];
  const named = others.slice(0, limit).map((r, i) => [i > 0 && ', ', link(r)]);
  return others.length > 0 && small('Still trusts the revoked ', named, others.length > limit && [' and ', a('consumers/' + address(c.name), 'more')], '.');
}

function acceptingRow(c) {
  const state = trustState(c.trust);
  const own = leaksOf(c);
  return answerRow(own.length > 0 ? 'red' : state.kind,
    consumerLink(c.name), ' ',
    c.trusting_machines > 0 ? 'on ' + many(c.trusting_machines, 'machine') : state.label,
    soft(c.class !== 'required' && ` (${c.class})`, ' · ask ', contacts([c])),
    c.trust_detail && small(timed(c.trust_detail)),
    own.map(leakNote),
    trustedNote(c, own, namedPerRow));
}

// acceptedAnswer summarizes the list of consumers. Its covers function reports whether a problem of
// status repeats one of its rows.
function acceptedAnswer({ value: consumers, failure }) {
  if (!consumers) return { ...unknownAnswer(failure), covers: () => false };
  const active = consumers.items.filter(c => !c.retired_at);
  const rank = c => (leaksOf(c).length > 0 ? 0 : trustOrder.length) + trustOrder.indexOf(trustState(c.trust));
  const unsafe = active.filter(c => !isSafe(c.trust)).sort((x, y) => rank(x) - rank(y));
  const trusting = unsafe.filter(c => c.trust === 'trusts').length;
  const uncertain = unsafe.length - trusting;
  const shown = unsafe.slice(0, rowsPerCard);
  const total = number(active.length) + (consumers.next ? '+' : '') + (active.length === 1 ? ' consumer' : ' consumers');
  const answer = {
    rows: shown.map(acceptingRow),
    link: active.length > 0 && a('consumers', 'All consumers'),
    warnings: consumers.warnings,
    covers: p => shown.some(c => leaksOf(c).includes(p)),
  };

  if (trusting > 0) {
    return { ...answer, kind: 'red', text: `${number(trusting)} of ${total}`, note: uncertain > 0 && `Unknown for ${number(uncertain)} more.` };
  }
  const doubted = doubts().length > 0;
  if (uncertain > 0) {
    return { ...answer, kind: doubted ? 'red' : 'amber', unknown: true, text: `Unknown for ${number(uncertain)} of ${total}` };
  }
  if (doubted) {
    const note = ['A revocation may not have taken effect. For details: ', command('chancery status')];
    return { ...answer, ...unknownAnswer(note), kind: 'red' };
  }
  if (consumers.next) return { ...answer, ...unknownAnswer('Only some of the consumers were read.') };
  if (consumers.nothing_revoked) return { ...answer, kind: 'ok', text: 'Nothing is revoked' };
  if (active.length === 0) {
    const note = ['There is no registered consumer that you can read. To register one: ', command('chancery consumer register --help')];
    return { ...answer, ...unknownAnswer(note) };
  }
  return { ...answer, kind: 'ok', text: '0 of ' + total };
}

// holdoutAnswer says who still accepts what one revocation has revoked.
function holdoutAnswer(r) {
  const holdouts = r.consumers_still_trusting;
  const counts = r.verifier_counts || {};
  const machines = machinesOf(r) && `Machines: ${machinesOf(r)}.`;
  if (holdouts.length > 0) {
    const text = holdouts.length > 2 ? many(holdouts.length, 'consumer') : list(holdouts.map(c => c.name));
    return { kind: 'red', text, note: `Ask ${list(contacts(holdouts))}.` };
  }
  if (counts.trusts > 0) return { kind: 'red', text: many(counts.trusts, 'machine'), note: machines };
  const uncertain = (counts.silent || 0) + (counts.excused || 0);
  if (uncertain > 0) return { ...unknownAnswer(machines), text: 'Unknown for ' + many(uncertain, 'machine') };
  if (!counts.loaded && !counts.tested) return unknownAnswer('No consumer is registered.');
  return { kind: 'ok', text: 'No consumer', note: machines + ' Unregistered verifiers are not counted.' };
}
