// What surrounds every view: navigation, the theme button, and the state of the connection.

import { h } from '../core/dom.js';
import { capital } from '../core/format.js';
import { redraw } from '../core/live.js';
import { href } from '../core/route.js';
import { notice } from './widgets.js';

const SECTIONS = ['workloads', 'overview', 'pods', 'services', 'volumes', 'nodes', 'topology', 'moves', 'events'];
const NEXT_THEME = { system: 'dark', dark: 'light', light: 'system' };
const THEME_ICONS = {
  system: 'M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2v12M8 5h5M8 8h6M8 11h5',
  dark: 'M13.5 9.5A6 6 0 1 1 6.5 2.5a5 5 0 0 0 7 7z',
  light: 'M8 5a3 3 0 1 0 0 6 3 3 0 0 0 0-6M8 1v1M8 14v1M1 8h1M14 8h1M3 3l1 1M12 12l1 1M3 13l1-1M12 4l1-1',
};

export function shell(route, status, content) {
  const skip = (e) => { e.preventDefault(); document.querySelector('h1').focus(); };
  const moving = status.data?.migrations?.length;
  return [
    h('a.skip', { href: location.hash || '#/', onclick: skip }, 'Skip to content'),
    h('header.bar',
      brand(),
      h('nav', { 'aria-label': 'Sections' }, SECTIONS.map((section) =>
        h('a', { href: href(section), 'aria-current': section === route.section && 'page' },
          capital(section), section === 'moves' && moving > 0 && h('span.count', { title: `${moving} running` }, moving)))),
      h('span.agent', h('i.dot', { class: status.error ? 'bad' : status.data ? 'good' : 'idle' }),
        status.error ? 'Disconnected' : status.data ? `Connected to ${status.data.node}` : 'Connecting…'),
      themeButton()),
    h('main', { class: status.error && 'stale' }, drill(status), trouble(status), h('div.view', { key: `${route.section}/${route.name}` }, content)),
  ];
}

const brand = () => h('span.brand', h('img', { src: 'icon.svg', alt: '', width: 26, height: 26 }), 'drover');

function themeButton() {
  const { dataset } = document.documentElement;
  const theme = dataset.theme in NEXT_THEME ? dataset.theme : 'system';
  const label = `Theme: ${theme}. Switch to ${NEXT_THEME[theme]}`;
  const onclick = () => { localStorage.setItem('theme', dataset.theme = NEXT_THEME[theme]); redraw(); };
  return h('button.theme', { onclick, title: label, 'aria-label': label }, h('svg', { viewBox: '0 0 16 16', 'aria-hidden': 'true' }, h('path', { d: THEME_ICONS[theme] })));
}

function drill({ data }) {
  if (!data?.drill) return undefined;
  const { name, pod, origin } = data.drill;
  return notice('warn', `The drill ${name} is running`,
    h('p', `It was started on ${origin}, and injects faults to test the pod ${pod}. To end it, run `, h('code', 'drover drill halt'), ' on any node.'));
}

function trouble({ data, error }) {
  if (error) {
    return notice('bad', capital(error.message),
      h('p', `${capital(error.cure ?? 'check it with systemctl status drover-agent')}. This page keeps trying, and shows the last data that it got.`));
  }
  return data?.problems && notice('warn', 'The mesh needs attention', h('ul', data.problems.map((problem) => h('li', problem))));
}

/** signIn is the page of a browser without a session. */
export function signIn(error) {
  return h('main.signin', h('div.card',
    brand(),
    h('h1', { tabindex: -1 }, error ? capital(error.message) : 'You need a new link'),
    h('p', 'Press Enter in the terminal where ', h('code', 'drover ui'), ' runs, and open the link that it prints. Each link works once.')));
}
