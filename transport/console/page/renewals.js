// What must be renewed? The API decides what is late, for every kind of thing that expires.

const renewalsQuestion = 'What must be renewed?';
const lateRenewals = 'reports/renewals?state=late&limit=1000';

// renewalKinds has the singular and plural of each kind, with the widest effect first.
const renewalKinds = new Map([
  ['root', ['root', 'roots']],
  ['ca', ['CA', 'CAs']],
  ['crl', ['CRL', 'CRLs']],
  ['certificate', ['certificate', 'certificates']],
  ['token', ['token', 'tokens']],
  ['confirmation', ['confirmation', 'confirmations']],
]);
const kindNames = kind => renewalKinds.get(kind) || [kind, kind];
const isOfChain = r => ['root', 'ca', 'crl'].includes(r.kind);
const hasPassed = r => Date.parse(r.due) <= now();
const renewalMark = r => hasPassed(r) ? 'red' : r.late ? 'amber' : 'idle';

function renewalLink(r) {
  if (isOfChain(r)) return issuerLink(r.name);
  if (r.kind === 'token') return a('principals/' + address(r.name), r.name);
  const isSerial = /^[0-9a-f]+$/.test(r.id || ''); // the certificate of a signing key has a key ID instead
  return a(isSerial ? 'certificates/' + r.id : 'keys/' + address(r.name), r.name);
}

// A certificate can stop verifying before it expires, because of its chain.
function dueVerb(r) {
  if (r.kind === 'certificate') return hasPassed(r) ? 'stopped verifying' : 'stops verifying';
  return hasPassed(r) ? 'expired' : 'expires';
}

function lateRow(r) {
  return answerRow(renewalMark(r),
    b(renewalLink(r)), ' ', kindNames(r.kind)[0], ' ', dueVerb(r), ' ', at(r.due),
    r.owner && soft(' · ', ownerName(r.owner)),
    advice(r.action));
}

// renewalsAnswer summarizes the late renewals. Its covers function reports whether a problem of
// status repeats what it shows.
function renewalsAnswer({ value: report, failure }) {
  if (!report) return { ...unknownAnswer(failure), covers: () => false };
  const late = report.items;
  // A chain comes first, because every certificate below it fails with it.
  const shown = [...late.filter(isOfChain), ...late.filter(r => !isOfChain(r))].slice(0, rowsPerCard);
  const answer = {
    rows: shown.map(lateRow),
    link: late.length > 0 ? a('renewals', 'All late renewals') : a('renewals?f=all', 'Next five weeks'),
    warnings: report.warnings,
    covers: p => repeatsRenewal(p, shown, late),
  };
  const unread = status?.notices?.find(p => p.code === 'renewals_unknown');
  if (late.length === 0 && unread) return { ...answer, ...unknownAnswer(capital(unread.message) + '.') };
  if (late.length === 0 && report.next) return { ...answer, ...unknownAnswer('The search is incomplete.') };
  if (late.length === 0) return { ...answer, kind: 'ok', text: 'Nothing is late' };

  const counts = [...groupBy(late, r => [r.kind])].map(([kind, rows]) => many(rows.length, ...kindNames(kind)));
  const text = late.length === 1 && !report.next ? '1 late renewal' : number(late.length) + (report.next ? '+' : '') + ' late renewals';
  const urgent = late.some(r => hasPassed(r) || isOfChain(r));
  return { ...answer, kind: urgent ? 'red' : 'amber', text, note: late.length > 1 && list(counts) + '.' };
}

// renewalProblems has the codes with which status reports a late renewal of each kind.
const renewalProblems = {
  root: ['chain_expiring'],
  ca: ['chain_expiring'],
  crl: ['chain_expiring'],
  certificate: ['imported_certificate_expiring'],
  token: ['credential_expiring', 'consumer_token_expiring'],
  confirmation: ['business_reason_stale'],
};

function repeatsRenewal(p, shown, late) {
  if (p.code === 'certificates_ending') return late.some(r => r.kind === 'certificate');
  const sameDate = r => !p.deadline || p.deadline === r.due;
  return shown.some(r => r.name === p.subject && sameDate(r) && renewalProblems[r.kind]?.includes(p.code));
}

async function renewalsPage(_, q) {
  const all = q.get('f') === 'all';
  const found = await readPage('reports/renewals?state=' + (all ? 'current' : 'late'), q);
  if (!found) return forbidden('renewals');
  const row = r => [[mark(renewalMark(r)), b(renewalLink(r))], kindNames(r.kind)[0], [at(r.due), all && r.late && small('late')], soft(ownerName(r.owner)), advice(r.action)];
  const empty = all ? 'Nothing expires within five weeks.' : 'Nothing is late.';
  return [
    title(all ? 'Renewals of the next five weeks' : 'Late renewals'),
    lead('The earliest comes first. To export the next five weeks: ', command('chancery report renewals -o csv')),
    h('div', { class: 'chips' }, chips(all ? 'renewals?f=all' : 'renewals', [['renewals', 'Late'], ['renewals?f=all', 'Next five weeks']])),
    notices(found),
    table(['Name', 'Kind', 'Deadline', '=Owner', '=Action'], found.items.map(row), found.next || pageNumber(q) > 1 ? 'None on this page.' : empty),
    pageLinks('renewals', q, found.next)];
}
