// Which keys exist, why, and who answers for them.

// no_key_pair is critical for the active version, and a warning for the next one.
const aboutNext = p => p.code === 'no_key_pair' && p.severity !== 'critical';
const cannotSign = k => status?.problems.some(p => p.subject === k.name && ofUnusableKey.test(p.code) && !aboutNext(p));
const nextHasNoHolder = name => status?.problems.some(p => p.subject === name && aboutNext(p));
const haveLoaded = names => list(names) + (names.length > 1 ? ' have' : ' has') + ' loaded it';
const provenances = { generated: 'generated in the key store', dealt: 'generated once, and copied to each holder', imported: 'imported from a file', adopted: 'adopted from the HSM' };

function custodyFacts(k) {
  const { provenance, shared } = k.versions.find(v => v.version === k.active_version) || k.versions[0], escrow = shared?.escrow_key_sha256;
  return [['Custody', [k.custody, k.node && ', on ' + k.node]], ['Provenance', provenances[provenance]],
    shared && ['Holders', [list(shared.holders) || 'none', shared.past_holders.length > 0 && small('formerly ', list(shared.past_holders))]],
    shared && ['Escrow key', escrow ? h('code', { title: 'SHA-256 ' + escrow }, escrow.slice(0, 16)) : 'none']];
}

function keyState(k) {
  if (cannotSign(k)) return ['red', 'cannot sign'];
  return [{ active: 'ok', suspended: 'amber', compromised: 'red' }[k.state] || 'idle', k.state];
}

// keyStateCell puts a leak, or a revocation that a consumer lacks, before the state of the active version.
function keyStateCell(k, consumers = []) {
  const [kind, label] = keyState(k);
  const own = [label, k.active_version > 0 && soft(' v' + k.active_version)];
  if (leaks().some(p => p.subject === k.name)) return [mark('red'), a('revocations', 'leaked, still trusted'), small(own)];
  const trusting = consumers.filter(c => c.state === 'trusts').length;
  if (trusting > 0) return [mark('red'), a('keys/' + address(k.name), many(trusting, 'consumer'), trusting > 1 ? ' trust' : ' trusts', ' revoked'), small(own)];
  return [mark(kind), own];
}

// comesNext is what happens to a key, in one line.
function comesNext(k) {
  const r = k.rotation, waits = r.waits_for.filter(w => w.kind === 'consumer').map(w => w.name);
  if (nextHasNoHolder(k.key || k.name)) return h('span', { class: 'amber' }, 'the next version has no holder, so it cannot sign');
  if (r.paused) return ['paused by ', r.paused_by, r.pause_reason && [': ', r.pause_reason]];
  if (r.next === 'activate') {
    const ahead = Date.parse(r.earliest_at) > now();
    return ['v' + r.version + ' signs ', ahead ? at(r.earliest_at) : waits.length ? '' : 'soon', waits.length > 0 && [ahead && ', ', 'when ', haveLoaded(waits)]];
  }
  if (r.next === 'publish') return 'v' + r.version + ' is being generated';
  if (k.overdue) return h('span', { class: 'amber' }, 'overdue: rotate it by hand');
  return r.next === 'prepare' && r.earliest_at ? ['next version ', at(r.earliest_at)] : soft('no change is planned');
}

const purposes = { prod: /code|artifact/, token: /token|assertion/, certificate: /certificate|ssh/ };
const keyTabs = { '': 'All', prod: 'Code and artifacts', token: 'JWTs', certificate: 'X.509 and SSH CAs', ended: 'No active version' };

async function keysPage(name, q) {
  if (name) return keyPage(name);
  const kind = Object.hasOwn(keyTabs, q.get('f')) ? q.get('f') : '', text = (q.get('q') || '').trim().toLowerCase(), ask = text && status?.keys.total > 1000 ? '&match=' + encodeURIComponent(text) : '';
  const [keys, rotations, trust] = await Promise.all([need('keys?limit=1000' + ask), may('rotations?state=all&limit=1000'), readTrust()]);
  const plans = new Map((rotations?.items || []).map(r => [r.key, r]));
  const found = keys.items.filter(k => (!kind || (kind === 'ended' ? !k.active_version : purposes[kind]?.test(k.purpose)))
    && [k.name, k.owner, k.business_reason].some(s => s.toLowerCase().includes(text)));
  const consumers = new Map(trust.items.map(n => [n.name, n.verifiers]));
  const tab = f => withQuery('keys', '', { f, q: q.get('q') });
  const row = k => [
    [a('keys/' + address(k.name), b(k.name)), small(k.purpose, ', ', k.alg, /imported|adopted/.test(k.provenance) && [', ', k.provenance])],
    k.business_reason,
    soft(ownerName(k.owner)),
    keyStateCell(k, consumers.get(k.name)),
    plans.has(k.name) ? comesNext(plans.get(k.name)) : ''];
  return [title(keys.next ? 'More than ' : '', kind || text ? number(found.length) + ' of ' : '', many((!keys.warnings && status?.keys.total) || keys.items.length, 'key')),
    lead('A cluster-wide admin, operator or auditor can export the inventory: ', command('chancery report inventory -o csv')),
    h('div', { class: 'chips' }, filter('keys', q.get('q') || '', 'Name, owner or reason'),
      chips(tab(kind), Object.entries(keyTabs).map(([f, label]) => [tab(f), label]))),
    notices(keys, trust), table(['Key', '=Business reason', '=Owner', '=State', '=Next step'], found.slice(0, most).map(row),
      keys.items.length ? 'No keys match.' : 'There is no key yet, or none that you may see.'), rest(found.length, keys.next)];
}

const versionState = v => v.revocation ? v.state === 'compromised' ? 'compromised' : 'revoked' : { 'pre-activation': v.published_at ? 'published' : 'being generated', active: 'active', suspended: 'suspended', destroyed: 'destroyed' }[v.state] || (v.in_trust_set ? 'only verifies' : 'withdrawn');

// lifeOf draws each version from its publication to its end.
function lifeOf(versions) {
  const begun = v => v.published_at || v.created?.at || v.since, from = Math.min(...versions.map(v => Date.parse(begun(v)))), to = now() + (now() - from) * .04, today = new Date(now()).toISOString();
  const place = iso => Math.max(0, Math.min(100, (Date.parse(iso) - from) / (to - from) * 100));
  const bar = (kind, start, end, text) => h('i', { class: 'seg ' + kind, title: text + ' ' + utc(start), style: { left: place(start) + '%', width: place(end) - place(start) + '%' } });
  const row = v => {
    const end = v.revocation?.at, left = end || v.withdrawn_at, off = v.deactivated_at || left;
    return [h('div', { class: 'v' }, b('v' + v.version), soft(' ', versionState(v))), h('div', { class: 't' },
      h('i', { class: 'now', style: { left: place(today) + '%' } }),
      v.published_at && bar('pre', v.published_at, v.activated_at || off || today, 'published'),
      v.activated_at && bar(v.state === 'suspended' ? 'hold' : 'on', v.activated_at, off || today, 'signed from'),
      v.deactivated_at && (v.in_trust_set || left) && bar('off', v.deactivated_at, left || today, 'only verified from'),
      left && !end && h('i', { class: 'seg gone', title: 'withdrawn ' + utc(left), style: { left: place(left) + '%' } }),
      end && h('i', { class: 'seg end', title: 'revoked ' + utc(end), style: { left: place(end) + '%' } }))];
  };
  const kinds = [['pre', 'published, does not sign yet'], ['on', 'signs'], ['off', 'only verifies'], ['gone', 'withdrawn'], ['end', 'revoked']];
  return [h('div', { class: 'life' }, versions.map(row), h('div', {}), h('div', { class: 't axis' }, h('span', {}, day(from)), h('span', {}, 'now'))),
    h('p', { class: 'key', 'aria-hidden': 'true' }, kinds.map(([kind, text]) => h('span', {}, h('i', { class: 'seg ' + kind }), text)))];
}

// signaturesOf asks every node for its journal, which takes a moment: the page does not wait.
function signaturesOf(k) {
  const name = k.name, born = Date.parse(k.created.at), none = () => now() - born < 30 * DAY ? ['since it was created, ', at(k.created.at), '.'] : 'in 30 days.', first = Math.floor(now() / DAY) * DAY - 29 * DAY, report = later('reports/signatures/' + address(name) + '?limit=1&since=' + day(first) + 'T00:00:00Z');
  if (report === undefined) return section('Signatures per day', h('p', { class: 'soft' }, 'The nodes are counting ...'));
  if (report === null) return section('Signatures per day', h('p', { class: 'soft' }, 'Only those who may read the audit journal see this.'));
  const signed = count => count.released - (count.canaries || 0);
  const days = new Map(report.days.map(d => [d.day, signed(d)])), counts = [...Array(30).keys()].map(i => [day(first + i * DAY), days.get(day(first + i * DAY)) || 0]);
  const top = Math.max(...counts.map(c => c[1]), 1), silent = report.nodes.filter(n => n.state !== 'complete').map(n => n.node);
  return h('div', { class: 'cols' },
    section('Signatures per day', signed(report) === 0 ? h('p', { class: 'soft' }, 'None ', none()) : [h('div', { class: 'days', role: 'img', 'aria-label': many(signed(report), 'signature') + ' in 30 days' }, counts.map(([d, n]) => h('i', { title: number(n) + ' on ' + d, style: { height: n / top * 100 + '%' } }))),
      h('p', { class: 'under' }, h('span', {}, '30 days ago'), h('span', {}, 'at most ' + number(top) + ' a day'), h('span', {}, 'today'))],
      report.canaries > 0 && h('p', { class: 'soft' }, 'Not counted: ', many(report.canaries, 'test signature'), ' (canaries) for consumers.'),
      (report.warnings || []).map(w => h('p', { class: 'soft' }, capital(w), '.')),
      silent.length > 0 && h('p', { class: 'amber' }, 'Without all of ', list(silent), ': there may be more.')),
    section('Signatures by caller', table(['Caller', '>Signatures'], report.callers.filter(c => signed(c) > 0 || c.open > 0).map(c => [b(c.caller), number(signed(c))]), ['None ', none()])));
}

function consumersOfKey(k, consumers) {
  if (!consumers) return section('Consumers', h('p', { class: 'soft' }, 'Unknown: your roles do not allow you to read consumers.'));
  const row = c => {
    const own = c.keys.find(x => x.key === k.name);
    return [[consumerLink(c.name), c.class !== 'required' && soft(' ' + c.class), small(c.owner, ' ', c.contact)], trustCell({ ...own, retired_at: c.retired_at }),
      confirmationCell(own), at(own.last_seen_at)];
  };
  return [section('Consumers', notices(consumers), table(['Consumer', '=State', '=Machines with current keys', 'Last report'], consumers.items.map(row), 'Unknown: no consumer is registered for this key.')),
    unregisteredClients(consumers.shadow)];
}

// useOf describes the signatures of a key pair. The API counts tests for consumers, but not as its last use.
function useOf(i) {
  if (!i.signatures) return 'never used';
  return i.last_used_at ? [many(i.signatures, 'signature'), ', last ', at(i.last_used_at)] : 'only ' + many(i.signatures, 'test signature');
}

function keyPairs(k) {
  const versions = k.versions.filter(v => v.in_trust_set || v.revocation), nodes = [...new Set(versions.flatMap(v => v.instances.map(i => i.node)))].sort();
  const unheard = new Set((status?.nodes || []).filter(silent).map(n => n.node));
  const cell = (v, node) => {
    const i = v.instances.find(x => x.node === node && x.condition === 'ready') || v.instances.find(x => x.node === node); // a replacement may reuse the name
    if (!i) return soft('none');
    const kind = i.condition === 'pending' ? 'amber' : i.condition !== 'ready' || i.revocation || v.revocation ? 'red' : i.may_sign && !unheard.has(node) ? 'ok' : 'idle';
    return [mark(kind), i.kid ? [h('code', { title: i.kid }, i.kid.slice(0, 8)), small(useOf(i))] : 'not generated yet'];
  };
  return section('Key pairs by node', table(['Version', ...nodes.map(n => n + (unheard.has(n) ? ', does not answer' : ''))], versions.map(v => [[b('v' + v.version), soft(' ', versionState(v)), small(v.provenance === 'dealt' ? 'shared' : v.provenance)], ...nodes.map(n => cell(v, n))]), 'None that is trusted.'));
}

async function keyPage(name) {
  const path = address(name), [k, consumers, gone] = await Promise.all([may('keys/' + path), readAll(everyConsumer + '&key=' + path), may('reports/revocations?key=' + path)]);
  if (!k) return notFound('keys', 'Keys', 'Key', name);
  const root = k.purpose === 'certificate' && (await may('issuers/' + path))?.kind === 'root';
  const revocations = gone?.items || [], leaked = revocations.find(r => r.consumers_still_trusting.length), word = quoted(k.name);
  const today = k.active_version ? ['Version ', k.active_version, cannotSign(k) ? ' is active, but no node can sign with it; ' : ' signs; ', comesNext(k), '.'] : 'No version signs.';
  return [above('keys', 'Keys'), title(k.name), lead(capital(k.business_reason), '. ', today, ' ', impactLink(name), k.purpose === 'certificate' && [' · ', a('issuers/' + path, 'Chain and CRLs')]), problemsOf(k.name),
    leaked && h('p', { class: 'alert' }, mark('red'), h('span', {}, list(leaked.versions.map(v => 'v' + v)), ' was revoked for ', leaked.reason, '; ', b(list(leaked.consumers_still_trusting.map(c => c.name))), ' still trusts it. ', a('revocations/' + address(k.name, leaked.index), 'Follow the revocation'))),
    facts([['Owner', ownerName(k.owner)], ['Purpose', k.purpose + ', ' + k.alg], ...custodyFacts(k), ['Created', [at(k.created.at), ' by ', k.created.by]], ['Approved by', list(k.created.approvals.map(x => x.by)) || 'nobody: it needed no approval'], k.policy && ['Rotates', +k.policy.rotate_every.replace(/\D+$/, '') ? 'every ' + lengthOf(k.policy.rotate_every) : 'by hand'],
      k.policy && ['Published before use', lengthOf(k.policy.lead)], ['Next owner review', k.business_reason_confirm_by ? at(k.business_reason_confirm_by) : 'never'],
      Object.keys(k.labels).length > 0 && ['Labels', Object.entries(k.labels).map(([name, value]) => name + '=' + value).join(', ')]]),
    section('Versions', lifeOf(k.versions)), consumersOfKey(k, consumers), signaturesOf(k), keyPairs(k),
    section('Commands', commands([root && ['It has leaked: create a new root', 'chancery issuer create NEW_ROOT --root --owner OWNER --reason TEXT'],
      !root && ['It has leaked: preview the replacement', `chancery key replace ${word} --emergency --reason keyCompromise`], !root && ['It has leaked: replace it', `chancery key replace ${word} --emergency --reason keyCompromise`, true],
      ['Rotate', 'chancery key rotate ' + word], ['Export public keys', `chancery key export ${word} --format jwks`], ['List signatures (cluster-wide admin or auditor)', 'chancery report signatures ' + word]])),
    h('p', { class: 'after' }, a('log?key=' + path, 'History'))];
}
