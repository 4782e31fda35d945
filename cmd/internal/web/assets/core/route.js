// Reads and writes the address of a view, such as #/pods/redis?container=app.

import { redraw } from './live.js';

export function currentRoute() {
  const [path, search = ''] = location.hash.replace(/^#\/?/, '').split(/\?(.*)/);
  const [section, name] = path.split('/');
  return { section: section || 'workloads', name: name && decode(name), query: Object.fromEntries(new URLSearchParams(search)) };
}

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // a stray % in a typed address
  }
}

/** href returns the address of a view. Empty query values are left out. */
export function href(section, name, query = {}) {
  const search = String(new URLSearchParams(Object.entries(query).filter(([, value]) => value)));
  return `#/${section}${name ? `/${encodeURIComponent(name)}` : ''}${search && `?${search}`}`;
}

/** setQuery changes one filter of the open view, and the address with it. */
export function setQuery(route, name, value) {
  route.query[name] = value;
  history.replaceState(null, '', href(route.section, route.name, route.query));
  redraw();
}
