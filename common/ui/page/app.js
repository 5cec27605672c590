// Polls /ui/data once a second while the page is visible, handles the login, and draws.

import {eventsView, topView} from './activity.js';
import {chartsView} from './charts.js';
import {h, render} from './dom.js';
import {shorten} from './format.js';
import {Model} from './model.js';
import {problemsView, summaryView} from './summary.js';
import {tableView} from './table.js';
import {topologyView} from './topology.js';

const POLL_MS = 1000;
const TIMEOUT_MS = 8000;
const OVERDUE_MS = 2000;  // a poll goes on after this, but the data no longer counts as live
const NO_ANSWER = 'The node that serves this page does not answer. Other nodes have the same page.';
const NEW_TOKEN_MS = 3000;  // for so long, a node that lags may not know a token yet

const $ = (id) => document.getElementById(id);
const model = new Model();
const state = {
  view: null,
  failure: null,  // why the last poll failed
  needsLogin: false,
  token: sessionStorage.getItem('token'),
  loggedInAt: -Infinity,
  sort: {label: 'Role', descending: false},
  selected: null,
  quantile: 'p99',
  measure: 'requests',
  pointer: null,
};

function change(changes, redraw = draw) {
  Object.assign(state, changes);
  redraw();
}

function drawCharts() {
  if (!state.view) return;  // the pointer leaves a chart when the login form replaces it
  const first = () => $('charts').querySelector('svg')?.clientWidth ?? 0;
  const width = first();
  render($('charts'), chartsView(state.view, {
    width: width || 300,
    pointer: state.pointer,
    quantile: state.quantile,
    onPointer: (pointer) => change({pointer}, drawCharts),
    onQuantile: (quantile) => change({quantile}, drawCharts),
  }));
  if (first() !== width) drawCharts();
}

function drawTable() {
  render($('nodes'), tableView(state.view, {
    filter: $('filter').value,
    sort: state.sort,
    selected: state.selected,
    onSort: (sort) => change({sort}, drawTable),
  }));
}

function select(node) {
  $('filter').value = '';
  change({selected: node.id}, drawTable);
  $('nodes').querySelector('.selected').scrollIntoView({block: 'center'});
}

function dismiss(ids) {
  model.dismiss(ids);
  change({view: {...state.view, problems: state.view.problems.filter((problem) => problem.lost.length === 0)}});
}

function draw() {
  const {view, failure, needsLogin} = state;
  const problems = failure ? [{level: 'error', title: 'No current data', text: failure}] : view?.problems ?? [];
  $('login').hidden = !needsLogin;
  $('logout').hidden = !state.token;
  $('dashboard').hidden = !view;
  $('dashboard').classList.toggle('outdated', Boolean(failure));
  document.title = problems.some(({level}) => level === 'error') ? '(!) Coppice' : 'Coppice';
  render($('problems'), problemsView(problems, dismiss));
  render($('identity'), view && `cluster ${view.cluster}`,
      view?.self && ` · seen from ${shorten(view.self.name, 40)}`);
  render($('connection'), view && [
    !failure && problems.length === 0 && h('span', {class: 'muted'}, 'No alarms'),
    h('span', {class: `status ${failure ? 'error' : 'ok'}`}, failure ? 'Disconnected' : 'Live'),
  ]);
  // The names that root has seen must not stay in the document after the logout.
  render($('top'), view && topView(view.top, state.measure, (measure) => change({measure})));
  if (!view) return;
  render($('events'), eventsView(view.events));
  render($('summary'), summaryView(view));
  drawTable();
  drawCharts();
  render($('topology'), topologyView(view, $('topology').clientWidth, select));
}

// Returns the status and the JSON body. The status is 0 if there is no usable answer.
async function post(path, body) {
  try {
    const headers = state.token ? {Authorization: state.token} : {};
    const response = await fetch(path, {method: 'POST', headers, body, signal: AbortSignal.timeout(TIMEOUT_MS)});
    return {status: response.status, body: await response.json()};
  } catch {
    return {status: 0, body: {message: NO_ANSWER}};
  }
}

function setToken(token) {
  state.token = token;
  if (token) sessionStorage.setItem('token', token);
  else sessionStorage.removeItem('token');
}

function askForLogin() {
  setToken(null);
  change({view: null, failure: null, needsLogin: true});
}

async function poll() {
  const token = state.token;
  const overdue = setTimeout(() => change({failure: NO_ANSWER}), OVERDUE_MS);
  const {status, body} = await post('ui/data');
  clearTimeout(overdue);
  if (token !== state.token) return;  // the user has logged in or out meanwhile
  if (status === 200) {
    change({view: model.update(body, Date.now()), failure: null, needsLogin: false});
  } else if (status !== 401) {
    change({failure: body?.message || `The server answered with HTTP status ${status}.`});
  } else if (performance.now() - state.loggedInAt > NEW_TOKEN_MS) {
    askForLogin();
  }
}

async function logIn(event) {
  event.preventDefault();
  const {user, password} = event.target.elements;
  const {status, body} = await post('ui/login', JSON.stringify({name: user.value, password: password.value}));
  password.value = '';
  render($('login-error'), status !== 200 && body.message);
  if (status !== 200) return;
  setToken(body.token);
  change({needsLogin: false, loggedInAt: performance.now()});
}

async function logOut() {
  const ended = post('ui/logout');
  askForLogin();
  if ((await ended).status === 200) return;
  render($('login-error'), 'The node did not confirm the logout. This browser has forgotten the session, ' +
      'but a copy of it may work until it expires or the password changes.');
}

async function pollForever() {
  const begun = performance.now();
  try {
    if (!document.hidden) await poll();
  } finally {
    setTimeout(pollForever, Math.max(POLL_MS - (performance.now() - begun), POLL_MS / 4));
  }
}

$('login').addEventListener('submit', logIn);
$('logout').addEventListener('click', logOut);
$('filter').addEventListener('input', drawTable);
window.addEventListener('resize', draw);
pollForever();
