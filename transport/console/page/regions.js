// The regions on the Nodes page: their nodes, what their loss would mean, and the links between them.
//
// The regions stand on an ellipse, so lines are drawn without measuring the page. With too many
// regions for that, or on a narrow screen, the same elements form a grid and a list.

const maxDrawnRegions = 6;
const regionOf = node => node.region || 'no region';

// linksOf lists what each node has measured. The server decides whether a link is broken.
function linksOf(nodes) {
  const byName = new Map(nodes.map(n => [n.node, n]));
  return nodes.flatMap(from => (from.links || []).filter(l => byName.has(l.peer)).map(l => ({ ...l, from, to: byName.get(l.peer) })));
}

// isDown is false for a node that the responding node cannot reach, but that is known to be running.
const isDown = (node, s) => silent(node) && !linksOf(s.nodes).some(l => l.to === node && l.broken);

// regionLinkState summarizes the links between the nodes of two regions.
function regionLinkState(links) {
  const up = links.filter(l => l.state === 'up'), trips = up.map(l => l.round_trip_ms).filter(ms => ms != null);
  const trip = trips.length ? span(Math.min(...trips)) : 'connected';
  if (links.some(l => l.broken)) return { kind: 'red', label: up.length ? 'partly broken' : 'broken' };
  if (up.length === 0) return { kind: 'idle', label: links.length ? 'no response' : 'not known' };
  return up.some(l => l.flaps > 1) ? { kind: 'amber', label: trip + ', unstable' } : { kind: 'ok', label: trip };
}

const speedKind = part => part?.failing ? 'red' : part?.slow ? 'amber' : null;

function regionNode(node, s) {
  const faults = [{ label: 'unreachable', kind: isDown(node, s) && 'red' }, { label: 'cut off', kind: node.cut_off && 'red' },
    { label: 'slow disk', kind: speedKind(node.disk) }, { label: 'slow key store', kind: speedKind(node.keystore) }].filter(f => f.kind);
  const role = node.node === s.leader || node.leader === node.node ? b('leader') : node.roles.includes('voter') ? 'voter' : 'no vote';
  return h('li', {}, mark(leastSafe(faults)?.kind), a('nodes/' + address(node.node), node.node), ' ', soft(role, faults.map(f => ', ' + f.label)));
}

function regionLoss(region) {
  if (!region) return 'Its loss is not analyzed.';
  if (region.quorum_after_loss === 'lost') return h('span', { class: 'amber' }, 'Without it, there is no quorum.');
  if (region.quorum_after_loss !== 'kept') return 'The effect of its loss is unknown.';
  return region.only_copies ? h('span', { class: 'amber', title: region.only_copies }, 'Some keys are only here.') : 'The cluster survives its loss.';
}

// placeRegions gives each region its center, in percent of the drawing, and returns the drawing's height.
function placeRegions(regions) {
  const first = regions.length === 2 ? Math.PI : -Math.PI / 2;
  const points = regions.map((_, i) => first + 2 * Math.PI * i / regions.length).map(angle => ({ x: Math.cos(angle), y: Math.sin(angle) }));
  const scale = (axis, value) => {
    const all = points.map(p => p[axis]), low = Math.min(...all), range = Math.max(...all) - low;
    return range < 0.01 ? 0.5 : (value - low) / range;
  };
  const card = 64 + 21 * Math.max(...regions.map(r => r.nodes.length));
  const rows = [1, 1, 2, 3, 4, 5][regions.length - 1] || 1; // leaves room for the labels between neighbors
  const height = rows * card + (rows - 1) * 50;
  regions.forEach((region, i) => {
    region.x = 15 + 70 * scale('x', points[i].x);
    region.y = 100 * (card / 2 + (height - card) * scale('y', points[i].y)) / height;
  });
  return height;
}

function regionDiagram(s) {
  if (!s.regions) return null;
  const nodes = nodesByName(s), links = linksOf(nodes);
  const regions = [...new Set(nodes.map(regionOf))].sort().map(name => ({ name, nodes: nodes.filter(n => regionOf(n) === name) }));
  const height = placeRegions(regions), place = (x, y) => ({ left: x + '%', top: y + '%' });
  const edges = regions.flatMap((from, i) => regions.slice(i + 1).map((to, j) => {
    const joins = (x, y) => from.nodes.includes(x) && to.nodes.includes(y);
    const along = regions.length > 2 && 2 * (j + 1) === regions.length ? 0.36 : 0.5; // lines through the center cross there
    return { from, to, along, ...regionLinkState(links.filter(l => joins(l.from, l.to) || joins(l.to, l.from))) };
  }));
  const drawEdge = ({ from, to, kind }) => svg('line', { x1: from.x + '%', y1: from.y + '%', x2: to.x + '%', y2: to.y + '%', class: kind });
  const drawLabel = ({ from, to, along, kind, label }) => h('li', { class: 'trip', style: place(from.x + (to.x - from.x) * along, from.y + (to.y - from.y) * along) },
    mark(kind), h('span', {}, from.name, ' to ', to.name, ': '), label);
  const drawRegion = region => h('li', { class: 'region', style: place(region.x, region.y) }, h('b', { class: 'clip' }, region.name),
    h('ul', {}, region.nodes.map(n => regionNode(n, s))), small(regionLoss(s.regions.find(r => r.region === region.nodes[0].region))));
  return section('Regions', h('div', { class: regions.length > maxDrawnRegions ? 'regions' : 'regions drawn', style: { height: height + 'px' } },
    svg('svg', { 'aria-hidden': 'true' }, edges.map(drawEdge)), h('ul', {}, regions.map(drawRegion), edges.map(drawLabel))));
}

// brokenLinks lists every broken link, also inside a region and in a cluster without regions.
function brokenLinks(s) {
  const broken = linksOf(nodesByName(s)).filter(l => l.broken), end = n => [b(n.node), n.region && soft(' ', n.region)];
  const row = l => [end(l.from), end(l.to), [mark('red'), l.state], l.since ? at(l.since) : 'not known'];
  return broken.length > 0 && section('Broken links', table(['From', 'To', 'Connection', '>Since'], broken.slice(0, most).map(row)),
    truncated(broken.length, 'chancery status -o json'));
}
