// Tests of the status page's computations. status_browser.py evaluates this function in the page.
async () => {
  const {Model, percentile} = await import('./ui/model.js');
  const {names} = await import('./ui/format.js');
  const failures = [];
  const expect = (what, got, wanted) => {
    if (JSON.stringify(got) !== JSON.stringify(wanted)) failures.push(`${what}: ${JSON.stringify(got)}`);
  };

  expect('percentile of nothing', percentile([0, 0], 0.5), null);
  expect('median within a bucket', percentile([0, 0, 0, 10], 0.5), 6);
  expect('p99 in the tail', percentile([0, 98, 0, 0, 2], 0.99), 12);

  const node = (id, role, seconds, {started = 1, direct = 0, forwarded = 0, applied = 10, lag, ...state} = {}) => ({
    id, name: id, role, contact: 'ok', lag,
    state: {ready: true, leader: 'v', term: 1, applied, staleness_us: 0, alarms: 0, ...state},
    figures: {
      started_us: started, clock_us: seconds * 1e6, forwarded_reads: forwarded, errors: 0, merged_reads: 0,
      queued_reads: 0, loops: [{awake_us: 0, runnable_us: 0}, {awake_us: seconds * 1e5, runnable_us: seconds * 25e4}],
      latency: {linearizable: [direct], bounded: [], serializable: [], write: []},
    },
  });
  const model = new Model();
  const report = (nodes) => ({cluster: 'c', self: 'v', leader: 'v', problems: [], nodes});
  const update = (...nodes) => model.update(report(nodes), 0);
  const column = (view, field) => view.nodes.map((each) => each[field]);

  let view = update(node('l', 'learner', 1), node('p', 'proxy', 50), node('v', 'voter', 9));
  expect('rates need two samples', column(view, 'reads'), [null, null, null]);
  const proxy = node('p', 'proxy', 51, {direct: 300});
  view = update(node('l', 'learner', 3, {forwarded: 600, lag: 3}), proxy, node('v', 'voter', 10, {direct: 100, lag: 0}));
  expect('rates by each node\'s clock', column(view, 'reads'), [300, 300, 100]);
  expect('shares', column(view, 'share'), [0.75, 1, 0.25]);
  expect('a forwarded read counts once', view.totals.reads.rate, 400);
  expect('lag', column(view, 'lag'), [3, null, 0]);
  expect('busiest loop', column(view, 'busy'), [0.25, 0.25, 0.25]);
  view = update(node('l', 'learner', 4, {started: 2}), proxy, node('v', 'voter', 11, {direct: 200, alarms: 2}));
  expect('a restart, and a repeated sample', column(view, 'reads'), [null, 300, 100]);
  expect('no read leases without their figures', view.readLeases, null);

  const leasing = (id, seconds, {list = 1, prefixes = 2, held = 0, local = 0, fallback = 0, leased = local}) => {
    const made = node(id, 'learner', seconds);
    made.figures.latency.leased = [leased];
    Object.assign(made.figures, {
      read_lease_list_version: list, read_lease_prefixes: prefixes, read_lease_duration_us: 2e6,
      read_leases_held: held, read_lease_local_reads: local, read_lease_fallback_reads: fallback,
    });
    return made;
  };
  const leases = ({readLeases: {prefixes, holders, localShare}}) =>
    [prefixes, holders.map((each) => each.name), localShare];
  view = update(leasing('a', 1, {held: 2, local: 100}), leasing('b', 1, {}));
  expect('read leases before there are rates', leases(view), [2, ['a'], null]);
  view = update(leasing('a', 2, {held: 2, local: 400}), leasing('b', 2, {held: 1, local: 100, fallback: 100}));
  expect('read leases', leases(view), [2, ['a', 'b'], 0.8]);
  expect('leased reads count as reads', [view.totals.leased.rate, view.totals.reads.rate], [400, 400]);
  expect('shares of leased reads', column(view, 'share'), [0.75, 0.25]);
  view = update(leasing('a', 3, {list: 2, prefixes: 3, held: 1, local: 30, fallback: 10, leased: 430}));
  expect('a new list restarts the counters, and a holder has left', leases(view), [3, ['a'], 0.75]);
  view = update(leasing('a', 4, {list: 3, prefixes: 0}), leasing('b', 4, {}));
  expect('the newest list is empty', view.readLeases, null);
  view = update(node('a', 'learner', 5), {id: 'b', name: 'b', role: 'learner', contact: 'silent'});
  expect('fields and figures vanish', [view.totals.leased.rate, column(view, 'leases')], [0, [0, null]]);
  expect('no etcd without its figures', view.source, null);

  const attached = (id, mode, {connected = 0, lagUs = 0, ...state} = {}) => {
    const made = node(id, 'voter', 1, state);
    Object.assign(made.figures,
        {attach_mode: mode, attach_connected: connected, attach_lag_us: lagUs, attach_lag_revisions: 0});
    return made;
  };
  const etcd = (...nodes) => {
    const {source} = update(...nodes);
    return [source && `${source.mode} ${source.status} ${source.level} ${source.lagUs}`];
  };
  expect('never attached', etcd(attached('v', 0)), [null]);
  expect('only the leader knows the lag', etcd(attached('a', 2), attached('v', 2, {connected: 1, lagUs: 900})),
      ['following following ok 900']);
  expect('loading', etcd(attached('v', 1, {connected: 1})), ['loading loading warning 0']);
  expect('etcd is down', etcd(attached('v', 2, {lagUs: 4e6})),
      ['following unreachable error 4000000']);
  expect('etcd is not blamed without a leader', etcd(attached('a', 2, {leader: null})),
      ['following following quiet null']);
  expect('a follower has yet to apply the cutover', etcd(attached('a', 3, {applied: 9}), attached('v', 4)), [null]);
  expect('diverged', etcd(attached('v', 5)), ['diverged diverged error null']);
  expect('only a learner says so', etcd(node('l', 'learner', 1, {alarms: 256})),
      ['diverged diverged error null']);

  const [joined, left, stopped] = [4, 6, 7];
  const saw = (id, kinds, state) => {
    const voter = node(id, 'voter', 1, state);
    voter.figures.events = kinds.map((kind) => ({kind, at_us: 0, id: 'l', name: 'l', role: 'learner'}));
    return voter;
  };
  const lostDespite = (...other) => update(saw('v', [left]), saw('w', ...other)).events.list
      .filter((event) => event.kind === left).length;
  expect('another voter got the stop notice', lostDespite([stopped]), 0);
  expect('it got that of an earlier process', lostDespite([stopped, joined, left]), 1);
  expect('it is cut off', lostDespite([stopped], {leader: null}), 1);

  // Each event is a kind, a node and an age in seconds. The voters' clocks differ, and v has run longest.
  const [elected, unreachable, reachable] = [1, 8, 9];
  const history = (id, started, events) => {
    const voter = node(id, 'voter', 1000 * started, {started});
    voter.figures.events = events.map(([kind, name, age]) =>
      ({kind, at_us: voter.figures.clock_us - age * 1e6, number: 0, id: name, name, role: 'learner'}));
    return voter;
  };
  const outage = [[unreachable, 'v', 300], [elected, 'w', 299], [left, 'l', 250], [joined, 'l', 200], [reachable, 'v', 100]];
  const merged = update(history('v', 1, [[unreachable, 'w', 298], [elected, 'w', 99]]),
      history('w', 2, [[joined, 'old', 900], ...outage]), history('x', 3, outage)).events.list;
  expect('what a voter missed stays, once', merged.map(({kind, id, ageUs}) => [kind, id, ageUs / 1e6]).reverse(),
      [...outage.slice(0, 2), [unreachable, 'w', 298], ...outage.slice(2)]);
  expect('a lone sighting names its voter', merged.map(({text}) => text).filter((text) => text.includes('only')),
      ['w, a voter, became unreachable (seen only by v)']);

  const stalled = 10;
  const texts = (...voters) => update(...voters).events.list.map(({text, ageUs}) => [text, ageUs / 1e6]).reverse();
  const withStall = (voter) => {
    for (const event of voter.figures.events) {
      if (event.kind === stalled) Object.assign(event, {id: null, number: 20e6 + voter.figures.started_us * 1e5});
    }
    return voter;
  };
  const watched = [[elected, 'w', 119], [joined, 'l', 118], [unreachable, 'v', 115], [reachable, 'v', 100]];
  const kept = [['w was elected leader in term 0', 119], ['l joined as a learner', 118],
    ['v, a voter, became unreachable', 115], ['v, a voter, became reachable again', 100]];
  expect('what happened during the leader\'s stall keeps its time',
      texts(withStall(history('v', 1, [[stalled, '', 120], [elected, 'w', 99], [joined, 'l', 99]])),
          history('w', 2, watched), history('x', 3, watched)), [['v stalled for 20 s', 120], ...kept]);
  expect('an election that the witness missed', texts(history('v', 1, []), history('w', 2, watched.slice(0, 1))),
      kept.slice(0, 1));
  expect('a stall of all voters is one event',
      texts(...['v', 'w', 'x'].map((id, i) => withStall(history(id, i + 1, [[stalled, '', 120]])))),
      [['v, w, x stalled for 20 s', 120]]);

  const at = (timeMs, seconds) => model.update(report([node('a', 'learner', seconds)]), timeMs);
  at(9000, 6);
  expect('the clock is set back', at(5000, 7).history.filter((point) => point.timeMs > 5000), []);
  expect('a name cannot reverse the next', names([{name: 'a\u202e'}, {name: 'b'}]), 'a\ufffd, b');
  return failures;
}
