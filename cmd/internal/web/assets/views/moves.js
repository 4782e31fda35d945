// The running moves and the history of finished ones.

import { h } from '../core/dom.js';
import { poll } from '../core/live.js';
import { moveStatus } from '../core/status.js';
import { fromRecord } from '../move/model.js';
import { filters, matches, pager, searchFilter, selectFilter } from '../parts/filters.js';
import { coverage, filteredHistory, moveTable } from '../parts/history.js';
import { empty, heading, loaded, notice } from '../parts/widgets.js';

const OUTCOMES = ['running', 'succeeded', 'failed', 'refused', 'cancelled', 'interrupted'];

export function moves({ route, signal, status }) {
  const history = filteredHistory(route, signal, 'Events/ListMoves');
  const page = pager();
  let records; // of an older agent, which has no history
  return () => {
    if (history.result.error?.code === 'unimplemented') records ??= poll(signal, 3000, 'Migrations/List');
    const { q, outcome, pod, node } = route.query;
    const show = (data) => {
      const finished = (data.moves ?? data.migrations?.map(fromRecord) ?? []).toReversed();
      const running = (status.data?.migrations ?? []).filter((m) => !finished.some((f) => f.id === m.id)).map(fromRecord);
      const found = [...running, ...finished].filter((m) => (!outcome || m.outcome === outcome) && (!pod || m.pod === pod) &&
        (!node || m.from === node || m.to === node) && matches(q, m.id, m.pod, m.from, m.to, m.mode, m.reason));
      return [found.length ? page(found, moveTable) : empty(Object.values(route.query).some(Boolean) ? 'No move matches' : 'No moves yet'), coverage(data.coverage)];
    };
    return [
      heading({ title: 'Moves' }),
      records && notice('warn', 'This agent is too old to keep a history', h('p', 'These are the last moves in the mesh, without their times.')),
      filters(searchFilter(route, 'q', 'Search moves'), history.controls(), selectFilter(route, 'outcome', 'Any result', OUTCOMES.map((o) => [o, moveStatus({ outcome: o }).text]))),
      h('div.card', loaded(records ?? history.result, show)),
    ];
  };
}
