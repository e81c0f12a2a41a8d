// The calendar of certificates that expire in the next five weeks.

function calendarHeading(report) {
  if (!report.ending) return 'No certificate expires within five weeks';
  const onTime = report.ending - report.late;
  const expire = onTime === 1 ? 'expires' : 'expire';
  if (!report.late) return `${many(onTime, 'certificate')} ${expire} within five weeks, none late for renewal`;
  const late = many(report.late, 'certificate is', 'certificates are') + ' late for renewal';
  return onTime > 0 ? `${late}, and ${number(onTime)} more ${expire} within five weeks` : late;
}

function calendarCell(t, report, { first, chosen }) {
  const date = day(t);
  const entry = report.days.find(d => d.day === date);
  const month = (first || date.endsWith('-01')) && ' ' + new Date(t).toLocaleDateString('en', { month: 'short', timeZone: 'UTC' });
  const name = h('span', { class: 'o' }, +date.slice(8), month);
  let kind = null;
  if (date === day(now())) kind = 'today';
  else if (t < now() || t > Date.parse(report.until)) kind = 'outside';
  if (!entry) return h('div', { class: kind }, name);

  const isChosen = chosen === date;
  return h('a', { class: kind, href: '#/certificates' + (isChosen ? '' : '?day=' + date), 'aria-current': isChosen && 'date' },
    name,
    h('b', { class: entry.late > 0 && 'amber' }, number(entry.ending)),
    h('span', { class: 'unseen' }, ' expiring on ' + date, entry.late > 0 && `, ${number(entry.late)} late`, ': '),
    h('span', { class: 'x' }, entry.first[0]?.name),
    entry.ending > 1 && h('span', { class: 'x soft' }, '+ ' + number(entry.ending - 1) + ' more'));
}

// calendar shows every day that the report counts, so that the days add up to its total.
function calendar(report, chosen) {
  const today = now() - now() % DAY;
  const monday = today - (new Date(today).getUTCDay() + 6) % 7 * DAY;
  const weeks = Math.floor((Date.parse(report.until) - monday) / (7 * DAY)) + 1;
  const cells = Array.from({ length: 7 * weeks }, (_, i) => calendarCell(monday + i * DAY, report, { first: i === 0, chosen }));
  const weekdays = ['Mon', 'Tue', 'Wed', 'Thu', 'Fri', 'Sat', 'Sun'].map(name => h('div', { class: 'wd' }, name));
  const outside = (kind, days, text) => days.length > 0 && banner(kind, [a('certificates?f=late', many(days.reduce((sum, d) => sum + d.ending, 0), 'certificate')), text]);
  return [h('div', { class: 'cal' }, weekdays, cells),
    outside('red', report.days.filter(d => d.day < day(monday)), ' stopped verifying before this week.'),
    outside('amber', report.days.filter(d => Date.parse(d.day) >= monday + 7 * weeks * DAY), ' will expire later, but should have been renewed.')];
}
