// The model's part for whoever is on call: spare voters, space, recent events and lost nodes.

import {bytes, names, percent, plural, shorten} from './format.js';

export const NEARLY_FULL = 0.9;
const LOST_FOR_US = 3600e6;
const LEFT = 6;
const STOPPED = 7;
const ALARM_NAMES = {2: 'NOSPACE', 4: 'CORRUPT', 256: 'DIVERGED'};
// By ClusterEvent::Kind: the level and the text.
const EVENTS = {
  1: ({name, number}) => ['warning', `${name} was elected leader in term ${number}`],
  2: ({number}) => ['error', `Alarm ${ALARM_NAMES[number] ?? number} was raised`],
  3: ({number}) => ['ok', `Alarm ${ALARM_NAMES[number] ?? number} was cleared`],
  4: ({name, role}) => ['ok', `${name} joined as a ${role}`],
  5: ({name, role}) => ['warning', `${name}, a ${role}, restarted`],
  [LEFT]: ({name, role}) => role === 'voter' ? ['quiet', `${name}, a voter, was removed`] :
    ['warning', `${name}, a ${role}, left without a clean stop`],
  [STOPPED]: ({name, role}) => ['quiet', `${name}, a ${role}, was stopped`],
  8: ({name}) => ['error', `${name}, a voter, became unreachable`],
  9: ({name}) => ['ok', `${name}, a voter, became reachable again`],
};

// `spare` is how many more voters may fail. It is negative without a quorum, and null while the
// state of a voter is not known.
export function quorumOf(nodes) {
  const members = nodes.filter((node) => node.role === 'voter');
  const [newest] = members.filter((node) => node.figures).sort((a, b) => b.state.applied - a.state.applied);
  const voters = members.length - (newest?.figures.nonvoters ?? 0);
  const up = members.filter((node) => node.state && !node.figures?.nonvoter).length;
  const needed = Math.floor(voters / 2) + 1;
  const known = voters > 0 && !members.some((node) => ['connecting', 'skipped'].includes(node.contact));
  return {voters, up, needed, spare: known ? up - needed : null};
}

// The node that is closest to a limit, or null if none reports one.
function fullest(nodes, usedField, limitField) {
  return nodes.filter((node) => node.figures?.[limitField] > 0)
      .map((node) => ({node, used: node.figures[usedField], limit: node.figures[limitField]}))
      .map((each) => ({...each, share: each.used / each.limit}))
      .sort((a, b) => b.share - a.share)[0] ?? null;
}

export function spaceOf(nodes) {
  return {
    size: fullest(nodes, 'quota_used_bytes', 'quota_bytes'),
    memory: fullest(nodes, 'resident_bytes', 'memory_limit_bytes'),
  };
}

// The events of the voter that has run longest, newest first. One that is cut off from the leader
// misses events, so it comes last. Null if no voter reports events.
export function eventsOf(nodes) {
  const cutOff = (node) => Number(!node.state.leader);
  const voters = nodes.filter((node) => node.role === 'voter' && node.figures?.events)
      .sort((a, b) => cutOff(a) - cutOff(b) || a.figures.started_us - b.figures.started_us);
  const [witness] = voters;
  if (!witness) return null;
  // Another voter may have got a stop notice that the witness missed.
  const lastOf = (voter, id) => voter.figures.events.findLast((event) => event.id === id);
  const wasStopped = (event) => event.kind === LEFT && event === lastOf(witness, event.id) &&
      voters.some((voter) => !cutOff(voter) && lastOf(voter, event.id)?.kind === STOPPED);
  const list = witness.figures.events.filter((event) => event.kind in EVENTS).reverse().map((seen) => {
    const event = wasStopped(seen) ? {...seen, kind: STOPPED} : seen;
    const [level, text] = EVENTS[event.kind]({...event, name: shorten(event.name || event.id || '', 40)});
    return {...event, level, text, ageUs: Math.max(witness.figures.clock_us - event.at_us, 0)};
  });
  return {witness, list};
}

// The learners and proxies that have lately left without a clean stop, and whose names no node has
// had since. `dismissed` has the IDs of those that the user knows about.
export function lostOf(nodes, events, dismissed) {
  const present = new Set(nodes.map((node) => node.name));
  const newest = new Map([...events?.list ?? []].reverse().map((event) => [event.name, event]));
  return [...newest.values()].filter(({kind, role, id, name, ageUs}) =>
    kind === LEFT && role !== 'voter' && ageUs < LOST_FOR_US && !present.has(name) && !dismissed.has(id));
}

export function spareText({spare}) {
  if (spare === null) return '';
  if (spare < 0) return 'There is no quorum.';
  return spare === 0 ? 'One more failure stops writes.' : `${plural(spare, 'more voter')} may fail.`;
}

export function findHealthProblems({size, memory}, lost) {
  const full = (title, use) => use?.share >= NEARLY_FULL && {level: 'warning', title,
    text: `${names([use.node])} uses ${percent(use.share)} of ${bytes(use.limit)}.`};
  return [
    lost.length > 0 && {level: 'warning', title: `${plural(lost.length, 'node')} lost`,
      text: `${names(lost)} left without a clean stop and did not return.`, dismisses: lost.map((event) => event.id)},
    full('Quota nearly full', size),
    full('Memory nearly full', memory),
  ].filter(Boolean);
}
