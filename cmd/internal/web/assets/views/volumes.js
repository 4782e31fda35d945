// The list of named volumes.

import { h } from '../core/dom.js';
import { byName, count } from '../core/format.js';
import { poll } from '../core/live.js';
import { filters, matches, pager, searchFilter } from '../parts/filters.js';
import { empty, heading, loaded, nodeLink, podLink, table } from '../parts/widgets.js';

const users = (volume) => [volume.pod, ...(volume.sharedWith?.split(/, ?/) ?? [])].filter(Boolean);

const volumeTable = (rows) => table('Volumes', [
  ['Name', (v) => v.name],
  ['Node', (v) => nodeLink(v.node)],
  ['Used by', (v) => (users(v).length ? users(v).map((name, i) => [i > 0 && ', ', podLink(name)]) : h('span.muted', 'No pod')), 'text'],
], rows, (v) => v.name);

export function volumes({ route, signal }) {
  const list = poll(signal, 3000, 'Volumes/List');
  const page = pager();
  return () => {
    const all = list.data?.volumes ?? [];
    const found = all.filter((v) => matches(route.query.q, v.name, v.node, ...users(v))).sort((a, b) => byName(a.name, b.name));
    return [
      heading({ title: 'Volumes', subtitle: h('span', { role: 'status' }, list.data && count(found.length, 'volume')) }),
      filters(searchFilter(route, 'q', 'Search by name, node or pod')),
      h('div.card', loaded(list, () => {
        if (!all.length) return empty('No volumes yet', 'A claim gets its volume when its first pod starts.');
        return found.length ? page(found, volumeTable) : empty('No volume matches');
      })),
    ];
  };
}
