// Draws the steps of a move on a time line, with the downtime as a band across them.

import { h } from '../core/dom.js';
import { duration, percent } from '../core/format.js';
import { elapsed, endOf, pauseOf } from './model.js';

const STEPS = {
  preflight: 'Checking both nodes',
  reserve: 'Recording the move in the mesh',
  presync: 'Sending image layers and files',
  precopy: 'Sending memory while the pod runs',
  freeze: 'Preparing to pause the pod',
  final: 'Sending the last changes',
  restore: 'Restoring the processes',
  activate: 'Making the target the owner',
  release: 'Resuming the pod',
  paging: 'Loading the remaining memory',
  retire: 'Removing the old copy',
};
const ONLY_IN_SOME_MODES = ['precopy', 'paging'];

export const describeStep = (step) => STEPS[step?.name] ?? 'Starting';

/** timeline shows the whole move. While it runs, the steps to come are listed too. */
export function timeline(move) {
  const names = Object.keys(STEPS);
  const coming = move.outcome === 'running' ? names.slice(names.indexOf(move.steps.at(-1)?.name) + 1) : [];
  const pending = coming.filter((name) => !ONLY_IN_SOME_MODES.includes(name)).map((name) => ({ name, state: 'pending' }));
  const room = move.outcome === 'running' ? 1.15 : 1;
  return chart(move, [...move.steps, ...pending], 0, elapsed(move) * room);
}

/** pauseTimeline magnifies the downtime, which is often too short to see in the whole. */
export function pauseTimeline(move) {
  const { startMs, ms } = pauseOf(move);
  const [from, to] = [startMs - ms * 0.12, startMs + ms * 1.12];
  return chart(move, move.steps.filter((s) => endOf(s) >= from && s.startMs <= startMs + ms), from, to, startMs);
}

function chart(move, steps, from, to, zero = 0) {
  const pause = pauseOf(move);
  const place = (item) => {
    const [start, end] = [Math.max(item.startMs ?? 0, from), Math.min(endOf(item), to)];
    return { '--left': percent(start - from, to - from), '--width': percent(end - start, to - from) };
  };
  const paused = (step) => pause && ['final', 'restore', 'activate'].includes(step.name);
  const late = pause && pause.startMs - from > (to - from) / 2;
  return h('div.timeline', { class: move.outcome },
    h('div.scale',
      ticks(to - zero).map((ms) => h('span.tick', { key: ms, 'aria-hidden': 'true', style: place({ startMs: zero + ms }) }, h('span', tickLabel(ms)))),
      pause && h('span.pause', { class: late && 'late', style: place(pause) }, h('span', move.report ? `Downtime ${duration(pause.ms)}` : 'Paused'))),
    h('ol', steps.map((step) => h('li', { key: step.name, class: `${step.state} ${paused(step) ? 'paused' : ''}`, title: STEPS[step.name] },
      h('span', step.name),
      h('span.track', step.state !== 'pending' && h('i', { style: place(step) })),
      h('span.num', step.state === 'failed' ? 'stopped' : step.state !== 'pending' && duration(step.ms))))));
}

/** ticks returns at most five round values from 0 to max. */
function ticks(max) {
  if (!(max > 0)) return [];
  const power = 10 ** Math.floor(Math.log10(max / 4.5));
  const gap = [1, 2, 5, 10].map((n) => n * power).find((n) => max / n <= 4.5);
  return Array.from({ length: Math.floor(max / gap) + 1 }, (_, i) => i * gap);
}

const tickLabel = (ms) => (ms >= 1000 ? `${ms / 1000} s` : ms ? duration(ms) : '0');
