// Fits boxes around points into the map without overlaps. A box is {x, y, w, h}, with x and y at its centre.

const MARGIN = 20;
const SPREAD_ROUNDS = 120;

const clamp = (value, min, max) => Math.min(Math.max(value, min), max);

export const overlap = (a, b, gap = 0) => Math.abs(a.x - b.x) < (a.w + b.w) / 2 + gap && Math.abs(a.y - b.y) < (a.h + b.h) / 2 + gap;

/** arrange returns {boxes, height}. The height grows if the boxes need more room. */
export function arrange(points, sizes, width, height, gap) {
  const largest = (side) => Math.max(...sizes.map((size) => size[side]));
  const fitted = fit(points, width - largest('w') - 2 * MARGIN, height - largest('h') - 2 * MARGIN);
  const wanted = fitted.map(({ x, y }, i) => ({ ...sizes[i], x: x + width / 2, y: y + height / 2 }));
  spread(wanted, width, height, gap);
  const boxes = [];
  for (const box of wanted) boxes.push(nearestFree(box, boxes, width, gap));
  return { boxes, height: Math.max(height, ...boxes.map((b) => b.y + b.h / 2 + MARGIN)) };
}

/** fit turns and scales the points, centred on 0, to be as large as possible in the given room. */
function fit(points, width, height) {
  let best;
  for (let degrees = 0; degrees < 180; degrees += points.length > 2 ? 5 : 90) {
    const [sin, cos] = [Math.sin((degrees * Math.PI) / 180), Math.cos((degrees * Math.PI) / 180)];
    const turned = points.map(({ x, y }) => ({ x: x * cos - y * sin, y: x * sin + y * cos }));
    const [xs, ys] = [extent(turned.map((p) => p.x)), extent(turned.map((p) => p.y))];
    const scale = Math.min(Math.max(width, 1) / xs.length, Math.max(height, 1) / ys.length);
    if (!best || scale > best.scale * 1.02) best = { turned, xs, ys, scale };
  }
  return best.turned.map(({ x, y }) => ({ x: (x - best.xs.middle) * best.scale, y: (y - best.ys.middle) * best.scale }));
}

function extent(values) {
  const [min, max] = [Math.min(...values), Math.max(...values)];
  return { middle: (min + max) / 2, length: Math.max(max - min, 1e-6) };
}

/** spread pushes overlapping boxes apart a little at a time, so that neighbours stay neighbours. */
function spread(boxes, width, height, gap) {
  for (let round = 0, moved = true; moved && round < SPREAD_ROUNDS; round++) {
    moved = false;
    for (let i = 0; i < boxes.length; i++) {
      const a = boxes[i];
      for (let j = 0; j < i; j++) {
        const b = boxes[j];
        if (!overlap(a, b, gap + 2)) continue;
        // In units of the room that the two need, they are apart once either distance is 1.
        const [w, h] = [(a.w + b.w) / 2 + gap + 3, (a.h + b.h) / 2 + gap + 3];
        const [dx, dy] = [(a.x - b.x) / w || 0.01, (a.y - b.y) / h];
        const push = (1 / Math.max(Math.abs(dx), Math.abs(dy)) - 1) / 2;
        [a.x, a.y, b.x, b.y] = [a.x + dx * w * push, a.y + dy * h * push, b.x - dx * w * push, b.y - dy * h * push];
        moved = true;
      }
    }
    for (const box of boxes) {
      box.x = clamp(box.x, box.w / 2 + MARGIN, width - box.w / 2 - MARGIN);
      box.y = clamp(box.y, box.h / 2 + MARGIN, height - box.h / 2 - MARGIN);
    }
  }
}

/** nearestFree settles what spread has left. It searches in growing circles. It ends, because the map can grow downward. */
function nearestFree(box, placed, width, gap) {
  const slack = Math.max(0, (width - box.w) / 2 - MARGIN / 2);
  for (let radius = 0; ; radius += 8) {
    for (let step = 0; step < 24; step++) {
      const angle = (step * Math.PI) / 12;
      const x = Math.round(clamp(box.x + radius * Math.sin(angle), width / 2 - slack, width / 2 + slack));
      const y = Math.round(Math.max(box.y + radius * Math.cos(angle), box.h / 2 + MARGIN / 2));
      const candidate = { x, y, w: box.w, h: box.h };
      if (!placed.some((other) => overlap(candidate, other, gap))) return candidate;
    }
  }
}

/** edge returns where the line from the centre of box to a point leaves the box, enlarged by pad. */
export function edge(box, toward, pad = 0) {
  const [dx, dy] = [toward.x - box.x, toward.y - box.y];
  const t = Math.min((box.w / 2 + pad) / Math.abs(dx), (box.h / 2 + pad) / Math.abs(dy), 1);
  return { x: box.x + dx * t, y: box.y + dy * t };
}
