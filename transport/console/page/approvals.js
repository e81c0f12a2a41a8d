// Changes that wait for people, and what became of those that did.

// wish is a proposal in words.
function wish(p) {
  const of = (p.subject || p.key || '').replace('/', ' v');
  return ({ 'key.resume': 'resume ' + of, 'principal.write': 'add or change principal ' + of, 'issuer.write': 'create or change issuer ' + of, 'key.policy': 'change the policy of ' + of, 'key.destroy': 'destroy ' + of })[p.verb] || p.verb.replace(/[._]/g, ' ') + ' ' + of;
}

function approverChoice(names, needed) {
  if (names.length < needed) return 'too few remaining approvers: ' + (list(names) || 'none');
  return names.length === needed ? list(names) : needed === 1 ? names.join(' or ') : `any ${needed} of ${list(names)}`;
}

// proposal is one that waits, in a list or alone on its page.
function proposal(p, alone) {
  const left = p.approvers.filter(who => who !== p.requested_by && !p.approvals.some(x => x.by === who)), id = quoted(p.id), text = forMe(p) && later('proposals/' + address(p.id) + '/statement');
  return h('article', { id: alone ? null : p.id }, alone ? title(capital(wish(p))) : h('h2', {}, a('approvals/' + address(p.id), capital(wish(p)))), h('p', { class: 'soft' }, b(p.requested_by), ' asked ', at(p.opened_at), ': “', p.reason, '”'),
    h('ul', { class: 'eff' }, (p.effects || p.intent).map(e => h('li', {}, e))),
    h('p', {}, p.approvals.length > 0 && [mark(), list(p.approvals.map(x => x.by)), ' approved. '], many(p.needs - p.have, 'more approval'), ' needed, from ', approverChoice(left.map(who => who === me.principal ? 'you' : who), p.needs - p.have), soft(' · expires ', at(p.expires_at))),
    forMe(p) && commands([['Approve', `chancery proposal approve ${id} --ssh-key ~/.ssh/id_ed25519`], ['Reject', `chancery proposal reject ${id} --comment 'why'`]]),
    p.requested_by === me.principal && commands([['Withdraw', 'chancery proposal withdraw ' + id]]),
    text && h('details', {}, h('summary', {}, 'The text that you sign'), h('pre', {}, text)));
}

const became = { executed: 'executed', rejected: 'rejected', withdrawn: 'withdrawn', expired: 'expired without enough approvals' };
const outcome = p => [mark(p.status === 'executed' ? 'ok' : 'idle'), capital(became[p.status])];

async function approvalPage(id) {
  const p = await may('proposals/' + address(id)), back = above('approvals', 'Approvals');
  if (!p) return [back, title('There is no proposal ', id, ' that you may see')];
  if (!became[p.status]) return [back, proposal(p, true)];
  return [back, title(capital(wish(p))), lead(outcome(p), ' ', at(p.ended_at), /rejected|withdrawn/.test(p.status) && [' by ', b(p.ended_by)], p.comment && [': “', p.comment, '”'], '.'),
    h('p', {}, b(p.requested_by), ' asked for it ', at(p.opened_at), ': “', p.reason, '”'),
    section('Approvals', table(['Approved by', 'When', '=With the SSH key'], p.approvals.map(x => [b(x.by), [at(x.at), small(utc(x.at))], h('code', {}, x.key)]), 'Nobody.'), h('p', { class: 'soft after' }, many(p.needs, 'approval'), p.needs === 1 ? ' was' : ' were', ' needed, from ', p.approvers.join(' or '), '.')),
    section('Change', h('ul', { class: 'eff' }, p.intent.map(line => h('li', {}, line))))];
}

async function approvalsPage(id) {
  if (id) return approvalPage(id);
  const [waiting, ended] = await Promise.all([may('proposals'), may('proposals?state=ended&limit=' + most)]);
  const past = ended?.items || [], l = [...(waiting?.items || [])].sort((x, y) => forMe(y) - forMe(x)), n = l.filter(forMe).length;
  if (!waiting) return [title('You may not see approvals')];
  return [title(l.length ? many(l.length, 'change') + (l.length > 1 ? ' wait' : ' waits') + ' for approval' + (n ? ', ' + n + ' for you' : '') : 'No change waits for approval'),
    lead('You sign with your SSH key, on your machine. Every node checks the signature, and nobody approves what they asked for.'), notices(waiting), l.map(p => proposal(p)),
    section('Closed proposals', table(['=Change', 'Requested by', 'Approved by', 'Outcome', 'When'], past.map(p => [a('approvals/' + address(p.id), capital(wish(p))), p.requested_by, list(p.approvals.map(x => x.by)) || soft('nobody'), outcome(p), at(p.ended_at)]), 'No proposal has ended yet.'),
      ended?.next && h('p', { class: 'soft after' }, 'There are more: ', command('chancery proposal list --state ended')))];
}
