// Turns the reports of /ui/data, whose counters run from each process's start, into what the page
// shows: rates, shares and percentiles. It does not touch the document. The server finds the
// problems and the bottleneck (common/ui/problems.h and capacity.h).

import {compareText} from './format.js';
import {eventsOf, spaceOf} from './health.js';

export const READ_KINDS = ['linearizable', 'leased', 'bounded', 'serializable'];
export const KINDS = [...READ_KINDS, 'write'];
export const HISTORY_MS = 300e3;
const WINDOW_US = 3.5e6;  // over which rates are averaged
const TREND_POINTS = 60;
const DIVERGED_BIT = 256;  // among the alarms
// By the value of `attach_mode`. In the other modes, the cluster does not depend on etcd.
const ATTACH_MODES = {1: 'loading', 2: 'following', 3: 'fencing', 5: 'diverged'};
const SOURCE_LEVELS = {diverged: 'error', unreachable: 'error', loading: 'warning', fencing: 'warning'};

const sum = (values) => values.reduce((total, value) => total + value, 0);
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

// What one process did per second between two samples, by its own clock. Missing counters count as zero.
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

function describeNode(node, nodeRates, leader) {
  const proxy = node.role === 'proxy';
  const voterTier = node.id === leader ? 'leader' : 'follower';
  const load = node.figures?.load;
  return {
    ...node,
    down: ['unreachable', 'silent'].includes(node.contact),
    error: node.error ?? node.unready,
    name: node.name || node.id,
    version: node.version ?? null,
    tier: node.role === 'voter' ? voterTier : node.role,
    rates: nodeRates,
    reads: nodeRates && readsOf(nodeRates.latency) + nodeRates.forwarded,
    // Only the node's own figure includes its read workers.
    busy: nodeRates && Math.max(nodeRates.busy, (node.state?.busy ?? 0) / 100, (load?.cpu ?? 0) / 100),
    writeStage: load?.write_stage && !proxy ? {name: load.write_stage, busy: load[load.write_stage] / 100} : null,
    lag: node.lag ?? null,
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
    level: SOURCE_LEVELS[status] ?? (leader ? 'ok' : 'quiet'),
    lagUs: leader?.attach_lag_us ?? null,
    lagRevisions: leader?.attach_lag_revisions ?? null,
  };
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

    const nodes = report.nodes.map((node) => describeNode(node, this.#ratesOf(node), report.leader));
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
    for (const {id} of nodes) this.#dismissed.delete(id);
    const shown = ({lost}) => lost.length === 0 || lost.some((id) => !this.#dismissed.has(id));
    return {
      nodes,
      events: eventsOf(nodes),
      source: sourceOf(nodes),
      quorum: report.quorum,
      space: spaceOf(nodes),
      top: report.top ?? null,
      cluster: report.cluster,
      self: nodes.find((node) => node.id === report.self),
      totals,
      readLeases: readLeasesOf(nodes),
      history: this.#history,
      utilization: report.utilization,
      verdict: report.verdict,
      problems: report.problems.filter(shown),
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
