// Signs in, opens the view that the address names, and draws it.
// A view is a function that starts loading its data, and returns a function that describes the page.

import { hasSession, login } from './core/api.js';
import { update } from './core/dom.js';
import { capital } from './core/format.js';
import { onRedraw, poll, redraw, refresh, slot } from './core/live.js';
import { currentRoute } from './core/route.js';
import { shell, signIn } from './parts/shell.js';
import { empty, heading } from './parts/widgets.js';
import { events } from './views/events.js';
import { move } from './views/move.js';
import { moves } from './views/moves.js';
import { node, nodes } from './views/nodes.js';
import { overview } from './views/overview.js';
import { pod } from './views/pod.js';
import { pods } from './views/pods.js';
import { services } from './views/services.js';
import { topology } from './views/topology.js';
import { volumes } from './views/volumes.js';
import { workload, workloads } from './views/workloads.js';

const LISTS = new Map(Object.entries({ workloads, overview, pods, services, volumes, nodes, topology, moves, events }));
const DETAILS = new Map(Object.entries({ workloads: workload, pods: pod, nodes: node, moves: move }));
const notFound = () => () => [heading({ title: 'Not found' }), empty('There is no such page')];

const app = document.getElementById('app');
const forever = new AbortController().signal;
const [nextView, nextStatus] = [slot(forever), slot(forever)];
let route, view, status, loginError, openMoves;
let takeFocus = false;

async function open() {
  const token = location.hash.match(/^#token=(\w*)/)?.[1];
  if (token !== undefined) {
    history.replaceState(null, '', sessionStorage.getItem('wanted') ?? '#/');
    sessionStorage.removeItem('wanted');
    loginError = await login(token).catch((error) => error);
  }
  route = currentRoute();
  document.title = `${route.name || capital(route.section)} · drover`;
  if (hasSession()) {
    status ??= poll(nextStatus(), 1000, 'Mesh/Status');
    view = ((route.name ? DETAILS : LISTS).get(route.section) ?? notFound)({ route, status, signal: nextView() });
  }
  redraw();
}

function draw() {
  if (!hasSession() || !status) {
    nextView();
    nextStatus();
    status = undefined;
    sessionStorage.setItem('wanted', location.hash || '#/'); // the next link in this tab leads here
    update(app, signIn(loginError));
    return;
  }
  const before = openMoves;
  openMoves = status.data?.migrations?.map((m) => m.id).join();
  if (openMoves !== before) refresh(); // a move has started or ended, which changes most views
  update(app, shell(route, status, view()));
  if (takeFocus) {
    scrollTo(0, 0);
    app.querySelector('h1').focus({ preventScroll: true });
    takeFocus = false;
  }
}

onRedraw(draw);
addEventListener('hashchange', () => { takeFocus = true; open(); });
addEventListener('storage', ({ key }) => key === 'session' && open()); // another tab has signed in
open();
