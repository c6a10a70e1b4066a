// The selected key: its type, TTL, value and history, or why it is missing.

import { preview, unescaped } from './binary.js';
import { collectionEditor } from './collection-editor.js';
import { COLLECTIONS } from './collections.js';
import { explain, run, tryEach } from './commands.js';
import { button } from './dialogs.js';
import { byId, make, say, showRows } from './elements.js';
import { jsonEditor } from './json-editor.js';
import { changeTtl, deleteKey, renameKey } from './key-actions.js';
import { updateTree } from './key-tree.js';
import { KEY_TYPES, typeName } from './key-types.js';
import { Refusal, nodeTime } from './node.js';
import { navigate } from './router.js';
import { eventCells, sentences } from './story.js';
import { stringEditor } from './string-editor.js';
import { NOTHING, bytes, duration, exactly } from './words.js';

/**
 * @typedef {object} OpenKey
 * @property {string} store
 * @property {import('./binary.js').Data} key
 * @property {string} type
 * @property {number} ttlMillis Negative without a TTL.
 * @property {?number} length
 * @property {string} size The length with its unit; empty if it is unknown.
 * @property {Object<string, any>} state The editor's position, which survives a reload.
 * @property {(message?: string) => Promise<void>} reload
 */

/** Counts the loads, so that a slow one cannot replace a later one. */
let latest = 0;

/**
 * @param {string} store
 * @param {?string} name The escaped name; null shows no key.
 */
export function showKey(store, name) {
  latest += 1;
  byId('story').hidden = name === null;
  byId('key-none').hidden = name !== null;
  for (const id of ['key-facts', 'story-actions', 'key-value', 'story-words', 'story-events']) byId(id).replaceChildren();
  if (name === null) return;
  say(byId('story-title'), preview(unescaped(name), 1000) || '(empty name)');
  byId('story-past').hidden = true;
  // On a narrow screen the panel is above the tree.
  if (byId('story').getBoundingClientRect().top < 0) window.scrollTo(0, 0);
  load(store, name, {});
}

/**
 * @param {string} store
 * @param {string} name
 * @param {Object<string, any>} state
 * @param {string} [message]
 */
async function load(store, name, state, message = '') {
  const number = ++latest;
  const key = unescaped(name);
  say(byId('key-status'), 'Loading…');
  try {
    // WHY comes first, because reading the value counts as an access.
    const [why, { result: type, error }, ttl] = await tryEach(store, [['WHY', key], ['TYPE', key], ['PTTL', key]]);
    if (error) throw new Refusal(403, error.detail, error.code);
    const { length: command, unit } = KEY_TYPES[type] ?? {};
    const length = command ? (await tryEach(store, [[command, key]]))[0].result ?? null : null;
    if (number !== latest) return;
    const size = length === null ? '' : `${exactly(length)} ${unit[length === 1 ? 0 : 1]}`;
    if (state.type !== type) state = { type };
    const reload = async (text) => number === latest && load(store, name, state, text);
    const open = { store, key, type, ttlMillis: ttl.result ?? -1, length, size, state, reload };
    showHistory(why, type);
    showHeading(open, name, why.result);
    updateTree(store, name, type !== 'none');
    const value = type === 'none' ? '' : await editor(open);
    if (number !== latest) return;
    byId('key-value').replaceChildren(value);
  } catch (error) {
    if (number !== latest) return;
    byId('key-value').replaceChildren(make('p', { class: 'problem', role: 'alert' }, explain(error)));
  }
  say(byId('key-status'), message);
}

/**
 * @param {OpenKey} open
 * @param {string} name
 * @param {?{size_bytes: ?number}} [life]
 */
function showHeading(open, name, life) {
  const reload = button('Reload', () => open.reload());
  if (open.type === 'none') {
    byId('key-facts').replaceChildren(make('span', { class: 'badge' }, 'missing'));
    byId('story-actions').replaceChildren(reload);
    return;
  }
  const facts = [open.size, life?.size_bytes && `${bytes(life.size_bytes)} in memory`, open.ttlMillis < 0 ? 'no TTL' : `TTL ${duration(open.ttlMillis / 1000)}`];
  byId('key-facts').replaceChildren(make('span', { class: 'badge accent' }, typeName(open.type)), ` ${facts.filter(Boolean).join(' · ')}`);
  const rename = async () => {
    const renamed = await renameKey(open);
    if (renamed === null) return;
    updateTree(open.store, name, false);
    navigate({ key: renamed });
  };
  byId('story-actions').replaceChildren(
    reload,
    button('Change TTL', async () => (await changeTtl(open)) && open.reload('TTL changed.')),
    button('Rename', rename),
    button('Delete key', async () => (await deleteKey(open)) && open.reload('Deleted.'), { class: 'caution' }),
  );
}

/**
 * @param {{result?: any, error?: {detail: string}}} why
 * @param {string} type
 */
function showHistory({ result: life, error }, type) {
  const all = life ? sentences(life, nodeTime()) : [`${type === 'none' ? 'The key does not exist. ' : ''}Its history is not available: ${error.detail}`];
  byId('story-words').replaceChildren(...all.map((sentence) => make('p', {}, sentence)));
  const events = life?.events ?? [];
  byId('story-past').hidden = events.length === 0;
  showRows(byId('story-events'), [...events.entries()], ([at]) => at, ([, event]) => eventCells(event, nodeTime()));
}

/**
 * @param {OpenKey} open
 * @returns {Promise<HTMLElement>}
 */
async function editor(open) {
  const { store, key, type } = open;
  if (type === 'string') return stringEditor(open);
  if (type === 'ReJSON-RL') return jsonEditor(open);
  if (type === 'stream') return make('div', {}, await collectionEditor(open), await consumerGroups(open));
  if (type in COLLECTIONS) return collectionEditor(open);
  const { info } = KEY_TYPES[type] ?? {};
  const facts = info ? Object.entries(await run(store, [info, key])) : [];
  const list = make('dl', {}, ...facts.flatMap(([label, value]) => [make('dt', {}, label), make('dd', {}, String(value ?? NOTHING))]));
  return make('div', {}, list, make('p', { class: 'hint' }, 'Use the command line to query or change this type.'));
}

/**
 * @param {OpenKey} open
 * @returns {Promise<HTMLElement | string>}
 */
async function consumerGroups({ store, key }) {
  const [{ result: groups = [] }] = await tryEach(store, [['XINFO', 'GROUPS', key]]);
  if (groups.length === 0) return '';
  const columns = { name: 'Consumer group', consumers: 'Consumers', pending: 'Pending', lag: 'Lag', 'last-delivered-id': 'Last delivered' };
  const cell = (group, name) => make('td', {}, name === 'name' ? preview(group.name) : String(group[name] ?? NOTHING));
  const rows = groups.slice(0, 100).map((group) => make('tr', {}, ...Object.keys(columns).map((name) => cell(group, name))));
  const head = make('tr', {}, ...Object.values(columns).map((title) => make('th', { scope: 'col' }, title)));
  return make('div', { class: 'scroll groups', tabindex: 0, role: 'group', 'aria-label': 'Consumer groups' }, make('table', {}, make('thead', {}, head), make('tbody', {}, ...rows)));
}
