// Turns the reports of /ui/data, whose counters run from each process's start, into what the page
// shows: rates, shares, percentiles, the bottleneck and problems. It does not touch the document.
// docs/operating/status-page.md states these rules. client/ctl/cluster_problems.cc finds the same problems.

import {compareText, duration, names, percent, plural} from './format.js';
import {eventsOf, findHealthProblems, lostOf, quorumOf, spaceOf, spareText} from './health.js';

export const READ_KINDS = ['linearizable', 'leased', 'bounded', 'serializable'];
export const KINDS = [...READ_KINDS, 'write'];
export const HISTORY_MS = 300e3;
const SATURATED = 0.8;  // of an event loop's time
const QUEUEING = 0.05;  // of the proxies' reads
const WINDOW_US = 3.5e6;  // over which rates are averaged
const STALE_US = 3e6;
const TREND_POINTS = 60;
const ALARMS = [
  {bit: 2, name: 'NOSPACE', effect: 'Writes that need space are refused.'},
  {bit: 4, name: 'CORRUPT', effect: 'A voter\'s data differs from the others\'.'},
];
const ETCD_NEARLY_FULL = 0.8;  // of its quota
const DIVERGED_BIT = 256;  // among the alarms
// By the value of `attach_mode`. In the other modes, the cluster does not depend on etcd.
const ATTACH_MODES = {1: 'loading', 2: 'following', 3: 'fencing', 5: 'diverged'};
const SOURCE_PROBLEMS = {
  diverged: {level: 'error', title: 'Diverged from etcd',
    text: 'All requests fail. Point the clients at etcd, and attach a new cluster.'},
  unreachable: {level: 'error', title: 'etcd unreachable', text: 'Writes and linearizable reads fail.'},
  loading: {level: 'warning', title: 'Loading from etcd', text: 'Reads and watches wait until the load is complete.'},
  fencing: {level: 'warning', title: 'Cutting over from etcd', text: 'Writes wait until the cutover has ended.'},
};

const sum = (values) => values.reduce((total, value) => total + value, 0);
const mean = (values) => sum(values) / values.length;
const max = (values) => Math.max(...values);
const readsOf = (latency) => sum(READ_KINDS.flatMap((kind) => latency[kind]));

function addBuckets(histograms) {
  const total = [];
  for (const buckets of histograms) buckets.forEach((n, i) => total[i] = (total[i] ?? 0) + n);
  return total;
}

// Bucket i counts durations above 2^(i-1) and up to 2^i µs. Returns µs, interpolated within the
// bucket, or null if nothing was counted.
export function percentile(buckets, quantile) {
  let rank = sum(buckets) * quantile;
  for (const [i, count] of buckets.entries()) {
    if (count > 0 && rank <= count) {
      const low = i === 0 ? 0 : 2 ** (i - 1);
      return low + (2 ** i - low) * rank / count;
    }
    rank -= count;
  }
  return null;
}

// What one process did per second between two samples, by its own clock. Counters that are missing,
// as in the report of a node of an older release, count as zero.
export function rates(before, after) {
  const elapsedUs = after.clock_us - before.clock_us;
  const rate = (from, to) => Math.max((to ?? 0) - (from ?? 0), 0) * 1e6 / elapsedUs;
  const of = (field) => rate(before[field], after[field]);
  // The counters of leased reads restart when the list of prefixes changes.
  const sameList = before.read_lease_list_version === after.read_lease_list_version;
  const ofList = (field) => rate(sameList ? before[field] : 0, after[field]);
  // A loop that waits for a processor looks idle to itself, and one that waits for the disk looks
  // idle to the kernel.
  const busy = (loop, i) => Math.max(rate(before.loops[i].awake_us, loop.awake_us),
      rate(before.loops[i].runnable_us, loop.runnable_us)) / 1e6;
  return {
    latency: Object.fromEntries(KINDS.map((kind) =>
      [kind, (after.latency[kind] ?? []).map((count, i) => rate(before.latency[kind]?.[i], count))])),
    errors: of('errors'),
    forwarded: of('forwarded_reads'),
    merged: of('merged_reads'),
    queued: of('queued_reads'),
    leaseHits: ofList('read_lease_local_reads'),
    leaseMisses: ofList('read_lease_fallback_reads'),
    busy: Math.min(max([0, ...after.loops.map(busy)]), 1),
  };
}

// The leader's ID as the voters of the highest term report it, or null.
function findLeader(nodes) {
  const states = nodes.filter((node) => node.role === 'voter' && node.state).map((node) => node.state);
  const term = max(states.map((state) => state.term));
  return states.find((state) => state.term === term && state.leader)?.leader ?? null;
}

// A word for the node's condition, and its level: ok, quiet, warning or error.
function healthOf({contact, state, role}) {
  const down = {down: true, level: role === 'voter' ? 'error' : 'warning'};
  if (contact === 'unreachable') return {status: 'unreachable', ...down};
  if (contact === 'silent') return {status: 'not answering', ...down};
  if (contact === 'connecting') return {status: 'connecting', level: 'quiet'};
  if (contact === 'skipped') return {status: 'not polled', level: 'quiet'};
  if (state?.draining) return {status: 'stopping', level: 'warning'};
  if (state && !state.ready) return {status: 'not ready', level: 'warning'};
  if (state?.staleness_us > STALE_US) return {status: 'stale', level: 'warning'};
  return contact === 'older' ? {status: 'older release', level: 'quiet'} : {status: 'ready', level: 'ok'};
}

function describeNode(node, nodeRates, leader, newestApplied) {
  const proxy = node.role === 'proxy';
  const voterTier = node.id === leader ? 'leader' : 'follower';
  return {
    ...node,
    ...healthOf(node),
    name: node.name || node.id,
    version: node.version ?? null,
    tier: node.role === 'voter' ? voterTier : node.role,
    rates: nodeRates,
    reads: nodeRates && readsOf(nodeRates.latency) + nodeRates.forwarded,
    // Only the node's own figure includes its read workers.
    busy: nodeRates && Math.max(nodeRates.busy, (node.state?.busy ?? 0) / 100),
    lag: node.figures && !proxy ? newestApplied - node.state.applied : null,
    staleness: node.state?.staleness_us >= 0 ? node.state.staleness_us : null,
    leases: node.figures && !proxy ? node.figures.read_leases_held ?? 0 : null,
  };
}

// Proxies share the reads that pass through proxies; voters and learners share those they serve.
// `weight` is the share relative to the largest one.
function assignShares(nodes) {
  for (const proxies of [true, false]) {
    const peers = nodes.filter((node) => (node.role === 'proxy') === proxies);
    const reads = peers.map((node) => node.reads ?? 0);
    const [total, most] = [sum(reads), max(reads)];
    for (const node of peers) {
      node.share = node.reads === null ? null : total && node.reads / total;
      node.weight = most && node.reads / most;
    }
  }
}

// A call counts once, at the node to which its client is connected.
function totalsOf(nodes) {
  const measured = nodes.filter((node) => node.rates);
  const figure = (field, among) => sum(among.map((node) => node.figures?.[field] ?? 0));
  const proxies = nodes.filter((node) => node.role === 'proxy');
  const describe = (kinds) => {
    const buckets = addBuckets(measured.flatMap((node) => kinds.map((kind) => node.rates.latency[kind])));
    return {rate: measured.length ? sum(buckets) : null,
      p50: percentile(buckets, 0.5), p99: percentile(buckets, 0.99)};
  };
  return {
    ...Object.fromEntries(KINDS.map((kind) => [kind, describe([kind])])),
    reads: describe(READ_KINDS),
    proxyReads: sum(proxies.map((node) => node.reads ?? 0)),
    errors: sum(measured.map((node) => node.rates.errors)),
    merged: sum(measured.map((node) => node.rates.merged)),
    queued: sum(measured.map((node) => node.rates.queued)),
    watchers: figure('watchers', nodes),
    proxyWatchers: figure('watchers', proxies),
    subscriptions: figure('subscriptions', proxies),
  };
}

// Summarizes the read leases by the newest list that any node has. Null if no prefix is marked.
function readLeasesOf(nodes) {
  const [newest] = nodes.map((node) => node.figures).filter((figures) => figures?.read_lease_list_version)
      .sort((a, b) => b.read_lease_list_version - a.read_lease_list_version);
  if (!newest?.read_lease_prefixes) return null;
  const [hits, misses] = ['leaseHits', 'leaseMisses'].map((field) => sum(nodes.map((node) => node.rates?.[field] ?? 0)));
  return {
    prefixes: newest.read_lease_prefixes,
    durationUs: newest.read_lease_duration_us,
    holders: nodes.filter((node) => node.leases > 0),
    localShare: hits + misses > 0 ? hits / (hits + misses) : null,
  };
}

// Describes the etcd that the cluster is attached to. Null if there is none. Only the leader knows
// the connection and the lag, which are null without its figures.
function sourceOf(nodes) {
  const voters = nodes.filter((node) => node.role === 'voter' && node.figures);
  const [newest] = voters.sort((a, b) => b.state.applied - a.state.applied);
  const diverged = nodes.some((node) => node.state?.alarms & DIVERGED_BIT);
  const mode = diverged ? 'diverged' : ATTACH_MODES[newest?.figures.attach_mode];
  if (!mode) return null;
  const leader = mode === 'diverged' ? null : voters.find((node) => node.tier === 'leader')?.figures;
  const status = leader && !leader.attach_connected ? 'unreachable' : mode;
  return {
    mode,
    status,
    level: SOURCE_PROBLEMS[status]?.level ?? (leader ? 'ok' : 'quiet'),
    lagUs: leader?.attach_lag_us ?? null,
    lagRevisions: leader?.attach_lag_revisions ?? null,
    alarms: newest?.figures.attach_etcd_alarms ?? 0,
    quotaShare: leader?.attach_etcd_quota_bytes ? leader.attach_etcd_size_bytes / leader.attach_etcd_quota_bytes : 0,
  };
}

// Reads move on from a full follower or learner to the next, so those tiers are as busy as their
// average. Clients stay with their proxy, so that tier is as busy as its busiest.
const TIERS = [
  {id: 'leader', label: 'Leader', combine: max, advice: 'Give it faster cores or disks, or write less.'},
  {id: 'follower', label: 'Followers', combine: mean, advice: 'Add learners to take their reads.'},
  {id: 'learner', label: 'Learners', combine: mean, advice: 'Add learners.'},
  {id: 'proxy', label: 'Proxies', combine: max, advice: 'Add proxies, or spread the clients.'},
];

// Returns how busy each tier is, and the tier that limits the cluster: null if none does.
export function findBottleneck(nodes, totals, hasLeader) {
  const tiers = TIERS.map((tier) => {
    const busy = nodes.filter((node) => node.tier === tier.id && node.busy !== null).map((node) => node.busy);
    return {...tier, busy: busy.length ? tier.combine(busy) : null};
  });
  const verdict = (tier, label, reason) => ({tiers, tier, label, reason});
  if (!hasLeader) return verdict('leader', 'No leader', 'Writes and linearizable reads wait for one.');
  const measured = tiers.filter((tier) => tier.busy !== null).sort((a, b) => b.busy - a.busy);
  if (measured.length === 0) return verdict(null, 'Measuring', 'This takes two seconds.');
  const [busiest] = measured;
  if (busiest.busy >= SATURATED) {
    return verdict(busiest.id, busiest.label, `${percent(busiest.busy)} busy. ${busiest.advice}`);
  }
  const queued = totals.proxyReads && totals.queued / totals.proxyReads;
  const readTier = ['learner', 'follower', 'leader'].map((id) => measured.find((tier) => tier.id === id)).find(Boolean);
  if (queued >= QUEUEING && readTier) {
    return verdict(readTier.id, readTier.label,
        `${percent(Math.min(queued, 1))} of reads wait for capacity. Add learners.`);
  }
  return verdict(null, 'None', 'Every tier has spare capacity.');
}

function findAlarms(nodes, source) {
  // The node that has applied most knows best. Proxies repeat what their backends say.
  const [newest] = nodes.filter((node) => node.state).sort((a, b) => b.state.applied - a.state.applied);
  return ALARMS.filter(({bit}) => newest?.state.alarms & bit).map(({bit, name, effect}) => {
    if (source?.alarms & bit) {
      const text = 'etcd refuses writes. Resolve the alarm at its own endpoints.';
      return {level: 'error', title: `Alarm ${name} in etcd`, text};
    }
    const members = nodes.filter((node) => node.figures?.own_alarms & bit);
    const text = members.length ? `Raised for ${names(members)}. ${effect}` : effect;
    return {level: 'error', title: `Alarm ${name}`, text};
  });
}

function findSourceProblems(source) {
  const problem = SOURCE_PROBLEMS[source?.status];
  if (!problem) return [];
  if (problem.level !== 'error') return [problem];
  const since = source.lagUs ? `The copy is ${duration(source.lagUs)} behind. ` : '';
  return [{...problem, text: `${since}${problem.text} "coppicectl attach status" shows the cause.`}];
}

function findProblems({nodes, source, quorum, space, lost}, hasLeader, omitted) {
  const problems = [...findSourceProblems(source), ...findAlarms(nodes, source)];
  if (source?.quotaShare > ETCD_NEARLY_FULL) {
    problems.push({level: 'warning', title: `etcd at ${percent(source.quotaShare)} of its quota`,
      text: 'Compact and defragment etcd, or raise its quota.'});
  }
  if (!hasLeader) {
    const text = quorum.voters === 0 ? 'This node has not reached any voter.' :
      `${quorum.up} of ${plural(quorum.voters, 'voter')} answering; a quorum is ${quorum.needed}.`;
    problems.push({level: 'error', title: 'No leader', text});
  }
  const votersDown = nodes.filter((node) => node.down && node.role === 'voter');
  if (votersDown.length > 0) {
    problems.push({level: 'error', title: `${plural(votersDown.length, 'voter')} down`,
      text: `${names(votersDown)}. ${spareText(quorum)}`});
  }
  problems.push(...findHealthProblems(space, lost));
  for (const status of ['unreachable', 'not answering', 'not ready', 'stale']) {
    const affected = nodes.filter((node) => node.status === status && !votersDown.includes(node));
    if (affected.length === 0) continue;
    const title = `${plural(affected.length, 'node')} ${status}`;
    problems.push({level: affected[0].level, title, text: names(affected)});
  }
  const unmeasured = nodes.filter((node) => ['older', 'skipped'].includes(node.contact));
  if (unmeasured.length > 0) {
    problems.push({level: 'quiet', title: 'Totals are incomplete', text: `No figures from ${names(unmeasured)}.`});
  }
  if (omitted > 0) problems.push({level: 'quiet', title: `${plural(omitted, 'more node')} not shown`, text: ''});
  return problems;
}

export class Model {
  #tracks = new Map();  // by node ID: recent samples, and reads per second for its trend
  #history = [];
  #cluster = null;
  #dismissed = new Set();  // IDs of lost nodes, until they return

  dismiss(ids) {
    for (const id of ids) this.#dismissed.add(id);
  }

  // Returns everything that the page shows. `timeMs` is the browser's clock.
  update(report, timeMs) {
    if (report.cluster !== this.#cluster) this.#history = [];
    this.#cluster = report.cluster;
    this.#tracks = new Map(report.nodes.map((node) => [node.id, this.#track(node)]));

    const leader = findLeader(report.nodes);
    const applied = max(report.nodes.filter((node) => node.figures).map((node) => node.state.applied));
    const nodes = report.nodes.map((node) => describeNode(node, this.#ratesOf(node), leader, applied));
    nodes.sort((a, b) => compareText(a.name, b.name));
    assignShares(nodes);
    for (const node of nodes) {
      const track = this.#tracks.get(node.id);
      if (node.reads !== null) track.trend = [...track.trend, node.reads].slice(-TREND_POINTS);
      node.trend = track.trend;
    }
    const totals = totalsOf(nodes);
    if (totals.reads.rate !== null) this.#history.push({timeMs, ...totals});
    // Points lie in the future if the browser's clock was set back.
    this.#history = this.#history.filter((point) => point.timeMs <= timeMs && timeMs - point.timeMs <= HISTORY_MS);
    // A voter that has not been asked yet may know a leader.
    const hasLeader = leader !== null || nodes.some((node) => node.role === 'voter' && node.contact === 'connecting');
    for (const {id} of nodes) this.#dismissed.delete(id);
    const events = eventsOf(nodes);
    const health = {nodes, events, source: sourceOf(nodes), quorum: quorumOf(nodes), space: spaceOf(nodes),
      lost: lostOf(nodes, events, this.#dismissed)};
    return {
      ...health,
      top: report.top ?? null,
      cluster: report.cluster,
      self: nodes.find((node) => node.id === report.self),
      totals,
      readLeases: readLeasesOf(nodes),
      history: this.#history,
      bottleneck: findBottleneck(nodes, totals, hasLeader),
      problems: findProblems(health, hasLeader, report.omitted),
    };
  }

  #track({id, figures}) {
    const track = this.#tracks.get(id) ?? {samples: [], trend: []};
    const last = track.samples.at(-1);
    if (!figures) return track;
    if (last?.started_us !== figures.started_us) track.samples = [figures];
    else if (figures.clock_us > last.clock_us) track.samples.push(figures);
    while (track.samples.length > 2 && figures.clock_us - track.samples[0].clock_us > WINDOW_US) track.samples.shift();
    return track;
  }

  #ratesOf({id, figures}) {
    const {samples} = this.#tracks.get(id);
    return figures && samples.length > 1 ? rates(samples[0], samples.at(-1)) : null;
  }
}
