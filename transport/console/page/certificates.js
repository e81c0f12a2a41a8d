// Certificates: when they expire, who must renew them, and who still accepts a revoked one.

const certificateName = c => c.san.dns[0] || c.subject.replace(/^CN=/, '') || c.san.uri[0] || c.san.ip[0] || c.san.email[0] || c.san.host?.[0] || c.san.login?.[0] || c.serial;

const endOf = c => c.deadline?.at || c.not_after;
const isLogin = c => c.san.login?.length > 0;

function renewal(c) {
  if (c.status !== 'good') return h('span', { class: c.status === 'revoked' ? 'red' : 'soft' }, c.status.replace('_', ' '));
  if (c.successor) return ['replaced by ', a('certificates/' + c.successor, h('code', { title: c.successor }, '…' + c.successor.slice(-8)))];
  if (c.deadline?.passed) return h('span', { class: 'red' }, 'unverifiable');
  if (c.late) return h('span', { class: 'amber' }, 'late, was due ', at(c.renew_after));
  if (isLogin(c)) return soft('not needed');
  return Date.parse(c.renew_after) < now() ? 'not requested' : ['due ', at(c.renew_after)];
}

// certificateTabs maps the parameter f of the address to a state of the API.
const certificateTabs = new Map([['', 'current'], ['late', 'late'], ['good', 'good'], ['revoked', 'revoked'], ['ended', 'expired']]);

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
  const noun = state + ' certificate';
  return [count == null ? capital(noun) + 's' : many(count, noun), issuer && [' of ', issuer], text && [' with “', text, '”'], date && ' expiring on ' + date];
}

function certificateRow(c, owners) {
  return [a('certificates/' + c.serial, b(certificateName(c)), isLogin(c) && ' (SSH login)'),
    [at(endOf(c)), c.deadline && small('limited by its CA')],
    renewal(c),
    c.late ? b(c.requester) : c.requester,
    [c.issuer, owners.has(c.issuer) && h('span', { class: 'soft wide' }, ' · ', ownerName(owners.get(c.issuer)))]];
}

async function certificatesPage(serial, q) {
  if (serial) return certificatePage(serial);
  const selection = { state: certificateTabs.get(q.get('f')) || 'current', text: q.get('q') || '', issuer: q.get('issuer') || '', date: q.get('day') };
  const { state, text, issuer, date } = selection;
  const notOfCluster = c => c.profile !== 'ca' && c.profile !== 'ocsp';
  const [report, trust, bySerial] = await Promise.all([may('reports/certificates'), readTrust(), findSerial(text)]);
  const found = report && await readPage(certificateQuery(selection, report), q, notOfCluster);
  if (!found) return forbidden('certificates');

  const firstPage = pageNumber(q) === 1;
  const rows = [firstPage && bySerial.certificate, ...found.items].filter(Boolean);
  const owners = new Map(trust.items.filter(isCA).map(n => [n.name, n.owner]));
  const unfiltered = state === 'current' && !text && !issuer; // the calendar counts all issuers and names
  const withCalendar = unfiltered && firstPage;
  const count = firstPage && !found.next ? rows.length : null;

  const tab = f => withQuery('certificates', '', { f, q: text, issuer });
  const tabs = [...certificateTabs].map(([f, name]) => [tab(f), capital(name)]);
  const headings = ['Certificate for', state === 'expired' ? 'Expired' : 'Expires', 'Renewal', 'Requester', 'Issuer'];
  const empty = found.next ? 'None so far. The next page continues the search.' : 'No certificates found.';
  return [
    title(withCalendar && !date ? calendarHeading(report) : selectionHeading(selection, count)),
    h('div', { class: 'chips' },
      filter('certificates', text, 'Name or serial number'),
      choice('certificates', 'issuer', issuer, 'All issuers', [...owners.keys()]),
      chips(tab(q.get('f') || ''), tabs),
      activeFilters('certificates', q, ['day'])),
    notices(withCalendar && report, found),
    withCalendar && report.days.length > 0 && calendar(report, date),
    h('div', { class: 'after' }, table(headings, rows.map(c => certificateRow(c, owners)), empty)),
    pageLinks('certificates', q, found.next)];
}

// acceptanceOf shows who still accepts a revoked certificate.
async function acceptanceOf(c) {
  const question = 'Who still accepts it?';
  const { value: report, failure } = await attempt(may, 'reports/revocations?certificate=' + address(c.serial));
  const [r] = report?.items || [];
  if (!r) return h('div', { class: 'ask' }, answerCard(question, unknownAnswer(failure || 'The node has no record of this revocation.')));
  const details = 'chancery report revocations --cert ' + quoted(c.serial) + ' --verifiers';
  return [h('div', { class: 'ask' }, answerCard(question, holdoutAnswer(r))), notices(report), eachMachine(r, details)];
}

function certificateSummary(c) {
  const r = c.revocation;
  if (r) return ['Revoked ', at(r.at), ' by ', r.by, ', for ', r.reason, r.comment && [': “', r.comment, '”'], '.'];
  return [Date.parse(endOf(c)) > now() ? 'Expires ' : 'Expired ', at(endOf(c)), c.deadline && [', because ', timed(c.deadline.detail)], '. ',
    c.late && b('Its renewal is late: ask ' + c.requester + '.')];
}

async function certificatePage(serial) {
  const c = await may('certificates/' + address(serial));
  if (!c) return [above('certificates', 'Certificates'), title('There is no such certificate that you may see')];
  const name = certificateName(c);
  const file = quoted(name.replace(/[^\w.-]+/g, '-').replace(/^-+/, '') || 'certificate');
  const good = c.status === 'good';
  return [above('certificates', 'Certificates'), title(name), lead(certificateSummary(c)),
    c.revocation && await acceptanceOf(c),
    facts([['Issuer', [c.ssh ? c.issuer : issuerLink(c.issuer), ', on ' + c.issuer_node]], ['Requester', c.requester], ['Profile', c.profile],
      ['Valid since', at(c.not_before)], ['Renewal', renewal(c)], ['Serial', h('code', {}, c.serial)]]),
    section('Names', h('p', {}, Object.values(c.san).flat().join(', ') || 'None but its subject.')),
    section('Commands', commands([
      good && !c.successor && !c.ssh && ['Renew it on its host', `chancery cert renew ${file}.pem --key-file ${file}.key`],
      ['Check its status', 'chancery cert status ' + c.serial],
      good && ['Preview its revocation', `chancery cert revoke ${c.serial} --reason keyCompromise`]]))];
}
