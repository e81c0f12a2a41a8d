// Lists that are shown one page at a time. The API's cursors only lead forward, so the address
// contains the cursor of every page up to the current one.

let rowsPerPage = 25; // tests lower it
const maxRequestsPerPage = 5;

const pageNumber = q => q.getAll('cursor').length + 1;

// readPage returns the page of a list that the address selects, or null if the caller may not read it.
// A node searches only part of a long list in each request, so a page can take several.
async function readPage(path, q, wanted = () => true) {
  const page = { items: [], warnings: [], next: q.getAll('cursor').at(-1) };
  for (let n = 0; n < maxRequestsPerPage; n++) {
    const [route, query] = path.split('?');
    const part = await may(withQuery(route, query, { limit: rowsPerPage - page.items.length, cursor: page.next }));
    if (!part) return null;
    page.items.push(...part.items.filter(wanted));
    page.warnings.push(...part.warnings || []);
    page.next = part.next;
    if (!page.next || page.items.length >= rowsPerPage) break;
  }
  return page;
}

function pageLinks(name, q, next) {
  const cursors = q.getAll('cursor');
  if (cursors.length === 0 && !next) return null;
  const link = (text, trail) => {
    const query = new URLSearchParams(q);
    query.delete('cursor');
    for (const cursor of trail) query.append('cursor', cursor);
    return a(withQuery(name, query, {}), text);
  };
  return h('p', { class: 'chips pager' },
    cursors.length > 1 && link('First', []),
    cursors.length > 0 && link('Previous', cursors.slice(0, -1)),
    next && link('Next', [...cursors, next]),
    soft('Page ', number(pageNumber(q))));
}
