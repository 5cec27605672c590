// The recent events and the top lists.

import {h, meter} from './dom.js';
import {bytes, count, duration, names, percent, shorten} from './format.js';

const ROWS = 8;
const LISTS = {clients: 'Clients', connections: 'Connections', users: 'Users', prefixes: 'Key prefixes'};
const MEASURES = {
  requests: {label: 'Requests', hint: 'Calls per second', format: (value) => `${count(value)}/s`},
  bytes: {label: 'Bytes', hint: 'Of requests, responses and watch events', format: (value) => `${bytes(value)}/s`},
  seconds: {label: 'Time', hint: 'The total duration of the calls of one second',
    format: (value) => `${duration(value * 1e6)}/s`},
  watch_events: {label: 'Watch events', hint: 'Events sent to watchers', format: (value) => `${count(value)}/s`},
  limited: {label: 'Limited', hint: 'Calls that a rate limit delayed or refused',
    format: (value) => `${count(value)}/s`},
};
const HIDDEN = {
  root: 'Key names and client addresses are hidden. Log in as a user with the root role to see them.',
  flag: 'Key names and client addresses are hidden. Start this node with --ui-show-names, or run "coppicectl top".',
};

const title = (text, extra) => h('div', {class: 'title'}, h('h2', {}, text), extra);
const note = (text) => h('p', {class: 'muted'}, text);

export function eventsView(events) {
  if (!events) return [title('Recent events'), note('No voter reports events.')];
  const row = ({level, text, ageUs}) => h('li', {},
      h('span', {class: 'muted number'}, `${duration(Math.max(Math.round(ageUs / 1e6), 1) * 1e6)} ago`),
      h('span', {class: `status ${level}`}, text));
  return [
    title('Recent events', h('span', {class: 'muted'}, `since ${names([events.witness])} started`)),
    events.list.length > 0 ? h('ul', {tabindex: 0}, events.list.map(row)) : note('None.'),
  ];
}

function listView(id, {error, entries}, total, measure) {
  const {format} = MEASURES[measure];
  const rows = entries.filter(({load}) => load[measure] > 0)
      .sort((a, b) => b.load[measure] - a.load[measure]).slice(0, ROWS);
  const row = ({name, load}) => {
    const share = total > 0 ? Math.min(load[measure] / total, 1) : null;
    return h('li', {},
        h('span', {class: name ? 'label' : 'label muted', title: name},
            name ? shorten(name, 80) : id === 'users' ? '(anonymous)' : '(none)'),
        h('b', {class: 'number'}, format(load[measure])),
        h('span', {class: 'muted number'}, percent(share)),
        meter(share, 'follower'));
  };
  return h('div', {id: `top-${id}`},
      h('h3', {}, LISTS[id]),
      rows.length > 0 ? h('ol', {}, rows.map(row)) : note('None.'),
      error[measure] > 0 && note(`Each may be up to ${format(error[measure])} higher.`));
}

export function topView(top, measure, onMeasure) {
  if (!top) return [title('Top load'), note('This node does not report the top lists.')];
  if (top.hidden) return [title('Top load'), note(HIDDEN[top.hidden])];
  const choice = ([id, {label, hint}]) => h('button',
      {type: 'button', title: hint, 'aria-pressed': String(id === measure), onclick: () => onMeasure(id)}, label);
  return [
    title('Top load', h('span', {class: 'choice'}, Object.entries(MEASURES).map(choice))),
    h('div', {class: 'lists'}, Object.keys(LISTS).map((id) => listView(id, top[id], top.total[measure], measure))),
  ];
}
