// Lists the jobs of BULK DELETE and BULK EXPIRE.

import { explain } from './commands.js';
import { button } from './dialogs.js';
import { byId, refusal, showRows } from './elements.js';
import { ask } from './node.js';
import { bytes, dateTime, duration, exactly, percent, text } from './words.js';

/**
 * @typedef {object} Job
 * @property {string} id
 * @property {string} store
 * @property {'delete' | 'expire'} action
 * @property {string} match
 * @property {?number} seconds
 * @property {boolean} dry_run
 * @property {'running' | 'done' | 'cancelled' | 'failed'} state
 * @property {?number} scanned
 * @property {?number} total Null if the user may not count keys.
 * @property {?string} waiting
 * @property {number} matched
 * @property {number} changed
 * @property {number} matched_bytes
 * @property {number} started
 * @property {?string} error
 */

/**
 * @param {number} count
 * @returns {string}
 */
export function keyCount(count) {
  return `${exactly(count)} ${count === 1 ? 'key' : 'keys'}`;
}

/**
 * @param {Job} job
 * @returns {number} From 0 to 1.
 */
export function progress({ state, scanned, total }) {
  return state === 'done' ? 1 : Math.min(1, scanned / Math.max(1, total));
}

/**
 * @param {Job} job
 * @returns {string}
 */
export function describeJob(job) {
  const { state, dry_run: isDry, action, matched, changed, error } = job;
  const result = isDry ? `${keyCount(matched)} matched (${bytes(job.matched_bytes)})` : `${keyCount(changed)} ${action === 'delete' ? 'deleted' : 'given a TTL'}`;
  const scanned = job.total === null ? 'Running' : `${percent(progress(job))} scanned`;
  if (state === 'running') return `${scanned}: ${result} so far.${job.waiting ? ` Waiting: ${job.waiting}` : ''}`;
  if (state === 'done') return `${isDry ? 'Dry run' : 'Done'}: ${result}.`;
  return `${state === 'cancelled' ? 'Cancelled' : 'Did not finish'}: ${result}. ${error ?? ''}`.trim();
}

/**
 * @param {string} id
 * @param {string} [method]
 * @returns {Promise<Job>}
 */
export function requestJob(id, method = 'GET') {
  return ask(`/api/bulk/${encodeURIComponent(id)}`, { method });
}

export async function readJobs() {
  const jobs = (await ask('/api/bulk')).jobs.filter((job) => !job.dry_run).sort((one, other) => other.started - one.started);
  const cancel = ({ id }) => requestJob(id, 'DELETE').then(readJobs).catch((error) => refusal('jobs')(explain(error)));
  byId('jobs').hidden = jobs.length === 0;
  showRows(byId('job-rows'), jobs, ({ id, state }) => `${id} ${state}`, (job) => [
    text(job.match),
    job.store,
    job.action === 'delete' ? 'delete' : `expire in ${duration(job.seconds)}`,
    dateTime(job.started),
    describeJob(job),
    () => (job.state === 'running' ? button('Cancel', () => cancel(job), { class: 'small' }) : ''),
  ]);
}

/** @param {?string} reason Why the node refused the request, or null if it did not. */
export function jobsRefused(reason) {
  if (reason !== null) byId('jobs').hidden = true;
}
