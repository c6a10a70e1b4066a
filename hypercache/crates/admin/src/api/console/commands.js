// Runs data commands through the HTTP API.

import { Refusal, ask } from './node.js';

/** @typedef {(import('./binary.js').Data | number)[]} Command */
/** @typedef {{command: Command, result: unknown}} Condition A read, and the result that it must still have. */

/** The largest response that the page reads. */
const RESPONSE_BYTES_MAX = 4 << 20;

/** The most commands that the API accepts in one request. */
const PIPELINE_MAX = 1000;

/** How often a transaction is tried on a key that other clients keep changing. */
const ATTEMPTS = 10;

export const CHANGED = 'Another client changed or deleted this value after it was loaded. Nothing was saved. Reload to see its current state.';

/**
 * @param {string} route
 * @param {string} store
 * @param {unknown} body
 * @param {number} [bytesMax]
 * @returns {Promise<any>}
 */
function post(route, store, body, bytesMax = RESPONSE_BYTES_MAX) {
  return ask(`/api/${route}?store=${encodeURIComponent(store)}`, { method: 'POST', body, bytesMax });
}

/**
 * @param {string} store
 * @param {Command} command
 * @param {number} [bytesMax]
 * @returns {Promise<any>} The reply. Rejects if it is an error.
 */
export async function run(store, command, bytesMax) {
  return (await post('command', store, command, bytesMax)).result;
}

/**
 * @param {string} store
 * @param {Command[]} commands
 * @returns {Promise<{result?: any, error?: {code: string, detail: string}}[]>}
 */
export async function tryEach(store, commands) {
  const replies = [];
  for (let start = 0; start < commands.length; start += PIPELINE_MAX) {
    replies.push(...(await post('command', store, commands.slice(start, start + PIPELINE_MAX))).results);
  }
  return replies;
}

/**
 * @param {string} store
 * @param {Command[]} commands
 * @returns {Promise<any[]>} The replies. Rejects if one is an error.
 */
export async function runEach(store, commands) {
  const replies = await tryEach(store, commands);
  const { error } = replies.find((reply) => reply.error) ?? {};
  if (error) throw new Refusal(400, error.detail, error.code);
  return replies.map(({ result }) => result);
}

/**
 * Runs commands on one key atomically, if the conditions still hold.
 * @param {string} store
 * @param {import('./binary.js').Data} key
 * @param {{conditions: Condition[], commands: Command[], conflict?: string}} change `conflict` is the message for a failed condition.
 * @returns {Promise<any[]>}
 */
export async function runIf(store, key, { conditions, commands, conflict = CHANGED }) {
  for (let attempt = 1; ; attempt += 1) {
    try {
      const { results } = await post('transaction', store, { watch: [key], conditions, commands });
      const failed = results.find((result) => result?.error);
      if (failed) throw new Error(failed.error);
      return results;
    } catch (error) {
      if (error.code === 'WATCHED_KEY_CHANGED' && attempt < ATTEMPTS) continue;
      if (error.status === 412) error.message = conflict;
      if (error.code === 'NOPERM' && /'(watch|multi|exec)'/i.test(error.message)) {
        error.message += '. This edit runs in a transaction, so that it cannot overwrite a concurrent change; it needs +@transaction.';
      }
      throw error;
    }
  }
}

/**
 * @param {Error & {code?: string}} error
 * @returns {boolean} Whether a reply exceeded the page's or the node's size limit.
 */
export function isTooLarge(error) {
  return error.code === 'REPLY_TOO_LONG';
}

/**
 * @param {Error & {code?: string}} error
 * @returns {string} A message for the user.
 */
export function explain(error) {
  if (error.code === 'NOPERM') return `Permission denied: ${error.message}`;
  if (error.name === 'TimeoutError' || error.name === 'NetworkError') {
    return 'The node did not respond. If this was a change, check whether it was applied before you repeat it.';
  }
  return error.message;
}
