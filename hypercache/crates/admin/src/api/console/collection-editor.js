// Shows a hash, list, set, sorted set or stream a page at a time, and edits its elements.

import { byteLength, preview, unescaped } from './binary.js';
import { COLLECTIONS } from './collections.js';
import { CHANGED, explain, isTooLarge, run, runEach, runIf } from './commands.js';
import { button, field, input, showForm } from './dialogs.js';
import { control, elementForm } from './element-form.js';
import { make, say } from './elements.js';
import { EDIT_BYTES_MAX } from './value-field.js';
import { exactly } from './words.js';

/** @typedef {import('./key-panel.js').OpenKey} OpenKey */
/** @typedef {import('./collections.js').Row} Row */

const PAGE_ROWS = 100;
/** How many elements one request examines, and how many requests one page takes, when few elements match the pattern. */
const SEARCH = { count: 4000, requests: 300 };

/**
 * Reads a page. Uses smaller requests if the elements are large, and more requests if few match.
 * @param {OpenKey} open
 * @param {any} cursor
 * @returns {Promise<{rows: Row[], next: any}>}
 */
async function readPage({ store, key, type, state }, cursor) {
  let [count, largest] = [PAGE_ROWS, SEARCH.count];
  for (let request = 1; ; request += 1) {
    try {
      const page = await COLLECTIONS[type].read({ store, key, cursor, count, filter: unescaped(state.filter) });
      if (page.rows.length > 0 || page.next === null || request >= SEARCH.requests) return page;
      [cursor, count] = [page.next, largest];
    } catch (error) {
      if (count === 1 || !isTooLarge(error)) throw error;
      largest = count = Math.ceil(count / 10);
    }
  }
}

/**
 * @param {OpenKey} open
 * @param {import('./collections.js').Change} change
 * @returns {Promise<unknown>}
 */
function apply({ store, key }, change) {
  return change.conditions?.length > 0 ? runIf(store, key, change) : runEach(store, change.commands);
}

/** @param {OpenKey} open */
async function add(open) {
  const { store, key, type } = open;
  const { item, inputs, add: command } = COLLECTIONS[type];
  const form = elementForm(type, inputs);
  const submit = async () => {
    // Otherwise a key that has expired would come back without its TTL.
    if ((await run(store, ['TYPE', key])) !== type) throw new Error(CHANGED);
    if (!(await run(store, command(key, form.values(), false)))) throw new Error(`This ${item} already exists. Nothing was saved.`);
  };
  if (await showForm({ title: `Add ${item}`, content: [form.element], action: 'Add', submit })) await open.reload('Added.');
}

/**
 * @param {OpenKey} open
 * @param {Row} row
 */
async function edit(open, row) {
  const { item, edit: editing } = COLLECTIONS[open.type];
  const box = control(editing, row.value);
  const submit = async () => {
    if (JSON.stringify(box.value) !== JSON.stringify(row.value)) await apply(open, editing.change(open.key, row, box.value));
  };
  if (await showForm({ title: `Edit ${item}`, content: [named(row), box.element], action: 'Save', submit })) await open.reload('Saved.');
}

/**
 * @param {OpenKey} open
 * @param {Row} row
 */
async function remove(open, row) {
  const { item, remove: change } = COLLECTIONS[open.type];
  const last = open.length === 1 && open.type !== 'stream' ? ' It is the last one, so the key is deleted too.' : '';
  const content = [named(row), make('p', {}, `This deletes 1 ${item} of ${exactly(open.length ?? 1)}.${last}`)];
  const submit = () => apply(open, change(open.key, row));
  if (await showForm({ title: `Delete ${item}`, content, action: 'Delete', destructive: true, submit })) await open.reload('Deleted.');
}

/**
 * @param {Row} row
 * @returns {HTMLElement}
 */
function named({ id, value }) {
  return make('p', { class: 'subject' }, typeof id === 'number' ? `${id}: ${preview(value, 80)}` : preview(id));
}

/**
 * @param {OpenKey} open
 * @param {Row} row
 * @returns {HTMLTableRowElement}
 */
function tableRow(open, row) {
  const { columns, edit: editing } = COLLECTIONS[open.type];
  const fits = row.value !== undefined && (editing?.kind === 'score' || byteLength(row.value) <= EDIT_BYTES_MAX);
  const actions = [
    editing && fits ? button('Edit', () => edit(open, row), { class: 'small' }) : '',
    row.id === undefined ? '' : button('Delete', () => remove(open, row), { class: 'small' }),
  ];
  return make('tr', {}, ...columns.map((_, at) => make('td', {}, row.cells[at] ?? '')), make('td', { class: 'row-actions' }, ...actions));
}

/**
 * @param {OpenKey} open
 * @returns {Promise<HTMLElement>}
 */
export async function collectionEditor(open) {
  const { item, columns, filter } = COLLECTIONS[open.type];
  const { state } = open;
  state.filter ??= filter.initial;
  // The cursors of the pages up to the current one.
  state.cursors ??= [null];
  const [body, status, box] = [make('tbody'), make('span', { class: 'quiet', role: 'status' }), input(state.filter)];
  let following = null;
  let latest = null;
  const show = async (cursors) => {
    latest = cursors;
    previous.disabled = next.disabled = true;
    say(status, 'Loading…');
    try {
      const page = await readPage(open, cursors.at(-1));
      if (latest !== cursors) return;
      [state.cursors, following] = [cursors, page.next];
      body.replaceChildren(...page.rows.map((row) => tableRow(open, row)));
      say(status, page.rows.length === 0 && following !== null ? 'No match yet; Next continues the search.' : `Page ${cursors.length}: ${page.rows.length} shown`);
    } catch (error) {
      if (latest !== cursors) return;
      say(status, explain(error));
    }
    previous.disabled = state.cursors.length === 1;
    next.disabled = following === null;
  };
  const previous = button('Previous', () => show(state.cursors.slice(0, -1)));
  const next = button('Next', () => show([...state.cursors, following]));
  const submit = (event) => {
    event.preventDefault();
    state.filter = box.value || filter.initial;
    show([null]);
  };
  await show(state.cursors);
  const head = make('tr', {}, ...columns.map((title) => make('th', { scope: 'col' }, title)), make('th', { scope: 'col' }, 'Actions'));
  return make(
    'div',
    {},
    make('form', { class: 'inline', submit }, field(filter.label, box), make('button', {}, 'Show'), button(`Add ${item}`, () => add(open))),
    make('div', { class: 'scroll high', tabindex: 0, role: 'group', 'aria-label': 'Elements' }, make('table', { class: `texts elements ${open.type}` }, make('thead', {}, head), body)),
    make('p', { class: 'actions' }, previous, next, status),
  );
}
