// Creates, renames and deletes a key, and changes its TTL.

import { escaped, preview, unescaped } from './binary.js';
import { COLLECTIONS } from './collections.js';
import { explain, isTooLarge, run, runIf } from './commands.js';
import { field, input, select, showForm } from './dialogs.js';
import { DURATION_HINT, parseSeconds } from './durations.js';
import { NAME_HINT, elementForm } from './element-form.js';
import { make } from './elements.js';
import { typeName } from './key-types.js';

/** @typedef {import('./binary.js').Data} Data */
/** @typedef {import('./key-panel.js').OpenKey} OpenKey */

const EXISTS = 'A key with this name already exists. Nothing was changed.';
const GONE = 'The key no longer exists.';
/** A rename between nodes sends the value through the browser, in a request body. */
const MOVE_BYTES_MAX = 1 << 20;

const VALUE = [{ label: 'Value', kind: 'value' }];
/** @type {Object<string, Pick<import('./collections.js').Collection, 'inputs' | 'add'>>} */
const CREATABLE = {
  string: { inputs: VALUE, add: (key, [value]) => ['SET', key, value] },
  ...COLLECTIONS,
  'ReJSON-RL': { inputs: VALUE, add: (key, [value]) => ['JSON.SET', key, '$', value] },
};

/**
 * @param {string} store
 * @returns {Promise<?string>} The escaped name of the new key, or null if the user cancelled.
 */
export async function createKey(store) {
  const [name, ttl, place] = [input('', { required: '' }), input(), make('div')];
  let form;
  const showInputs = () => {
    form = elementForm(type.value, CREATABLE[type.value].inputs);
    place.replaceChildren(form.element);
  };
  const type = select(Object.keys(CREATABLE).map((each) => [each, typeName(each)]), { change: showInputs });
  showInputs();
  const submit = async () => {
    const key = unescaped(name.value);
    const seconds = ttl.value.trim() === '' ? null : parseSeconds(ttl.value);
    const write = CREATABLE[type.value].add(key, form.values(), true);
    if (type.value === 'string') {
      if ((await run(store, [...write, 'NX', ...(seconds ? ['EX', seconds] : [])])) === null) throw new Error(EXISTS);
      return;
    }
    const commands = [write, ...(seconds ? [['EXPIRE', key, seconds]] : [])];
    await runIf(store, key, { conditions: [{ command: ['EXISTS', key], result: 0 }], commands, conflict: EXISTS });
  };
  const content = [field('Name', name, NAME_HINT), field('Type', type), field('TTL', ttl, `Optional. ${DURATION_HINT}`), place];
  return (await showForm({ title: `New key in ${store}`, content, action: 'Create', submit })) ? escaped(unescaped(name.value)) : null;
}

/**
 * Renames a key whose new name belongs to another node: copies it, and deletes the original if it is still the same.
 * @param {string} store
 * @param {Data} key
 * @param {Data} target
 */
async function move(store, key, target) {
  const dump = await run(store, ['DUMP', key], MOVE_BYTES_MAX).catch((error) => {
    throw isTooLarge(error) ? new Error('The new name belongs to another node, and the value is too large for the console to move. Nothing was changed.') : error;
  });
  const expiry = await run(store, ['PEXPIRETIME', key]);
  if (dump === null || expiry === -2) throw new Error(GONE);
  await run(store, ['RESTORE', target, expiry < 0 ? 0 : expiry, dump, 'ABSTTL']).catch((error) => {
    throw error.code === 'BUSYKEY' ? new Error(EXISTS) : error;
  });
  try {
    const conditions = [{ command: ['DUMP', key], result: dump }, { command: ['PEXPIRETIME', key], result: expiry }];
    await runIf(store, key, { conditions, commands: [['UNLINK', key]] });
  } catch (error) {
    // After any other error the original may be gone, so the copy must stay.
    const isUndone = [403, 409, 412].includes(error.status) && (await run(store, ['UNLINK', target]).then(() => true, () => false));
    throw isUndone ? error : new Error(`The key was copied to its new name, but the original may still exist. ${explain(error)}`);
  }
}

/**
 * @param {OpenKey} open
 * @returns {Promise<?string>} The escaped new name, or null if the user cancelled.
 */
export async function renameKey({ store, key }) {
  const name = input(escaped(key), { required: '' });
  const submit = async () => {
    const target = unescaped(name.value);
    try {
      if ((await run(store, ['RENAMENX', key, target])) === 0) throw new Error(EXISTS);
    } catch (error) {
      if (error.code !== 'CROSSSLOT') throw error;
      await move(store, key, target);
    }
  };
  const done = await showForm({ title: 'Rename key', content: [field('New name', name, NAME_HINT)], action: 'Rename', submit });
  return done ? escaped(unescaped(name.value)) : null;
}

/**
 * @param {OpenKey} open
 * @returns {Promise<boolean>}
 */
export function changeTtl({ store, key, ttlMillis }) {
  const ttl = input(ttlMillis < 0 ? '' : String(Math.ceil(ttlMillis / 1000)));
  const submit = async () => {
    if (ttl.value.trim() === '') await run(store, ['PERSIST', key]);
    else if ((await run(store, ['EXPIRE', key, parseSeconds(ttl.value)])) === 0) throw new Error(GONE);
  };
  return showForm({ title: 'Change TTL', content: [field('TTL', ttl, `${DURATION_HINT} Leave it empty to remove the TTL.`)], action: 'Save', submit });
}

/**
 * @param {OpenKey} open
 * @returns {Promise<boolean>}
 */
export function deleteKey({ store, key, type, size }) {
  const content = [
    make('p', { class: 'subject' }, preview(key)),
    make('p', {}, `This deletes 1 key from store ${store}: a ${typeName(type)}${size && ` of ${size}`}. It cannot be undone.`),
  ];
  return showForm({ title: 'Delete key', content, action: 'Delete', destructive: true, submit: () => run(store, ['UNLINK', key]) });
}
