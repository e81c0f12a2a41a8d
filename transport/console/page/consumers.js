// Consumers: the registered verifiers, and what their machines have reported.

const everyConsumer = 'consumers?limit=1000';
const consumerLink = name => a('consumers/' + address(name), b(name));

const endpointLine = e => h('div', {}, e.failing && mark('red'), b(e.target), e.failing && h('span', { class: 'red' }, ' fails'), small(timed(e.result)));
const confirmationCell = k => [`${k.confirmed} of ${k.expect} expected`, k.state && small(k.state)];

const unregisteredClients = clients => clients.length > 0 && section('Unregistered clients',
  table(['Address', 'Fetches', 'State', 'Last fetch'], clients.slice(0, most).map(u => [[b(u.address), small(u.agent)], u.key || 'all JWT keys', stateLine(trustStates.unknown), at(u.last_at)])),
  truncated(clients.length, 'chancery consumer list'));

async function consumersPage(name, q) {
  if (name) return consumerPage(name);
  const all = await readAll(everyConsumer);
  if (!all) return forbidden('consumers');
  const text = (q.get('q') || '').trim().toLowerCase();
  const matches = all.items.filter(c => [c.name, c.owner, ...c.keys.map(k => k.key)].some(s => s.toLowerCase().includes(text)))
    .map(c => ({ ...c, ...trustOf(c) })).sort(bySeverity);
  const row = c => [[consumerLink(c.name), small(c.class)], trustCell(c), someOf(c.keys.map(k => k.key)), soft(ownerName(c.owner)), at(c.last_seen_at)];
  return [title(many(matches.length, 'consumer')), lead('A consumer is a registered verifier. Its state is that of its least safe machine.'),
    h('div', { class: 'chips' }, filter('consumers', q.get('q') || '', 'Name, owner or key')), notices(all),
    table(['Consumer', '=State', '=Verifies', 'Owner', 'Last report'], matches.slice(0, most).map(row), 'No consumers found.'), rest(matches.length),
    unregisteredClients(all.shadow)];
}

async function consumerPage(name) {
  const c = await may('consumers/' + address(name));
  if (!c) return notFound('consumers', 'Consumers', 'Consumer', name);
  const details = 'chancery consumer show ' + quoted(name);
  const machines = c.keys.flatMap(k => (k.instances || []).map(m => ({ ...m, key: k.key, ...trustOf(m) }))).sort(bySeverity);
  const keyRow = k => [a('map/' + address(k.key), b(k.key)), trustCell(k), confirmationCell(k), at(k.last_seen_at)];
  const probeCell = m => m.endpoints ? m.endpoints.map(endpointLine) : m.probe || soft('not probed');
  const machineRow = m => [b(m.instance), m.key, trustCell(m), probeCell(m), at(m.at)];
  return [above('consumers', 'Consumers'), title(name), lead(stateLine(trustOf(c))), trustedNote(c), notices(c),
    facts([['Owner', ownerName(c.owner)], c.contact && ['Contact', c.contact], ['Class', [c.class, c.ephemeral && ', ephemeral']],
      ['Reports expire after', lengthOf(c.lifetime)], ['Registered', [at(c.created.at), ' by ', c.created.by]], c.retired_at && ['Retired', [at(c.retired_at), ' by ', c.retired_by]]]),
    section('Keys', table(['Key', '=State', '=Machines with current keys', 'Last report'], c.keys.map(keyRow), 'None.')),
    section('Machines', table(['Machine', 'Key', '=State', '=Probe', 'Last report'], machines.slice(0, most).map(machineRow), 'No machine has reported.'), truncated(machines.length, details)),
    c.waivers.length > 0 && section('Waivers', table(['Key', 'Step', 'By', 'Expires', '=Comment'], c.waivers.map(w => [`${w.key} v${w.version}`, w.gate, w.by, at(w.until), w.comment]))),
    section('Commands', commands([['Show details', details], ['List machines by revocation', 'chancery report revocations --verifiers']])),
    h('p', { class: 'after' }, a('log?principal=' + address(name), 'History'))];
}
