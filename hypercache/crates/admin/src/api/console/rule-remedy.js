// The dialog of a remedy that is a client rule: a dry run, the rule for a chosen time, and the live counts of either.

import { deleteRule, describeEffect, readRule, setRule } from './client-rules.js';
import { field, input } from './dialogs.js';
import { DURATION_HINT, formatSeconds, parseSeconds } from './durations.js';
import { make, say } from './elements.js';
import { RemedyDialog } from './remedy-dialog.js';
import { duration, exactly } from './words.js';

/** @typedef {import('./client-rules.js').Rule & {seconds: number}} OfferedRule */

const POLL_MS = 1000;
/** A dry run that the page does not delete expires after this time. */
const DRY_RUN_SECONDS = 120;

/** @returns {string} A name that no other rule has, because setting a rule replaces the rule of that name. */
function dryRunName() {
  const [high, low] = crypto.getRandomValues(new Uint32Array(2));
  return `dry-run:${high.toString(36)}${low.toString(36)}`;
}

export class RuleRemedy {
  #line;
  #rule;
  #dryName = dryRunName();
  #time;
  /** The counts change every second, so they are outside the status, which is read aloud. */
  #counts = make('p', { class: 'counts' });
  #dialog;
  /** @type {?{name: string, isDry: boolean}} The rule whose counts are shown. */
  #followed = null;

  /**
   * @param {string} line
   * @param {string} summary
   * @param {OfferedRule} rule
   */
  constructor(line, summary, rule) {
    [this.#line, this.#rule] = [line, rule];
    this.#time = input(formatSeconds(rule.seconds), { input: () => this.#showLine() });
    this.#dialog = new RemedyDialog({
      title: 'Apply a client rule',
      summary,
      fields: [field('Duration', this.#time, DURATION_HINT)],
      details: this.#counts,
      dryRun: () => this.#startDryRun(),
      apply: () => this.#apply(),
      undo: () => this.#undo(),
    });
    this.#dialog.element.addEventListener('close', () => this.#endDryRun());
    this.#showLine();
    this.#stopFollowing('A dry run counts what the rule matches, and affects no client.');
  }

  /** Shows the command line with the chosen duration, or with the offered duration while the input is invalid. */
  #showLine() {
    try {
      say(this.#dialog.line, this.#line.replace(/ FOR \S+$/, ` FOR ${formatSeconds(parseSeconds(this.#time.value))}`));
    } catch {
      say(this.#dialog.line, this.#line);
    }
  }

  async #startDryRun() {
    await setRule({ ...this.#rule, name: this.#dryName, seconds: DRY_RUN_SECONDS, dry_run: true });
    this.#follow({ name: this.#dryName, isDry: true }, 'The dry run is counting. No client is affected.');
    if (!this.#dialog.element.open) this.#endDryRun();
  }

  #endDryRun() {
    // A dry run that cannot be deleted expires.
    if (this.#followed?.isDry) deleteRule(this.#dryName).catch(() => null);
  }

  async #apply() {
    await setRule({ ...this.#rule, seconds: parseSeconds(this.#time.value), dry_run: false });
    this.#endDryRun();
    this.#follow({ name: this.#rule.name, isDry: false }, 'The rule is in force, also after you close this dialog.');
  }

  async #undo() {
    await deleteRule(this.#rule.name);
    this.#stopFollowing('The rule was deleted.');
  }

  /** @param {string} status */
  #stopFollowing(status) {
    this.#followed = null;
    say(this.#dialog.status, status);
    say(this.#counts, '');
  }

  /**
   * Shows a rule's counts until the rule ends, another rule is followed, or the dialog closes.
   * @param {{name: string, isDry: boolean}} followed
   * @param {string} status
   */
  async #follow(followed, status) {
    this.#stopFollowing(status);
    this.#followed = followed;
    while (this.#followed === followed && this.#dialog.element.open) {
      const report = await readRule(followed.name).catch((error) => error);
      if (this.#followed === followed) this.#showReport(report);
      await new Promise((resolve) => { setTimeout(resolve, POLL_MS); });
    }
  }

  /** @param {?import('./client-rules.js').RuleReport | Error} report */
  #showReport(report) {
    if (report === null) {
      this.#stopFollowing(this.#followed.isDry ? 'The dry run has ended.' : 'The rule has ended.');
      this.#dialog.setApplied(false);
    } else if (report instanceof Error) {
      say(this.#counts, `The counts are not available: ${report.message}`);
    } else {
      const connections = `${exactly(report.connections)} ${report.connections === 1 ? 'connection matches' : 'connections match'}`;
      say(this.#counts, `${connections}; ${describeEffect(report)}. Time left: ${duration(Math.max(1, report.seconds_left))}.`);
    }
  }
}
