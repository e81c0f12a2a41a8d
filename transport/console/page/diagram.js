// A diagram of three columns. Cards have a fixed height, so lines are drawn without measuring the page.
//
// A card has a title, a note and the address `to`, and optionally a state, a count and a style. A card of
// the middle column has a depth. One of a side column has edges, each with a row of the middle column.

const cardHeight = 54, cardGap = 10;
let highlighted = ''; // the ID of the card that has the pointer or the focus

function svg(tag, attributes, children = []) {
  const e = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) e.setAttribute(name, value);
  e.append(...children);
  return e;
}

// placeRows joins the cards of each tree, and returns the column's height.
function placeRows(rows) {
  let bottom = -cardGap;
  for (const row of rows) {
    row.top = bottom + (row.depth ? 0 : cardGap);
    bottom = row.top + cardHeight;
  }
  return bottom;
}

// placeBeside sorts cards, and moves each as close as it can to its least safe row, or else its first.
function placeBeside(cards, height) {
  const pitch = cardHeight + cardGap;
  for (const card of cards) {
    card.top = card.style?.includes('rest') ? height : leastSafe(card.edges)?.row.top || 0;
  }
  cards.sort((x, y) => x.top - y.top);
  let free = 0;
  cards.forEach((card, i) => {
    const lowest = height + cardGap - (cards.length - i) * pitch;
    card.top = Math.round(Math.max(free, Math.min(card.top, lowest)));
    free = card.top + pitch;
  });
}

function drawCard(card, previous) {
  const gap = card.top - (previous ? previous.top + cardHeight : 0);
  return h('li', { class: card.depth ? 'joined' : null, style: { marginTop: gap + 'px', height: cardHeight + 'px' } },
    h(card.to ? 'a' : 'div', { class: 'card ' + (card.style || ''), href: card.to && '#/' + card.to, 'data-card': card.id, title: card.title + '\n' + card.note },
      indented(card.depth || 0,
        h('p', {}, h('b', { class: 'clip' }, card.title), ' ', card.count && h('span', {}, card.count)),
        h('p', {}, card.state && h('span', { class: card.state.kind }, stateLine(card.state)), ' ', h('span', { class: 'clip' }, card.note)))));
}

const drawColumn = (name, cards) => h('section', { class: 'column' }, h('h2', {}, name), h('ul', {}, cards.map((card, i) => drawCard(card, cards[i - 1]))));

// drawEdges connects cards at x, which is 0 or 100, with their rows on the other side.
function drawEdges(cards, x, height) {
  const paths = cards.flatMap(card => card.edges.map(({ row, kind }) => {
    const from = card.top + cardHeight / 2, to = row.top + cardHeight / 2;
    const faint = card.edges.length > 1 && Math.abs(from - to) > 4 * cardHeight;
    return svg('path', { d: `M${x} ${from}C50 ${from} 50 ${to} ${100 - x} ${to}`, class: `${kind || ''} ${faint ? 'faint' : ''}`, 'data-ends': card.id + ' ' + row.id });
  }));
  return svg('svg', { viewBox: '0 0 100 ' + height, height, preserveAspectRatio: 'none', 'aria-hidden': 'true' }, paths);
}

function diagram(left, rows, right) {
  const height = Math.max(placeRows(rows), Math.max(left.length, right.length) * (cardHeight + cardGap) - cardGap);
  placeBeside(left, height);
  placeBeside(right, height);
  [...left, ...rows, ...right].forEach((card, i) => { card.id = 'c' + i; });
  const map = h('div', { class: 'map' }, drawColumn('CAs and keys', rows), drawEdges(right, 100, height), drawColumn('Consumers', right),
    drawColumn('Signers', left), drawEdges(left, 0, height));
  highlight(map);
  return map;
}

function highlight(map) {
  const paths = new Set(map.querySelectorAll(`[data-ends~="${highlighted}"]`));
  const ends = new Set([...paths].flatMap(p => p.dataset.ends.split(' ')));
  map.classList.toggle('tracing', paths.size > 0);
  for (const e of map.querySelectorAll('path, .card')) e.classList.toggle('lit', paths.has(e) || ends.has(e.dataset.card));
}

for (const type of ['pointerover', 'focusin']) {
  document.addEventListener(type, e => {
    highlighted = e.target.closest?.('.card')?.dataset.card || '';
    document.querySelectorAll('.map').forEach(highlight);
  });
}
