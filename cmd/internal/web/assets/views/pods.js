// The searchable list of pods.

import { h } from '../core/dom.js';
import { age, byName, count } from '../core/format.js';
import { poll } from '../core/live.js';
import { pollUsage } from '../core/objects.js';
import { podStatus, readyCount, restarts } from '../core/status.js';
import { filters, matches, namespaceFilter, pager, searchFilter, selectFilter } from '../parts/filters.js';
import { badge, empty, heading, loaded, nodeLink, podLink, table, usageColumns } from '../parts/widgets.js';

const images = (pod) => (pod.containers ?? []).filter((c) => !c.init).map((c) => c.image).join(', ');

/** podTable returns a function that shows pods. usage comes from pollUsage. */
export function podTable(usage) {
  return (pods) => table('Pods', [
    ['Name', (p) => podLink(p.name)],
    ['Ready', readyCount],
    ['Status', (p) => badge(podStatus(p))],
    ['Restarts', (p) => restarts(p.containers), 'num extra'],
    ...usageColumns((p) => usage([p])),
    ['Node', (p) => nodeLink(p.node)],
    ['Site', (p) => p.site, 'extra'],
    ['Address', (p) => p.address, 'mono extra'],
    ['Image', images, 'text muted extra'],
    ['Age', (p) => age(p.created), 'num muted extra'],
  ], pods, (p) => p.name);
}

export function pods({ route, signal }) {
  const list = poll(signal, 3000, 'Pods/List');
  const usage = pollUsage(signal);
  const page = pager();
  return () => {
    const all = list.data?.pods ?? [];
    const { q, status, site, namespace } = route.query;
    const distinct = (of) => [...new Set(all.map(of))].filter(Boolean).sort(byName);
    const found = all.filter((p) => (!status || podStatus(p).text === status) && (!site || p.site === site) &&
      (!namespace || (p.namespace ?? 'default') === namespace) && (!q || matches(q, p.name, p.node, p.site, p.address, images(p)))).sort((a, b) => byName(a.name, b.name));
    return [
      heading({ title: 'Pods', subtitle: h('span', { role: 'status' }, list.data && count(found.length, 'pod')) }),
      filters(
        searchFilter(route, 'q', 'Search by name, node, address or image'),
        selectFilter(route, 'status', 'Any status', distinct((p) => podStatus(p).text)),
        selectFilter(route, 'site', 'All sites', distinct((p) => p.site)),
        namespaceFilter(route, all)),
      h('div.card', loaded(list, () => {
        if (!all.length) return empty('No pods yet', 'Start one from a Kubernetes Pod manifest:', 'drover pod run -f pod.yaml');
        return found.length ? page(found, podTable(usage)) : empty('No pod matches');
      })),
    ];
  };
}
