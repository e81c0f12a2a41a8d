// Everything that took the trust in a key away, and whether it is over.

let unfinished = ''; // path of the request on the screen that still goes on

const versionsOf = r => list(r.versions.map(v => 'v' + v));
const contacts = consumers => [...new Set(consumers.map(c => [...new Set([c.owner, c.contact])].filter(Boolean).join(', ')))];
const machinesOf = r => Object.entries(r.verifier_counts || {}).map(([state, n]) => n + ' ' + state).join(', ');
const whatWasDone = r => (r.node ? ', the key pair of ' + r.node + ' alone,' : '') + (r.new_version ? ' replaced in an emergency' : ' revoked');

function fenceRow(f) {
  const signing = f.waits_for.length ? list(f.waits_for) + ' may still sign' : 'nearly everywhere';
  return h('li', {}, mark('red'), b(f.key || f.subject || 'cluster'),
    h('div', {}, f.cause.replace(/[._]/g, ' '), ': ', signing, small('over at the latest ', at(f.by))),
    h('div', {}, f.request_id && command('chancery wait ' + f.request_id + ' --for fenced')));
}

function revocationRow(r) {
  const holdouts = holdoutAnswer(r);
  return [[a('revocations/' + address(r.key, r.index), b(r.key, ' ', versionsOf(r))), whatWasDone(r), small(r.reason, r.comment && [': ', r.comment])], r.by, at(r.at),
    r.fenced_at ? ['everywhere after ', span(Date.parse(r.fenced_at) - Date.parse(r.at))] : [mark('red'), 'not yet everywhere'],
    [mark(holdouts.kind), holdouts.text, small(machinesOf(r) ? 'machines: ' + machinesOf(r) : 'no consumer is registered')]];
}

async function revocationsPage(id) {
  const [key, index] = id.split('/');
  if (index) return revocationPage(key, +index);
  const [all, consumers] = await Promise.all([need('reports/revocations?limit=200'), attempt(readAll, everyConsumer)]);
  const open = (status?.open_fences || []).filter(f => !all.items.some(r => r.index === f.index));
  const headings = ['=Key and reason', 'By', 'When', '=Stopped signing', '=Still trusted by'];
  return [title('Revocations'),
    h('div', { class: 'ask' }, answerCard(acceptedQuestion, acceptedAnswer(consumers))),
    open.length > 0 && h('ul', { class: 'rows' }, open.map(fenceRow)),
    section('Revoked keys', notices(all), table(headings, all.items.map(revocationRow), 'None found. Suspended and deactivated keys are in the log.'), rest(0, all.next)),
    section('Revoked certificates', h('p', {}, 'Select one of the ', a('certificates?f=revoked', 'revoked certificates'), ' to see who still accepts it.'))];
}

// endings says how the right ended on each node: as the request knows it for a day, and
// after that as the log has it.
async function endings(r, operation) {
  if (operation?.nodes) return operation.nodes;
  const epoch = status?.position.epoch || 1, events = await may('events?limit=200&key=' + address(r.key) + '&from=' + epoch + '-' + (r.index - 1));
  const fenced = events?.items.find(e => e.kind === 'key.fenced' && e.data.fence === r.index);
  return (fenced?.data.nodes || []).map(n => ({ ...n, ms: Date.parse(n.at) - Date.parse(r.at) }));
}

function stepsOf(r, operation) {
  const step = (name, when, by, text) => ({ t: Date.parse(when || by) || Infinity, row: h('li', { class: when ? 'ok' : null }, mark(when ? 'ok' : 'idle'), b(name),
    h('span', {}, when ? (Date.parse(when) > Date.parse(r.at) ? 'after ' + span(Date.parse(when) - Date.parse(r.at)) : 'at ' + clock(when) + ' UTC') : by ? 'by ' + clock(by) + ' UTC at the latest' : 'not yet'), h('span', {}, text)) });
  const caches = operation?.published?.caches_expire_by?.jwks;
  const steps = [step('Committed', r.at, null, 'a majority has it'), step('Fenced', r.fenced_at, operation?.fenced?.by, 'no node signs with it'), step('Settled', r.settled_at, operation?.settled?.by, 'no late signature is accepted'),
    operation?.published?.pending ? step('Published', null, null, 'the parent’s CRL does not list it') : step('Published', operation?.published?.at || r.fenced_at, null, caches ? 'caches drop the old keys by ' + clock(caches) + ' UTC' : 'verifiers can see it')];
  return h('ol', { class: 'steps' }, steps.sort((x, y) => x.t === y.t ? 0 : x.t - y.t).map(s => s.row),
    confirmedStep(r));
}

function confirmedStep(r) {
  const step = (kind, when, text) => h('li', { class: kind === 'ok' && 'ok' }, mark(kind), b('Confirmed'), h('span', {}, when), h('span', {}, text));
  const holdouts = r.consumers_still_trusting.length;
  if (holdouts > 0) return step('idle', 'not yet', 'waits for ' + many(holdouts, 'consumer'));
  if (r.verifiers.length === 0) return step('idle', 'unknown', 'no consumer is registered');
  return step('ok', 'no required consumer is left', machinesOf(r));
}

// eachMachine lists the least safe machines. The command details lists all of them.
function eachMachine(r, details) {
  const shown = r.verifiers.slice(0, 100), color = { trusts: 'red', silent: 'red', excused: 'amber', loaded: 'idle', tested: 'ok' };
  const rows = [...shown.map(m => [[b(m.consumer), ' ', m.instance], [mark(color[m.state]), m.state], timed(m.detail || ''), at(m.at)]),
    ...r.unregistered.slice(0, 100).map(u => [[b(u.address), small(u.agent)], [mark('amber'), 'unknown'], 'not registered', at(u.last_at)])];
  return rows.length > 0 && section('Machines', table(['Consumer and machine', '=State', '=Why', 'Last report'], rows),
    rows.length < r.verifiers.length + r.unregistered.length && h('p', { class: 'soft after' }, 'For the other machines: ', command(details)));
}

function eachNode(nodes, replaced) {
  const longest = Math.max(5e3, ...nodes.map(n => n.ms || 0)), pending = n => n.outcome === 'pending';
  const said = n => pending(n) ? [mark('red'), 'may sign', n.by && ' until ' + clock(n.by) + ' UTC'] : [mark(), { acked: 'stopped after ', lease_expired: 'lease ran out after ' }[n.outcome] || 'removed before, ', span(n.ms || 0)];
  const made = i => !i ? soft('none') : i.may_sign ? [mark(), 'signs after ', span(i.ms)] : [mark('amber'), i.why || 'is being made'];
  return section('Nodes', table(['Node', '=The old key', '=Could sign', ...(replaced ? ['=The new key'] : [])], nodes.map(n => [b(n.node), said(n),
    h('div', { class: 'race' }, h('i', { class: pending(n) ? 'hot' : null, style: { width: (pending(n) ? 100 : (n.ms || 0) / longest * 100) + '%' } })), ...(replaced ? [made(n.instance)] : [])]), 'How it ended on each node is not known here.'));
}

async function revocationPage(key, index) {
  const all = await may('reports/revocations?limit=1000&key=' + address(key)), r = all?.items.find(x => x.index === index);
  if (!r) return [above('revocations', 'Revocations'), title('There is no such revocation')];
  const path = r.request_id && 'operations/' + address(r.request_id), operation = path && await may(path), nodes = await endings(r, operation), trust = r.consumers_still_trusting;
  unfinished = operation && !r.settled_at ? path : '';
  const open = nodes.filter(n => n.outcome === 'pending'), until = open.map(n => n.by).filter(Boolean).sort().at(-1) || operation?.fenced?.by, word = quoted(r.key);
  const stopped = r.fenced_at, leaked = r.compromised_since;
  return [above('revocations', 'Revocations'), title(a('keys/' + address(r.key), r.key), ': ', versionsOf(r), whatWasDone(r)),
    lead(b(r.by), ' asked ', at(r.at), ', for ', r.reason, r.comment && [': “', r.comment, '”'], '. ', leaked && ['Compromised since ', fixed(leaked, utc(leaked)), '.']),
    h('div', { class: 'ask' },
      h('div', { class: stopped ? 'yes' : 'no' }, h('h2', {}, 'Has it stopped signing everywhere?'), h('p', { id: 'stopped' }, stopped ? 'Yes, since ' + clock(stopped) + ' UTC' : ['Not yet', open.length > 0 && [': ', list(open.map(n => n.node)), ' may'], until && ', until ' + clock(until) + ' UTC']),
        h('p', {}, stopped ? 'No node signs with it any more, not even one that is cut off.' : 'The lease of a node that nobody hears runs out by itself. There is nothing to do but wait.')),
      answerCard('Who still trusts it?', holdoutAnswer(r))),
    notices(all), stepsOf(r, operation), eachNode(nodes, r.new_version),
    eachMachine(r, `chancery report revocations --key ${word} --verifiers`),
    section('Commands', commands([path && (!r.settled_at || trust.length > 0) && ['Wait for the rest', r.settled_at ? `chancery wait ${r.request_id} --for confirmed` : `chancery wait ${r.request_id} --for settled`],
      ['List signatures (cluster-wide admin or auditor)', 'chancery report signatures ' + word + (leaked ? ' --since ' + leaked : '')],
      !stopped && ['No majority? On each machine, as root', `chancery seal --local --key ${word} --reason ${quoted(r.comment || r.reason)}`, true]]))];
}
