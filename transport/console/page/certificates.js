// Which certificates end, and who must act.

const certificateName = c => c.san.dns[0] || c.subject.replace(/^CN=/, '') || c.san.uri[0] || c.san.ip[0] || c.san.email[0] || c.san.host?.[0] || c.san.login?.[0] || c.serial;

const endOf = c => c.deadline?.at || c.not_after;

function renewal(c) {
  if (c.status === 'good' && c.deadline?.passed && !c.replaced_by) return h('span', { class: 'red' }, 'unverifiable');
  if (c.status !== 'good') return h('span', { class: c.status === 'revoked' ? 'red' : 'soft' }, c.status.replace('_', ' '));
  if (c.replaced_by) return ['renewed as ', a('certificates/' + c.replaced_by, c.replaced_by.slice(0, 8))];
  return c.late ? h('span', { class: 'amber' }, 'was due ', at(c.renew_after)) : Date.parse(c.renew_after) < now() ? 'not requested' : ['due ', at(c.renew_after)];
}

// calendar shows five weeks from this Monday, with what ends on each day.
function calendar(days, chosen) {
  const today = now() - now() % DAY, monday = today - (new Date(today).getUTCDay() + 6) % 7 * DAY, ends = new Map(days.map(d => [d.day, d]));
  const cell = i => {
    const t = monday + i * DAY, date = day(t), d = ends.get(date), month = i === 0 || date.endsWith('-01');
    const name = h('span', { class: 'o' }, +date.slice(8), month && ' ' + new Date(t).toLocaleDateString('en', { month: 'short', timeZone: 'UTC' }));
    const kind = t < today ? 'past' : t === today ? 'today' : null;
    if (!d) return h('div', { class: kind }, name);
    return h('a', { class: kind, href: '#/certificates' + (chosen === date ? '' : '?day=' + date), 'aria-current': chosen === date ? 'date' : null },
      name, h('b', { class: d.late ? 'amber' : null }, number(d.ending)),
      h('span', { class: 'unseen' }, ' expiring on ' + date, d.late > 0 && `, ${number(d.late)} overdue`, ': '), h('span', { class: 'x' }, d.first[0]?.name), d.ending > 1 && h('span', { class: 'x soft' }, '+ ' + number(d.ending - 1) + ' more'));
  };
  return h('div', { class: 'cal' }, ['Mon', 'Tue', 'Wed', 'Thu', 'Fri', 'Sat', 'Sun'].map(d => h('div', { class: 'wd' }, d)), [...Array(35).keys()].map(cell));
}

// filled reads on while pages are empty: a node looks at a part of its certificates at a time.
async function filled(path) {
  let l = await may(path);
  for (let i = 0; i < 4 && l?.next && !l.items.length; i++) l = await may(path + '&cursor=' + l.next);
  return l;
}

async function certificatesPage(serial, q) {
  if (serial) return certificatePage(serial);
  const { certificate } = await findSerial(q.get('q') || '');
  const kind = q.get('f') || '', text = q.get('q') || '', date = q.get('day'), known = await may('reports/certificates'), days = known?.days || [];
  if (!known) return [title('You may not see certificates'), lead('An admin grants the role auditor: ', command('chancery principal grant ' + quoted(me.principal) + ' --role auditor'))];
  const state = { late: 'late', revoked: 'revoked', ended: 'expired' }[kind] || 'current', first = { late: days.find(d => d.late), current: days[0] }[state]?.day; // what ends before needs nobody
  const from = date || !text && first, until = date ? day(Date.parse(date) + DAY) : state === 'late' && !text && day(known.until);
  const found = state === 'late' && !text && !first ? { items: [] } : await filled('certificates?limit=' + most + '&state=' + state + (text ? '&subject=' + encodeURIComponent(text.includes('*') ? text : '*' + text + '*') : '') + (from ? '&ends_after=' + from + 'T00:00:00Z' : '') + (until ? '&ends_before=' + until + 'T00:00:00Z' : ''));
  const keys = await may('keys?limit=1000'), owners = new Map((keys?.items || []).map(k => [k.name, k.owner])), people = [certificate, ...found.items.filter(c => c.profile !== 'ca' && c.profile !== 'ocsp')].filter(Boolean);
  const tab = f => withQuery('certificates', '', { f, q: text }), here = date ? 'certificates?day=' + date : tab(kind);
  const what = { late: text ? ' overdue for renewal' : ' of the next five weeks overdue for renewal', revoked: ' revoked', expired: ' expired' }[state] || (date ? ' to be renewed by ' + date : '');
  const heading = kind || text || date ? [found.next && people.length ? 'More than ' : '', many(people.length, 'certificate'), what, text && [' with “', text, '”']]
    : known.ending ? [many(known.ending, 'certificate'), known.ending > 1 ? ' expire' : ' expires', ' within five weeks, ', known.late ? number(known.late) + (known.late > 1 ? ' are' : ' is') + ' overdue for renewal' : 'none overdue for renewal'] : 'No certificate expires within five weeks';
  return [title(heading), h('div', { class: 'chips' }, filter('certificates', text, 'Name or serial number'), chips(here, [[tab(''), 'To renew'], [tab('late'), 'Overdue'], [tab('revoked'), 'Revoked'], [tab('ended'), 'Expired'], ...(date ? [[here, 'Expires on ' + date]] : [])])),
    notices(known, found), (state === 'current' || state === 'late') && days.length > 0 && calendar(days, date),
    h('div', { class: 'after' }, table(['Certificate for', state === 'expired' ? 'Expired' : 'Expires', 'Renewal', 'Requester', 'Issuer and its owner'], people.map(c => [a('certificates/' + c.serial, b(certificateName(c)), c.san.login?.length > 0 && ' (SSH login)'), [at(endOf(c)), c.deadline && small('limited by its CA')], renewal(c), c.late ? b(c.requester) : c.requester, [c.issuer, owners.has(c.issuer) && small(owners.get(c.issuer))]]),
      found.next ? 'None among the first. Look for a name to find others.' : kind || text || date ? 'No certificates match.' : 'This cluster has issued no certificate that somebody has to renew.')), rest(people.length, found.next)];
}

async function certificatePage(serial) {
  const c = await may('certificates/' + address(serial));
  if (!c) return [above('certificates', 'Certificates'), title('There is no such certificate that you may see')];
  const name = certificateName(c), file = quoted(name.replace(/[^\w.-]+/g, '-').replace(/^-+/, '') || 'certificate'), gone = c.revocation;
  const says = gone ? ['Revoked ', at(gone.at), ' by ', gone.by, ', for ', gone.reason, gone.comment && [': “', gone.comment, '”'], '.'] : [Date.parse(endOf(c)) > now() ? 'Expires ' : 'Expired ', at(endOf(c)), c.deadline && [', because ', timed(c.deadline.detail)], '. ', c.late && b('Nobody has renewed it yet: ask ' + c.requester + '.')];
  return [above('certificates', 'Certificates'), title(name), lead(says),
    facts([['Issuer', [c.ssh ? c.issuer : issuerLink(c.issuer), ', on ' + c.issuer_node]], ['Requester', c.requester], ['Profile', c.profile], ['Valid since', at(c.not_before)], ['Renewal', renewal(c)], ['Serial', h('code', {}, c.serial)]]),
    section('Names', h('p', {}, Object.values(c.san).flat().join(', ') || 'None but its subject.')),
    section('Commands', commands([c.status === 'good' && ['Renew it on its host', `chancery cert renew ${file}.pem --key-file ${file}.key`], ['Check its status', 'chancery cert status ' + c.serial], c.status === 'good' && ['Preview its revocation', `chancery cert revoke ${c.serial} --reason keyCompromise`]]))];
}
