// Shows and edits a JSON document, or the part of it that a path selects.

import { clipped } from './binary.js';
import { explain, isTooLarge, run, runIf } from './commands.js';
import { button, field, input } from './dialogs.js';
import { make } from './elements.js';
import { saveRow } from './string-editor.js';
import { EDIT_BYTES_MAX, indented } from './value-field.js';
import { bytes, exactly } from './words.js';

/** @typedef {import('./key-panel.js').OpenKey} OpenKey */

const CHILDREN_MAX = 100;

/**
 * @param {OpenKey} open
 * @returns {Promise<HTMLElement>}
 */
export async function jsonEditor(open) {
  const path = input(open.state.path ?? '$', { required: '' });
  const content = make('div');
  const show = async (wanted) => {
    path.value = open.state.path = wanted;
    const failed = (error) => [make('p', { class: 'problem', role: 'alert' }, explain(error))];
    const parts = await editorAt(open, wanted).catch((error) => (isTooLarge(error) ? childrenAt(open, wanted, show) : failed(error))).catch(failed);
    if (open.state.path === wanted) content.replaceChildren(...parts);
  };
  const submit = (event) => {
    event.preventDefault();
    show(path.value);
  };
  await show(path.value);
  return make('div', {}, make('form', { class: 'inline', submit }, field('JSONPath', path), make('button', {}, 'Show')), content);
}

/**
 * @param {OpenKey} open
 * @param {string} path
 * @returns {Promise<HTMLElement[]>}
 */
async function editorAt({ store, key, reload }, path) {
  if (!path.startsWith('$')) throw new Error('A JSONPath starts with $.');
  const read = ['JSON.GET', key, path];
  const loaded = await run(store, read, EDIT_BYTES_MAX);
  const matches = JSON.parse(loaded ?? '[]').length;
  if (matches === 0) throw new Error('The path matches nothing.');
  const area = make('textarea', { rows: 16, spellcheck: 'false' });
  area.value = indented(matches === 1 ? loaded.slice(1, -1) : loaded);
  area.readOnly = matches > 1;
  if (matches > 1) return [field('Value', area, `Read-only: the path has ${exactly(matches)} matches.`)];
  return [field('Value', area), saveRow(async () => {
    await runIf(store, key, { conditions: [{ command: read, result: loaded }], commands: [['JSON.SET', key, path, area.value]] });
    await reload('Saved.');
  })];
}

/**
 * Lists the members or elements of a value that is too large to show.
 * @param {OpenKey} open
 * @param {string} path
 * @param {(path: string) => void} show
 * @returns {Promise<HTMLElement[]>}
 */
async function childrenAt({ store, key }, path, show) {
  const [length] = await run(store, ['JSON.ARRLEN', key, path]);
  const [members] = await run(store, ['JSON.OBJKEYS', key, path]).catch((error) => (isTooLarge(error) ? [] : Promise.reject(error)));
  const steps = members?.slice(0, CHILDREN_MAX) ?? Array.from({ length: Math.min(length ?? 0, CHILDREN_MAX) }, (_, index) => index);
  const total = members?.length ?? length;
  const child = (step) => button(clipped(`[${JSON.stringify(step)}]`, 60), () => show(`${path}[${JSON.stringify(step)}]`), { class: 'name' });
  const summary = total ? ` It has ${exactly(total)} ${members ? 'members' : 'elements'}.` : '';
  return [
    make('p', { class: 'hint' }, `This value is larger than ${bytes(EDIT_BYTES_MAX)}.${summary} Select a part of it with a path.`),
    make('p', { class: 'actions' }, ...steps.map(child)),
  ];
}
