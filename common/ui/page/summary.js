// The problems, the headline figures, the bottleneck and the read leases.

import {h, meter} from './dom.js';
import {bytes, count, duration, names, percent, plural, whole} from './format.js';
import {NEARLY_FULL} from './health.js';

const ERRORS_HIGH = 0.01;  // of all calls

export function problemsView(problems, onDismiss) {
  return problems.map(({level, title, text, dismisses}) =>
    h('p', {class: `problem ${level}`}, h('strong', {}, title), h('span', {}, text),
        dismisses && h('button', {type: 'button', onclick: () => onDismiss(dismisses)}, 'Dismiss')));
}

function figure(title, value, ...notes) {
  return ratedFigure(null, null, title, value, ...notes);
}

function ratedFigure(id, level, title, value, ...notes) {
  return h('div', {id, class: `card figure ${level ?? ''}`},
      h('h2', {}, title),
      h('div', {class: 'value'}, value),
      notes.map((note) => h('div', {class: 'muted'}, note)));
}

function errorsView({errors, reads, write}) {
  const calls = errors + reads.rate + write.rate;
  const share = calls > 0 ? errors / calls : null;
  return ratedFigure('errors', share >= ERRORS_HIGH ? 'warning' : null, 'Errors/s',
      count(reads.rate === null ? null : errors), share !== null && `${percent(share)} of calls`);
}

function quorumView({voters, up, needed, spare}) {
  const level = spare !== null && up < voters ? (spare > 0 ? 'warning' : 'error') : null;
  return ratedFigure('quorum', level, 'Voters that may fail', spare < 0 ? 'No quorum' : whole(spare),
      `${up} of ${voters} up; a quorum is ${needed}`);
}

function spaceView(id, title, use) {
  if (!use) return ratedFigure(id, null, title, percent(null), 'No node reports a limit.');
  const level = use.share >= NEARLY_FULL ? 'warning' : null;
  return ratedFigure(id, level, title, percent(use.share),
      `${bytes(use.used)} of ${bytes(use.limit)} at ${names([use.node])}`, meter(use.share, level ?? 'learner'));
}

function bottleneckView({tiers, tier, label, reason}) {
  const bar = (each) => [
    h('span', {}, each.label),
    meter(each.busy, each.id === tier ? 'warning' : each.id),
    h('span', {class: 'number'}, percent(each.busy)),
  ];
  return h('div', {id: 'bottleneck', class: `card figure ${tier ? 'limited' : ''}`},
      h('div', {},
          h('h2', {}, 'Bottleneck'),
          h('div', {class: 'value'}, label),
          h('div', {class: 'muted'}, reason)),
      h('div', {class: 'tiers', title: 'How busy each tier\'s event loops are'}, tiers.map(bar)));
}

function readLeasesView({prefixes, durationUs, holders, localShare}) {
  const item = (...parts) => h('span', {class: 'muted'}, parts);
  return h('div', {id: 'read-leases', class: 'card leased'},
      h('h2', {}, 'Read leases'),
      item(h('b', {}, whole(prefixes)), prefixes === 1 ? ' prefix' : ' prefixes'),
      item(h('b', {}, duration(durationUs)), ' duration'),
      item(h('b', {}, percent(localShare)), ' served locally'),
      item(h('b', {}, whole(holders.length)), holders.length === 1 ? ' holder' : ' holders',
          holders.length > 0 && `: ${names(holders)}`));
}

export function summaryView({nodes, totals, bottleneck, readLeases, quorum, space}) {
  const number = (role) => nodes.filter((node) => node.role === role).length;
  const answering = nodes.filter((node) => !node.down).length;
  const latency = ({p50, p99}) =>
    [`p50 ${duration(p50)} ·`, `p99 ${duration(p99)}`].map((part) => part.replaceAll(' ', '\u00a0')).join(' ');
  const merged = totals.proxyReads ? Math.min(totals.merged / totals.proxyReads, 1) : null;
  const leader = nodes.find((node) => node.tier === 'leader');
  return [
    figure('Reads/s', count(totals.reads.rate), latency(totals.reads),
        merged !== null && `${percent(merged)} merged by proxies`),
    figure('Writes/s', count(totals.write.rate), latency(totals.write),
        leader?.state && `revision ${whole(leader.state.revision)}`),
    errorsView(totals),
    figure('Watchers', whole(totals.watchers), `${whole(totals.proxyWatchers)} at proxies, on`,
        plural(totals.subscriptions, 'subscription')),
    figure('Nodes', answering === nodes.length ? nodes.length : `${answering} of ${nodes.length}`,
        `${plural(number('voter'), 'voter')}, ${plural(number('learner'), 'learner')},`,
        plural(number('proxy'), 'proxy', 'proxies')),
    quorumView(quorum),
    spaceView('size', 'Quota used', space.size),
    spaceView('memory', 'Memory used', space.memory),
    bottleneckView(bottleneck),
    readLeases && readLeasesView(readLeases),
  ];
}
