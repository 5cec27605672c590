// The model's part for whoever is on call: space and recent events.

import {compareText, duration, names, shorten} from './format.js';

const ELECTED = 1;
const LEFT = 6;
const STOPPED = 7;
const UNREACHABLE = 8;
const REACHABLE = 9;
const STALLED = 10;
const EVENTS_MAX = 64;
const SKEW_US = 10e6;  // between two voters' sightings of one event
const ALARM_NAMES = {2: 'NOSPACE', 4: 'CORRUPT', 256: 'DIVERGED'};
// By ClusterEvent::Kind: the level and the text.
const EVENTS = {
  [ELECTED]: ({name, number}) => ['warning', `${name} was elected leader in term ${number}`],
  2: ({number}) => ['error', `Alarm ${ALARM_NAMES[number] ?? number} was raised`],
  3: ({number}) => ['ok', `Alarm ${ALARM_NAMES[number] ?? number} was cleared`],
  4: ({name, role}) => ['ok', `${name} joined as a ${role}`],
  5: ({name, role}) => ['warning', `${name}, a ${role}, restarted`],
  [LEFT]: ({name, role}) => role === 'voter' ? ['quiet', `${name}, a voter, was removed`] :
    ['warning', `${name}, a ${role}, left without a clean stop`],
  [STOPPED]: ({name, role}) => ['quiet', `${name}, a ${role}, was stopped`],
  [UNREACHABLE]: ({name}) => ['error', `${name}, a voter, became unreachable`],
  [REACHABLE]: ({name}) => ['ok', `${name}, a voter, became reachable again`],
  [STALLED]: ({seenBy, number}) => ['error',
    `${names([...seenBy].sort((a, b) => compareText(a.name, b.name)))} stalled for ${duration(Math.round(number / 1e6) * 1e6)}`],
};

const isSighting = ({kind}) => kind === UNREACHABLE || kind === REACHABLE;
const isOutage = (event) => isSighting(event) || event.kind === STALLED;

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

// A voter's events, oldest first. Each voter has its own clock, so only ages can be compared.
const sightingsOf = (voter) => voter.figures.events.filter((event) => event.kind in EVENTS)
    .map((event) => ({...event, ageUs: Math.max(voter.figures.clock_us - event.at_us, 0), seenBy: [voter]}));

// The periods in which `witness` was stalled, or one of the `others` could not reach it.
function gapsOf(witness, others) {
  const gaps = sightingsOf(witness).filter(({kind}) => kind === STALLED)
      .map(({ageUs, number}) => ({fromUs: ageUs, toUs: ageUs - number}));
  for (const voter of others) {
    let open = null;
    for (const {kind, ageUs} of sightingsOf(voter).filter(({id}) => id === witness.id)) {
      if (kind === UNREACHABLE) {
        open = {fromUs: ageUs, toUs: 0};
        gaps.push(open);
      } else if (open && kind === REACHABLE) {
        open.toUs = ageUs;
        open = null;
      }
    }
  }
  return gaps;
}

// Makes one event of those that several voters saw, at the time of the first. A voter that was away
// sees a change only when it returns. The result is newest first.
function merge(sightings, gaps) {
  const sameGap = (first, later) => !isOutage(first) &&
      gaps.some(({fromUs, toUs}) => first.ageUs <= fromUs + SKEW_US && later.ageUs >= toUs - SKEW_US);
  // A term has only one election.
  const sameTime = (first, later) =>
    first.kind === ELECTED || first.ageUs - later.ageUs < SKEW_US || sameGap(first, later);
  const sameNumber = (first, later) =>
    first.kind === STALLED ? Math.abs(first.number - later.number) < 2e6 : first.number === later.number;
  const merged = [];
  for (const event of sightings.sort((a, b) => b.ageUs - a.ageUs)) {
    const twin = merged.findLast((first) => first.kind === event.kind && first.id === event.id &&
        !first.seenBy.includes(event.seenBy[0]) && sameNumber(first, event) && sameTime(first, event));
    if (twin) twin.seenBy.push(...event.seenBy);
    else merged.push(event);
  }
  return merged.reverse().slice(0, EVENTS_MAX);
}

// The events of the witness, which is the voter that has run longest and is not cut off from the
// leader. The other voters add outages, elections, and what happened while the witness was away. Their
// other events are left out, because a voter that starts sees old changes as new. Null if no voter
// reports events.
export function eventsOf(nodes) {
  const cutOff = (node) => Number(!node.state.leader);
  const voters = nodes.filter((node) => node.role === 'voter' && node.figures?.events)
      .sort((a, b) => cutOff(a) - cutOff(b) || a.figures.started_us - b.figures.started_us);
  const [witness, ...others] = voters;
  if (!witness) return null;
  // Another voter may have got a stop notice that the witness missed.
  const lastOf = (voter, id) => voter.figures.events.findLast((event) => event.id === id);
  const wasStopped = (event, i, all) => event.kind === LEFT && i === all.findLastIndex(({id}) => id === event.id) &&
      voters.some((voter) => !cutOff(voter) && lastOf(voter, event.id)?.kind === STOPPED);
  const own = sightingsOf(witness).map((event, i, all) => wasStopped(event, i, all) ? {...event, kind: STOPPED} : event);
  const gaps = gapsOf(witness, others);
  const added = others.flatMap(sightingsOf).filter((event) => isOutage(event) || event.kind === ELECTED ||
      gaps.some(({fromUs, toUs}) => toUs <= event.ageUs && event.ageUs <= fromUs));
  const list = merge([...own, ...added], gaps).map((event) => {
    const [level, text] = EVENTS[event.kind]({...event, name: shorten(event.name || event.id || '', 40)});
    // A voter that is cut off takes all the others for unreachable.
    const lone = isSighting(event) && event.seenBy.length === 1 && voters.length > 2;
    return {...event, level, text: lone ? `${text} (seen only by ${names(event.seenBy)})` : text};
  });
  return {witness, list};
}
