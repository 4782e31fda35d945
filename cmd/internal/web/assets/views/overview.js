// The mesh at a glance: the map, the current move, and what happened last.

import { h } from '../core/dom.js';
import { count, duration, number } from '../core/format.js';
import { poll, slot } from '../core/live.js';
import { href } from '../core/route.js';
import { isReady, moveStatus, nodeStatus, podStatus } from '../core/status.js';
import { siteMap } from '../map/map.js';
import { fromRecord, watchMove } from '../move/model.js';
import { roundsPlot } from '../move/rounds.js';
import { moveFigures, progress, whyNot } from '../move/summary.js';
import { timeline } from '../move/timeline.js';
import { latestEvents, moveTable } from '../parts/history.js';
import { badge, card, empty, figures, loaded } from '../parts/widgets.js';

const NONE = [];
const RECENT_MOVES = 20;
const LINGER_MS = 8000;

export function overview({ signal, status }) {
  const nodes = poll(signal, 3000, 'Nodes/List');
  const pods = poll(signal, 3000, 'Pods/List');
  const trips = poll(signal, 10_000, 'Sites/RoundTrips');
  const history = poll(signal, 3000, 'Events/ListMoves', { limit: RECENT_MOVES });
  const events = latestEvents(signal, 'Recent events', {}, 5);
  const drawMap = siteMap(signal);
  const next = slot(signal);
  let watched;

  /** currentMove keeps to one running move, and shows its result for a while. Otherwise it is the move that ended last. */
  function currentMove(running, finished) {
    if (running.some((m) => m.id === watched?.id)) watched.seen = Date.now();
    else if (Date.now() - watched?.seen > LINGER_MS) watched = undefined;
    if (!watched && running.length) watched = { id: running[0].id, seen: Date.now(), state: watchMove(next(), running[0].id) };
    return watched?.state.data ?? running[0] ?? finished[0];
  }

  return () => {
    const running = (status.data?.migrations ?? []).map(fromRecord);
    const finished = (history.data?.moves ?? []).toReversed();
    const move = currentMove(running, finished);
    const waiting = [nodes, pods].find((p) => !p.data) ?? (trips.error ? nodes : trips);
    return [
      h('h1.hidden', { tabindex: -1 }, 'Overview'),
      totals(nodes.data?.nodes, pods.data && (pods.data.pods ?? NONE), running, finished),
      h('div.split',
        card('Sites', legend(trips), loaded(waiting, () => (nodes.data.nodes
          ? drawMap(nodes.data.nodes, pods.data.pods ?? NONE, trips.data?.roundTrips ?? ownTrips(nodes.data.nodes, status.data?.site), running)
          : empty('No nodes yet', 'This agent has not joined its mesh.')))),
        h('section.card.current', { 'aria-label': 'Current move' }, move ? moveCard(move) : [h('header', h('h2', 'Latest move')), loaded(history, noMoves)])),
      h('div.split',
        card('Recent moves', h('a', { href: href('moves') }, 'All moves'), loaded(history, () =>
          (move ? moveTable([...running, ...finished.filter((m) => !running.some((r) => r.id === m.id))].slice(0, 8), { brief: true }) : empty('No moves yet')))),
        events()),
    ];
  };
}

const noMoves = () => empty('No moves yet', 'Open a pod and choose Move, or run:', 'drover migrate POD --to SITE');

/** ownTrips is the fallback for an older agent, which knows only its own round trips. */
function ownTrips(nodes, site) {
  const others = Map.groupBy(nodes.filter((n) => n.site !== site && n.rttMs), (n) => n.site);
  return [...others].map(([b, members]) => ({ a: site, b, rttMs: Math.min(...members.map((n) => n.rttMs)) }));
}

function legend(trips) {
  return h('p.legend',
    h('span', trips.error?.code === 'unimplemented' ? 'This older agent knows only its own round trips' : 'Closer means a shorter round trip'),
    [['good', 'Ready'], ['busy', 'Moving'], ['warn', 'Not ready'], ['bad', 'Failing']].map(([tone, text]) => h('span', h('i.dot', { class: tone }), text)));
}

function totals(nodes, pods, running, finished) {
  const health = (label, all, statusOf, fine, problem) => {
    const troubled = all?.filter((item) => ['bad', 'warn'].includes(statusOf(item).tone)).length;
    return [label, all ? number(all.length) : '–', all?.length > 0 && (troubled ? `${number(troubled)} ${problem}` : fine), troubled > 0 && 'warn'];
  };
  const downtimes = finished.filter((m) => m.report).map((m) => m.report.downtimeMs).sort((a, b) => a - b);
  const median = (downtimes[(downtimes.length - 1) >> 1] + downtimes[downtimes.length >> 1]) / 2;
  return h('div.totals', figures(
    ['Sites', nodes ? number(new Set(nodes.map((n) => n.site)).size) : '–'],
    health('Nodes', nodes, nodeStatus, 'all ready', 'unavailable'),
    health('Pods', pods, (p) => (podStatus(p).tone === 'busy' && !isReady(p) ? { tone: 'warn' } : podStatus(p)), 'all healthy', 'not ready'),
    ['Moving now', number(running.length)],
    ['Median downtime', downtimes.length ? duration(median) : '–', downtimes.length > 0 && `last ${count(downtimes.length, 'move')}`]));
}

function moveCard(move) {
  return [
    h('header', h('h2', h('a', { href: href('moves', move.id) }, move.pod), h('span.muted', ` ${move.from} → ${move.to}`)), badge(moveStatus(move))),
    h('div.body',
      move.outcome === 'running' && h('p.muted', progress(move)),
      whyNot(move),
      move.steps?.length > 0 && [moveFigures(move, { notes: false }), timeline(move), h('h3', 'Sent in each pre-copy round'), roundsPlot(move)]),
  ];
}
