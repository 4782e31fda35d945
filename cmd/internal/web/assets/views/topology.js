// Who talks to whom, and the links between nodes.

import { count, duration, number, rate, span } from '../core/format.js';
import { poll } from '../core/live.js';
import { filters, matches, pager, searchFilter } from '../parts/filters.js';
import { card, empty, figures, heading, loaded, meter, nodeLink, podLink, table, warnings } from '../parts/widgets.js';

const sum = (flows) => flows.reduce((total, f) => total + f.bytesPerSecond, 0);
const known = (value, format) => (value ? format(value) : '');

function trafficTable(flows, most) {
  return table('Traffic', [
    ['Pod', (f) => podLink(f.pod)],
    ['Node', (f) => nodeLink(f.node), 'extra'],
    ['Peer', (f) => (f.peer ? podLink(f.peer) : 'Outside clients')],
    ['Peer node', (f) => nodeLink(f.peerNode), 'extra'],
    ['Round trip', (f) => (f.node === f.peerNode ? 'same node' : known(f.rttMs, duration)), 'num extra'],
    ['Traffic', (f) => meter(f.bytesPerSecond, most, rate(f.bytesPerSecond))],
    ['Packets/s', (f) => number(Math.ceil(f.packetsPerSecond)), 'num muted extra'],
  ], flows, (f) => `${f.pod} ${f.peer} ${f.peerNode}`);
}

const path = (p) => (p?.kind === 'relayed' ? `relayed by ${p.relay}: ${p.reason}` : p?.kind ?? 'direct');

function linkTable(links) {
  return table('Links', [
    ['From', (l) => nodeLink(l.a)],
    ['To', (l) => nodeLink(l.b)],
    ['Round trip', (l) => (l.estimated ? 'about ' : '') + known(l.rttMs, duration), 'num'],
    ['Rate', (l) => known(l.rateAb, rate), 'num extra'],
    ['Rate back', (l) => known(l.rateBa, rate), 'num extra'],
    ...(links.some((l) => l.path) ? [['Path', (l) => path(l.path)]] : []),
  ], links, (l) => `${l.a} ${l.b}`);
}

export function topology({ route, signal }) {
  const measured = poll(signal, 5000, 'Topology/GetTopology');
  const [trafficPage, linkPage] = [pager(), pager()];
  const show = ({ traffic = [], links = [], missing = [], windowMs, truncated }) => {
    const { q } = route.query;
    const flows = traffic.filter((f) => !q || matches(q, f.pod, f.node, f.peer ?? '', f.peerNode));
    const between = links.filter((l) => !q || matches(q, l.a, l.b));
    return [
      warnings([...missing.map((m) => `Could not measure ${m.node}: ${m.reason}`), ...(truncated ? ['The lists are too long to show in full.'] : [])]),
      figures(
        ['Traffic', rate(sum(flows)), `in the last ${span(windowMs)}`],
        ['Between sites', rate(sum(flows.filter((f) => f.crossSite)))],
        ['Outside clients', rate(sum(flows.filter((f) => !f.peer)))]),
      card('Who talks to whom', count(flows.length, 'pair'),
        flows.length ? trafficPage(flows, (rows) => trafficTable(rows, flows[0].bytesPerSecond)) : empty('No traffic')),
      card('Links between nodes', count(between.length, 'link'), between.length ? linkPage(between, linkTable) : empty('No links')),
    ];
  };
  return () => [heading({ title: 'Topology' }), filters(searchFilter(route, 'q', 'Search by pod or node')), loaded(measured, show)];
}
