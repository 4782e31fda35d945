// The list of nodes, and one node with its pods.

import { h } from '../core/dom.js';
import { byName, capital, count, duration, size } from '../core/format.js';
import { poll } from '../core/live.js';
import { pollUsage } from '../core/objects.js';
import { href } from '../core/route.js';
import { nodeStatus } from '../core/status.js';
import { filters, matches, pager, searchFilter, selectFilter } from '../parts/filters.js';
import { latestEvents } from '../parts/history.js';
import { badge, card, empty, fields, heading, loaded, meter, notice, table, usageColumns } from '../parts/widgets.js';
import { podTable } from './pods.js';

const labels = (node) => Object.entries(node.labels ?? {}).map(([key, value]) => `${key}=${value}`).sort();

function requested(node, resource, format) {
  const [used, capacity] = [node.requested, node.capacity].map((r) => Number(r?.[resource] ?? 0));
  return capacity > 0 && meter(used, capacity, `${format(used)} of ${format(capacity)}`);
}
const cpu = (node) => requested(node, 'cpuMilli', (milli) => Math.round(milli / 100) / 10);
const memory = (node) => requested(node, 'memoryBytes', size);

export function nodes({ route, signal }) {
  const list = poll(signal, 3000, 'Nodes/List');
  const trips = poll(signal, 10_000, 'Sites/RoundTrips');
  const usage = pollUsage(signal);
  const page = pager();
  return () => {
    const all = list.data?.nodes ?? [];
    const { q, site } = route.query;
    const found = all.filter((n) => (!site || n.site === site) && matches(q, n.name, n.site, n.address, nodeStatus(n).text, ...labels(n)))
      .sort((a, b) => byName(a.name, b.name));
    return [
      heading({ title: 'Nodes', subtitle: h('span', { role: 'status' }, list.data && count(found.length, 'node')) }),
      filters(
        searchFilter(route, 'q', 'Search by name, address, status or label'),
        selectFilter(route, 'site', 'All sites', [...new Set(all.map((n) => n.site))].sort(byName))),
      h('div.card', loaded(list, () => (found.length ? page(found, (rows) => nodeTable(rows, usage)) : empty('No node matches')))),
      site && card(`Round trips from ${site}`, null, loaded(trips, (data) => tripsFrom(site, data.roundTrips ?? []))),
    ];
  };
}

function nodeTable(rows, usage) {
  return table('Nodes', [
    ['Name', (n) => h('a', { href: href('nodes', n.name) }, n.name)],
    ['Status', (n) => badge(nodeStatus(n))],
    ['Site', (n) => n.site],
    ['Role', (n) => n.role, 'extra'],
    ['Pods', (n) => n.pods ?? 0, 'num'],
    ...usageColumns((n) => usage.at(n.name), ' used'),
    ['CPU requested', cpu, 'extra'],
    ['Memory requested', memory, 'extra'],
    ['Version', (n) => n.version, 'muted extra'],
  ], rows, (n) => n.name);
}

function tripsFrom(site, all) {
  const own = all.filter(({ a, b }) => a === site || b === site).sort((x, y) => x.rttMs - y.rttMs);
  return own.length ? fields(...own.map(({ a, b, rttMs }) => [a === site ? b : a, duration(rttMs)])) : empty('Nothing measured yet');
}

export function node({ route: { name }, signal }) {
  const list = poll(signal, 3000, 'Nodes/List');
  const pods = poll(signal, 3000, 'Pods/List');
  const events = latestEvents(signal, 'Events', { node: name }, 10);
  const usage = pollUsage(signal, { node: name });
  const page = pager();
  return () => {
    const n = list.data?.nodes?.find((candidate) => candidate.name === name);
    const own = (pods.data?.pods ?? []).filter((p) => p.node === name).sort((a, b) => byName(a.name, b.name));
    return [
      heading({ title: name, parent: 'nodes', status: n && nodeStatus(n) }),
      n?.unreachable && notice('bad', capital(n.unreachable)),
      h('div.split',
        h('div.stack', card('Pods', null, loaded(pods, () => (own.length ? page(own, podTable(usage)) : empty('No pods'))))),
        h('div.stack',
          card('Details', null, loaded(list, () => (n ? details(n) : empty('The mesh has no such node')))),
          events())),
    ];
  };
}

function details(n) {
  return fields(
    ['Site', h('a.quiet', { href: href('nodes', '', { site: n.site }) }, n.site)],
    ['Address', h('span.mono', n.address)],
    ['Role', n.role],
    ['CPU requested', cpu(n)],
    ['Memory requested', memory(n)],
    ['Version', n.version],
    ['Kernel', n.kernel],
    ['CRIU', n.criu],
    ['Labels', n.labels && labels(n).map((label) => h('p.mono', label))]);
}
