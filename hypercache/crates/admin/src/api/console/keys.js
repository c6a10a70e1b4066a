// The key browser: ties the search form, the tree and the selected key to the URL.

import { escaped } from './binary.js';
import { chosenStore } from './choice.js';
import { byId, make } from './elements.js';
import { createKey } from './key-actions.js';
import { showKey } from './key-panel.js';
import { markSelected, startScan, stopScan } from './key-tree.js';
import { KEY_TYPES } from './key-types.js';
import { openRepair } from './repair.js';
import { bindSelect, currentView, link, navigate, onRoute, parameter } from './router.js';

/** What the tree and the panel show. */
const shown = { search: null, key: null };

/** The glob for what the user typed. Text without wildcards is a prefix. */
function glob(typed) {
  return /[*?[]/.test(typed) ? typed : `${typed.replace(/\\(?!x[0-9a-f]{2})/gi, '\\\\')}*`;
}

function show() {
  if (currentView() !== 'keys') {
    stopScan();
    Object.assign(shown, { search: null, key: null });
    return;
  }
  const [store, match, type, key] = [chosenStore(), parameter('match') ?? '', parameter('type'), parameter('key')];
  const wanted = { search: JSON.stringify([store, match, type, parameter('node')]), key: JSON.stringify([store, key]) };
  if (wanted.search !== shown.search) {
    byId('key').value = match;
    startScan(store, glob(match), type);
  }
  if (wanted.key !== shown.key) showKey(store, key);
  Object.assign(shown, wanted);
  markSelected();
}

/** Scans and reads again, for example for another user. */
export function reloadKeys() {
  Object.assign(shown, { search: null, key: null });
  show();
}

/** The URL of a key, a text or `{"base64": …}`. */
export function keyLink(store, key) {
  return link('keys', { store, key: escaped(key) });
}

/** Lets people ask. */
export function startKeys() {
  byId('key-type').append(...Object.entries(KEY_TYPES).map(([value, { name }]) => make('option', { value }, name)));
  bindSelect(byId('key-type'), 'type');
  byId('key-form').addEventListener('submit', (event) => {
    event.preventDefault();
    shown.search = null;
    navigate({ match: byId('key').value || null });
    show();
  });
  byId('key-inspect').addEventListener('click', () => {
    shown.key = null;
    navigate({ key: byId('key').value });
    show();
  });
  byId('key-new').addEventListener('click', async () => {
    const key = await createKey(chosenStore());
    if (key === null) return;
    shown.key = null;
    navigate({ key });
    show();
  });
  byId('key-bulk').addEventListener('click', async () => {
    if (await openRepair(chosenStore(), glob(byId('key').value))) reloadKeys();
  });
  onRoute(show);
}
