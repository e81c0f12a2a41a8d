// Denied requests, from the audit journal of the node that serves the page.

async function denialsPage(_, q) {
  const result = await searchBackwards(withQuery('audit/denials', '', { limit: pageSize, principal: q.get('principal') }), q.get('cursor'));
  if (!result) return forbidden('the audit journal');
  const row = r => [fixed(r.at, utc(r.at)), [r.principal ? principalLink(r.principal) : soft('not signed in'), small(r.person_id, ' ', r.remote)],
    [r.verb || r.kind, small(r.key)], [r.code, small(r.detail)]];
  return [title('Denied requests'), lead('A denied change is recorded by the leader, and any other request by the node that received it.'),
    h('div', { class: 'chips' }, activeFilters('denials', q, ['principal'])), notices(result),
    h('div', { class: 'denials' }, table(['Time', 'Principal', 'Request', '=Reason'], result.items.map(row), 'No denied requests in the records searched.')),
    pager('denials', q, result.next)];
}
