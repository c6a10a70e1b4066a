// Shows and edits a string. One that is too large to edit is shown a part at a time.

import { escaped, toBytes } from './binary.js';
import { CHANGED, explain, run, runEach } from './commands.js';
import { button } from './dialogs.js';
import { make, say } from './elements.js';
import { EDIT_BYTES_MAX, ValueField } from './value-field.js';
import { bytes, exactly } from './words.js';

/** @typedef {import('./key-panel.js').OpenKey} OpenKey */

const PART_BYTES = 16 << 10;

/**
 * A row with a Save button, which shows why saving failed.
 * @param {() => Promise<void>} save
 * @returns {HTMLElement}
 */
export function saveRow(save) {
  const problem = make('span', { class: 'problem', role: 'alert' });
  const control = button('Save', async () => {
    control.disabled = true;
    await save().catch((error) => say(problem, explain(error)));
    control.disabled = false;
  }, { class: 'primary' });
  return make('p', { class: 'actions' }, control, problem);
}

/**
 * @param {OpenKey} open
 * @returns {Promise<HTMLElement>}
 */
export async function stringEditor(open) {
  const { store, key, length, reload } = open;
  if (length > EDIT_BYTES_MAX) return partViewer(open, length);
  // One byte more than the limit reveals a value that has grown since its length was read.
  const loaded = await run(store, ['GETRANGE', key, 0, EDIT_BYTES_MAX]);
  if (toBytes(loaded).length > EDIT_BYTES_MAX) return partViewer(open, await run(store, ['STRLEN', key]));
  const value = new ValueField('Value', loaded);
  return make('div', {}, value.element, saveRow(async () => {
    if ((await run(store, ['SET', key, value.value, 'IFEQ', loaded, 'KEEPTTL'])) === null) throw new Error(CHANGED);
    await reload('Saved.');
  }));
}

/**
 * @param {import('./binary.js').Data} part
 * @returns {string} Text if the part is text, apart from a character that is cut at either end.
 */
function readable(part) {
  const text = new TextDecoder().decode(toBytes(part));
  return /\ufffd|[^\P{Cc}\r\n\t]/u.test(text.slice(3, -1)) ? escaped(part) : text;
}

/**
 * @param {OpenKey} open
 * @param {number} length
 * @returns {Promise<HTMLElement>}
 */
async function partViewer({ store, key }, length) {
  const view = make('pre', { class: 'value', tabindex: 0, role: 'group', 'aria-label': 'Value' });
  const position = make('span', { class: 'quiet', role: 'status' });
  let offset = 0;
  const show = async (start) => {
    const [part, total] = await runEach(store, [['GETRANGE', key, start, start + PART_BYTES - 1], ['STRLEN', key]]);
    [offset, length] = [start, total];
    say(view, readable(part));
    say(position, `Bytes ${exactly(start)} to ${exactly(Math.min(length, start + PART_BYTES) - 1)} of ${exactly(length)}`);
  };
  const step = (label, target) => button(label, () => {
    show(Math.max(0, Math.min(target(), length - PART_BYTES))).catch((error) => say(position, explain(error)));
  });
  await show(0);
  const steps = [step('First', () => 0), step('Previous', () => offset - PART_BYTES), step('Next', () => offset + PART_BYTES), step('Last', () => length)];
  const note = make('p', { class: 'hint' }, `Read-only: the console edits values of up to ${bytes(EDIT_BYTES_MAX)}.`);
  return make('div', {}, view, make('p', { class: 'actions' }, ...steps, position), note);
}
