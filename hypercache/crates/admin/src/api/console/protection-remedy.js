// The dialog of a remedy that protects prefixes from eviction.

import { keyCount } from './bulk-jobs.js';
import { make, say } from './elements.js';
import { protect, unprotect } from './protections.js';
import { RemedyDialog } from './remedy-dialog.js';
import { patternsOf } from './repair.js';
import { bytes, text } from './words.js';

/** @typedef {{store: string, prefixes: string[], previous: string[]}} Protection */

/**
 * @param {string} prefix
 * @param {{prefix: string, keys: number, memory_bytes: number}[]} patterns
 * @returns {string} The sampled size of the patterns that start with the prefix, if there are any.
 */
function describeSize(prefix, patterns) {
  const covered = patterns.filter((pattern) => text(pattern.prefix).startsWith(prefix));
  const total = (measure) => covered.reduce((sum, pattern) => sum + pattern[measure], 0);
  return covered.length === 0 ? '' : ` about ${keyCount(total('keys'))}, ${bytes(total('memory_bytes'))}`;
}

/**
 * @param {string} line
 * @param {string} summary
 * @param {Protection} protection
 */
export async function openProtectionRemedy(line, summary, { store, prefixes, previous }) {
  const offered = prefixes.filter((prefix) => !previous.includes(prefix));
  const details = make('ul', { class: 'counts', 'aria-label': 'Prefixes to protect' });
  const list = (patterns) => details.replaceChildren(...offered.map((prefix) => make('li', {}, make('code', {}, prefix), describeSize(prefix, patterns))));
  let added = [];
  const dialog = new RemedyDialog({
    title: `Protect prefixes in ${store}`,
    summary,
    fields: [],
    details,
    apply: async () => {
      added = await protect(store, offered);
      say(dialog.status, 'These keys are protected until you undo it:');
    },
    undo: async () => {
      await unprotect(store, added);
      say(dialog.status, 'The protection was undone for:');
    },
  });
  say(dialog.line, line);
  say(dialog.status, 'These keys would never be evicted. If they fill the store, it rejects writes.');
  list([]);
  list(await patternsOf(store));
}
