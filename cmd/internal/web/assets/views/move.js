// One move, live or finished.

import { call, traceId } from '../core/api.js';
import { h } from '../core/dom.js';
import { redraw, refresh } from '../core/live.js';
import { href } from '../core/route.js';
import { moveStatus } from '../core/status.js';
import { pauseOf, watchMove } from '../move/model.js';
import { roundsPlot, roundsTable } from '../move/rounds.js';
import { moveFigures, progress, whyNot } from '../move/summary.js';
import { pauseTimeline, timeline } from '../move/timeline.js';
import { card, empty, failure, heading, loaded, nodeLink, notice, podLink, warnings, when } from '../parts/widgets.js';

const CANCEL_TIMEOUT_MS = 120_000; // the answer comes after the rollback

export function move({ route, signal, status }) {
  const watched = watchMove(signal, route.name);
  let cancelling = false;
  let cancelError;
  let trace;
  traceId(route.name).then((id) => { trace = id; redraw(); });

  async function cancel() {
    if (cancelling) return;
    [cancelling, cancelError] = [true, undefined];
    redraw();
    await call('Migrations/Cancel', { name: watched.data.id }, signal, CANCEL_TIMEOUT_MS).catch((error) => { [cancelling, cancelError] = [false, error]; });
    refresh();
    redraw();
  }

  return () => {
    const m = watched.data;
    if (!m) return [heading({ title: route.name, parent: 'moves' }), loaded(watched)];
    const running = m.outcome === 'running';
    const decided = m.steps?.some((step) => step.name === 'release');
    const step = m.steps?.at(-1);
    const retry = status.data?.migrations?.find(({ id }) => id !== m.id && id.startsWith(`${m.id.split('.')[0]}.`));
    return [
      heading({
        title: [podLink(m.pod), h('span.muted', ' ', nodeLink(m.from), ' → ', nodeLink(m.to))],
        parent: 'moves',
        status: moveStatus(m),
        subtitle: [progress(m), m.ended && [' · ', when(m.ended)], ' · ', h('span.mono', m.id), trace && [' · trace ', h('span.mono', trace)]],
        actions: running && !decided && h('button.danger', { 'aria-disabled': String(cancelling), onclick: cancel }, cancelling ? 'Cancelling…' : 'Cancel move'),
      }),
      cancelError && failure(cancelError),
      running && watched.error && failure(watched.error),
      running && step?.state === 'started' && step.note && notice('idle', step.note),
      whyNot(m),
      retry && notice('busy', 'This move was started again', h('p', h('a', { href: href('moves', retry.id) }, 'Watch the new attempt'))),
      warnings(m.warnings),
      step ? charts(m) : !running && h('div.card', empty('No steps were recorded', `The agent of ${m.from} has no details of this move.`)),
    ];
  };
}

function charts(m) {
  return [
    h('div.totals', moveFigures(m)),
    h('div.split.even',
      h('div.stack',
        card('Steps', null, h('div.body', timeline(m))),
        pauseOf(m)?.ms > 0 && card('The pause, magnified', null, h('div.body', pauseTimeline(m)))),
      h('div.stack', card('Sent in each pre-copy round', null, h('div.body', roundsPlot(m)), m.rounds?.length > 0 && roundsTable(m.rounds)))),
  ];
}
