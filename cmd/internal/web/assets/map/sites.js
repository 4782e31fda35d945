// Draws a site with its nodes and pods, at one of three levels of detail. The sizes here match styles/map.css.

import { h } from '../core/dom.js';
import { count } from '../core/format.js';
import { href } from '../core/route.js';
import { nodeStatus, podStatus } from '../core/status.js';

const TONES = ['bad', 'busy', 'warn', 'good', 'idle']; // what needs attention comes first
const MAX_CHIPS = 4;
const TILE = 28;

const podsOf = (site) => site.nodes.flatMap((node) => node.podList);
const byTone = (pods) => pods.map((pod) => ({ pod, ...podStatus(pod) })).sort((a, b) => TONES.indexOf(a.tone) - TONES.indexOf(b.tone));
const columns = (site) => Math.max(3, Math.ceil(Math.sqrt(site.nodes.length * 1.5)));
const nodeTone = (node) => {
  const { tone } = nodeStatus(node);
  return tone === 'good' && node.podList.some((pod) => ['bad', 'warn'].includes(podStatus(pod).tone)) ? 'warn' : tone;
};
const chipRows = (node) => (node.podList.length > 2 ? 2 : 1);

/**
 * DETAILS lists the levels from the richest to the smallest. gap is the least room between two sites, and
 * maxHeight is how tall the map may grow before the next level is used.
 */
export const DETAILS = [
  {
    name: 'named',
    gap: 52,
    maxHeight: 650,
    size: (site) => ({ w: 184, h: 38 + site.nodes.reduce((sum, node) => sum + 30 + 26 * chipRows(node), 0) }),
    body: (site) => site.nodes.map(namedNode),
  },
  {
    name: 'tiled',
    gap: 44,
    maxHeight: 1100,
    size: (site) => ({ w: 14 + columns(site) * (TILE + 4), h: 38 + Math.ceil(site.nodes.length / columns(site)) * (TILE + 4) }),
    body: (site) => h('div.tiles', site.nodes.map(tile)),
  },
  { name: 'pill', gap: 12, maxHeight: Infinity, size: (site) => ({ w: Math.min(140, 32 + 6.5 * site.name.length), h: 24 }), body: () => [] },
];

export function drawSite(site, box, detail, handlers) {
  const pods = podsOf(site);
  const tones = [...site.nodes.map(nodeStatus), ...pods.map(podStatus)].map((status) => status.tone);
  const summary = `${site.name}: ${count(site.nodes.length, 'node')}, ${count(pods.length, 'pod')}`;
  const style = { left: `${box.x - box.w / 2}px`, top: `${box.y - box.h / 2}px`, width: `${box.w}px`, height: `${box.h}px` };
  return h('div.site', { key: site.name, class: detail.name, style, ...handlers },
    h('a.name', { href: href('nodes', '', { site: site.name }), title: summary, 'aria-label': summary },
      detail.name === 'pill' && h('i.dot', { class: TONES.find((tone) => tones.includes(tone)) }),
      h('span', site.name),
      detail.name !== 'pill' && h('small', detail.name === 'named' ? count(pods.length, 'pod') : pods.length)),
    detail.body(site));
}

function namedNode(node) {
  const { text, tone } = nodeStatus(node);
  const pods = byTone(node.podList);
  const shown = pods.length > MAX_CHIPS ? pods.slice(0, MAX_CHIPS - 1) : pods;
  return h('div.node', { key: node.name },
    h('a', { href: href('nodes', node.name) },
      h('i.dot', { class: nodeTone(node) }), h('span', node.name), h('small', tone === 'good' ? node.role === 'leader' && 'leader' : text)),
    h('div.chips',
      shown.map(({ pod, ...status }) =>
        h('a.chip', { key: pod.name, class: status.tone, href: href('pods', pod.name), title: `${pod.name}: ${status.text}` }, pod.name)),
      pods.length > shown.length && h('a.chip.idle', { href: href('nodes', node.name) }, `${pods.length - shown.length} more`),
      !pods.length && h('small', 'No pods')));
}

/** tile draws a node as a square with a dot for each pod. The keyboard reaches it through its site's list of nodes. */
function tile(node) {
  const { text } = nodeStatus(node);
  const side = Math.max(3, Math.ceil(Math.sqrt(node.podList.length)));
  const dots = Map.groupBy(byTone(node.podList).map((pod, i) => ({ tone: pod.tone, d: `M${i % side} ${Math.floor(i / side)}h0` })), (dot) => dot.tone);
  const title = `${node.name}: ${text}, ${count(node.podList.length, 'pod')}`;
  return h('a.tile', { key: node.name, class: nodeTone(node), href: href('nodes', node.name), tabindex: -1, title },
    h('svg', { viewBox: `-0.5 -0.5 ${side} ${side}`, 'aria-hidden': 'true' },
      [...dots].map(([kind, all]) => h('path', { key: kind, class: kind, d: all.map((dot) => dot.d).join('') }))));
}
