// Principals: their roles, their credentials, and the keys that they may sign with.

const everyPrincipal = 'principals?limit=1000';
const principalLink = name => a('principals/' + address(name), b(name));
const principalState = p => p.revoked_at ? [mark('idle'), 'revoked ', at(p.revoked_at)] : [mark(), 'active'];
const tags = names => names.length ? names.map(name => [h('code', { class: 'tag' }, name), ' ']) : soft('none');

function credentialsOf(p) {
  const kinds = [[p.ssh_keys.length, 'SSH key'], [p.certs.length, 'client certificate'], [p.jwts.length, 'JWT rule'], [p.tokens, 'token']];
  return kinds.filter(([n]) => n > 0).map(([n, kind]) => many(n, kind)).join(', ') || soft('none');
}

async function principalsPage(name, q) {
  if (name) return principalPage(name);
  const all = await readAll(everyPrincipal), text = (q.get('q') || '').trim().toLowerCase();
  if (!all) return [forbidden('other principals'), h('p', { class: 'after' }, 'Your own: ', principalLink(me.principal))];
  const matches = all.items.filter(p => [p.name, ...p.roles].some(s => s.toLowerCase().includes(text)));
  const row = p => [[principalLink(p.name), small(p.kind, p.team && [', team ', p.team])], tags(p.roles), credentialsOf(p), principalState(p)];
  return [title(many(matches.length, 'principal')), lead('People and services with access to this cluster.'),
    h('div', { class: 'chips' }, filter('principals', q.get('q') || '', 'Name or role')), notices(all),
    table(['Principal', '=Roles', 'Credentials', 'State'], matches.slice(0, most).map(row), 'No principals found.'), rest(matches.length)];
}

async function principalPage(name) {
  const [p, trust] = await Promise.all([may('principals/' + address(name)), readTrust()]);
  if (!p) return notFound('principals', 'Principals', 'Principal', name);
  const row = n => [a('map/' + address(n.name), b(n.name)), typeOf(n), soft(ownerName(n.owner)), stateLine(healthOf(n))];
  const keyTable = nodes => [table(['Key', 'Type', 'Owner', '=State'], ranked(nodes).slice(0, 20).map(row), 'No keys found.'),
    nodes.length > 20 && h('p', { class: 'after' }, a('map?q=' + address(name), many(nodes.length - 20, 'more key'), ' on the trust map'))];
  const owned = trust.items.filter(n => n.owner === name);
  return [above('principals', 'Principals'), title(name), lead(principalState(p)), notices(trust),
    facts([['Kind', [p.kind, p.sso_only && ', single sign-on only']], p.team && ['Team', p.team], ['Credentials', credentialsOf(p)],
      ['Created', [at(p.created.at), ' by ', p.created.by]], p.revoked_by && ['Revoked by', p.revoked_by]]),
    section('Roles', h('p', {}, tags(p.roles))), p.jwts.length > 0 && section('JWT rules', h('p', {}, tags(p.jwts))),
    p.compromised_keys && section('Compromised credentials', h('p', {}, tags(p.compromised_keys))),
    section('May sign with', keyTable(trust.items.filter(n => n.signers.includes(name)))), owned.length > 0 && section('Owns', keyTable(owned)),
    section('Commands', commands([['Show details', 'chancery principal show ' + quoted(name)], !p.revoked_at && ['Preview its revocation', `chancery principal revoke ${quoted(name)} --plan`]])),
    h('p', { class: 'after' }, a('log?principal=' + address(name), 'History'), ' · ', a('denials?principal=' + address(name), 'Denied requests'))];
}
