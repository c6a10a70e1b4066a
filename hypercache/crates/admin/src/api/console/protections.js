// Lists the prefixes that are never evicted, and adds and removes them.

import { button, showForm } from './dialogs.js';
import { byId, make, showRows } from './elements.js';
import { ask, storePath } from './node.js';
import { notifyRoute } from './router.js';

/**
 * Changes a store's current prefixes, which may be newer than those on the page.
 * @param {string} store
 * @param {(prefixes: string[]) => string[]} change
 * @returns {Promise<string[]>} The prefixes before the change.
 */
async function changePrefixes(store, change) {
  const { no_evict_prefixes: before = [] } = await ask(storePath(store));
  await ask(storePath(store), { method: 'PATCH', body: { no_evict_prefixes: change(before) } });
  return before;
}

/**
 * @param {string} store
 * @param {string[]} prefixes
 * @returns {Promise<string[]>} The prefixes that were not protected before.
 */
export async function protect(store, prefixes) {
  const before = await changePrefixes(store, (current) => [...new Set([...current, ...prefixes])]);
  return prefixes.filter((prefix) => !before.includes(prefix));
}

/**
 * @param {string} store
 * @param {string[]} prefixes
 */
export async function unprotect(store, prefixes) {
  await changePrefixes(store, (current) => current.filter((prefix) => !prefixes.includes(prefix)));
}

/**
 * @param {string} store
 * @param {string} prefix
 */
async function confirmUndo(store, prefix) {
  const content = [make('p', { class: 'subject' }, prefix), make('p', {}, `The store ${store} can then evict keys with this prefix.`)];
  const submit = () => unprotect(store, [prefix]);
  if (await showForm({ title: 'Undo protection', content, action: 'Allow eviction', destructive: true, submit })) notifyRoute();
}

export async function readProtections() {
  const { stores } = await ask('/api/stores');
  const rows = stores.flatMap(({ name, no_evict_prefixes: prefixes = [] }) => prefixes.map((prefix) => [name, prefix]));
  byId('protections').hidden = rows.length === 0;
  showRows(byId('protection-rows'), rows, (row) => row.join(' '), ([store, prefix]) => [
    prefix,
    store,
    () => button('Undo…', () => confirmUndo(store, prefix), { class: 'small', 'aria-label': `Undo ${prefix} in ${store}` }),
  ]);
}

/** @param {?string} reason Why the node refused the request, or null if it did not. */
export function protectionsRefused(reason) {
  if (reason !== null) byId('protections').hidden = true;
}
