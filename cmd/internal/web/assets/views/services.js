// The list of Services.

import { h } from '../core/dom.js';
import { age, count } from '../core/format.js';
import { meshName, pollObjects, verdicts } from '../core/objects.js';
import { filters, matches, namespaceFilter, pager, searchFilter } from '../parts/filters.js';
import { badge, empty, heading, loaded, table } from '../parts/widgets.js';

function endpoints({ service }, verdict) {
  if (verdict) return badge({ text: 'None', tone: 'bad' });
  return service.type === 'ExternalName' ? '–' : badge({ text: service.endpoints ?? 'None', tone: service.endpoints ? 'good' : 'idle' });
}

export function services({ route, signal, status }) {
  const list = pollObjects(signal, ['Service']);
  const page = pager();
  return () => {
    const all = list.data ?? [];
    const { q, namespace } = route.query;
    const unhealthy = verdicts(status);
    const found = all.filter((s) => (!namespace || s.namespace === namespace) && matches(q, meshName(s), s.service.clusterIp, s.service.external, s.service.ports))
      .sort((a, b) => unhealthy.has(b.key) - unhealthy.has(a.key));
    const columns = [
      ['Name', meshName],
      ['Endpoints', (s) => endpoints(s, unhealthy.get(s.key))],
      ['Type', (s) => s.service.type, 'extra'],
      ['Cluster IP', (s) => s.service.clusterIp, 'mono extra'],
      ['External', (s) => s.service.external, 'mono extra'],
      ['Ports', (s) => s.service.ports?.join(', '), 'text'],
      ['Age', (s) => age(s.created), 'num muted extra'],
      ['Reason', (s) => s.service.reason ?? unhealthy.get(s.key)?.message, 'text muted extra'],
    ];
    return [
      heading({ title: 'Services', subtitle: h('span', { role: 'status' }, list.data && count(found.length, 'Service')) }),
      filters(searchFilter(route, 'q', 'Search by name, address or port'), namespaceFilter(route, all)),
      h('div.card', loaded(list, () =>
        (found.length ? page(found, (rows) => table('Services', columns, rows, (s) => s.key)) : empty(all.length ? 'No Service matches' : 'No Services yet')))),
    ];
  };
}
