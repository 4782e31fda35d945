// The map of the mesh. It lays the sites out again only when something has really changed.

import { h } from '../core/dom.js';
import { byName } from '../core/format.js';
import { redraw } from '../core/live.js';
import { arrange } from './boxes.js';
import { chooseLinks, drawLinks, drawMove } from './links.js';
import { DETAILS, drawSite } from './sites.js';
import { embed } from './stress.js';

const HEIGHT = 540;
const MAX_FILL = 0.5; // of the map's area; with more, sites end up far from their places
const MAX_MOVES = 24;

let shape; // the sites' points, shared by all visits of the map

/** siteMap returns a function that draws the map. */
export function siteMap(signal) {
  let width = 0;
  let selected; // the site under the pointer or with the focus, which shows all its links
  let layout;
  let cards;
  const resizes = new ResizeObserver(([entry]) => { width = Math.floor(entry.contentRect.width); redraw(); });
  signal.addEventListener('abort', () => resizes.disconnect());
  let observed;
  const updated = (element) => { if (element !== observed) resizes.observe(observed = element); };
  const select = (name) => () => { selected = name; redraw(); };
  const handlers = (name) => ({ onpointerenter: select(name), onpointerleave: select(), updated: (site) => watchFocus(site, select(name), select()) });

  return (nodes, pods, trips, moves) => {
    if (!width) return h('div.map', { updated, style: { height: `${HEIGHT}px` } });
    if (cards?.nodes !== nodes || cards.pods !== pods) cards = { nodes, pods, sites: groupSites(nodes, pods) };
    const { sites } = cards;
    const names = sites.map((site) => site.name);
    trips = trips.filter(({ a, b }) => names.includes(a) && names.includes(b));
    if (outdated(names, trips)) {
      shape = { names: names.join(), rtts: new Map(trips.map((t) => [pairOf(t), t.rttMs])), points: embed(names, trips), links: new Set(chooseLinks(names, trips).map(pairOf)) };
    }
    layout = layOut(sites, width, layout);
    const { boxes, height, detail } = layout;
    if (cards.layout !== layout) Object.assign(cards, { layout, drawn: sites.map((site, i) => drawSite(site, boxes[i], detail, handlers(site.name))) });

    const boxOf = new Map(names.map((name, i) => [name, boxes[i]]));
    const boxOfNode = (name) => boxOf.get(nodes.find((n) => n.name === name)?.site);
    const taken = [...boxes];
    const arcs = moves.filter((m) => boxOfNode(m.from) && boxOfNode(m.to)).slice(0, MAX_MOVES).map((m) => drawMove(m, boxOfNode(m.from), boxOfNode(m.to), taken));
    const links = drawLinks(trips.filter((t) => (selected ? t.a === selected || t.b === selected : shape.links.has(pairOf(t)))), boxOf, taken);
    return h('div.map', { updated, class: selected && 'selected', style: { height: `${height}px` } },
      h('svg.links', { width, height, 'aria-hidden': 'true' }, links.lines),
      cards.drawn,
      h('svg.arcs', { width, height, 'aria-hidden': 'true' }, arcs.map((a) => a.arc)),
      links.labels,
      arcs.map((a) => a.label));
  };
}

/** watchFocus uses the site's link, because focusin has no handler property. */
function watchFocus(site, onfocus, onblur) {
  Object.assign(site.firstChild, { onfocus, onblur });
}

function groupSites(nodes, pods) {
  const sorted = (all) => all.toSorted((a, b) => byName(a.name, b.name));
  const podsOn = Map.groupBy(pods, (pod) => pod.node);
  const filled = sorted(nodes).map((node) => ({ ...node, podList: podsOn.get(node.name) ?? [] }));
  return sorted([...Map.groupBy(filled, (node) => node.site)].map(([name, members]) => ({ name, nodes: members })));
}

const pairOf = ({ a, b }) => `${a} ${b}`;

/** outdated ignores jitter and pairs that are no longer measured, so that the sites stay where the user saw them. */
function outdated(names, trips) {
  return shape?.names !== names.join() || trips.some((trip) => {
    const before = shape.rtts.get(pairOf(trip));
    return before === undefined || Math.abs(trip.rttMs - before) > Math.max(10, 0.3 * before);
  });
}

/** layOut chooses the richest detail that fits, and places the sites. It returns before if that still applies. */
function layOut(sites, width, before) {
  const area = (d) => sites.map(d.size).reduce((sum, size) => sum + (size.w + d.gap) * (size.h + d.gap), 0);
  const abreast = Math.min(2, sites.length); // sites in a single column could not show their distances
  const fits = (d) => area(d) <= MAX_FILL * width * d.maxHeight && sites.map(d.size).every((size) => abreast * (size.w + d.gap) < width && size.h < HEIGHT * 0.8);
  const detail = DETAILS.find(fits) ?? DETAILS.at(-1);
  const sizes = sites.map(detail.size);
  const key = JSON.stringify([width, detail.name, sizes]);
  if (before?.key === key && before.shape === shape) return before;
  const height = Math.max(HEIGHT, Math.round(area(detail) / MAX_FILL / width));
  return { key, shape, detail, ...arrange(shape.points, sizes, width, height, detail.gap) };
}
