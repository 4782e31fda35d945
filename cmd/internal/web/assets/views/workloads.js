// The first page: the workloads, and the pods that have none. Also one workload with its pods.

import { h } from '../core/dom.js';
import { age, byName, capital, count } from '../core/format.js';
import { poll } from '../core/live.js';
import { WORKLOAD_KINDS, meshName, podsByWorkload, pollObjects, pollUsage, verdicts } from '../core/objects.js';
import { href } from '../core/route.js';
import { workloadStatus } from '../core/status.js';
import { filters, matches, namespaceFilter, pager, searchFilter, selectFilter } from '../parts/filters.js';
import { latestEvents } from '../parts/history.js';
import { ago, badge, card, empty, fields, heading, loaded, notice, table, usageColumns } from '../parts/widgets.js';
import { podTable } from './pods.js';

const sorted = (pods = []) => pods.toSorted((a, b) => byName(a.name, b.name));
const reason = (w, verdict) => (w.status?.phase === 'Ready' && !verdict ? undefined : w.status?.reason);

function progress({ kind, status: { ready = 0, succeeded = 0, desired = 0 } = {} }) {
  if (kind === 'CronJob') return '–';
  return kind === 'Job' ? `${succeeded}/${desired} done` : `${ready}/${desired}`;
}

export function workloads({ route, signal, status }) {
  const list = pollObjects(signal, WORKLOAD_KINDS);
  const pods = poll(signal, 3000, 'Pods/List');
  const usage = pollUsage(signal);
  const [page, podPage] = [pager(), pager()];
  return () => {
    const all = list.data ?? [];
    const { q, kind, namespace } = route.query;
    const [unhealthy, podsOf] = [verdicts(status), podsByWorkload(all, pods.data?.pods ?? [])];
    const statusOf = (w) => workloadStatus(w, unhealthy.get(w.key));
    const found = all.filter((w) => (!kind || w.kind === kind) && (!namespace || w.namespace === namespace) && matches(q, meshName(w), statusOf(w).text))
      .sort((a, b) => unhealthy.has(b.key) - unhealthy.has(a.key));
    const single = sorted(podsOf.get(undefined)).filter((p) => (!namespace || (p.namespace ?? 'default') === namespace) && matches(q, p.name));
    const columns = [
      ['Name', (w) => h('a', { href: href('workloads', w.key) }, meshName(w))],
      ['Kind', (w) => w.kind, 'muted extra'],
      ['Ready', progress],
      ['Status', (w) => badge(statusOf(w))],
      ...usageColumns((w) => usage(podsOf.get(w.key))),
      ['Age', (w) => age(w.created), 'num muted extra'],
      ['Reason', (w) => reason(w, unhealthy.get(w.key)), 'text muted extra'],
    ];
    return [
      heading({ title: 'Workloads', subtitle: h('span', { role: 'status' }, list.data && count(found.length, 'workload')) }),
      filters(searchFilter(route, 'q', 'Search by name or status'), selectFilter(route, 'kind', 'Any kind', WORKLOAD_KINDS), namespaceFilter(route, all)),
      h('div.card', loaded(list, () => {
        if (!all.length) return empty('No workloads yet', 'Apply a Deployment, StatefulSet, DaemonSet or Job:', 'drover apply -f app.yaml');
        return found.length ? page(found, (rows) => table('Workloads', columns, rows, (w) => w.key)) : empty('No workload matches');
      })),
      (list.data || list.error?.code === 'unimplemented') && !kind && single.length > 0 &&
        card('Pods without a workload', null, podPage(single, podTable(usage))),
    ];
  };
}

export function workload({ route: { name: key }, signal, status }) {
  const list = pollObjects(signal, WORKLOAD_KINDS);
  const pods = poll(signal, 3000, 'Pods/List');
  const usage = pollUsage(signal);
  const page = pager();
  let own = [];
  const events = latestEvents(signal, 'Events', {}, 10, (e) => `${e.kind}/${e.name}` === key || (e.kind === 'pod' && own.some((p) => p.name === e.name)));
  return () => {
    const [w, verdict] = [list.data?.find((candidate) => candidate.key === key), verdicts(status).get(key)];
    own = sorted(podsByWorkload(list.data ?? [], pods.data?.pods ?? []).get(key));
    const jobs = w?.kind === 'CronJob' && h('a', { href: href('workloads', '', { q: `${w.name}-`, kind: 'Job', namespace: w.namespace }) }, 'Show its Jobs');
    return [
      heading({ title: w ? meshName(w) : key, parent: 'workloads', status: w && workloadStatus(w, verdict) }),
      w && reason(w, verdict) && notice(verdict ? 'warn' : 'idle', capital(w.status.reason)),
      !jobs && card('Pods', null, loaded(pods, () => (own.length ? page(own, podTable(usage)) : empty('No pods')))),
      h('div.split.even',
        card('Details', null, loaded(list, () => (w
          ? fields(['Kind', w.kind], ['Namespace', w.namespace], ['Ready', !jobs && progress(w)], ['Up to date', w.status?.updated], ['Jobs', jobs], ['Created', ago(w.created)])
          : empty('The mesh has no such workload')))),
        events()),
    ];
  };
}
