// The dialog that deletes or expires all keys of a pattern: a dry run, a confirmation, and then the job's progress.

import { unescaped } from './binary.js';
import { describeJob, keyCount, progress, requestJob } from './bulk-jobs.js';
import { explain } from './commands.js';
import { button, field, input, openDialog, select } from './dialogs.js';
import { DURATION_HINT, parseSeconds } from './durations.js';
import { make, say } from './elements.js';
import { overlaps, patternGlob } from './globs.js';
import { ask } from './node.js';
import { notifyRoute } from './router.js';
import { text } from './words.js';

/** @typedef {import('./bulk-jobs.js').Job} Job */
/** @typedef {{action?: string, ttl?: string, nx?: boolean}} Options */

const POLL_MS = 400;
const ROLES_SHOWN = 5;

/**
 * @param {string} store
 * @returns {Promise<{prefix: string, role: ?string, keys: number, memory_bytes: number}[]>} Empty if the user may not list them.
 */
export async function patternsOf(store) {
  const query = new URLSearchParams({ store, by: 'keys', count: 200 });
  return (await ask(`/api/prefixes?${query}`).catch(() => ({ prefixes: [] }))).prefixes;
}

/**
 * A glob can match the keys of several patterns: `user:*` also matches `user:*:cart`.
 * @param {string} store
 * @param {string} glob
 * @returns {Promise<string>} A warning, unless every pattern that the glob can match is a cache.
 */
async function roleWarning(store, glob) {
  const matched = (await patternsOf(store)).filter(({ prefix, keys }) => keys > 0 && (prefix === 'other' || overlaps(glob, patternGlob(text(prefix)))));
  const others = matched.filter(({ role }) => role !== 'cache');
  if (matched.length === 0) return 'These keys are not known to be a cache. An application may not be able to recreate them.';
  if (others.length === 0) return '';
  const named = others.slice(0, ROLES_SHOWN).map(({ prefix, role }) => `${text(prefix)} (role: ${role ?? 'unknown'})`).join(', ');
  const more = others.length > ROLES_SHOWN ? ` and ${others.length - ROLES_SHOWN} more` : '';
  return `This can match keys that are not known to be a cache: ${named}${more}. An application may not be able to recreate them.`;
}

class RepairDialog {
  #store;
  #match = input('', { required: '' });
  #action = select([['delete', 'Delete the keys'], ['expire', 'Set a TTL on the keys']]);
  #ttl = input();
  #nx = make('input', { type: 'checkbox' });
  #expiry = make('div', {}, field('TTL', this.#ttl, DURATION_HINT), make('label', { class: 'check' }, this.#nx, ' Only keys without a TTL'));
  #fields = make('fieldset', { input: () => this.#reset() }, field('Pattern', this.#match, 'A glob, as in SCAN MATCH.'), field('Action', this.#action), this.#expiry);
  #warningText = make('p', { role: 'alert' });
  #accepted = make('input', { type: 'checkbox', change: () => this.#render() });
  #warning = make('div', { class: 'notice' }, this.#warningText, make('label', { class: 'check' }, this.#accepted, ' I accept that this data can be lost'));
  #bar = make('progress', { max: 1, 'aria-label': 'Progress' });
  #status = make('p', { role: 'status' });
  #problem = make('p', { class: 'problem', role: 'alert' });
  #dryRun = make('button', { type: 'submit' }, 'Dry run');
  #apply = button('', () => this.#start(false), { class: 'danger' });
  #cancel = button('Cancel job', () => requestJob(this.#job.id, 'DELETE').catch((error) => say(this.#problem, explain(error))));
  #dialog;
  /** @type {?Job} */
  #job = null;
  #isStarting = false;
  #hasApplied = false;

  /**
   * @param {string} store
   * @param {string} glob
   * @param {Options} options
   * @param {(hasApplied: boolean) => void} closed
   */
  constructor(store, glob, { action = 'delete', ttl = '1h', nx = true }, closed) {
    this.#store = store;
    [this.#match.value, this.#action.value, this.#ttl.value, this.#nx.checked] = [glob, action, ttl, nx];
    const actions = make('p', { class: 'actions' }, button('Close', () => this.#dialog.close()), this.#cancel, this.#dryRun, this.#apply);
    const content = [this.#fields, this.#bar, this.#status, this.#warning, this.#problem, actions];
    this.#dialog = openDialog(`Delete or expire keys in ${store}`, content, () => this.#start(true));
    this.#dialog.addEventListener('close', () => {
      // A dry run that cannot be cancelled ends by itself.
      if (this.#job?.dry_run && this.#job.state === 'running') requestJob(this.#job.id, 'DELETE').catch(() => null);
      closed(this.#hasApplied);
      notifyRoute();
    });
    this.#reset();
  }

  /** Any change to the form needs a new dry run. */
  #reset() {
    this.#job = null;
    this.#accepted.checked = false;
    say(this.#problem, '');
    this.#render();
  }

  #render() {
    const job = this.#job;
    const isRunning = job?.state === 'running';
    const isCounted = job?.dry_run && job.state === 'done' && job.matched > 0 && !this.#isStarting;
    this.#fields.disabled = isRunning || this.#isStarting;
    this.#expiry.hidden = this.#action.value !== 'expire';
    this.#bar.hidden = this.#cancel.hidden = !isRunning;
    this.#bar.value = job ? progress(job) : 0;
    const background = isRunning && !job.dry_run ? ' The job continues if you close this dialog.' : '';
    say(this.#status, job ? describeJob(job) + background : 'A dry run counts the matching keys and changes nothing.');
    this.#warning.hidden = !isCounted || this.#warningText.textContent === '';
    this.#dryRun.hidden = this.#fields.disabled;
    this.#dryRun.className = job ? '' : 'primary';
    this.#apply.hidden = !isCounted;
    this.#apply.disabled = !this.#warning.hidden && !this.#accepted.checked;
    if (isCounted) say(this.#apply, `${job.action === 'delete' ? 'Delete' : 'Expire'} ${keyCount(job.matched)}`);
  }

  /** @param {boolean} isDry */
  async #start(isDry) {
    this.#reset();
    this.#isStarting = true;
    this.#render();
    try {
      const [store, action, glob] = [this.#store, this.#action.value, this.#match.value];
      const expiry = action === 'expire' ? { seconds: parseSeconds(this.#ttl.value), nx: this.#nx.checked } : {};
      const match = unescaped(glob);
      const pattern = typeof match === 'string' ? { match } : { match_base64: match.base64 };
      if (isDry) say(this.#warningText, await roleWarning(store, glob));
      this.#job = await ask('/api/bulk', { method: 'POST', body: { store, action, dry_run: isDry, ...pattern, ...expiry } });
      this.#hasApplied ||= !isDry;
    } catch (error) {
      say(this.#problem, explain(error));
    }
    this.#isStarting = false;
    this.#render();
    await this.#follow();
  }

  async #follow() {
    while (this.#job?.state === 'running' && this.#dialog.open) {
      await new Promise((resolve) => { setTimeout(resolve, POLL_MS); });
      try {
        this.#job = await requestJob(this.#job.id);
        say(this.#problem, '');
      } catch (error) {
        say(this.#problem, `The job's state is unknown: ${error.message}`);
        // Other errors can pass, for example during a failover.
        if (error.status < 500) this.#job = null;
      }
      this.#render();
    }
  }
}

/**
 * @param {string} store
 * @param {string} glob
 * @param {Options} [options]
 * @returns {Promise<boolean>} When the dialog closes: whether a job that changes keys was started.
 */
export function openRepair(store, glob, options = {}) {
  return new Promise((resolve) => { new RepairDialog(store, glob, options, resolve); });
}

/**
 * @param {string} store
 * @param {string} pattern A pattern of `PREFIXES`.
 * @returns {Promise<boolean>}
 */
export function repairPattern(store, pattern) {
  return openRepair(store, patternGlob(pattern));
}
