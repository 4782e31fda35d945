// Describes elements, and updates the page in place, so that focus, selection and scroll positions survive.
// Strings only ever become text nodes and attribute values.

const SVG = 'http://www.w3.org/2000/svg';
const drawn = new WeakMap(); // the description that each element was last updated to

/**
 * h describes an element, such as h('a.button', {href}, 'Open'). The properties are optional. These are special:
 * key identifies it among its siblings, style is an object, on... are handlers, and updated(element) runs after each update.
 */
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split('.');
  const { key, updated, ...props } = children[0]?.constructor === Object ? children.shift() : {};
  if (classes.length || props.class) props.class = [...classes, props.class].filter(Boolean).join(' ');
  return new Description(tag, key ?? selector, props, flatten(children), updated);
}

class Description {
  constructor(tag, key, props, children, updated) {
    Object.assign(this, { tag, key, props, children, updated });
  }
}

function flatten(children) {
  return children.flat(Infinity).filter((child) => child || child === 0);
}

/** update makes the children of parent match the descriptions. */
export function update(parent, children) {
  const focused = document.activeElement;
  updateChildren(parent, flatten([children]));
  if (document.activeElement === document.body && focused !== document.body) { // it was moved or removed
    (focused.isConnected ? focused : parent.querySelector('dialog[open], h1'))?.focus({ preventScroll: true });
  }
}

function updateChildren(parent, children) {
  const unused = Map.groupBy(parent.childNodes, (node) => drawn.get(node)?.key);
  const nodes = children.map((child) => unused.get(child.key)?.shift() ?? create(parent, child));
  for (const stale of unused.values()) stale.forEach((node) => node.remove());
  let next = parent.firstChild;
  nodes.forEach((node, i) => {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
    if (children[i] instanceof Description) updateElement(node, children[i]);
    else if (node.data !== String(children[i])) node.data = children[i];
  });
}

function create(parent, child) {
  if (!(child instanceof Description)) return document.createTextNode('');
  const svg = child.tag === 'svg' || parent.namespaceURI === SVG;
  return svg ? document.createElementNS(SVG, child.tag) : document.createElement(child.tag);
}

function updateElement(element, description) {
  const before = drawn.get(element);
  if (before === description) return;
  drawn.set(element, description);
  updateChildren(element, description.children); // first, because a select needs its options for its value
  for (const name in { ...before?.props, ...description.props }) {
    setProperty(element, name, description.props[name], before?.props[name]);
  }
  description.updated?.(element);
}

function setProperty(element, name, value, before) {
  if (name === 'value') {
    if (element.value !== value) element.value = value;
  } else if (name === 'style') { // the content security policy forbids the style attribute, but not its object
    for (const key in { ...before, ...value }) {
      if (value?.[key] !== before?.[key]) element.style.setProperty(key, value?.[key] ?? '');
    }
  } else if (name.startsWith('on')) {
    element[name] = value;
  } else if (value !== before) {
    if (value === undefined || value === false) element.removeAttribute(name);
    else element.setAttribute(name, value);
  }
}
