// Memory and traffic by key prefix.

import { clipped } from './binary.js';
import { chosenStore } from './choice.js';
import { incidentMark, latestDiagnosis } from './diagnosis.js';
import { button } from './dialogs.js';
import { byId, refusal, say } from './elements.js';
import { isRepairable } from './finding-list.js';
import { patternGlob } from './globs.js';
import { ask } from './node.js';
import { Ranking } from './ranking.js';
import { repairPattern } from './repair.js';
import { bindSelect, link, navigate, onRoute, parameter } from './router.js';
import { filterText } from './row-filter.js';
import { forNode, missingNodes } from './scope.js';
import { REST, isSingleKey } from './subjects.js';
import { bytes, cores, count, cpuTime, duration, percent, rate, text } from './words.js';

/** @typedef {import('./ranking.js').Column & {by?: string}} Column `by` is the nearest order that the API offers. */

const ROWS_MAX = 200;
const REASONS = { evicted: 'evicted', expired: 'expired', deleted: 'deleted', never_seen: 'never\u00a0seen' };

/**
 * Rounds up, so that a margin is never understated.
 * @param {number} error A relative error; 0 for an exact figure.
 * @returns {string}
 */
function margin(error) {
  const steps = error < 0.1 ? 1000 : 100;
  return error > 0 ? `±${percent(Math.ceil(error * steps - 1e-9) / steps)}` : '';
}

/**
 * A column for a field that the API reports with an error.
 * @param {string} field
 * @param {string} by
 * @param {string} title
 * @param {(value: number) => string} format
 * @returns {Column}
 */
function total(field, by, title, format) {
  return { id: by, by, title, format, value: (row) => row[field], detail: (row) => margin(row.errors[field]) };
}

/**
 * A column for a recent rate. The API has no error for it, so it is only marked as an estimate.
 * @param {string} field
 * @param {string} counter The total that the rate is derived from.
 * @param {string} by
 * @param {string} title
 * @param {(value: number) => string} format
 * @returns {Column}
 */
function recent(field, counter, by, title, format) {
  const marked = (value, row) => `${value > 0 && row.errors[counter] > 0 ? '≈' : ''}${format(value)}`;
  return { id: by, by, title, format: marked, value: (row) => row.recent[field] };
}

/**
 * @param {{misses_by_reason: Object<string, number>}} row
 * @returns {string} The share of each reason, largest first.
 */
function missReasons({ misses_by_reason: misses }) {
  const reasons = Object.keys(REASONS).filter((reason) => misses[reason] > 0).sort((one, other) => misses[other] - misses[one]);
  const all = reasons.reduce((sum, reason) => sum + misses[reason], 0);
  return reasons.map((reason) => `${percent(misses[reason] / all)}\u00a0${REASONS[reason]}`).join(', ');
}

/**
 * @param {{store: string, prefix: string, label: ?string, pinned: boolean}} row
 * @returns {string} The store, and the metric label if it is not the pattern itself.
 */
function origin({ store, prefix, label, pinned }) {
  return [pinned ? `${store} · pinned` : store, label && label !== prefix && `label ${text(label)}`].filter(Boolean).join('\n');
}

/**
 * @param {{writers?: {client: string, host: ?string, share: number}[]}} row
 * @returns {string} One line for each client name, with its host or its number of hosts.
 */
function writers(row) {
  return Array.from(Map.groupBy(row.writers ?? [], ({ client }) => text(client)), ([name, group]) => {
    const [{ host }] = group;
    const share = group.reduce((sum, writer) => sum + writer.share, 0);
    const hosts = group.length > 1 ? ` on ${group.length}\u00a0hosts` : host && host !== name ? ` at ${host}` : '';
    return `${clipped(name, 30)}${hosts} (${percent(Math.min(100, Math.round(100 * share)) / 100)})`;
  }).join('\n');
}

/**
 * @param {{role?: string, role_pinned?: boolean}} row
 * @returns {?string}
 */
function role(row) {
  return row.role_pinned ? `${row.role} (pinned)` : row.role ?? null;
}

/**
 * @param {{store: string, prefix: string}} row
 * @returns {string}
 */
function keysLink({ store, prefix }) {
  if (isSingleKey(text(prefix))) return link('keys', { store, key: text(prefix) });
  return link('keys', { store, match: prefix === REST ? null : patternGlob(text(prefix)) });
}

/**
 * @param {{store: string, prefix: string}} row
 * @returns {boolean} Whether a current finding blames the pattern for something that a repair ends.
 */
function needsRepair({ store, prefix }) {
  const findings = (latestDiagnosis()?.findings ?? []).flatMap((finding) => [finding, ...(finding.symptoms ?? [])]);
  return findings.some((finding) => isRepairable(finding) && finding.store === store && finding.culprit === text(prefix));
}

/**
 * @param {{store: string, prefix: string}} row
 * @returns {HTMLElement | string}
 */
function repairButton(row) {
  return needsRepair(row) ? button('Repair…', () => repairPattern(row.store, text(row.prefix)), { class: 'small' }) : '';
}

/**
 * What compression saves, or else what it would save.
 * @type {Column}
 */
const SAVED = {
  id: 'saved',
  by: 'saved',
  title: 'Saved',
  value: (row) => row.saved_bytes || row.estimated_saved_bytes || null,
  format: (value, row) => `${row.saved_bytes ? '' : '≈'}${bytes(value)}`,
  detail: ({ saved_bytes: saved, estimated_saved_bytes: estimate, memory_bytes: memory }) =>
    saved ? `ratio\u00a0${((memory + saved) / memory).toFixed(1)}×` : estimate ? 'if\u00a0compressed' : '',
};

/** @type {Column[]} */
const CONTENT = [
  { id: 'prefix', title: 'Prefix', value: (row) => text(row.prefix), detail: origin, href: keysLink, control: repairButton, ascending: true },
  { id: 'role', title: 'Role and writers', value: role, detail: writers, ascending: true },
  total('keys', 'keys', 'Keys', count),
  total('memory_bytes', 'memory', 'Memory', bytes),
  SAVED,
  { id: 'no-ttl', by: 'keys', title: 'No TTL', value: (row) => row.no_ttl_ratio, format: percent },
];
const HIT_RATIO = { id: 'hit-ratio', by: 'misses', title: 'Hit ratio', format: percent, ascending: true };
const MISSES = {
  ...total('misses', 'misses', 'Total misses', count),
  detail: (row) => [margin(row.errors.misses), missReasons(row)].filter(Boolean).join(' · '),
};

/** @type {Object<string, Column[]>} */
const COLUMNS = {
  recent: [
    ...CONTENT,
    recent('reads_per_second', 'reads', 'reads', 'Reads/s', rate),
    recent('writes_per_second', 'writes', 'writes', 'Writes/s', rate),
    recent('evictions_per_second', 'evictions', 'evictions', 'Evictions/s', rate),
    recent('bytes_per_second', 'transferred_bytes', 'bytes', 'Transferred/s', bytes),
    recent('cpu_ratio', 'cpu_seconds', 'cpu', 'CPU cores', cores),
    { ...HIT_RATIO, value: (row) => row.recent.hit_ratio },
    MISSES,
  ],
  total: [
    ...CONTENT,
    total('reads', 'reads', 'Reads', count),
    total('writes', 'writes', 'Writes', count),
    total('evictions', 'evictions', 'Evictions', count),
    total('transferred_bytes', 'bytes', 'Transferred', bytes),
    total('cpu_seconds', 'cpu', 'CPU time', cpuTime),
    { ...HIT_RATIO, value: (row) => row.hit_ratio },
    MISSES,
  ],
};

/** @type {Ranking} */
let table;

/** @param {() => void} refresh Requests the page's data again. */
export function startPrefixes(refresh) {
  const columns = () => COLUMNS[byId('prefixes-period').value];
  const identify = (row) => [row.store, row.prefix, needsRepair(row)];
  const filter = { id: 'prefixes-filter', texts: (row) => [text(row.prefix), role(row), ...(row.writers ?? []).flatMap(({ client, host }) => [text(client), host])] };
  const mark = (row) => incidentMark(({ dimension, name, store }) => ['pattern', 'key'].includes(dimension) && name === text(row.prefix) && store === row.store);
  table = new Ranking(byId('prefix-table'), { columns: columns(), sortId: 'memory', identify, onSort: refresh, filter, mark });
  bindSelect(byId('prefixes-period'), 'traffic');
  byId('prefixes-of-store').addEventListener('change', (event) => navigate({ only: event.target.checked ? 'store' : null }));
  let shown = columns();
  onRoute(() => {
    byId('prefixes-of-store').checked = parameter('only') === 'store';
    if (shown !== columns()) table.setColumns(columns());
    shown = columns();
  });
}

/** Requests the prefixes and shows them. */
export async function readPrefixes() {
  const by = table.sortColumn.by ?? 'memory';
  const query = new URLSearchParams({ by });
  if (filterText() === '') query.set('count', ROWS_MAX);
  if (byId('prefixes-of-store').checked) query.set('store', chosenStore());
  const response = await ask(forNode(`/api/prefixes?${query}`));
  const { prefixes, age_seconds: age } = response;
  table.show(prefixes);
  const notes = [
    prefixes.length === 0 ? 'No prefixes yet.' : '± is the sampling error at 95\u00a0% confidence, and ≈ marks a sampled rate.',
    query.has('count') && prefixes.length >= ROWS_MAX && `Only the top ${ROWS_MAX} by ${by} are listed.`,
    prefixes.length > 0 && age >= 1 && `The figures are ${duration(Math.round(age))} old.`,
  ];
  say(byId('prefixes-note'), [...notes.filter(Boolean), ...missingNodes(response)].join(' '));
}

/** Removes the rows, which the current user may not be allowed to see. */
function clearPrefixes() {
  table.show([]);
  say(byId('prefixes-note'), '');
}

/** @param {?string} reason Why the node refused the request, or null if it did not. */
export function prefixesRefused(reason) {
  refusal('prefixes')(reason);
  if (reason !== null) clearPrefixes();
}
