// Places sites in a plane so that their distances follow their round trips. The same input gives the same result.

const ITERATIONS = 80;

/** embed returns a point for each site. trips has {a, b, rttMs} for the measured pairs. */
export function embed(names, trips) {
  const d = distances(names, trips);
  const starts = names.length > 30 ? [0] : [0, 1, 2, 3]; // several starts escape local minima, where that is cheap
  const results = starts.map((start) => relax(initialPoints(d, start % names.length), d));
  return results.reduce((best, points) => (stress(points, d) < 0.9 * stress(best, d) - 1e-3 ? points : best));
}

function distances(names, trips) {
  const index = new Map(names.map((name, i) => [name, i]));
  const measured = names.map((_, i) => names.map((_, j) => (i === j ? 0 : Infinity)));
  for (const { a, b, rttMs } of trips) {
    const [i, j] = [index.get(a), index.get(b)];
    if (i !== undefined && j !== undefined) measured[i][j] = measured[j][i] = Math.max(1, rttMs);
  }
  const longest = Math.max(1, ...measured.map((row) => Math.max(...row.filter(Number.isFinite))));
  // An unmeasured pair gets its shortest path over a third site. The square root keeps near sites apart on a world map.
  return measured.map((row) => row.map((ms, j) => {
    if (Number.isFinite(ms)) return Math.sqrt(ms);
    return Math.sqrt(row.reduce((least, first, k) => Math.min(least, first + measured[k][j]), longest));
  }));
}

/** initialPoints uses the distances to three sites that are far apart as coordinates. */
function initialPoints(d, first) {
  // Near ties go to the first site, so that noise in the measurements does not mirror the map.
  const farthest = (score) => d.reduce((best, _, i) => (score(i) > 1.1 * score(best) ? i : best), 0);
  const second = farthest((i) => d[first][i]);
  const third = farthest((i) => Math.min(d[first][i], d[second][i]));
  return d.map((row, i) => ({
    x: row[first] - row[second] + Math.cos(i) / 100, // no two points may coincide
    y: row[third] - (row[first] + row[second]) / 2 + Math.sin(i) / 100,
  }));
}

/** relax is stress majorization: each point moves to the weighted mean of where the others want it. */
function relax(points, d) {
  for (let n = 0; n < ITERATIONS && points.length > 1; n++) {
    points.forEach((p, i) => {
      let [x, y, total] = [0, 0, 0];
      for (let j = 0; j < points.length; j++) {
        if (i === j) continue;
        const [q, weight] = [points[j], 1 / d[i][j]];
        const stretch = d[i][j] / (Math.sqrt((p.x - q.x) ** 2 + (p.y - q.y) ** 2) || 1);
        x += weight * (q.x + (p.x - q.x) * stretch);
        y += weight * (q.y + (p.y - q.y) * stretch);
        total += weight;
      }
      [p.x, p.y] = [x / total, y / total];
    });
  }
  return points;
}

function stress(points, d) {
  let sum = 0;
  points.forEach((p, i) => points.slice(0, i).forEach((q, j) => { sum += (Math.hypot(p.x - q.x, p.y - q.y) - d[i][j]) ** 2 / d[i][j]; }));
  return sum;
}
