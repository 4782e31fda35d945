// Keeps data fresh while the tab is visible, and schedules redraws.

import { ApiError, call } from './api.js';

const sleepers = new Set();
const lastAnswers = new Map(); // of calls without arguments, so that a view opens with data
let draw;
let frame = 0;

export function onRedraw(f) {
  draw = f;
}

/** redraw updates the page before the next frame, however often it is called. */
export function redraw() {
  frame ||= requestAnimationFrame(() => {
    frame = 0;
    draw();
  });
}

/** refresh makes everything that waits for its next turn run now. */
export function refresh() {
  for (const wake of [...sleepers]) wake();
}

function sleep(ms) {
  return new Promise((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      sleepers.delete(wake);
      resolve();
    };
    const timer = setTimeout(wake, ms);
    sleepers.add(wake);
  });
}

let visible = new AbortController();
document.addEventListener('visibilitychange', () => {
  visible.abort();
  visible = new AbortController();
  refresh();
});

/**
 * repeat runs job(signal) until signal ends or the job returns true, with a pause between runs. It stores the latest
 * failure in state.error. A hidden tab runs nothing: a browser has only six connections for all tabs of a server.
 */
export async function repeat(signal, pauseMs, state, job) {
  while (!signal.aborted) {
    if (!document.hidden) {
      const run = AbortSignal.any([signal, visible.signal]);
      try {
        const done = await job(run);
        state.error = undefined;
        if (done) return;
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        if (!run.aborted) state.error = error;
      } finally {
        redraw();
      }
    }
    await sleep(pauseMs);
  }
}

/** poll returns {data, error}, and keeps it current. request may be a function. After a failure the last data stays. */
export function poll(signal, pauseMs, method, request) {
  const state = { data: request ? undefined : lastAnswers.get(method) };
  repeat(signal, pauseMs, state, async (run) => {
    state.data = await call(method, typeof request === 'function' ? request() : request ?? {}, run);
    if (!request) lastAnswers.set(method, state.data);
  });
  return state;
}

/** slot returns a function that gives a new signal and ends the previous one. All of them end with parent. */
export function slot(parent) {
  let current;
  return () => {
    current?.abort();
    current = new AbortController();
    return AbortSignal.any([parent, current.signal]);
  };
}
