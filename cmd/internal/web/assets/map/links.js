// Draws what lies between the sites: links with their round trips, and running moves.

import { h } from '../core/dom.js';
import { duration } from '../core/format.js';
import { href } from '../core/route.js';
import { edge, overlap } from './boxes.js';

const ALL_LINKS_UP_TO = 5; // sites; more get only their shortest links
const LABEL_SPOTS = [0.5, 0.38, 0.62, 0.27, 0.73, 0.16, 0.84];

const at = ({ x, y }) => ({ left: `${x}px`, top: `${y}px` });

/** chooseLinks returns the links worth drawing: a minimum spanning tree, and each site's two shortest. */
export function chooseLinks(names, trips) {
  if (names.length <= ALL_LINKS_UP_TO) return trips;
  const group = new Map(names.map((name) => [name, name]));
  const root = (name) => (group.get(name) === name ? name : root(group.get(name)));
  const degree = new Map(names.map((name) => [name, 0]));
  const wanted = names.length > 30 ? 1 : 2;
  return trips.toSorted((x, y) => x.rttMs - y.rttMs).filter(({ a, b }) => {
    if (root(a) === root(b) && degree.get(a) >= wanted && degree.get(b) >= wanted) return false;
    group.set(root(a), root(b));
    degree.set(a, degree.get(a) + 1).set(b, degree.get(b) + 1);
    return true;
  });
}

/** drawLinks returns SVG lines and HTML labels. A label is left out if it would cover one of the taken boxes, and is added to them. */
export function drawLinks(trips, boxOf, taken) {
  const segments = trips.map(({ a, b }) => [edge(boxOf.get(a), boxOf.get(b)), edge(boxOf.get(b), boxOf.get(a))]);
  const drawn = trips.map(({ a, b, rttMs }, i) => {
    const [p, q] = segments[i];
    const text = duration(rttMs);
    const free = LABEL_SPOTS.map((t) => ({ x: p.x + (q.x - p.x) * t, y: p.y + (q.y - p.y) * t, w: 6 * text.length + 10, h: 18 }))
      .filter((label) => !taken.some((box) => overlap(label, box)));
    const spot = free.find((label) => segments.every((other, j) => j === i || distance(label, other) > label.h)) ?? free[0]; // not on a crossing
    if (spot) taken.push(spot);
    const key = `${a} ${b}`;
    const label = spot && h('span.rtt', { key, style: { ...at(spot), width: `${spot.w}px` }, 'aria-hidden': 'true' }, text);
    return [h('line', { key, x1: p.x, y1: p.y, x2: q.x, y2: q.y }), label];
  });
  return { lines: drawn.map(([line]) => line), labels: drawn.map(([, label]) => label) };
}

/** distance returns how far a point is from a segment. */
function distance({ x, y }, [p, q]) {
  const [dx, dy] = [q.x - p.x, q.y - p.y];
  const t = Math.min(Math.max(((x - p.x) * dx + (y - p.y) * dy) / (dx * dx + dy * dy), 0), 1);
  return Math.hypot(p.x + t * dx - x, p.y + t * dy - y);
}

/** drawMove returns an arc from one box to another, and a label that links to the move. It adds the label to the taken boxes. */
export function drawMove(move, from, to, taken) {
  const size = { w: Math.min(7 * move.pod.length + 24, 140), h: 24 };
  const arcs = [1, -1, 1.8, -1.8].map((bend) => arc(from, to, bend));
  const { p, c, q, middle } = arcs.find((a) => a.middle.y > size.h && !taken.some((box) => overlap({ ...a.middle, ...size }, box))) ?? arcs[0];
  taken.push({ ...middle, ...size });
  const d = `M${p.x} ${p.y}Q${c.x} ${c.y} ${q.x} ${q.y}`;
  const degrees = (Math.atan2(q.y - c.y, q.x - c.x) * 180) / Math.PI;
  return {
    arc: h('g.moving', { key: move.id }, h('path', { d }), h('polygon', { points: '2,0 -9,-5.5 -9,5.5', transform: `translate(${q.x} ${q.y}) rotate(${degrees})` })),
    label: h('div', { key: move.id },
      [0, 1, 2].map((n) => h('i.packet', { style: { 'offset-path': `path("${d}")`, '--nth': n } })),
      h('a.mover', { href: href('moves', move.id), style: at(middle), 'aria-label': `${move.pod} is moving from ${move.from} to ${move.to}` }, move.pod)),
  };
}

/** arc returns a quadratic curve from p over the control point c to q. Within one site it is a loop. */
function arc(from, to, bend) {
  let p, c, q;
  if (from === to) {
    const y = from.y + Math.sign(bend) * (from.h / 2 + 3);
    [p, c, q] = [{ x: from.x - 30, y }, { x: from.x, y: y + 60 * bend }, { x: from.x + 30, y }];
  } else {
    c = { x: (from.x + to.x) / 2 + (to.y - from.y) * 0.2 * bend, y: (from.y + to.y) / 2 - (to.x - from.x) * 0.2 * bend };
    [p, q] = [edge(from, c, 3), edge(to, c, 5)];
  }
  return { p, c, q, middle: { x: (p.x + 2 * c.x + q.x) / 4, y: (p.y + 2 * c.y + q.y) / 4 } };
}
