// The model's part for whoever is on call: space and recent events.

import {shorten} from './format.js';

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
