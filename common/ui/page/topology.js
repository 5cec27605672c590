// Draws the path of the log from left to right: leader, followers, the tree of learners, and then
// the proxies. Learners that feed no others are packed into a block beside their upstream. An
// attached etcd is the root, above the leader.

import {h} from './dom.js';
import {count, duration, percent, plural, release, shorten} from './format.js';

const CARD = {width: 172, height: 62};
const TILE = {width: 86, height: 30};
const CARDS_MAX = 16;  // with more learners or proxies than this, they are drawn as tiles
const GAP = 6;
const ROW_GAP = 10;
const EDGE = 46;  // between columns
const TOP = 28;
const SCALE_MIN = 0.8;  // a deep tree shrinks this far to fit, and then scrolls

// Returns a map from a node to the learners that follow it. Learners whose chain does not reach a
// voter are listed under null.
function childrenByParent(nodes) {
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const rooted = (node, depth = 0) =>
    node?.role === 'voter' || (node?.role === 'learner' && depth < 16 && rooted(byId.get(node.parent), depth + 1));
  const children = new Map([[null, []], ...nodes.map((node) => [node, []])]);
  for (const node of nodes.filter((each) => each.role === 'learner')) {
    children.get(rooted(node) ? byId.get(node.parent) : null).push(node);
  }
  return children;
}

// Places boxes, blocks and edges. Rows are added from top to bottom.
class Layout {
  boxes = [];
  blocks = [];
  edges = [];
  bottom = TOP;

  constructor(nodes, source, width) {
    const ofRole = (role) => nodes.filter((node) => node.role === role);
    const [voters, proxies] = [ofRole('voter'), ofRole('proxy')];
    this.children = childrenByParent(nodes);
    this.learnerSize = ofRole('learner').length > CARDS_MAX ? TILE : CARD;
    const proxySize = proxies.length > CARDS_MAX / 2 ? TILE : CARD;
    const proxyColumns = proxySize === TILE ? 2 : 1;
    const proxyWidth = proxies.length ? proxyColumns * (proxySize.width + GAP) - GAP : 0;
    this.followersX = CARD.width + EDGE;
    this.learnersX = 2 * this.followersX;
    this.learnersEnd = width - (proxyWidth && proxyWidth + EDGE);

    this.placeVoters(voters, source);
    this.placeLeaves(this.children.get(null), this.learnersX, 'detached');
    const ends = [...this.boxes, ...this.blocks].map((box) => box.x + box.width);
    this.right = Math.max(this.learnersX + CARD.width, ...ends);
    this.width = Math.max(width, this.right + (proxyWidth && proxyWidth + EDGE));
    this.proxiesX = this.width - proxyWidth;
    this.placeProxies(proxies, proxySize, proxyColumns);
  }

  placeVoters(voters, source) {
    const leader = voters.find((node) => node.tier === 'leader') ?? null;
    const followers = voters.filter((node) => node !== leader)
        .map((node) => this.placeTree(node, this.followersX, CARD));
    const own = leader ? this.placeChildren(leader, this.learnersX) : [];
    const box = this.placeParent(leader, 0, CARD, TOP);
    if (source) box.y = Math.max(box.y, TOP + CARD.height + EDGE);
    this.bottom = Math.max(this.bottom, box.y + CARD.height + ROW_GAP);
    this.leader = box;
    if (leader) this.edges.push(...[...followers, ...own].map((to) => ({from: box, to})));
  }

  // Centers a box on the rows that were added since `top`.
  placeParent(node, x, size, top) {
    this.bottom = Math.max(this.bottom, top + size.height + ROW_GAP);
    const box = {node, x, y: (top + this.bottom - ROW_GAP - size.height) / 2, ...size};
    this.boxes.push(box);
    return box;
  }

  placeTree(node, x, size) {
    const top = this.bottom;
    const targets = this.placeChildren(node, x + size.width + EDGE);
    const box = this.placeParent(node, x, size, top);
    this.edges.push(...targets.map((to) => ({from: box, to})));
    return box;
  }

  placeChildren(node, x) {
    const children = this.children.get(node);
    const relays = children.filter((child) => this.children.get(child).length > 0);
    const leaves = children.filter((child) => !relays.includes(child));
    return [...relays.map((relay) => this.placeTree(relay, x, this.learnerSize)), ...this.placeLeaves(leaves, x, '')];
  }

  placeLeaves(leaves, x, kind) {
    if (leaves.length === 0) return [];
    const size = this.learnerSize;
    const [stepX, stepY] = [size.width + GAP, size.height + GAP];
    const columns = Math.min(Math.max(Math.floor((this.learnersEnd - x - GAP) / stepX), 1), leaves.length);
    const rows = Math.ceil(leaves.length / columns);
    const block = {kind, x, y: this.bottom, width: columns * stepX + GAP, height: rows * stepY + GAP};
    leaves.forEach((node, i) => this.boxes.push(
        {node, x: x + GAP + i % columns * stepX, y: block.y + GAP + Math.floor(i / columns) * stepY, ...size}));
    this.blocks.push(block);
    this.bottom += block.height + ROW_GAP;
    return [block];
  }

  placeProxies(proxies, size, columns) {
    const stepY = size.height + ROW_GAP;
    const height = Math.ceil(proxies.length / columns) * stepY;
    this.bottom = Math.max(this.bottom, TOP + height);
    const top = (TOP + this.bottom - height) / 2;
    this.proxies = proxies.map((node, i) =>
      ({node, x: this.proxiesX + i % columns * (size.width + GAP), y: top + Math.floor(i / columns) * stepY, ...size}));
    this.boxes.push(...this.proxies);
  }
}

const middle = (box) => box.y + box.height / 2;

function edgeView({from, to}) {
  const [x, bend] = [from.x + from.width, EDGE / 2];
  const broken = from.node.down || to.node?.down;
  return h('path', {
    class: broken ? 'edge broken' : 'edge',
    d: `M${x} ${middle(from)}C${x + bend} ${middle(from)} ${x + bend} ${middle(to)} ${x + EDGE} ${middle(to)}H${to.x}`,
  });
}

// A proxy may read from any voter or learner, so its edges end at a bracket around them.
function proxyEdgesView(layout) {
  const x = layout.right + EDGE / 2;
  const stubs = layout.proxies.filter((box) => box.x === layout.proxiesX).map((box) => `M${x} ${middle(box)}H${box.x}`);
  const bracket = `M${x - 8} ${TOP}h8V${layout.bottom - ROW_GAP}h-8`;
  return stubs.length > 0 && h('path', {class: 'edge bus', d: bracket + stubs.join('')});
}

function detailOf(node) {
  if (!node.figures) return node.status;
  if (node.role === 'proxy') return plural(node.figures.watchers, 'watcher');
  return `lag ${count(node.lag)} · stale ${duration(node.staleness)}`;
}

function tooltipOf(node) {
  return [
    node.name,
    `${node.tier}, ${node.status}${node.zone ? `, zone ${node.zone}` : ''}`,
    node.version && `version ${node.version}`,
    node.figures && detailOf(node),
    node.rates && `${count(node.reads)} reads/s (${percent(node.share)}), ${percent(node.busy)} busy`,
    node.writeStage?.busy > 0 && `busiest write stage: ${node.writeStage.name}, ${percent(node.writeStage.busy)}`,
    node.leases > 0 && `holds ${plural(node.leases, 'read lease')}`,
    node.error,
  ].filter(Boolean).join('\n');
}

function barView(node, x, y, width, height) {
  return [
    h('rect', {class: 'track', x, y, width, height, rx: height / 2}),
    h('rect', {class: 'fill', x, y, width: (width * node.weight).toFixed(1), height, rx: height / 2}),
  ];
}

function cardView(node) {
  const right = CARD.width - 10;
  return [
    h('circle', {class: 'dot', cx: 14, cy: 15, r: 4}),
    h('text', {class: 'name', x: 24, y: 19}, shorten(node.name, 13)),
    node.version && h('text', {class: 'note end', x: right, y: 19}, shorten(release(node.version), 7)),
    h('text', {class: 'note', x: 10, y: 36}, detailOf(node)),
    node.figures && [
      barView(node, 10, 46, CARD.width - 58, 6),
      h('text', {class: 'share end', x: right, y: 53}, percent(node.share)),
    ],
  ];
}

function tileView(node) {
  return [
    h('text', {class: 'name small', x: 6, y: 15}, shorten(node.name, 7)),
    h('text', {class: 'note small end', x: TILE.width - 5, y: 15},
        node.down ? 'down' : percent(node.share)),
    barView(node, 6, 21, TILE.width - 12, 4),
  ];
}

function boxView({node, x, y, width, height}, onSelect) {
  const frame = h('rect', {class: 'frame', width, height, rx: width === CARD.width ? 8 : 5});
  const transform = `translate(${x} ${y})`;
  if (!node) {
    return h('g', {class: 'node error vacant', transform}, frame,
        h('text', {class: 'name', x: width / 2, y: height / 2 + 4}, 'No leader'));
  }
  return h('g', {class: `node ${node.tier} ${node.level}`, transform, onclick: () => onSelect(node)},
      h('title', {}, tooltipOf(node)), frame, width === CARD.width ? cardView(node) : tileView(node),
      node.leases > 0 && h('circle', {class: 'holder leased', cx: width - 2, cy: 2, r: 4}));
}

// The edge runs at the right, past the leader's heading.
function sourceView({mode, status, level, lagUs, lagRevisions}, leader) {
  const lag = `lag ${duration(lagUs)}${lagRevisions ? ` · ${count(lagRevisions)} rev.` : ''}`;
  const broken = level === 'error' || leader.node?.level === 'error' || !leader.node;
  return [
    h('text', {class: 'heading source', x: 0, y: 13}, 'Attached to'),
    h('path', {class: broken ? 'edge broken' : 'edge', d: `M${CARD.width - 16} ${TOP + CARD.height}V${leader.y}`}),
    h('g', {class: `node source ${level}`, transform: `translate(0 ${TOP})`},
        h('rect', {class: 'frame', ...CARD, rx: 8}),
        h('circle', {class: 'dot', cx: 14, cy: 15, r: 4}),
        h('text', {class: 'name', x: 24, y: 19}, 'etcd'),
        status !== mode && h('text', {class: 'note end', x: CARD.width - 10, y: 19}, status),
        h('text', {class: 'note', x: 10, y: 36}, `mode ${mode}`),
        h('text', {class: 'note', x: 10, y: 52}, lag)),
  ];
}

export function topologyView({nodes, source}, width, onSelect) {
  const layout = new Layout(nodes, source, width);
  const height = layout.bottom - ROW_GAP + 2;
  const heading = (x, label, tier, y = 13) => {
    const members = nodes.filter((node) => node.tier === tier);
    const share = members.reduce((total, node) => total + (node.share ?? 0), 0);
    const note = tier === 'proxy' || share === 0 ? '' : ` · ${percent(share)} of reads`;
    return h('text', {class: `heading ${tier}`, x, y}, label,
        h('tspan', {class: 'note'}, tier === 'leader' ? note : ` ${members.length}${note}`));
  };
  const scale = Math.max(width / layout.width, SCALE_MIN);
  return h('svg', {width: layout.width * scale, height: height * scale,
    viewBox: `-1 0 ${layout.width + 2} ${height}`, role: 'img',
    'aria-label': 'Topology of the cluster. The table of nodes has the same figures.'},
  heading(0, 'Leader', 'leader', source ? layout.leader.y - 8 : 13),
  heading(layout.followersX, 'Followers', 'follower'),
  heading(layout.learnersX, 'Learners', 'learner'),
  layout.proxies.length > 0 && heading(layout.proxiesX, 'Proxies', 'proxy'),
  h('g', {}, layout.edges.map(edgeView), proxyEdgesView(layout)),
  h('g', {}, layout.blocks.map(({kind, x, y, width, height}) =>
    h('rect', {class: `block ${kind}`, x, y, width, height, rx: 11}, kind && h('title', {}, 'No known upstream')))),
  h('g', {}, layout.boxes.map((box) => boxView(box, onSelect))),
  source && sourceView(source, layout.leader));
}
