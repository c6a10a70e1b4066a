// The selected store. It is a parameter of the URL.

import { byId, make, say } from './elements.js';
import { navigate, notifyRoute, onRoute, parameter } from './router.js';

/** The stores that the user may see. Empty if the user may not list them. */
let names = [];

/** Its name. */
export function chosenStore() {
  return parameter('store') ?? (names.length === 0 || names.includes('default') ? 'default' : names[0]);
}

/** Looks into this store from here on. */
export function choose(store) {
  navigate({ store, key: null });
}

/** Offers these stores in the menu. Without any, the user types a name instead. */
export function offerStores(stores) {
  if (stores.join() === names.join()) return;
  const before = chosenStore();
  names = stores;
  if (chosenStore() === before) show();
  else notifyRoute();
}

function show() {
  const chosen = chosenStore();
  byId('store').replaceChildren(...[...new Set([...names, chosen])].map((name) => make('option', { value: name }, name)));
  byId('store').value = byId('store-name').value = chosen;
  byId('store').hidden = names.length === 0;
  byId('store-name').hidden = names.length > 0;
  for (const place of document.querySelectorAll('.chosen-store')) say(place, chosen);
}

for (const id of ['store', 'store-name']) byId(id).addEventListener('change', () => choose(byId(id).value || 'default'));
onRoute(show);
