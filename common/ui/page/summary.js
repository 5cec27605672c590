// The problems, the headline figures, the bottleneck and the read leases.

import {h, meter} from './dom.js';
import {bytes, count, duration, names, percent, plural, whole} from './format.js';

const ERRORS_HIGH = 0.01;  // of all calls
const HUES = {proxies: 'proxy', learners: 'learner', leader: 'leader', disks: 'follower', memory: 'memory'};

export function problemsView(problems, onDismiss) {
  return problems.map(({level, title, text, detail, lost}) =>
    h('p', {class: `problem ${level}`}, h('strong', {}, title), h('span', {}, text, detail ? ` ${detail}` : null),
        lost?.length > 0 && h('button', {type: 'button', onclick: () => onDismiss(lost)}, 'Dismiss')));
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

function spaceView(id, title, use, level) {
  if (!use) return ratedFigure(id, null, title, percent(null), 'No node reports a limit.');
  return ratedFigure(id, level, title, percent(use.share),
      `${bytes(use.used)} of ${bytes(use.limit)} at ${names([use.node])}`, meter(use.share, level ?? 'learner'));
}

function bottleneckView(utilization, verdict, leader) {
  const capitalize = (text) => text[0].toUpperCase() + text.slice(1);
  const limited = utilization.find(({resource}) => resource === verdict?.resource);
  const bar = (each) => [
    h('span', {}, capitalize(each.label)),
    meter(each.ratio, each === limited ? 'warning' : HUES[each.resource]),
    h('span', {class: 'number'}, percent(each.ratio)),
  ];
  const otherwise = leader ? ['None', 'No measured tier is at its limit.'] : ['Unknown', 'No leader is known.'];
  const [label, reason] = limited ? [capitalize(limited.label), verdict.text] : otherwise;
  return h('div', {id: 'bottleneck', class: `card figure ${limited ? 'limited' : ''}`},
      h('div', {},
          h('h2', {}, 'Bottleneck'),
          h('div', {class: 'value'}, label),
          h('div', {class: 'muted'}, reason)),
      h('div', {class: 'tiers', title: 'Utilization over the last five seconds'}, utilization.map(bar)));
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

export function summaryView({nodes, totals, utilization, verdict, problems, readLeases, quorum, space}) {
  const levelOf = (title) => problems.find((problem) => problem.title === title)?.level;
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
    spaceView('size', 'Quota used', space.size, levelOf('Quota nearly full')),
    spaceView('memory', 'Memory used', space.memory, levelOf('Memory nearly full')),
    bottleneckView(utilization, verdict, leader),
    readLeases && readLeasesView(readLeases),
  ];
}
