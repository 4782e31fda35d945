// The headline and key figures of a move.

import { h } from '../core/dom.js';
import { capital, count, duration, size } from '../core/format.js';
import { figures, notice, refusals } from '../parts/widgets.js';
import { elapsed, pauseOf } from './model.js';
import { describeStep } from './timeline.js';

/** progress says what a running move does now. Screen readers announce each change. */
export function progress(move) {
  const step = move.steps?.at(-1);
  const text = { running: describeStep(step), succeeded: `Moved to ${move.to}` }[move.outcome] ?? capital(move.outcome);
  const throttled = move.outcome === 'running' && move.cpuPct < 100;
  return h('span', { role: 'status' }, text, throttled && `, throttled to ${Math.round(move.cpuPct)} % CPU`);
}

/** downtimeOf returns the downtime and what it means. Only a move that succeeded has measured it. */
function downtimeOf(move) {
  const pause = pauseOf(move);
  if (move.report) return [duration(move.report.downtimeMs), 'from freeze to resume'];
  if (move.outcome === 'running') return pause ? [`≈ ${duration(pause.ms)}`, 'so far'] : ['Not yet', 'the pod is running'];
  if (pause) return [`≥ ${duration(pause.ms)}`, 'without the rollback'];
  return move.steps?.some((step) => step.name === 'freeze') ? ['–', 'not measured'] : ['None', 'the pod was not paused'];
}

export function moveFigures(move, { notes = true } = {}) {
  const { report, steps = [] } = move;
  const [downtime, meaning] = downtimeOf(move);
  const running = move.outcome === 'running';
  const sent = report?.bytesSent ?? steps.reduce((sum, step) => sum + (step.bytes ?? 0), 0);
  const rounds = report?.rounds ?? move.rounds?.at(-1)?.number ?? 0;
  const note = (text) => notes && text;
  return figures(
    ['Downtime', downtime, note(meaning), pauseOf(move) && 'paused'],
    [running ? 'Elapsed' : 'Total', duration(report?.totalMs ?? elapsed(move)), note(move.mode)],
    (running || sent > 0) && ['Sent', size(sent), note(report && `${size(report.frozenBytes)} while paused`)],
    notes && ['Pre-copy', count(rounds, 'round'), report?.throttledMs && `throttled to ${Math.round(report.lowestCpuPct)} % CPU for ${duration(report.throttledMs)}`]);
}

/** whyNot explains a move that did not succeed. */
export function whyNot(move) {
  if (move.outcome === 'running' || move.outcome === 'succeeded') return undefined;
  return notice(move.outcome === 'failed' ? 'bad' : 'idle', capital(move.reason || move.outcome), refusals(move.refusals));
}
