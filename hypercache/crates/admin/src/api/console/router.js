// The URL of the page: `#/view?parameters`. A fragment is never sent to the node, so key names stay out of access logs.

/** @typedef {Object<string, string | number | null>} Parameters Null removes a parameter. */

/** The parameters that apply to every view, and that links between views keep. */
const SHARED = ['store', 'node', 'range', 'from', 'to', 'compare', 'baseline', 'finding'];

/** The anchors of the single-page console, which bookmarks may still use. */
const ANCHORS = new Map([
  ['diagnosis', 'incidents'],
  ['slow', 'clients'],
  ['all-stores', 'stores'],
  ['nodes', 'cluster'],
]);

/** @type {(() => void)[]} */
const listeners = [];

/** @returns {URLSearchParams} */
function parameters() {
  const start = location.hash.indexOf('?');
  return new URLSearchParams(start < 0 ? '' : location.hash.slice(start + 1));
}

/** @returns {string} The view in the URL, or the overview if there is no such view. */
export function currentView() {
  const name = /^#\/?([a-z-]*)/.exec(location.hash)?.[1] ?? '';
  const view = ANCHORS.get(name) ?? name;
  return document.querySelector(`nav [data-link="${view}"]`) ? view : 'overview';
}

/**
 * @param {string} name
 * @returns {?string}
 */
export function parameter(name) {
  return parameters().get(name);
}

/**
 * The URL of a view. A link to the current view keeps all parameters, and a link to another view keeps the shared ones.
 * @param {string} view
 * @param {Parameters} [changes]
 * @returns {string}
 */
export function link(view, changes = {}) {
  const query = new URLSearchParams([...parameters()].filter(([name]) => view === currentView() || SHARED.includes(name)));
  for (const [name, value] of Object.entries(changes)) {
    if (value === null) query.delete(name);
    else query.set(name, String(value));
  }
  const text = query.toString().replaceAll('%3A', ':');
  return `#/${view}${text && '?'}${text}`;
}

/**
 * Adds an entry to the browser's history, and shows it.
 * @param {Parameters} changes
 * @param {string} [view]
 */
export function navigate(changes, view = currentView()) {
  const target = link(view, changes);
  if (target === location.hash) return;
  history.pushState(null, '', target);
  notifyRoute();
}

/** @param {() => void} listener Called whenever the URL changes, and once at start-up. */
export function onRoute(listener) {
  listeners.push(listener);
}

export function notifyRoute() {
  for (const listener of listeners) listener();
}

/**
 * Ties a `<select>` to a parameter. Its first option is the default.
 * @param {HTMLSelectElement} select
 * @param {string} name
 */
export function bindSelect(select, name) {
  select.addEventListener('change', () => navigate({ [name]: select.selectedIndex === 0 ? null : select.value }));
  onRoute(() => {
    select.value = parameter(name) ?? '';
    if (select.selectedIndex < 0) select.selectedIndex = 0;
  });
}

window.addEventListener('hashchange', notifyRoute);
