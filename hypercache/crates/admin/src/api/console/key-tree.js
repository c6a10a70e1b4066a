// Scans a store and shows its keys as a tree of prefixes. Only the open branches have elements.

import { clipped, escaped, unescaped } from './binary.js';
import { explain, run, tryEach } from './commands.js';
import { button } from './dialogs.js';
import { byId, make, say } from './elements.js';
import { literalGlob } from './globs.js';
import { typeName } from './key-types.js';
import { link, parameter } from './router.js';
import { exactly } from './words.js';

/** How many keys one step of the scan adds, and how many the page holds at most. */
const KEYS = { step: 10_000, max: 200_000 };
const SCAN_COUNT = 2000;
/** How many entries of a branch are shown at a time. */
const BRANCH_ROWS = 100;
const SEPARATOR = ':';
const collator = new Intl.Collator('en', { numeric: true });

/**
 * @typedef {object} Scan
 * @property {string} store
 * @property {string} match
 * @property {?string} type
 * @property {?string} cursor Null when the scan is complete.
 * @property {boolean} running
 * @property {?number} total The number of keys in the store.
 * @property {Set<string>} names Escaped names.
 * @property {Map<string, number>} open The open branches by prefix, and how many entries each shows.
 * @property {string} problem
 */

/** @type {?Scan} */
let scan = null;

/**
 * @param {string} store
 * @param {string} match
 * @param {?string} type
 */
export function startScan(store, match, type) {
  stopScan();
  scan = { store, match, type, cursor: '0', running: false, total: null, names: new Set(), open: new Map([['', BRANCH_ROWS]]), problem: '' };
  byId('key-tree').replaceChildren();
  proceed(scan);
}

export function stopScan() {
  if (scan) scan.running = false;
}

/**
 * Adds or removes a key whose state the page has just read.
 * @param {string} store
 * @param {string} name
 * @param {boolean} exists
 */
export function updateTree(store, name, exists) {
  if (scan?.store !== store || scan.names.has(name) === exists) return;
  if (exists && (scan.match !== '*' || scan.type !== null)) return;
  if (exists) scan.names.add(name);
  else scan.names.delete(name);
  if (exists) openPath(scan, name);
  if (!exists && scan.total > 0) scan.total -= 1;
  showTree(scan);
}

/** Highlights the key in the URL. */
export function markSelected() {
  const selected = parameter('key');
  for (const anchor of byId('key-tree').querySelectorAll('a[data-key]')) anchor.ariaCurrent = anchor.dataset.key === selected ? 'true' : null;
}

/**
 * @param {Scan} current
 * @param {string} name
 */
function openPath({ open }, name) {
  let prefix = '';
  for (const part of name.split(SEPARATOR).slice(0, -1).slice(0, 20)) {
    prefix += part + SEPARATOR;
    if (!open.has(prefix)) open.set(prefix, BRANCH_ROWS);
  }
}

/** @param {Scan} current */
async function proceed(current) {
  const { store, match, type, names } = current;
  const wanted = names.size + KEYS.step;
  Object.assign(current, { running: true, problem: '' });
  showStatus(current);
  try {
    current.total = (await tryEach(store, [['DBSIZE']]))[0].result ?? null;
    let shown = { at: performance.now(), size: names.size };
    while (current.running && current.cursor !== null && names.size < wanted) {
      const options = ['MATCH', unescaped(match), 'COUNT', SCAN_COUNT, ...(type ? ['TYPE', type] : [])];
      const [cursor, keys] = await run(store, ['SCAN', current.cursor, ...options], 32 << 20);
      for (const key of keys) names.add(escaped(key));
      current.cursor = cursor === '0' ? null : cursor;
      if (current === scan && names.size > shown.size && performance.now() > shown.at + 1000) {
        showTree(current);
        shown = { at: performance.now(), size: names.size };
      }
    }
  } catch (error) {
    current.problem = explain(error);
  }
  current.running = false;
  if (current !== scan) return;
  openPath(current, parameter('key') ?? '');
  showTree(current);
}

/** @param {Scan} current */
function showStatus({ names, total, cursor, running, problem }) {
  const found = `${exactly(names.size)} ${names.size === 1 ? 'key' : 'keys'}`;
  const partial = `${found} so far${total === null ? '' : `; the store has ${exactly(total)}`}.`;
  const isFull = names.size >= KEYS.max;
  const status = cursor === null ? `${found}.` : running ? `Scanning: ${partial}` : `${partial}${isFull ? ' Use a pattern to see others.' : ''}`;
  say(byId('keys-told'), problem || status);
  byId('keys-told').classList.toggle('problem', problem !== '');
  byId('keys-stop').hidden = !running;
  byId('keys-more').hidden = running || cursor === null || isFull;
}

/** @param {Scan} current */
function showTree(current) {
  showStatus(current);
  fillBranch(byId('key-tree'), current, '', [...current.names]);
}

/**
 * Groups names by their next part. A group of one key is shown as that key.
 * @param {string} prefix
 * @param {string[]} names
 * @returns {{name: string, members?: string[]}[]} The branches, largest first, and then the keys.
 */
function entriesOf(prefix, names) {
  const groups = new Map();
  const keys = [];
  for (const name of names) {
    const end = name.indexOf(SEPARATOR, prefix.length);
    const branch = name.slice(0, end + 1);
    if (end < 0) keys.push(name);
    else if (groups.has(branch)) groups.get(branch).push(name);
    else groups.set(branch, [name]);
  }
  const branches = [];
  for (const [name, members] of groups) {
    if (members.length > 1) branches.push({ name, members });
    else keys.push(members[0]);
  }
  // Natural order is too slow for very many names.
  const compare = names.length > 2 * KEYS.step ? (one, other) => (one < other ? -1 : 1) : collator.compare;
  branches.sort((one, other) => other.members.length - one.members.length || compare(one.name, other.name));
  return [...branches, ...keys.sort(compare).map((name) => ({ name }))];
}

/**
 * @param {HTMLElement} list
 * @param {Scan} current
 * @param {string} prefix
 * @param {string[]} names
 */
function fillBranch(list, current, prefix, names) {
  const entries = entriesOf(prefix, names);
  // A branch that is the only entry has nothing to hide.
  if (entries.length === 1 && entries[0].members && prefix.length < 200) openPath(current, entries[0].name);
  let shown = 0;
  const more = make('li', {}, button('', () => extend(shown + BRANCH_ROWS), { class: 'small' }));
  const extend = (count) => {
    const items = entries.slice(shown, count).map(({ name, members }) => (members ? branchItem(current, prefix, name, members) : keyItem(prefix, name)));
    shown += items.length;
    current.open.set(prefix, Math.max(shown, BRANCH_ROWS));
    list.append(...items, more);
    say(more.firstChild, `Show more (${exactly(entries.length - shown)} left)`);
    more.hidden = shown === entries.length;
    showTypes(current.store, items.map((item) => item.firstChild).filter((child) => 'key' in child.dataset));
    markSelected();
  };
  list.replaceChildren();
  extend(Math.min(current.open.get(prefix) ?? BRANCH_ROWS, 10 * BRANCH_ROWS));
}

/**
 * @param {Scan} current
 * @param {string} parent
 * @param {string} prefix
 * @param {string[]} names
 * @returns {HTMLElement}
 */
function branchItem(current, parent, prefix, names) {
  const list = make('ul');
  const setOpen = (isOpen) => {
    toggle.ariaExpanded = String(isOpen);
    if (isOpen) return fillBranch(list, current, prefix, names);
    current.open.delete(prefix);
    return list.replaceChildren();
  };
  const toggle = button(clipped(prefix.slice(parent.length), 120), () => setOpen(toggle.ariaExpanded !== 'true'), { class: 'branch' });
  const only = link('keys', { match: `${literalGlob(prefix)}*`, key: null });
  const count = make('a', { href: only, class: 'count', title: 'Show only this prefix' }, `${exactly(names.length)}${current.cursor === null ? '' : '+'}`);
  setOpen(current.open.has(prefix));
  return make('li', {}, make('div', {}, toggle, count), list);
}

/**
 * @param {string} parent
 * @param {string} name
 * @returns {HTMLElement}
 */
function keyItem(parent, name) {
  const label = clipped(name.slice(parent.length) || name || '(empty name)', 120);
  return make('li', {}, make('a', { href: link('keys', { key: name }), 'data-key': name }, make('span', {}, label), make('small')));
}

/**
 * @param {string} store
 * @param {HTMLElement[]} anchors
 */
async function showTypes(store, anchors) {
  // The types are a decoration; selecting a key reports any error.
  const replies = await tryEach(store, anchors.map((anchor) => ['TYPE', unescaped(anchor.dataset.key)])).catch(() => []);
  replies.forEach(({ result }, at) => say(anchors[at].lastChild, result === 'none' ? 'missing' : typeName(result ?? '')));
}

byId('keys-more').addEventListener('click', () => proceed(scan));
byId('keys-stop').addEventListener('click', stopScan);
