// The events of the whole mesh, newest first.

import { h } from '../core/dom.js';
import { filters, matches, pager, searchFilter, selectFilter } from '../parts/filters.js';
import { coverage, eventTable, filteredHistory } from '../parts/history.js';
import { empty, heading, loaded } from '../parts/widgets.js';

export function events({ route, signal }) {
  const history = filteredHistory(route, signal, 'Events/List');
  const page = pager();
  return () => [
    heading({ title: 'Events' }),
    filters(searchFilter(route, 'q', 'Search events'), history.controls(), selectFilter(route, 'type', 'Any type', ['Warning', 'Normal'])),
    h('div.card', loaded(history.result, (data) => {
      const { q, type } = route.query;
      const found = (data.events ?? []).filter((e) => (!type || e.type === type) && matches(q, e.reason, `${e.kind}/${e.name}`, e.node, e.message, e.move)).reverse();
      return [found.length ? page(found, eventTable) : empty(Object.values(route.query).some(Boolean) ? 'No event matches' : 'No events yet'), coverage(data.coverage)];
    })),
  ];
}
