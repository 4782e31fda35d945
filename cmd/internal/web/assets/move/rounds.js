// Plots how much each pre-copy round has sent, and how little was left for the pause.

import { h } from '../core/dom.js';
import { duration, percent, rate, size } from '../core/format.js';
import { table } from '../parts/widgets.js';

const MAX_LABELS = 7;

export function roundsPlot(move) {
  const rounds = move.rounds ?? [];
  const bars = rounds.map((r) => ({ label: r.number, name: `Round ${r.number}`, bytes: Number(r.bytes ?? 0), kind: r.next === 'throttle' && 'throttled' }));
  const step = move.steps?.at(-1);
  if (move.outcome === 'running' && step?.name === 'precopy') {
    const number = (rounds.at(-1)?.number ?? 0) + 1;
    const sent = bars.reduce((sum, bar) => sum + bar.bytes, step.droppedBytes ?? 0);
    bars.push({ label: number, name: `Round ${number}`, bytes: Math.max(0, step.bytes - sent), kind: 'started' });
  }
  if (!bars.length) return h('p.plot.none', noRounds(move));
  if (move.report) bars.push({ label: 'paused', name: 'While paused', bytes: Number(move.report.frozenBytes ?? 0), kind: 'paused' });
  const most = Math.max(...bars.map((bar) => bar.bytes));
  const labelled = (i) => bars.length <= MAX_LABELS || i === 0 || i === bars.length - 1;
  return h('ol.plot', { class: bars.length > MAX_LABELS && 'dense' }, bars.map((bar, i) => {
    const text = `${bar.name}: ${size(bar.bytes)}`;
    return h('li', { key: bar.name, class: bar.kind, title: text, 'aria-label': text, style: { '--height': percent(bar.bytes, most) } },
      h('i', labelled(i) && h('span', size(bar.bytes))),
      h('span', (labelled(i) || i % Math.ceil(bars.length / MAX_LABELS) === 0 && i < bars.length * 0.85) && bar.label));
  }));
}

function noRounds(move) {
  if (move.mode === 'stop-copy' || move.mode === 'post-copy') return `A ${move.mode} move has no pre-copy rounds.`;
  return move.outcome === 'running' ? 'The first round has not started yet.' : 'No rounds were recorded.';
}

export function roundsTable(rounds) {
  return table('Rounds', [
    ['Round', (r) => r.number],
    ['Sent', (r) => size(r.bytes), 'num'],
    ['Took', (r) => duration(r.ms), 'num'],
    ['Dirty rate', (r) => r.dirtyRate && rate(r.dirtyRate), 'num extra'],
    ['Link', (r) => r.linkRate && rate(r.linkRate), 'num extra'],
    ['Remaining', (r) => duration(r.estimateMs), 'num extra'],
    ['Decision', (r) => r.why, 'text'],
  ], rounds, (r) => r.number);
}
