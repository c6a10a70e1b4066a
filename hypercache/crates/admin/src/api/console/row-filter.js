// The text that filters the lists of the current view. It is a parameter of the URL.

import { byId } from './elements.js';
import { link, onRoute, parameter } from './router.js';
import { isInView } from './views.js';

/** @returns {string} */
export function filterText() {
  return parameter('filter') ?? '';
}

/**
 * @param {(?string)[]} texts
 * @returns {boolean} Whether they contain every word of the filter, ignoring case.
 */
export function matchesFilter(texts) {
  const all = texts.join(' ').toLowerCase();
  return filterText().toLowerCase().split(/\s+/).every((word) => all.includes(word));
}

/**
 * Ties a search field to the filter. Typing adds no entries to the browser's history.
 * @param {string} id
 * @param {() => void} show Shows the lists again.
 */
export function bindFilter(id, show) {
  const box = byId(id);
  box.addEventListener('input', () => {
    history.replaceState(null, '', link(box.closest('[data-view]').dataset.view, { filter: box.value || null }));
    show();
  });
  onRoute(() => {
    if (!isInView(id)) return;
    box.value = filterText();
    show();
  });
}

/**
 * Scrolls to a list when a link has set its filter.
 * @param {string} id The list's search field.
 */
export function revealWhenLinked(id) {
  window.addEventListener('hashchange', () => isInView(id) && filterText() !== '' && byId(id).closest('section').scrollIntoView());
}
