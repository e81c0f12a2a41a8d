// Certificates: when they expire, who must renew them, and who still accepts a revoked one.

const certificateName = c => c.san.dns[0] || c.subject.replace(/^CN=/, '') || c.san.uri[0] || c.san.ip[0] || c.san.email[0] || c.san.host?.[0] || c.san.login?.[0] || c.serial;

const endOf = c => c.deadline?.at || c.not_after;
const isUnrevoked = c => c.status === 'good' || c.status === 'unverifiable';
const isLogin = c => c.san.login?.length > 0;

const statusKinds = { good: 'ok', revoked: 'red', unverifiable: 'red', on_hold: 'amber' };
const certificateStatus = c => [mark(statusKinds[c.status] || 'idle'), c.status.replace('_', ' ')];

function renewal(c) {
  if (c.successor) return ['replaced by ', a('certificates/' + c.successor, h('code', { title: c.successor }, '…' + c.successor.slice(-8)))];
  if (c.late) return h('span', { class: 'amber' }, 'late, was due ', at(c.renew_after));
  if (c.status !== 'good') return soft('none');
  if (isLogin(c)) return soft('not needed');
  return Date.parse(c.renew_after) < now() ? 'not requested' : ['due ', at(c.renew_after)];
}

// certificateTabs maps the parameter f of the address to a state of the API.
const certificateTabs = new Map([['', 'current'], ['late', 'late'], ['good', 'good'], ['unverifiable', 'unverifiable'], ['hold', 'on_hold'], ['revoked', 'revoked'], ['ended', 'expired']]);

// firstDay returns the day before which the calendar has nothing in this state. Starting there spares
// the node a search through all the certificates that were already replaced.
function firstDay(report, state) {
  if (state === 'late') return report.days.find(d => d.late > 0)?.day || day(report.until);
  return state === 'current' && report.days[0]?.day;
}

// certificateQuery returns the request for a selection, without its paging.
function certificateQuery({ state, text, issuer, date }, report) {
  const from = date || (!text && !issuer && firstDay(report, state));
  return withQuery('certificates', '', {
    state,
    issuer,
    subject: text && (text.includes('*') ? text : '*' + text + '*'),
    ends_after: from && from + 'T00:00:00Z',
    ends_before: date && day(Date.parse(date) + DAY) + 'T00:00:00Z',
  });
}

// selectionHeading has a count only if one page holds the whole selection.
function selectionHeading({ state, text, issuer, date }, count) {
  const [one, more] = state === 'on_hold' ? ['certificate on hold', 'certificates on hold'] : [state + ' certificate', state + ' certificates'];
  return [count == null ? capital(more) : many(count, one, more), issuer && [' of ', issuer], text && [' with “', text, '”'], date && ' expiring on ' + date];
}

function certificateRow(c, owners) {
  return [a('certificates/' + c.serial, b(certificateName(c)), isLogin(c) && ' (SSH login)'),
    h('span', { class: 'word' }, certificateStatus(c)),
    [at(endOf(c)), c.deadline && small('limited by its CA')],
    renewal(c),
    c.late ? b(c.requester) : c.requester,
    [c.issuer, owners.has(c.issuer) && h('span', { class: 'soft wide' }, ' · ', ownerName(owners.get(c.issuer)))]];
}

// isSelected applies a selection to a certificate that was found by its serial number, for which the API has no filters.
function isSelected(c, { state, issuer, date }) {
  const inTab = { current: isUnrevoked(c) && !c.successor, late: c.late }[state] ?? c.status === state;
  return inTab && (!issuer || c.issuer === issuer) && (!date || day(endOf(c)) === date);
}

// otherMatches returns the certificate with the serial number if the selection excludes it. For a search of the first tab, it adds those on hold.
async function otherMatches(selection, bySerial) {
  const held = selection.state === 'current' && selection.text && await readPage(certificateQuery({ ...selection, state: 'on_hold' }), new URLSearchParams());
  return [bySerial && !isSelected(bySerial, selection) && bySerial, ...held?.items || []].filter(Boolean);
}

// lapsedCertificates returns the first late certificates that have expired, which the calendar counts although they are not current.
async function lapsedCertificates(selection, report) {
  if (selection.state !== 'current' || !report.late) return [];
  const late = await readPage(certificateQuery({ ...selection, state: 'late' }, report), new URLSearchParams());
  return (late?.items || []).filter(c => c.status === 'expired');
}

async function certificatesPage(serial, q) {
  if (serial) return certificatePage(serial);
  const selection = { state: certificateTabs.get(q.get('f')) || 'current', text: (q.get('q') || '').trim(), issuer: q.get('issuer') || '', date: dayParameter(q) };
  const { state, text, issuer, date } = selection;
  const notOfCluster = c => c.profile !== 'ca' && c.profile !== 'ocsp';
  const [report, trust, bySerial] = await Promise.all([may('reports/certificates'), readTrust(), findSerial(text)]);
  const found = report && await readPage(certificateQuery(selection, report), q, notOfCluster);
  if (!found) return forbidden('certificates');

  const firstPage = pageNumber(q) === 1;
  const serialRow = firstPage && bySerial.certificate && isSelected(bySerial.certificate, selection) && bySerial.certificate;
  const rows = [serialRow, ...found.items].filter(Boolean);
  const [others, lapsed] = firstPage ? await Promise.all([otherMatches(selection, bySerial.certificate), lapsedCertificates(selection, report)]) : [[], []];
  const owners = new Map(trust.items.filter(isCA).map(n => [n.name, n.owner]));
  const unfiltered = state === 'current' && !text && !issuer; // the calendar counts all issuers and names
  const withCalendar = unfiltered && firstPage;
  const count = firstPage && !found.next ? rows.length : null;

  const tab = f => withQuery('certificates', '', { f, q: text, issuer });
  const tabs = [...certificateTabs].map(([f, name]) => [tab(f), capital(name.replace('_', ' '))]);
  const headings = ['Certificate for', 'Status', state === 'expired' ? 'Expired' : 'Expires', 'Renewal', 'Requester', 'Issuer'];
  const empty = found.next ? 'None so far. The next page continues the search.' : 'No certificates found.';
  return [
    title(withCalendar && !date ? calendarHeading(report) : selectionHeading(selection, count)),
    h('div', { class: 'chips' },
      filter('certificates', q.get('q') || '', 'Name or serial number'),
      choice('certificates', 'issuer', issuer, 'All issuers', [...owners.keys()]),
      chips(tab(q.get('f') || ''), tabs),
      activeFilters('certificates', q, ['day'])),
    notices(withCalendar && report, found),
    withCalendar && report.days.length > 0 && calendar(report, date),
    lapsed.length > 0 && [section('Expired without a renewal', table(headings, lapsed.map(c => certificateRow(c, owners))),
      lapsed.length >= rowsPerPage && h('p', { class: 'after' }, a(tab('late'), 'All late certificates'))), h('h2', {}, 'Current')],
    h('div', { class: 'after' }, table(headings, rows.map(c => certificateRow(c, owners)), empty)),
    pageLinks('certificates', q, found.next),
    others.length > 0 && section('Matches outside this selection', table(headings, others.map(c => certificateRow(c, owners))))];
}

// acceptanceOf shows who still accepts a certificate that is revoked, or whose CA is. In a chain, that can be several revocations.
async function acceptanceOf(c) {
  const question = 'Who still accepts it?';
  const { value: report, failure } = await attempt(may, 'reports/revocations?certificate=' + address(c.serial));
  if (!report?.items.length) return h('div', { class: 'ask' }, answerCard(question, unknownAnswer(failure || 'The node has no record of this revocation that you may read.')));
  const details = 'chancery report revocations --cert ' + quoted(c.serial) + ' --verifiers';
  const ofCA = r => !r.serial && h('p', { class: 'after' }, b('A CA in its chain was ', revocationVerb(r)), ' ', revocationText(r));
  return [report.items.map(r => [ofCA(r), h('div', { class: 'ask' }, answerCard(question, holdoutAnswer(r))), eachMachine(r, details)]), notices(report)];
}

const revocationVerb = r => r.reason === 'certificateHold' ? 'put on hold' : 'revoked';
const revocationText = r => [at(r.at), ' by ', r.by, ', for ', r.reason, r.comment && [': “', r.comment, '”'], '.'];

function certificateSummary(c) {
  if (c.revocation) return [capital(revocationVerb(c.revocation)), ' ', revocationText(c.revocation)];
  const isOver = Date.parse(endOf(c)) <= now();
  const verb = c.deadline ? ['Stops verifying ', 'Stopped verifying '] : ['Expires ', 'Expired '];
  return [verb[Number(isOver)], at(endOf(c)), c.deadline && [', because ', timed(c.deadline.detail)], '. ',
    c.late && b('Its renewal is late: ask ' + c.requester + '.')];
}

async function certificatePage(serial) {
  const c = await may('certificates/' + address(serial));
  if (!c) return [above('certificates', 'Certificates'), title('There is no such certificate that you may see')];
  const name = certificateName(c);
  const file = quoted(name.replace(/[^\w.-]+/g, '-').replace(/^-+/, '') || 'certificate');
  const hasRevokedCA = c.deadline?.passed && c.deadline.cause === 'ca_revoked';
  return [above('certificates', 'Certificates'), title(name), lead(certificateSummary(c)),
    (c.revocation || hasRevokedCA) && await acceptanceOf(c),
    facts([['Status', certificateStatus(c)], ['Issuer', [c.ssh ? c.issuer : issuerLink(c.issuer), ', on ' + c.issuer_node]], ['Requester', c.requester], ['Profile', c.profile],
      ['Valid since', at(c.not_before)], ['Valid until', fixed(c.not_after, utc(c.not_after))], ['Renewal', renewal(c)], ['Serial', h('code', {}, c.serial)]]),
    section('Names', h('p', {}, Object.values(c.san).flat().join(', ') || 'None but its subject.')),
    section('Commands', commands([
      c.status === 'good' && !c.successor && !c.ssh && ['Renew it on its host', `chancery cert renew ${file}.pem --key-file ${file}.key`],
      ['Check its status', 'chancery cert status ' + c.serial],
      isUnrevoked(c) && ['Preview its revocation', `chancery cert revoke ${c.serial} --reason keyCompromise`]]))];
}
