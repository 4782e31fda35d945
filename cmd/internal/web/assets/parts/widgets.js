// The small building blocks of all views.

import { h } from '../core/dom.js';
import { age, capital, date, percent, size } from '../core/format.js';
import { href } from '../core/route.js';

export const badge = ({ text, tone }) => h('span.badge', { class: tone }, text);

export const podLink = (name) => h('a', { href: href('pods', name) }, name);

export const nodeLink = (name) => name && h('a.quiet', { href: href('nodes', name) }, name);

export const when = (time) => time && h('time', { datetime: time, title: `${age(time)} ago` }, date(time));

export const ago = (time) => time && h('time', { datetime: time, title: date(time) }, `${age(time)} ago`);

/** heading is the top of a view. Its h1 takes the focus after navigation. */
export function heading({ title, parent, status, subtitle, actions }) {
  return h('header.heading',
    h('div',
      parent && h('a.parent', { href: href(parent) }, capital(parent)),
      h('div.title', h('h1', { tabindex: -1 }, title), status && badge(status)),
      subtitle && h('p.muted', subtitle)),
    actions);
}

export function card(title, aside, ...children) {
  return h('section.card', { key: title, 'aria-label': title }, h('header', h('h2', title), aside), children);
}

/** figures shows [label, value, note, tone] as large numbers. */
export function figures(...all) {
  return h('dl.figures', all.filter(Boolean).map(([label, value, note, tone]) =>
    h('div', { key: label, class: tone }, h('dt', label), h('dd', h('strong', value), note && h('small', note)))));
}

/** fields shows [label, value] pairs, without those that have no value. */
export function fields(...pairs) {
  return h('dl.fields', pairs.filter(([, value]) => value).map(([label, value]) => h('div', { key: label }, h('dt', label), h('dd', value))));
}

export function meter(used, capacity, text) {
  return h('span.meter', h('span', text), h('i', { style: { '--fill': percent(Math.min(used, capacity), capacity) } }));
}

/** table shows rows. A column is [title, cell(row), classes]: num aligns right, and extra hides it in narrow windows. */
export function table(label, columns, rows, keyOf) {
  return h('div.scroll', h('table', { 'aria-label': label },
    h('thead', h('tr', columns.map(([title, , kind]) => h('th', { scope: 'col', class: kind }, title)))),
    h('tbody', rows.map((row) => h('tr', { key: keyOf(row) }, columns.map(([, cell, kind]) => h('td', { class: kind }, cell(row))))))));
}

/** usageColumns are the columns for what a row uses. usageOf(row) gives nothing if that is unknown. */
export const usageColumns = (usageOf, suffix = '') => [['CPU', (used) => `${used.cpuMilli}m`], ['Memory', (used) => size(used.memoryBytes)]]
  .map(([title, format]) => [title + suffix, (row) => [usageOf(row)].map((used) => (used ? format(used) : '–')), 'num extra']);

export function empty(title, hint, command) {
  return h('div.empty', h('strong', title), hint && h('p', hint), command && h('code', command));
}

export const loading = (text = 'Loading…') => h('div.empty.loading', { role: 'status' }, text);

export function notice(tone, title, ...children) {
  return h('div.notice', { class: tone, role: tone === 'bad' ? 'alert' : 'status' }, h('strong', title), children);
}

export function refusals(all = []) {
  const who = (r) => [r.node, r.container, r.process && `${r.process} (pid ${r.pid})`].filter(Boolean).join(', ');
  return all.length > 0 && h('ul', all.map((r) => h('li', who(r) && `${who(r)}: `, r.reason, r.cure && h('p.muted', r.cure))));
}

export const warnings = (all = []) => all.length > 0 && notice('warn', 'Warnings', h('ul', all.map((text) => h('li', text))));

export function failure(error) {
  if (error.code === 'unimplemented') return empty('This agent is too old for that', 'Upgrade drover on this node, and restart its agent.');
  return notice('bad', capital(error.message), refusals(error.refusals), error.cure && h('p', error.cure));
}

/** loaded shows the data of a poll with show(data), or else why there is none. */
export function loaded({ data, error }, show) {
  if (data && error?.code !== 'not_found') return show(data);
  if (error?.code === 'offline' || error?.code === 'unavailable') return empty('No data', `${capital(error.message)}.`);
  return error ? failure(error) : loading();
}
