// Follows a container's log, also across moves and agent restarts.

import { stream } from '../core/api.js';
import { h } from '../core/dom.js';
import { redraw, repeat } from '../core/live.js';
import { failure } from './widgets.js';

const MAX_LINES = 1000;
const MAX_LINE_LENGTH = 4096;
const TERMINAL_CODES = /\x1b\[[0-9;?]*[ -/]*[@-~]|[\x00-\x08\x0b-\x1f\x7f]/g;

/** followLog returns a function that draws the latest lines. */
export function followLog(signal, name, container) {
  const state = {};
  let lines = [];
  let count = 0;
  let since; // the time of the last line
  let pinned = true; // the view sticks to the end until the user scrolls up

  repeat(signal, 3000, state, async (run) => {
    const decoder = new TextDecoder();
    let partial = '';
    for await (const chunk of stream('Pods/Logs', { name, container, since, tail: MAX_LINES, follow: true }, run)) {
      const bytes = Uint8Array.from(atob(chunk.data ?? ''), (c) => c.charCodeAt(0));
      const texts = (partial + decoder.decode(bytes, { stream: true })).split('\n');
      partial = texts.pop().slice(0, MAX_LINE_LENGTH + 1);
      lines = lines.concat(texts.slice(-MAX_LINES).map((text) => h('div', { key: ++count }, printable(text)))).slice(-MAX_LINES);
      since = chunk.last ?? since;
      state.error = undefined;
      redraw();
    }
  });

  const onscroll = ({ target: box }) => { pinned = box.scrollHeight - box.scrollTop - box.clientHeight < 8; };
  const updated = (box) => { if (pinned) queueMicrotask(() => { box.scrollTop = box.scrollHeight; }); };
  return () => [
    state.error && failure(state.error),
    h('div.log', { role: 'log', 'aria-live': 'off', 'aria-label': `Log of ${name}`, tabindex: 0, onscroll, updated },
      lines.length ? lines : h('p.muted', 'No output yet.')),
  ];
}

function printable(text) {
  const cut = text.length > MAX_LINE_LENGTH ? `${text.slice(0, MAX_LINE_LENGTH)}…` : text;
  return cut.replace(TERMINAL_CODES, '') || ' ';
}
