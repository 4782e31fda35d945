// The dialog that starts a move. It shows a dry run first, and starts only a move that passed it.

import { ApiError, stream } from '../core/api.js';
import { h } from '../core/dom.js';
import { byName, capital, count, duration, rate, size } from '../core/format.js';
import { poll, redraw, refresh, slot } from '../core/live.js';
import { href } from '../core/route.js';
import { nodeStatus } from '../core/status.js';
import { options } from '../parts/filters.js';
import { failure, figures, loading, notice, refusals, warnings } from '../parts/widgets.js';

const MODES = [
  ['', "The pod's default"],
  ['pre-copy', 'pre-copy: send memory first'],
  ['hybrid', 'hybrid: send some memory after the pause'],
  ['post-copy', 'post-copy: send memory after the pause'],
  ['stop-copy', 'stop-copy: send memory during the pause'],
];
const TYPING_MS = 400;
const MAX_MBIT = 1_000_000;

/** moveDialog returns a function that draws the dialog for a pod. signal must end when onclose is called. */
export function moveDialog(signal, pod, onclose) {
  const nodes = poll(signal, 5000, 'Nodes/List');
  const next = slot(signal);
  const form = { to: '', mode: '', mbit: '' };
  let state = {}; // one of busy, preflight and error

  async function migrate(run, busy, extra, receive) {
    state = { busy };
    redraw();
    const request = { pod: pod.name, to: form.to, mode: form.mode, bandwidth: Math.round(form.mbit * 125_000), ...extra };
    try {
      for await (const message of stream('Migrations/Migrate', request, run)) receive(message);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      if (!run.aborted) state = { error };
    }
    redraw();
  }

  function check(element) {
    const run = next();
    const complete = element.checkValidity();
    state = complete ? { busy: 'Checking both nodes…' } : {};
    const dryRun = () => migrate(run, state.busy, { dryRun: true }, ({ preflight }) => { state = { preflight }; });
    if (complete) setTimeout(() => run.aborted || dryRun(), TYPING_MS);
    redraw();
  }

  const ready = () => Boolean(state.preflight && !state.preflight.refusals);

  function onsubmit(e) {
    e.preventDefault();
    if (state.error || state.preflight?.refusals) check(e.target);
    if (!ready()) return;
    let id;
    // With outlast, the move continues when this stream ends. Any node knows its id once it is reserved.
    migrate(next(), 'Starting the move…', { outlast: true }, ({ started, event }) => {
      id = started?.id ?? id;
      if (event?.step !== 'reserve' || event.state !== 'done') return;
      location.hash = href('moves', id);
      refresh();
    });
  }

  const bind = (name, props) => ({ name, ...props, oninput: (e) => { form[name] = e.target.value; check(e.target.form); } });
  return () => h('dialog', { 'aria-labelledby': 'move-title', onclose, updated: (dialog) => dialog.open || signal.aborted || dialog.showModal() },
    h('form', { onsubmit },
      h('h2', { id: 'move-title' }, `Move ${pod.name}`),
      h('p.muted', `It runs on ${pod.node}. It keeps its address, memory, files and connections.`),
      h('div.inputs',
        h('label', 'Target', h('select', bind('to', { required: true, value: form.to }), targets(nodes.data?.nodes ?? [], pod))),
        h('label', 'Mode', h('select', bind('mode'), options(MODES))),
        h('label', 'Limit in Mbit/s', h('input', bind('mbit', { type: 'number', min: 1, max: MAX_MBIT, placeholder: 'None' })))),
      h('div.forecast', { 'aria-live': 'polite' },
        state.busy ? loading(state.busy) : state.error ? failure(state.error) : state.preflight ? forecast(state.preflight)
          : h('p.empty', 'Choose a target to see a forecast. Nothing changes until you start the move.')),
      h('footer',
        h('button', { type: 'button', onclick: (e) => e.target.closest('dialog').close() }, 'Close'),
        state.error || state.preflight?.refusals ? h('button.primary', 'Check again') : h('button.primary', { 'aria-disabled': String(!ready()) }, 'Start move'))));
}

/** targets lists the other nodes, and each site that has several of them. */
function targets(nodes, pod) {
  const others = nodes.filter((n) => n.name !== pod.node).sort((a, b) => byName(a.name, b.name));
  const sites = [...Map.groupBy(others, (n) => n.site)].filter(([, members]) => members.length > 1).map(([site]) => site).sort(byName);
  const describe = (n) => {
    const notes = [n.site !== n.name && n.site, nodeStatus(n).tone !== 'good' && nodeStatus(n).text].filter(Boolean);
    return notes.length ? `${n.name} (${notes.join(', ')})` : n.name;
  };
  return [
    options([['', others.length ? 'Choose…' : 'There is no other node']]),
    sites.length > 0 && h('optgroup', { key: 'sites', label: 'The best node of a site' }, options(sites)),
    h('optgroup', { label: 'Nodes' }, options(others.map((n) => [n.name, describe(n)]))),
  ];
}

function forecast(p) {
  if (p.refusals) return [notice('bad', `${p.pod} cannot move to ${p.to}`, refusals(p.refusals)), warnings(p.warnings)];
  const f = p.forecast;
  return [
    notice('good', `${p.pod} can move to ${p.to}`, f && h('p', `Dirty rate ${rate(f.dirtyRate)}, link ${rate(f.linkRate)}. ${f.why ? `${capital(f.why)}.` : ''}`)),
    f && figures(
      ['Downtime', `≈ ${duration(f.downtimeMs)}`, f.cpuPct < 100 && `throttled to ${Math.round(f.cpuPct)} % CPU`, 'paused'],
      ['Total', `≈ ${duration(f.totalMs)}`, f.mode],
      ['To send', `≈ ${size(f.bytes)}`, f.rounds && count(f.rounds, 'round')]),
    warnings(p.warnings),
  ];
}
