// One pod: its containers, log, events and moves.

import { h } from '../core/dom.js';
import { capital, size, span } from '../core/format.js';
import { poll, redraw, slot } from '../core/live.js';
import { pollUsage } from '../core/objects.js';
import { href, setQuery } from '../core/route.js';
import { podStatus, readyCount, restarts } from '../core/status.js';
import { moveDialog } from '../move/dialog.js';
import { options } from '../parts/filters.js';
import { latestEvents, moveTable } from '../parts/history.js';
import { followLog } from '../parts/logs.js';
import { ago, badge, card, empty, fields, heading, loaded, nodeLink, notice, table } from '../parts/widgets.js';

export function pod({ route, signal }) {
  const { name } = route;
  const detail = poll(signal, 2000, 'Pods/Get', { name });
  const events = latestEvents(signal, 'Events', { pod: name }, 10);
  const moves = poll(signal, 3000, 'Events/ListMoves', { filter: { pod: name }, limit: 10 });
  const usage = pollUsage(signal, { pod: name });
  const [nextLog, nextDialog] = [slot(signal), slot(signal)];
  let log = followLog(nextLog(), name, route.query.container);
  let dialog;

  function action(p) {
    if (p.migration) return h('a.button.primary', { href: href('moves', p.migration) }, 'Watch the move');
    const close = () => { nextDialog(); dialog = undefined; redraw(); };
    return h('button.primary', { 'aria-haspopup': 'dialog', onclick: () => { dialog = moveDialog(nextDialog(), p, close); redraw(); } }, 'Move…');
  }

  function containerChoice(containers = []) {
    const onchange = (e) => { setQuery(route, 'container', e.target.value); log = followLog(nextLog(), name, e.target.value); };
    const value = route.query.container ?? containers.find((c) => !c.init)?.name;
    return containers.length > 1 && h('select', { 'aria-label': 'Container', value, onchange }, options(containers.map((c) => c.name)));
  }

  return () => {
    const p = detail.error?.code === 'not_found' ? undefined : detail.data?.pod;
    const allMoves = h('a', { href: href('moves', '', { pod: name }) }, 'All moves');
    return [
      heading({ title: name, parent: 'pods', status: p && podStatus(p), actions: p && action(p) }),
      p?.reason && notice('warn', capital(p.reason)),
      h('div.split',
        h('div.stack',
          loaded(detail, () => [card('Containers', null, containerTable(p.containers ?? [])), card('Log', containerChoice(p.containers), log())]),
          card('Moves', allMoves, loaded(moves, (data) => (data.moves ? moveTable(data.moves.toReversed(), { brief: true }) : empty('No moves yet'))))),
        h('div.stack',
          p && card('Details', null, details(p, usage([p]))),
          events())),
      dialog?.(),
    ];
  };
}

function details(p, used) {
  const { standby, origin } = p;
  return fields(
    ['Ready', readyCount(p)],
    ['Uses', used && `${used.cpuMilli}m CPU, ${size(used.memoryBytes)} memory`],
    ['Node', nodeLink(p.node)],
    ['Site', p.site],
    ['Address', h('span.mono', (p.addresses ?? [p.address]).join(', '))],
    ['Created', ago(p.created)],
    ['Epoch', p.epoch],
    ...sleepFields(p.sleep),
    ['Failover', p.failover ?? 'none'],
    ['Standby', standby && [standby.node ? [nodeLink(standby.node), ', taken ', ago(standby.taken)] : 'none yet', standby.problem && h('p', standby.problem)]],
    ['Started from', origin && [`${origin.kind}, `, ago(origin.at), origin.lost && h('p.muted', origin.lost)]]);
}

function sleepFields({ asleep, since, bytes, afterSeconds, keptAwakeBy, activeAt, wokenBy, wokeAt } = {}) {
  return [
    ['Fell asleep', asleep && since && [ago(since), `, ${size(bytes)} on disk`]],
    ['Sleeps after', afterSeconds && span(afterSeconds * 1000)],
    ['Kept awake', keptAwakeBy && [ago(activeAt), `: ${keptAwakeBy}`]],
    ['Last woken', wokenBy && [ago(wokeAt), ` by ${wokenBy}`]],
  ];
}

function containerStatus(c) {
  if (c.nextRestart) return { text: `Restarts in ${span(Date.parse(c.nextRestart) - Date.now())}`, tone: 'bad' };
  if (c.state === 'Running') return c.ready || c.init ? { text: 'Running', tone: 'good' } : { text: 'Not ready', tone: 'warn' };
  return { text: c.state ?? 'Unknown', tone: c.exitCode ? 'bad' : c.state === 'Frozen' ? 'busy' : 'idle' };
}

function containerTable(containers) {
  const lastExit = ({ lastExit: exit, exitReason }) => (exit ? [`${exit.reason} (${exit.code ?? 0}) `, ago(exit.at)] : exitReason);
  return table('Containers', [
    ['Name', (c) => [c.name, c.init && h('span.muted', ' (init)')]],
    ['State', (c) => badge(containerStatus(c))],
    ['Restarts', (c) => restarts([c]), 'num'],
    ['Last exit', lastExit],
    ['Image', (c) => c.image, 'text muted extra'],
  ], containers, (c) => c.name);
}
