// Feeds the time charts: from the nodes' history, or from the page's own readings in the live range.

import { clipped } from './binary.js';
import { powers, shares, upward } from './chart.js';
import { byId, make, say } from './elements.js';
import { ask } from './node.js';
import { forNode, missingNodes } from './scope.js';
import { LINE_KINDS, TimeChart } from './time-chart.js';
import { period, periodQuery, rangeName, zoom } from './time-range.js';
import { timelineMarks } from './timeline.js';
import { isInView } from './views.js';
import { NOTHING, bytes, count, dateTime, duration, percent, text } from './words.js';

/** @typedef {{name: string, store: ?string, subject: ?string, values: (?number)[]}} Series */
/** @typedef {{times: number[], step_seconds: number, series: Series[]}} History */

const COUNTS = { scale: upward(1000), format: count };
const BYTES = { scale: upward(1024), format: bytes };
const CORES = { scale: upward(1000), format: (value) => String(Number(value.toPrecision(2))) };

/**
 * By element ID. A chart has either fixed `lines`, each a label and a series, or one line for each subject of a series.
 * `measures` are the totals of a comparison that explain it.
 */
const CHARTS = Object.entries({
  'traffic-chart': { name: 'Commands per second', ...COUNTS, lines: { all: 'commands', errors: 'errors' }, measures: ['commands', 'errors'] },
  'latency-chart': { name: 'Latency', scale: powers, format: duration, lines: { p50: 'latency_p50', p99: 'latency_p99' }, measures: ['cpu', 'waited', 'paused'] },
  'hits-chart': { name: 'Hit ratio', scale: shares, format: percent, lines: { hits: 'hit_ratio' }, measures: ['misses'] },
  'memory-chart': { name: 'Memory', ...BYTES, lines: { used: 'memory_used' }, measures: ['memory'] },
  'keys-chart': { name: 'Keys', ...COUNTS, lines: { keys: 'keys' }, measures: ['writes', 'deletions', 'expirations', 'evictions'] },
  'removals-chart': { name: 'Removed keys per second', ...COUNTS, lines: { expired: 'expirations', evicted: 'evictions' }, measures: ['expirations', 'evictions'] },
  'connections-chart': { name: 'Connections', ...COUNTS, lines: { connections: 'connections' }, measures: ['connections'] },
  'disk-chart': { name: 'Disk used', ...BYTES, lines: { used: 'disk_used' }, measures: ['writes'] },
  'pattern-memory-chart': { name: 'Memory by pattern', ...BYTES, subjects: 'pattern_memory', measures: ['memory'] },
  'pattern-accesses-chart': { name: 'Accesses per second by pattern', ...COUNTS, subjects: 'pattern_accesses', measures: ['lookups', 'writes'] },
  'client-commands-chart': { name: 'Commands per second by client', ...COUNTS, subjects: 'client_commands', measures: ['commands'] },
  'client-cpu-chart': { name: 'CPU cores by client', ...CORES, subjects: 'client_cpu', measures: ['cpu'] },
  'queue-chart': { name: 'Queue depth', ...COUNTS, subjects: 'queue_depth', measures: ['writes'] },
}).map(([id, options]) => ({ id, ...options, chart: new TimeChart(byId(id), options) }));

/** The series that the page can measure itself, and their names in its readings. */
const LIVE = { commands: 'commands', errors: 'failed', latency_p50: 'p50', latency_p99: 'p99', hit_ratio: 'hitRatio', memory_used: 'data' };
/** A longer time without a reading breaks a live line. */
const GAP_MS = 5000;

/** @type {?History} Null if the node refused the last request. */
let stored = { times: [], step_seconds: 0, series: [] };
/** @type {History} */
let live = { times: [], step_seconds: 0, series: [] };

export async function readHistory() {
  const path = () => forNode(`/api/history?${periodQuery()}&points=360`);
  const requested = path();
  const response = await ask(requested);
  if (requested !== path()) return;
  stored = { ...response, series: [...response.series, hitRatio(response)] };
  const first = firstTime(stored);
  const begins = first > period().from + 2000 * stored.step_seconds ? [`The history of this period begins at ${dateTime(first)}.`] : [];
  say(byId('history-note'), [...begins, ...missingNodes(response)].join(' '));
  showCharts();
}

/** @param {?string} reason Why the node refused the request, or null if it did not. */
export function historyRefused(reason) {
  if (reason === null) return;
  stored = null;
  say(byId('history-note'), `The history is not available: ${reason}`);
  showCharts();
}

/** @param {object[]} readings The page's own measurements, oldest first. */
export function showLive(readings) {
  const points = readings.flatMap((point, at) => (at > 0 && point.at - readings[at - 1].at > GAP_MS ? [{ at: point.at - 1 }, point] : [point]));
  const series = Object.entries(LIVE).map(([name, field]) => ({ name, values: points.map((point) => point[field] ?? null) }));
  live = { times: points.map(({ at }) => at), step_seconds: 0, series };
  if (isLive()) showCharts();
}

/** @returns {boolean} */
function isLive() {
  return stored === null || rangeName() === 'live';
}

/**
 * @param {History} history
 * @param {string} name
 * @returns {(?number)[]} The sum of the series of this name.
 */
function total({ times, series }, name) {
  const parts = series.filter((each) => each.name === name);
  return times.map((_, at) => parts.reduce((sum, { values }) => (values[at] === null ? sum : (sum ?? 0) + values[at]), null));
}

/**
 * @param {History} history
 * @returns {Series}
 */
function hitRatio(history) {
  const [hits, misses] = [total(history, 'hits'), total(history, 'misses')];
  return { name: 'hit_ratio', values: hits.map((value, at) => (value + misses[at] > 0 ? value / (value + misses[at]) : null)) };
}

/**
 * @param {History} history
 * @returns {number | undefined}
 */
function firstTime({ times, series }) {
  return times.find((_, at) => series.some(({ values }) => values[at] !== null));
}

/**
 * @param {History} history
 * @param {string} name
 * @returns {import('./time-chart.js').Line[]} The subjects with the highest peaks, in the order of their names so that colours are stable.
 */
function topSubjects({ series }, name) {
  const all = series.filter((each) => each.name === name);
  const hasStores = new Set(all.map(({ store }) => store)).size > 1;
  const peak = ({ values }) => Math.max(...values);
  const top = all.sort((one, other) => peak(other) - peak(one)).slice(0, LINE_KINDS.length);
  const lines = top.map(({ store, subject, values }) => ({ name: `${text(subject)}${hasStores ? ` (${store})` : ''}`, values }));
  return lines.sort((one, other) => one.name.localeCompare(other.name));
}

/**
 * @param {(?number)[]} values
 * @param {(value: number) => string} format
 * @returns {string} The lowest and the highest value.
 */
function extremes(values, format) {
  const known = values.filter((value) => value !== null);
  return known.length === 0 ? NOTHING : [...new Set([Math.min(...known), Math.max(...known)].map((value) => format(value)))].join(' – ');
}

export function showCharts() {
  const marks = timelineMarks();
  for (const { id, chart, lines: fixed, subjects, format } of CHARTS.filter((each) => isInView(each.id))) {
    const source = stored === null || (isLive() && fixed && Object.values(fixed)[0] in LIVE) ? live : stored;
    const lines = fixed ? Object.entries(fixed).map(([name, series]) => ({ name, values: total(source, series) })) : topSubjects(source, subjects);
    const { from, to } = period();
    // A short history fills the chart.
    const start = zoom() ? from : Math.max(from, Math.min(firstTime(source) ?? from, to - 60_000));
    chart.show({ from: start, to, times: source.times.map((time) => time + 500 * source.step_seconds), lines, marks });
    const figure = byId(id).parentElement.querySelector('.extremes');
    figure?.replaceChildren(...lines.map(({ name, values }, at) => make('span', { class: `line ${LINE_KINDS[at]}` }, `${name} `, make('strong', {}, extremes(values, format)))));
    const legend = byId(id).parentElement.querySelector('.legend');
    legend?.replaceChildren(...lines.map(({ name }, at) => make('span', { class: `line ${LINE_KINDS[at]}` }, clipped(name, 60))));
  }
}
