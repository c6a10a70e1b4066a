// Recognizes typed commands that destroy data or disturb clients, and counts what they would affect.

import { preview } from './binary.js';
import { run } from './commands.js';
import { KEY_TYPES, typeName } from './key-types.js';
import { ask, nodeTime } from './node.js';
import { exactly } from './words.js';

/** @typedef {import('./binary.js').Data} Data */
/** @typedef {(store: string, args: Data[], name: string) => Promise<?string>} Guard Describes the loss; null if there is none. */

/** `KEYS` asks first in a store with more keys than this. */
const KEYS_SAFE_MAX = 100_000;

/**
 * @param {number} count
 * @param {[string, string]} [unit]
 * @returns {string}
 */
function counted(count, unit = ['key', 'keys']) {
  return `${exactly(count)} ${unit[count === 1 ? 0 : 1]}`;
}

/**
 * @param {Data} word
 * @returns {string}
 */
function upper(word) {
  return typeof word === 'string' ? word.toUpperCase() : '';
}

/**
 * @param {string} store
 * @param {Data} [key]
 * @returns {Promise<?{type: string, length: ?number, text: string}>} Null if the key does not exist.
 */
async function describe(store, key) {
  const type = key === undefined ? 'none' : await run(store, ['TYPE', key]);
  if (type === 'none') return null;
  const { length: command, unit } = KEY_TYPES[type] ?? {};
  const length = command ? await run(store, [command, key]) : null;
  return { type, length, text: `${preview(key, 80)} (a ${typeName(type)}${command ? ` of ${counted(length, unit)}` : ''})` };
}

/**
 * @param {(args: Data[]) => Data | undefined} keyOf
 * @param {(key: string, args: Data[]) => string} sentence
 * @returns {Guard} A guard that asks if the key exists.
 */
function ifExists(keyOf, sentence) {
  return async (store, args) => {
    const found = await describe(store, keyOf(args));
    return found && sentence(found.text, args);
  };
}

const first = ([key]) => key;
const deletesKey = ifExists(first, (key) => `This deletes 1 key: ${key}.`);
const overwrites = (keyOf) => ifExists(keyOf, (key) => `This overwrites 1 key: ${key}.`);
const after = (...tokens) => (args) => args.find((_, at) => at > 1 && tokens.includes(upper(args[at - 1])));
const has = (args, token) => args.slice(2).map(upper).includes(token);
const listed = (skipped) => ifExists(first, (key, args) => `This removes up to ${exactly(args.length - skipped)} from ${key}.`);
const trims = ifExists(first, (key) => `This can remove any or all of the content of ${key}.`);

/**
 * @param {(store: string, args: Data[], length: number) => Promise<number> | number} count
 * @returns {Guard}
 */
function removes(count) {
  return async (store, args) => {
    const found = await describe(store, args[0]);
    const removed = found && (await count(store, args, found.length));
    return removed === null || removed === 0 ? null : `This removes ${Number.isNaN(removed) ? 'elements' : exactly(removed)} from ${found.text}.`;
  };
}

/**
 * @param {Data[]} args A key, a start and a stop, as for `LRANGE`.
 * @param {number} length
 * @returns {number}
 */
function inRange([, start, stop], length) {
  const [low, high] = [start, stop].map(Number).map((index) => (index < 0 ? index + length : index));
  return Math.max(0, Math.min(high, length - 1) - Math.max(low, 0) + 1);
}

/**
 * @param {() => number} now The present, in the command's unit.
 * @returns {Guard}
 */
function expiresNow(now) {
  return async (store, args) => (Number(args[1]) <= now() ? deletesKey(store, args) : null);
}

/**
 * @param {string} subcommand
 * @param {string} warning
 * @returns {Guard}
 */
function warns(subcommand, warning) {
  return async (_, [word]) => (upper(word) === subcommand ? warning : null);
}

/** @type {[string, Guard][]} */
const GUARDS = [
  ['CLIENT', warns('KILL', 'This closes every matching connection of the node that serves this page.')],
  ['STORE', warns('ALTER', 'This changes the store for every client. A lower memory limit can evict keys.')],
  ['REPLICAOF', warns('NO', 'This ends the replication from the primary. Its later writes will not arrive here.')],
  ['FLUSHALL', async () => {
    const { stores, missing_nodes: missing = [] } = await ask('/stats?scope=cluster');
    const total = stores.reduce((sum, { keys }) => sum + keys, 0);
    const each = stores.filter(({ keys }) => keys > 0).map(({ name, keys }) => `${name}: ${exactly(keys)}`).join(', ');
    return `This deletes ${missing.length > 0 ? 'at least ' : ''}${counted(total)}: every key in every store${each && ` (${each})`}.`;
  }],
  ['FLUSHDB', async (store) => `This deletes ${counted(await run(store, ['DBSIZE']))}: every key in store ${store}.`],
  ['DEL UNLINK', async (store, args) => {
    if (args.length <= 1) return deletesKey(store, args);
    const count = await run(store, ['EXISTS', ...new Set(args)]);
    return count === 0 ? null : `This deletes ${counted(count)} from store ${store}.`;
  }],
  ['GETDEL DELEX DELIFEQ', deletesKey],
  ['EXPIRE PEXPIRE', expiresNow(() => 0)],
  ['EXPIREAT', expiresNow(() => nodeTime() / 1000)],
  ['PEXPIREAT', expiresNow(nodeTime)],
  ['RENAME ZRANGESTORE SDIFFSTORE SINTERSTORE SUNIONSTORE ZDIFFSTORE ZINTERSTORE ZUNIONSTORE GEOSEARCHSTORE', (store, args, name) =>
    overwrites(() => args[name === 'RENAME' ? 1 : 0])(store, args)],
  ['BITOP', overwrites((args) => args[1])],
  ['SORT GEORADIUS GEORADIUSBYMEMBER', overwrites(after('STORE', 'STOREDIST'))],
  ['RESTORE', overwrites((args) => (has(args, 'REPLACE') ? args[0] : undefined))],
  ['COPY', async (store, args) => (has(args, 'REPLACE') ? overwrites(() => args[1])(after('DB')(args) ?? store, args) : null)],
  ['SET SETEX PSETEX MSET', async (store, args, name) => {
    for (const key of name === 'MSET' ? args.filter((_, at) => at % 2 === 0) : args.slice(0, 1)) {
      const found = await describe(store, key).catch(() => null);
      if (found && found.type !== 'string') return `This overwrites ${found.text} with a string.`;
    }
    return null;
  }],
  ['HDEL SREM ZREM XDEL', listed(1)],
  ['LTRIM', removes((_, args, length) => length - inRange(args, length))],
  ['ZREMRANGEBYRANK', removes((_, args, length) => inRange(args, length))],
  ['ZREMRANGEBYSCORE', removes((store, args) => run(store, ['ZCOUNT', ...args]))],
  ['ZREMRANGEBYLEX', removes((store, args) => run(store, ['ZLEXCOUNT', ...args]))],
  ['LPOP RPOP SPOP ZPOPMIN ZPOPMAX', removes((_, args, length) => (args.length > 1 ? Math.min(Number(args[1]), length) : 0))],
  ['LREM XTRIM XDELEX XACKDEL HGETDEL JSON.DEL JSON.FORGET JSON.CLEAR JSON.ARRTRIM TDIGEST.RESET', trims],
  ['XGROUP', ifExists((args) => (['DESTROY', 'DELCONSUMER'].includes(upper(args[0])) ? args[1] : undefined),
    (key, args) => `This deletes 1 ${upper(args[0]) === 'DESTROY' ? 'group' : 'consumer'}, with its pending entries, from ${key}.`)],
  ['SWAPDB', async (_, args) => {
    const [one, other] = await Promise.all(args.slice(0, 2).map((database) => run(database, ['DBSIZE'])));
    return `This swaps ${counted(one)} with ${counted(other ?? 0)}, for every client.`;
  }],
  ['KEYS', async (store) => {
    const count = await run(store, ['DBSIZE']);
    return count > KEYS_SAFE_MAX ? `This examines all ${counted(count)} and can delay other clients. SCAN and the Keys view do not.` : null;
  }],
];

/**
 * @param {string} store
 * @param {Data[]} command
 * @returns {Promise<?string>} What the user must confirm, or null if the command can run.
 */
export async function warningFor(store, [word, ...args]) {
  const name = upper(word);
  const [, guard] = GUARDS.find(([names]) => names.split(' ').includes(name)) ?? [];
  try {
    return (await guard?.(store, args, name)) ?? null;
  } catch (error) {
    return `The console could not count what this command affects in store ${store}: ${error.message}`;
  }
}
