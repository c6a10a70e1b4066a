// Shows the elements of the current view. An element lists its views in `data-view`.

import { byId, say } from './elements.js';
import { currentView, link, onRoute } from './router.js';

/** @type {?string} */
let shown = null;

/**
 * @param {string} id
 * @returns {boolean} Whether the element belongs to the current view.
 */
export function isInView(id) {
  return byId(id).closest('[data-view]').dataset.view.split(' ').includes(currentView());
}

/** Sets the tab's title from the view and the node. */
export function showTitle() {
  document.title = `${byId('view-title').textContent} – ${byId('node').textContent} – HyperCache`;
}

onRoute(() => {
  const view = currentView();
  for (const element of document.querySelectorAll('[data-view]')) {
    element.classList.toggle('other-view', !element.dataset.view.split(' ').includes(view));
  }
  for (const anchor of document.querySelectorAll('[data-link]')) anchor.href = link(anchor.dataset.link);
  for (const anchor of document.querySelectorAll('nav a')) {
    anchor.ariaCurrent = anchor.dataset.link === view ? 'page' : null;
    if (!anchor.ariaCurrent) continue;
    say(byId('view-title'), anchor.firstChild.textContent);
    // On a phone, the navigation is one row that scrolls.
    anchor.parentElement.scrollLeft = anchor.offsetLeft - (window.innerWidth - anchor.offsetWidth) / 2;
  }
  showTitle();
  if (shown !== null && shown !== view) window.scrollTo(0, 0);
  shown = view;
});

// The fragment holds the view, so the link must not change it.
byId('skip').addEventListener('click', (event) => {
  event.preventDefault();
  byId('main').focus();
});
