// Draws the overview from prepared responses, and returns a line for each case that shows the wrong text.
// Every case differs from a healthy cluster in one response.
const consumer = fields => ({ name: 'shop', owner: 'web', class: 'required', keys: [{ key: 'ca', trust: fields.trust }], ...fields });
const inDays = n => new Date(now() + n * DAY).toISOString();
const due = (kind, name) => ({ kind, name, id: 'ab', due: inDays(2), owner: 'web', action: 'renew it', late: true });
const problem = (code, severity, subject) => ({ code, severity, subject, message: 'message of ' + code });
const statusWith = (...problems) => ({ ...status, problems, notices: [], warnings: [] });
const healthy = {
  status: statusWith(),
  consumers: { items: [consumer({ trust: 'loaded' }), consumer({ trust: 'tested' })] },
  'reports/renewals': { items: [] },
};
const incomplete = 'not everything is known';

const cases = [
  { name: 'healthy', want: ['Nothing is wrong.', '0 of 2 consumers', 'Nothing is late'] },
  { name: 'retired consumer', consumers: { items: [...healthy.consumers.items, consumer({ retired_at: inDays(-1) })] }, want: ['0 of 2 consumers'] },
  { name: 'trusting consumer', consumers: { items: [consumer({ trust: 'trusts' })] }, want: ['is still accepted.', '1 of 1 consumer'] },
  {
    name: 'leaked key and certificate',
    status: statusWith(problem('leaked_key_trusted', 'critical', 'ca')),
    consumers: { items: [consumer({ trust: 'trusts', still_trusts: [{ key: 'ca' }, { key: 'corp', serial: 'ab', name: 'laptop' }] })] },
    want: ['Key ca has leaked', 'Still trusts the revoked certificate laptop.'],
  },
  { name: 'outdated consumer', consumers: { items: [consumer({ trust: 'outdated' })] }, want: [incomplete, 'Unknown for 1 of 1'] },
  { name: 'missing field', consumers: { items: [consumer({})] }, want: [incomplete, 'Unknown for 1 of 1'] },
  { name: 'no consumers', consumers: { items: [] }, want: [incomplete, 'no registered consumer'] },
  { name: 'nothing revoked', consumers: { items: [], nothing_revoked: true }, want: ['Nothing is wrong.', 'Nothing is revoked'] },
  { name: 'too many consumers', consumers: { ...healthy.consumers, next: 'more' }, want: [incomplete, 'Only some'] },
  { name: 'forbidden consumers', consumers: new Refused(403, {}), want: [incomplete, 'Your roles'] },
  { name: 'uncounted verifiers', consumers: { ...healthy.consumers, warnings: ['n3 is not counted'] }, want: ['N3 is not counted'] },
  { name: 'hidden consumer', status: statusWith(problem('leaked_key_trusted', 'critical', 'ci')), want: ['may still be accepted.', 'message of leaked_key_trusted'] },
  { name: 'failed renewals', 'reports/renewals': new Refused(500, { message: 'disk error' }), want: [incomplete, 'disk error'] },
  { name: 'unreadable certificates', status: { ...statusWith(), notices: [problem('renewals_unknown', 'notice', '')] }, want: [incomplete, 'of renewals_unknown'] },
  { name: 'unfinished renewals', 'reports/renewals': { items: [], next: 'more' }, want: [incomplete, 'search is incomplete'] },
  {
    name: 'late renewals',
    status: statusWith(problem('certificates_ending', 'warning', '')),
    'reports/renewals': { items: [due('certificate', 'a'), due('certificate', 'b'), due('token', 'c'), due('root', 'partner')] },
    want: ['Something must be renewed.', '4 late renewals', '2 certificates, 1 token and 1 root', 'partner root expires'],
    unwanted: 'message of certificates_ending',
  },
];

async function textOf(responses) {
  const real = { need, status };
  status = responses.status;
  need = async path => {
    const response = responses[path.split('?')[0]] || { items: [], days: [] };
    if (response instanceof Refused) throw response;
    return response;
  };
  try {
    return h('div', {}, await overviewPage()).textContent;
  } finally {
    ({ need, status } = real);
    answers.clear();
  }
}

async function check() {
  const failures = [];
  for (const c of cases) {
    const text = await textOf({ ...healthy, ...c });
    const missing = c.want.filter(w => !text.includes(w));
    if (missing.length > 0) failures.push(`${c.name}: lacks ${missing.join('; ')}: ${text}`);
    if (c.unwanted && text.includes(c.unwanted)) failures.push(`${c.name}: has ${c.unwanted}`);
  }
  const holdouts = [[{ tested: 1 }, 'ok'], [{ tested: 1, trusts: 1 }, 'red'], [{ tested: 1, silent: 1 }, 'amber'], [{ tested: 1, excused: 1 }, 'amber'], [{}, 'amber']];
  for (const [counts, want] of holdouts) {
    const { kind } = holdoutAnswer({ consumers_still_trusting: [], verifier_counts: counts });
    if (kind !== want) failures.push(`a revocation with the machines ${JSON.stringify(counts)} is ${kind}, want ${want}`);
  }
  const hint = h('div', {}, advice('it is due at 2030-01-02T03:04:05Z: chancery key rotate k')).textContent;
  if (!hint.includes('2030-01-02 03:04:05 UTC')) failures.push('advice has a raw timestamp: ' + hint);
  if (useOf({ signatures: 8, last_used_at: null }) !== 'only 8 test signatures') failures.push('canaries count as a use');
  const endpoints = [{ target: 'good.test', result: 'accepts' }, { target: 'bad.test', result: 'refuses', failing: true }];
  const probed = h('div', {}, endpoints.map(endpointLine)).textContent;
  if (probed !== 'good.testacceptsbad.test failsrefuses') failures.push('only the failing endpoint must be marked: ' + probed);
  return failures.join('\n');
}

return check();
