// The table of nodes, which can be sorted and filtered.

import {h, meter} from './dom.js';
import {compareText, count, duration, percent, release, whole} from './format.js';

const TIER_ORDER = ['leader', 'follower', 'proxy', 'learner'];
const NAME_TAIL = 5;

// The style sheet cuts the head to the column's width, because replicas' names differ at their ends.
function nameView(name) {
  const letters = [...name];
  if (letters.length <= 2 * NAME_TAIL) return name;
  return [h('span', {class: 'head'}, letters.slice(0, -NAME_TAIL).join('')), letters.slice(-NAME_TAIL).join('')];
}

function trendView(node) {
  const top = Math.max(1, ...node.trend);
  const points = node.trend.map((value, i) => `${61 - node.trend.length + i},${(15 - 14 * value / top).toFixed(1)}`);
  return h('svg', {class: `trend ${node.tier}`, width: 61, height: 16, 'aria-hidden': 'true'},
      h('polyline', {class: 'line', points: points.join(' ')}));
}

// `key` is what a column sorts by, and what it shows unless it has a `view`.
const COLUMNS = [
  {label: 'Name', key: (node) => node.name, view: (node) => nameView(node.name),
    hint: (node) => `${node.name}\n${node.url}\nID ${node.id}`},
  {label: 'Role', key: (node) => TIER_ORDER.indexOf(node.tier),
    view: (node) => h('span', {class: `tag ${node.tier}`}, node.tier)},
  {label: 'Status', key: (node) => node.status, hint: (node) => node.error,
    view: (node) => h('span', {class: `status ${node.level}`}, node.status)},
  {label: 'Zone', key: (node) => node.zone},
  {label: 'Upstream', key: (node) => node.upstream, view: (node) => nameView(node.upstream)},
  {label: 'Version', key: (node) => node.version ?? '',
    view: (node) => release(node.version), hint: (node) => node.version},
  {label: 'Lag', number: true, key: (node) => node.lag, view: (node) => whole(node.lag)},
  {label: 'Staleness', number: true, key: (node) => node.staleness, view: (node) => duration(node.staleness)},
  {label: 'Reads/s', number: true, key: (node) => node.reads, view: (node) => [count(node.reads), trendView(node)]},
  {label: 'Share', number: true, key: (node) => node.share,
    view: (node) => [percent(node.share), meter(node.weight, node.tier)]},
  {label: 'Read leases', number: true, key: (node) => node.leases, view: (node) => whole(node.leases)},
  {label: 'Busy', number: true, key: (node) => node.busy, view: (node) => percent(node.busy)},
  {label: 'Write stage', number: true, key: (node) => node.writeStage?.busy ?? null,
    view: ({writeStage: stage}) => stage?.busy ? `${stage.name} ${percent(stage.busy)}` : percent(stage ? 0 : null)},
  {label: 'Watchers', number: true, key: (node) => node.figures?.watchers ?? null,
    view: (node) => whole(node.figures?.watchers ?? null)},
  {label: 'Subscriptions', number: true, key: (node) => node.figures?.subscriptions ?? null,
    view: (node) => whole(node.figures?.subscriptions ?? null)},
];

function compareBy({key}, descending) {
  return (a, b) => {
    const [x, y] = descending ? [key(b), key(a)] : [key(a), key(b)];
    return typeof x === 'string' ? compareText(x, y) : (x ?? -1) - (y ?? -1);
  };
}

// `sort` is {label, descending}.
export function tableView({nodes, readLeases}, {filter, sort, selected, onSort}) {
  const nameOf = new Map(nodes.map((node) => [node.id, node.name]));
  const wanted = filter.trim().toLowerCase();
  const rows = nodes
      .filter((node) => [node.name, node.role, node.tier, node.zone, node.status]
          .some((text) => text.toLowerCase().includes(wanted)))
      .map((node) => ({...node, upstream: nameOf.get(node.parent) ?? ''}))
      .sort(compareBy(COLUMNS.find((column) => column.label === sort.label), sort.descending));
  const hidden = {'Zone': !nodes.some((node) => node.zone), 'Read leases': !readLeases};
  const columns = COLUMNS.filter((column) => !hidden[column.label]);
  const head = ({label, number}) => {
    const active = label === sort.label;
    const onclick = () => onSort({label, descending: active ? !sort.descending : Boolean(number)});
    return h('th', {class: number && 'number', 'aria-sort': active && (sort.descending ? 'descending' : 'ascending')},
        h('button', {type: 'button', onclick}, label));
  };
  const row = (node) => h('tr', {class: node.id === selected && 'selected'}, columns.map(({key, view, hint, number}) =>
    h('td', {class: number && 'number', title: hint?.(node)}, (view ?? key)(node))));
  return [
    h('table', {}, h('thead', {}, h('tr', {}, columns.map(head))), h('tbody', {}, rows.map(row))),
    rows.length === 0 && h('p', {class: 'muted'}, 'No node matches the filter.'),
  ];
}
