// How each collection type is read, added to, edited and removed from.

import { byteLength, preview } from './binary.js';
import { isTooLarge, run, runEach, tryEach } from './commands.js';
import { EDIT_BYTES_MAX } from './value-field.js';
import { bytes, dateTime, duration } from './words.js';

/** @typedef {import('./binary.js').Data} Data */
/** @typedef {import('./commands.js').Command} Command */
/** @typedef {{conditions?: import('./commands.js').Condition[], commands: Command[], conflict?: string}} Change */

/**
 * @typedef {object} Row
 * @property {Data | number} id The field, index, member or entry ID.
 * @property {Data | number} [value] Missing if it is too large to load.
 * @property {string[]} cells
 */

/**
 * @typedef {object} Input
 * @property {string} label
 * @property {'name' | 'value' | 'score' | 'end'} kind
 */

/**
 * @typedef {object} Collection
 * @property {string} item What one element is called.
 * @property {string[]} columns
 * @property {?{label: string, initial: string}} filter A pattern, or where to start.
 * @property {(page: {store: string, key: Data, cursor: any, count: number, filter: string}) => Promise<{rows: Row[], next: any}>} read
 *   The first cursor and the last `next` are null.
 * @property {Input[]} inputs What a new element consists of.
 * @property {(key: Data, values: Data[], isNewKey: boolean) => Command} add Replies with 0 or null if nothing was added.
 * @property {Input & {change: (key: Data, row: Row, value: Data) => Change}} [edit]
 * @property {(key: Data, row: Row) => Change} remove
 */

/** The most hash value bytes that one page loads. */
const PAGE_VALUE_BYTES = 512 << 10;

/** The largest response for several elements. For a single one, only the node's limit applies. */
const PAGE_BYTES = 16 << 20;

const PATTERN = { label: 'Pattern', initial: '*' };
const START = { label: 'Start at', initial: '0' };

/**
 * @param {Command} command
 * @param {unknown} result
 * @returns {import('./commands.js').Condition}
 */
const still = (command, result) => ({ command, result });

/**
 * @param {string} store
 * @param {Command} command
 * @param {number} count How many elements it asks for.
 * @returns {Promise<any>}
 */
function readElements(store, command, count) {
  return run(store, command, count > 1 ? PAGE_BYTES : Infinity);
}

/**
 * @param {Data} data
 * @returns {string} Its start, and its size if it is too large to edit.
 */
function cell(data) {
  const size = byteLength(data);
  return size > EDIT_BYTES_MAX ? `${preview(data)} (${bytes(size)})` : preview(data);
}

/**
 * Reads a page of a list or a sorted set.
 * @param {(key: Data, first: number, last: number) => Command} command
 * @param {(element: any, index: number) => Row} toRow
 * @returns {Collection['read']}
 */
function byIndex(command, toRow) {
  return async ({ store, key, cursor, count, filter }) => {
    if (!/^\d{1,15}$/.test(filter)) throw new Error('The start must be a position, counted from 0.');
    const first = cursor ?? Number(filter);
    try {
      const elements = await run(store, command(key, first, first + count - 1), PAGE_BYTES);
      return { rows: elements.map((element, at) => toRow(element, first + at)), next: elements.length < count ? null : first + count };
    } catch (error) {
      if (count > 1 || !isTooLarge(error)) throw error;
      return { rows: [{ cells: [String(first), '(too large to show)'] }], next: first + 1 };
    }
  };
}

/** @type {Collection['read']} */
async function readHash({ store, key, cursor, count, filter }) {
  const [next, fields] = await readElements(store, ['HSCAN', key, cursor ?? 0, 'MATCH', filter, 'COUNT', count, 'NOVALUES'], count);
  const lengths = await runEach(store, fields.map((name) => ['HSTRLEN', key, name]));
  const [ttls] = fields.length === 0 ? [] : await tryEach(store, [['HPTTL', key, 'FIELDS', fields.length, ...fields]]);
  const batches = [];
  const rows = fields.map((id, at) => {
    const ttl = ttls.result?.[at] >= 0 ? duration(ttls.result[at] / 1000) : '';
    const row = { id, cells: [cell(id), `(${bytes(lengths[at])}, too large to show)`, ttl] };
    if (lengths[at] > EDIT_BYTES_MAX) return row;
    if (!(batches.at(-1)?.size + lengths[at] <= PAGE_VALUE_BYTES)) batches.push({ size: 0, rows: [] });
    batches.at(-1).size += lengths[at];
    batches.at(-1).rows.push(row);
    return row;
  });
  for (const batch of batches) {
    const values = await run(store, ['HMGET', key, ...batch.rows.map(({ id }) => id)]);
    batch.rows.forEach((row, at) => {
      row.value = values[at] ?? undefined;
      row.cells[1] = values[at] === null ? '(deleted)' : preview(values[at]);
    });
  }
  return { rows, next: next === '0' ? null : next };
}

/** @type {Collection['read']} */
async function readStream({ store, key, cursor, count, filter }) {
  const entries = await readElements(store, ['XREVRANGE', key, cursor ?? filter, '-', 'COUNT', count], count);
  const rows = entries.map(([id, fields]) => {
    const lines = fields.slice(0, 40).flatMap((name, at) => (at % 2 ? [] : [`${preview(name, 60)}: ${cell(fields[at + 1])}`]));
    const more = fields.length > 40 ? [`… ${fields.length / 2 - 20} more fields`] : [];
    const time = parseInt(id, 10);
    // An application may choose IDs that are not times.
    return { id, cells: [id, time > 1e12 && time < 1e13 ? dateTime(time) : '', [...lines, ...more].join('\n')] };
  });
  return { rows, next: entries.length < count ? null : `(${entries.at(-1)[0]}` };
}

/** @type {Object<string, Collection>} */
export const COLLECTIONS = {
  hash: {
    item: 'field',
    columns: ['Field', 'Value', 'TTL'],
    filter: PATTERN,
    read: readHash,
    inputs: [{ label: 'Field', kind: 'name' }, { label: 'Value', kind: 'value' }],
    add: (key, [name, value]) => ['HSETNX', key, name, value],
    edit: {
      label: 'Value',
      kind: 'value',
      // HSET would remove the field's TTL.
      change: (key, { id, value }, edited) => ({
        conditions: [still(['HGET', key, id], value)],
        commands: [['HSETEX', key, 'KEEPTTL', 'FIELDS', 1, id, edited]],
      }),
    },
    remove: (key, { id, value }) => ({ conditions: value === undefined ? [] : [still(['HGET', key, id], value)], commands: [['HDEL', key, id]] }),
  },
  list: {
    item: 'element',
    columns: ['Index', 'Value'],
    filter: START,
    read: byIndex((key, first, last) => ['LRANGE', key, first, last], (value, id) => ({ id, value, cells: [String(id), cell(value)] })),
    inputs: [{ label: 'Value', kind: 'value' }, { label: 'Position', kind: 'end' }],
    add: (key, [value, end], isNewKey) => [`${end}PUSH${isNewKey ? '' : 'X'}`, key, value],
    edit: {
      label: 'Value',
      kind: 'value',
      change: (key, { id, value }, edited) => ({ conditions: [still(['LINDEX', key, id], value)], commands: [['LSET', key, id, edited]] }),
    },
    remove(key, { id, value }) {
      // No command removes by index. The transaction hides the marker from other clients.
      const marker = `removed-${crypto.getRandomValues(new Uint32Array(4)).join('-')}`;
      return { conditions: [still(['LINDEX', key, id], value)], commands: [['LSET', key, id, marker], ['LREM', key, 1, marker]] };
    },
  },
  set: {
    item: 'member',
    columns: ['Member'],
    filter: PATTERN,
    async read({ store, key, cursor, count, filter }) {
      const [next, members] = await readElements(store, ['SSCAN', key, cursor ?? 0, 'MATCH', filter, 'COUNT', count], count);
      return { rows: members.map((id) => ({ id, value: id, cells: [cell(id)] })), next: next === '0' ? null : next };
    },
    inputs: [{ label: 'Member', kind: 'value' }],
    add: (key, [member]) => ['SADD', key, member],
    edit: {
      label: 'Member',
      kind: 'value',
      // Removing the only member first would delete the key and its TTL.
      change: (key, { id }, edited) => ({
        conditions: [still(['SISMEMBER', key, id], 1), still(['SISMEMBER', key, edited], 0)],
        commands: [['SADD', key, edited], ['SREM', key, id]],
        conflict: 'The set already has the new member, or another client removed the old one. Nothing was saved.',
      }),
    },
    remove: (key, { id }) => ({ commands: [['SREM', key, id]] }),
  },
  zset: {
    item: 'member',
    columns: ['Rank', 'Member', 'Score'],
    filter: START,
    read: byIndex(
      (key, first, last) => ['ZRANGE', key, first, last, 'WITHSCORES'],
      ([id, value], rank) => ({ id, value, cells: [String(rank), cell(id), String(value)] }),
    ),
    inputs: [{ label: 'Member', kind: 'name' }, { label: 'Score', kind: 'score' }],
    add: (key, [member, score]) => ['ZADD', key, 'NX', score, member],
    edit: {
      label: 'Score',
      kind: 'score',
      change: (key, { id, value }, edited) => ({ conditions: [still(['ZSCORE', key, id], value)], commands: [['ZADD', key, 'XX', edited, id]] }),
    },
    remove: (key, { id }) => ({ commands: [['ZREM', key, id]] }),
  },
  stream: {
    item: 'entry',
    columns: ['ID', 'Time', 'Fields'],
    filter: { label: 'Newest ID', initial: '+' },
    read: readStream,
    inputs: [{ label: 'Field', kind: 'name' }, { label: 'Value', kind: 'value' }],
    add: (key, fields, isNewKey) => ['XADD', key, ...(isNewKey ? [] : ['NOMKSTREAM']), '*', ...fields],
    remove: (key, { id }) => ({ commands: [['XDEL', key, id]] }),
  },
};
