// Builds one picture of a move, from its live stream or from the history. It has the fields of FinishedMove.

import { ApiError, call, stream } from '../core/api.js';
import { redraw, refresh, repeat } from '../core/live.js';

const MAX_ROUNDS = 64;
const OUTCOMES = { reserved: 'running', activated: 'running', done: 'succeeded' };

/** fromRecord converts a Migration, which is all that an older agent keeps of a move. */
export function fromRecord(m) {
  let startMs = 0;
  const steps = (m.report?.steps ?? []).map(({ name, ms = 0 }) => ({ name, state: 'done', ms, startMs: (startMs += ms) - ms }));
  return { ...m, mode: m.report?.mode, outcome: OUTCOMES[m.phase] ?? 'failed', steps };
}

/** watchMove returns {data, error}, and keeps it current until the move has ended. Watching never affects the move. */
export function watchMove(signal, id) {
  const state = {};
  const finished = async (run) => {
    const found = await call('Events/ListMoves', { filter: { move: id } }, run).catch(ignore('unimplemented'));
    const move = found?.moves?.findLast((m) => m.id === id);
    if (move) state.data = move;
    return Boolean(move);
  };
  const follow = async (run) => {
    for await (const { started, event, report } of stream('Migrations/Migrate', { pod: id, follow: true }, run)) {
      if (started) state.data = { ...started, outcome: 'running', steps: [], rounds: [], warnings: [] };
      if (event) apply(state.data, event);
      if (report) Object.assign(state.data, { report, outcome: 'succeeded', warnings: report.warnings, ended: new Date().toISOString() });
      id = state.data.id; // a retry has its own
      state.error = undefined;
      redraw();
    }
  };
  repeat(signal, 1000, state, async (run) => {
    if (await finished(run)) return true;
    await follow(run).catch(ignore('not_found', 'aborted', 'canceled', 'failed_precondition')); // the records below say how it ended
    if (state.data?.outcome !== 'succeeded' && !(await finished(run))) {
      const record = fromRecord((await call('Migrations/Get', { id }, run)).migration);
      state.data = { ...record, ...state.data, outcome: record.outcome, reason: record.reason };
      return false; // the history may still get the details
    }
    refresh();
    return true;
  });
  return state;
}

const ignore = (...codes) => (error) => {
  if (!(error instanceof ApiError && codes.includes(error.code))) throw error;
};

function apply(move, event) {
  if (event.state === 'undone') return;
  let step = move.steps.find((s) => s.name === event.step);
  if (!step) move.steps.push(step = { name: event.step, startMs: elapsed(move), ms: 0 });
  Object.assign(step, {
    node: event.node,
    state: event.state === 'progress' ? step.state ?? 'started' : event.state,
    ms: Math.max(step.ms, event.ms ?? 0),
    bytes: Math.max(step.bytes ?? 0, Number(event.bytesDone ?? 0)),
    note: event.round ? undefined : event.note,
  });
  if (event.round) move.rounds.push(event.round);
  if (move.rounds.length > MAX_ROUNDS) step.droppedBytes = (step.droppedBytes ?? 0) + Number(move.rounds.splice(1, 1)[0].bytes ?? 0);
  move.cpuPct = event.cpuPct ?? move.cpuPct;
  move.warnings.push(...(event.warnings ?? []));
}

export const endOf = (step) => (step.startMs ?? 0) + (step.ms ?? 0);

export const elapsed = (move) => Math.max(0, ...(move.steps ?? []).map(endOf));

/**
 * pauseOf returns {startMs, ms} of the downtime, or nothing before the freeze. The pod is frozen at the end of the step
 * freeze, and resumes at the start of release. Only a report has the exact length.
 */
export function pauseOf(move) {
  const step = (name) => move.steps?.find((s) => s.name === name);
  if (step('freeze')?.state !== 'done') return undefined;
  const frozen = endOf(step('freeze'));
  const ms = move.report?.downtimeMs ?? (step('release')?.startMs ?? elapsed(move)) - frozen;
  return { startMs: Math.max(0, Math.min(frozen, elapsed(move) - ms)), ms };
}
