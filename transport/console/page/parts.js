// What pages are put together from.

// mark says a state by its shape: a dot is well, a ring waits, a diamond is wrong.
const mark = kind => h('i', { class: 'm ' + (kind || 'ok'), 'aria-hidden': 'true' });

// command is text to copy. What takes something away is shown with --plan: look first.
function command(text, sure) {
  if (!sure && /^chancery (key (revoke|replace|destroy)|cert revoke|node (remove|quarantine|reprovision))\b/.test(text) && !/ --(plan|release)\b/.test(text)) text += ' --plan';
  return h('button', { class: 'cmd', type: 'button', title: 'copy' }, text);
}

const commands = rows => h('dl', { class: 'cmds' }, rows.filter(Boolean).map(([what, text, sure]) => [h('dt', {}, what), h('dd', {}, command(text, sure))]));

// advice splits a hint into its alternatives and steps, each with its text and command.
const advice = hint => (hint || '').split(/; |, (?=(?:and )?then chancery )/).map(step => {
  const [, words, text, effect] = /^(.*?):? ?((?:echo '.*\| )?(?:chancery|systemctl|journalctl) [a-z-].*?)( (?:lets|takes) it .*)?$/s.exec(step) || [null, step];
  return h('div', {}, words && small(timed(words)), text && command(text), effect && small(timed(effect)));
});

// ownerName wraps an address before its @ instead of in mid-word.
const ownerName = owner => owner.split(/(?=@)/).map(part => h('span', { class: part.length <= 20 ? 'word' : null }, part));

// table: '>' before a heading is a number, '=' has a line of its own on a narrow screen.
function table(heads, rows, empty) {
  if (rows.length === 0) return h('p', { class: 'soft' }, empty);
  const kind = i => ({ '>': 'num', '=': 'w' })[heads[i][0]], name = i => heads[i].replace(/^[>=]/, '');
  return h('table', { class: 's' },
    h('thead', {}, h('tr', {}, heads.map((_, i) => h('th', { class: kind(i), scope: 'col' }, name(i))))),
    h('tbody', {}, rows.map(cells => h('tr', {}, cells.map((c, i) => h('td', { class: kind(i), 'data-l': i ? name(i) : null }, c))))));
}

const facts = rows => h('dl', { class: 'facts' }, rows.filter(Boolean).map(([name, value]) => h('div', {}, h('dt', {}, name), h('dd', {}, value))));
const above = (to, name) => h('p', { class: 'soft' }, a(to, name));
const lead = (...text) => h('p', { class: 'lead' }, ...text);
const title = (...text) => h('h1', {}, ...text);
const banner = (kind, text) => h('p', { class: kind === 'red' ? 'alert' : 'alert calm' }, mark(kind), h('span', {}, text));
const section = (name, ...content) => h('section', {}, h('h2', {}, name), ...content);

// chips choose between addresses of one page.
const chips = (current, choices) => choices.map(([to, name]) => h('a', { href: '#/' + to, 'aria-current': to === current ? 'true' : null }, name));

// filter is a field whose text becomes part of the address: see frame.js.
const filter = (page, value, hint) => h('input', { type: 'search', 'data-filter': page, value, placeholder: hint, 'aria-label': hint, autocomplete: 'off', spellcheck: 'false' });

// choice is like filter, but selects one of values for the named parameter of the address.
function choice(page, name, chosen, any, values) {
  const options = [...new Set(['', ...values, chosen])].map(value => h('option', { value, selected: value === chosen }, value || any));
  return h('select', { name, 'data-filter': page, 'aria-label': capital(name) }, options);
}

const most = 200; // rows of a list; then it is to be filtered
const rest = (n, more) => (n > most || more) && h('p', { class: 'soft', style: { marginTop: '12px' } }, 'Only the first ' + number(Math.min(n, most)) + ' are shown. Filter them to see others.');
const truncated = (n, text) => n > most && h('p', { class: 'soft after' }, `Only ${most} of ${number(n)} are shown. For all: `, command(text));
const someOf = (names, limit = 4) => list(names.length > limit ? [...names.slice(0, limit - 1), number(names.length - limit + 1) + ' more'] : names);

// notices lists what the given responses do not cover.
function notices(...responses) {
  const warnings = new Set(responses.flatMap(r => r?.warnings || []).filter(Boolean));
  return warnings.size > 0 && h('ul', { class: 'notices' }, [...warnings].map(w => h('li', {}, timed(capital(w)))));
}

// notFound reads the same whether the object is hidden or does not exist.
const notFound = (page, pageName, type, name) => [above(page, pageName), title(type, ' ', name, ' not found'), lead('It does not exist, or your roles do not allow you to read it.')];
const forbidden = what => [title('Your roles do not allow you to read ', what), lead('To see your roles: ', command('chancery auth whoami'))];

// withQuery returns an address with the parameters q, and changes to them. An empty value removes one.
function withQuery(path, q, changes) {
  const changed = new URLSearchParams(q);
  for (const [name, value] of Object.entries(changes)) {
    if (value) changed.set(name, value); else changed.delete(name);
  }
  return path + (String(changed) && '?' + changed);
}

// dayParameter returns the parameter day of the address, or '' without one.
function dayParameter(q) {
  const text = q.get('day') || '', t = Date.parse(text);
  if (text && (isNaN(t) || day(t) !== text)) throw new InvalidInput(`“${text}” is not a date. Write the day like ${day(now())}.`);
  return text;
}

const activeFilters = (page, q, names) => names.filter(name => q.get(name))
  .map(name => h('a', { href: '#/' + withQuery(page, q, { [name]: '', cursor: '' }), 'aria-current': 'true', title: 'Remove this filter' }, capital(name), ': ', q.get(name), ' ×'));

// pager follows a list that is ordered newest first.
const pager = (page, q, next) => h('p', { class: 'chips pager' }, q.get('cursor') && a(withQuery(page, q, { cursor: '' }), 'Newest'),
  next && a(withQuery(page, q, { cursor: next }), 'Older'), soft(next ? 'Older records have not been searched yet.' : 'There are no older results.'));
