// What the lists of events and of finished moves share: their tables, filters and completeness.

import { h } from '../core/dom.js';
import { byName, date, duration, size } from '../core/format.js';
import { poll, slot } from '../core/live.js';
import { WORKLOAD_KINDS } from '../core/objects.js';
import { href } from '../core/route.js';
import { moveStatus } from '../core/status.js';
import { searchFilter, selectFilter } from './filters.js';
import { ago, badge, card, empty, loaded, nodeLink, notice, podLink, table, when } from './widgets.js';

const LIMIT = 1000;
const PERIODS = { '15m': ['Last 15 minutes', 0.25], '1h': ['Last hour', 1], '24h': ['Last 24 hours', 24], '7d': ['Last 7 days', 168] };
const EVENTS_PER_MOVE = 12;
const TYPING_MS = 250;

/** filteredHistory polls a method of Events with the pod, node and period of the address. */
export function filteredHistory(route, signal, method) {
  const nodes = poll(signal, 10_000, 'Nodes/List');
  const next = slot(signal);
  const request = () => {
    const hours = PERIODS[route.query.since]?.[1];
    const since = hours && new Date(Date.now() - hours * 3_600_000).toISOString();
    return { limit: LIMIT, filter: { pod: route.query.pod, node: route.query.node, since } };
  };
  let timer;
  const load = () => { history.result = poll(next(), 3000, method, request); };
  const history = {
    controls: () => [
      searchFilter(route, 'pod', 'Exact pod name', () => { clearTimeout(timer); timer = setTimeout(load, TYPING_MS); }),
      selectFilter(route, 'node', 'All nodes', (nodes.data?.nodes ?? []).map((n) => n.name).sort(byName), load),
      selectFilter(route, 'since', 'Any time', Object.entries(PERIODS).map(([value, [text]]) => [value, text]), load),
    ],
  };
  load();
  return history;
}

/** coverage says how far back a list goes, and whose part of it is missing. */
export function coverage({ since, missing = [], truncated } = {}) {
  return [
    missing.length > 0 && notice('warn', 'This list may be incomplete', h('ul', missing.map((m) => h('li', `${m.node}: ${m.reason}`)))),
    h('footer.more', truncated ? 'Older entries are left out. Filter by pod or node to see them.' : since && `The history goes back to ${date(since)}.`),
  ];
}

const reason = (e) => badge({ text: e.reason, tone: e.type === 'Warning' ? 'warn' : 'idle' });
const message = (e) => [
  e.move ? h('a.quiet', { href: href('moves', e.move) }, e.message) : e.message,
  e.count > 1 && h('span.muted', ` (${e.count} times)`),
];

function subject({ kind, name }) {
  if (kind === 'pod') return podLink(name);
  if (kind === 'node') return nodeLink(name);
  const key = `${kind}/${name}`;
  if (WORKLOAD_KINDS.some((k) => k.toLowerCase() === kind)) return h('a', { href: href('workloads', key) }, key);
  return kind === 'service' ? h('a', { href: href('services', '', { q: name }) }, key) : h('span', key);
}

export function eventTable(events) {
  return table('Events', [
    ['Time', (e) => when(e.time), 'muted'],
    ['Reason', reason],
    ['Object', subject],
    ['Node', (e) => nodeLink(e.node), 'extra'],
    ['Message', message, 'text'],
  ], events, (e) => e.id);
}

/**
 * latestEvents returns a function that draws a card with the last few events of a filter. It leaves out the steps of moves.
 * keep(event), if given, selects what the filter can't.
 */
export function latestEvents(signal, title, filter, most, keep) {
  const events = poll(signal, 3000, 'Events/List', { filter, limit: keep ? LIMIT : most * EVENTS_PER_MOVE });
  const item = (e) => h('li', { key: e.id }, h('div', reason(e), !filter.pod && subject(e), ago(e.time)), h('p', message(e)));
  return () => card(title, h('a', { href: href('events', '', filter) }, 'All events'), loaded(events, (data) => {
    const shown = (data.events ?? []).filter((e) => e.reason !== 'MoveStep' && (!keep || keep(e))).slice(-most).reverse();
    return shown.length ? h('ul.feed', shown.map(item)) : empty('No events yet');
  }));
}

export function moveTable(moves, { brief = false } = {}) {
  return table('Moves', [
    ['Pod', (m) => h('a', { href: href('moves', m.id), 'aria-label': `Move of ${m.pod} to ${m.to}` }, m.pod)],
    ['Route', (m) => `${m.from} → ${m.to}`, 'wrap'],
    ['Result', (m) => badge(moveStatus(m))],
    !brief && ['Mode', (m) => m.mode, 'extra'],
    ['Downtime', (m) => m.report && duration(m.report.downtimeMs), 'num'],
    ['Total', (m) => m.report && duration(m.report.totalMs), 'num extra'],
    !brief && ['Sent', (m) => m.report && size(m.report.bytesSent), 'num extra'],
    ['Ended', (m) => (brief ? ago : when)(m.ended), 'num muted extra'],
  ].filter(Boolean), moves, (m) => m.id);
}
