// Form controls, and lists that they filter. A filter's value lives in the address, so that it can be linked to.

import { h } from '../core/dom.js';
import { byName, number } from '../core/format.js';
import { redraw } from '../core/live.js';
import { setQuery } from '../core/route.js';

const PAGE_ROWS = 100;
const MAX_INPUT = 253; // the longest name

/** options turns values, or [value, text] pairs, into the options of a select. */
export function options(all) {
  return all.map((o) => (Array.isArray(o) ? o : [o, o])).map(([value, text]) => h('option', { key: `=${value}`, value }, text));
}

export function searchFilter(route, name, label, changed) {
  const oninput = (e) => { setQuery(route, name, e.target.value); changed?.(); };
  return h('input', { key: name, type: 'search', name, placeholder: label, 'aria-label': label, maxlength: MAX_INPUT, value: route.query[name] ?? '', oninput });
}

export function selectFilter(route, name, label, choices, changed) {
  const value = route.query[name] ?? '';
  const listed = !value || choices.some((choice) => [choice].flat()[0] === value);
  const onchange = (e) => { setQuery(route, name, e.target.value); changed?.(); };
  return h('select', { key: name, name, 'aria-label': label, value, onchange }, options([['', label], ...choices, ...(listed ? [] : [value])]));
}

export const namespaceFilter = (route, all) => selectFilter(route, 'namespace', 'All namespaces', [...new Set(all.map((o) => o.namespace ?? 'default'))].sort(byName));

export const filters = (...controls) => h('div.filters', { role: 'search' }, controls);

/** matches reports whether each word of a search occurs in one of the texts. */
export function matches(search = '', ...texts) {
  const all = texts.join(' ').toLowerCase();
  return search.toLowerCase().split(/\s+/).every((word) => all.includes(word));
}

/** pager returns a function that shows the first rows of a long list with show(rows), and a button for more. */
export function pager() {
  let limit = PAGE_ROWS;
  const onclick = () => { limit += 5 * PAGE_ROWS; redraw(); };
  return (rows, show) => [
    show(rows.slice(0, limit)),
    rows.length > limit && h('footer.more', `${number(limit)} of ${number(rows.length)}`, h('button', { onclick }, 'Show more')),
  ];
}
