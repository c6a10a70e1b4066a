// The findings of DIAGNOSE, at the top of the page.

import { byId, make, refusal, say } from './elements.js';
import { ask } from './node.js';
import { forNode, missingNodes } from './scope.js';
import { text } from './words.js';

/**
 * @typedef {object} Finding
 * @property {string} kind
 * @property {'critical' | 'warning'} severity
 * @property {?string} store
 * @property {string} culprit
 * @property {string} evidence
 * @property {string} action
 * @property {?string} trace_id
 */
/** @typedef {{status: string, summary: string, findings: Finding[], hidden_findings: number}} Diagnosis */

/** @type {?Diagnosis} */
let latest = null;

/** @returns {?Diagnosis} The last response, or null if the node refused the last request. */
export function latestDiagnosis() {
  return latest;
}

/** Requests the findings. `showDiagnosis` displays them together with the verdict, so that the two always agree. */
export async function readDiagnosis() {
  latest = await ask(forNode('/api/diagnose'));
}

/** @param {?string} reason Why the node refused the request, or null if it did not. */
export function diagnosisRefused(reason) {
  refusal('diagnosis')(reason);
  if (reason !== null) clearDiagnosis();
}

/** Discards the findings, which the current user may not be allowed to see. */
export function clearDiagnosis() {
  latest = null;
}

/** @param {?string} verdict The status in the header, or null if the node could not be queried. */
export function showDiagnosis(verdict) {
  const findings = verdict === null ? [] : (latest?.findings ?? []);
  const list = byId('findings');
  while (list.children.length > findings.length) list.lastElementChild.remove();
  findings.forEach((finding, at) => fill(list.children[at] ?? list.appendChild(emptyItem()), finding));
  const notes = verdict === null ? ['Not available.'] : notesOn(latest, verdict);
  say(byId('diagnosis-note'), notes.join(' '));
}

/**
 * @param {?Diagnosis} diagnosis
 * @param {string} verdict
 * @returns {string[]}
 */
function notesOn(diagnosis, verdict) {
  if (diagnosis === null) return [];
  const { findings, hidden_findings: hidden } = diagnosis;
  const notes = missingNodes(diagnosis);
  if (hidden > 0) {
    notes.unshift(`Your ACL rules hide ${hidden} ${hidden === 1 ? 'finding' : 'findings'}.`);
  } else if (findings.length === 0) {
    notes.unshift(verdict === 'Healthy' ? 'Healthy: no problems found.' : 'No culprit found for the status above.');
  }
  return notes;
}

/** @returns {HTMLElement} */
function emptyItem() {
  const fact = (title, name) => make('div', {}, make('dt', {}, title), make('dd', { class: name }));
  return make(
    'li',
    {},
    make('div', {}, make('p', {}, make('strong', { class: 'severity' }), ' ', make('span', { class: 'kind' })), make('h3')),
    make('dl', {}, fact('Evidence', 'evidence'), fact('What to do', 'action'), fact('Trace ID', 'trace')),
  );
}

/**
 * Updates an item in place, so that selected text survives a refresh.
 * @param {HTMLElement} item
 * @param {Finding} finding
 */
function fill(item, { kind, severity, store, culprit, evidence, action, trace_id: trace }) {
  const set = (selector, value) => say(item.querySelector(selector), text(value));
  const critical = severity === 'critical';
  item.className = critical ? 'critical' : 'warning';
  set('.severity', critical ? 'Critical' : 'Warning');
  set('.kind', kind.replace(/[-_]/g, ' ').replace(/\bttl\b/, 'TTL') + (store === null ? '' : ` in store ${store}`));
  set('h3', culprit);
  set('.evidence', evidence);
  set('.action', action);
  set('.trace', trace ?? '');
  item.querySelector('.trace').parentElement.hidden = trace === null;
}
