// The small charts of an incident: its cause beside its harm, from a little before it began.

import { line } from './chart.js';
import { make, shape } from './elements.js';
import { ask, nodeTime } from './node.js';
import { forNode } from './scope.js';
import { bytes, cores, count, dateTime, duration, kindName, rate, text } from './words.js';

/** @typedef {import('./finding-list.js').Finding} Finding */
/** @typedef {import('./history.js').History} History */
/** @typedef {{role: 'cause' | 'harm', name: string, store: ?string, subject: ?string}} SeriesName */

/** @type {Object<string, [string, (value: number) => string]>} The title of each series, which its subject follows, and its format. */
const SERIES = {
  commands: ['Commands/s', rate],
  errors: ['Errors/s', rate],
  hits: ['Hits/s', rate],
  misses: ['Misses/s', rate],
  evictions: ['Evictions/s', rate],
  expirations: ['Expirations/s', rate],
  latency_p50: ['p50 latency', duration],
  latency_p99: ['p99 latency', duration],
  memory_used: ['Memory', bytes],
  memory_limit: ['Memory limit', bytes],
  disk_used: ['Disk used', bytes],
  disk_free: ['Disk free', bytes],
  keys: ['Keys', count],
  connections: ['Connections', count],
  pattern_memory: ['Memory', bytes],
  pattern_keys: ['Keys', count],
  pattern_accesses: ['Accesses/s', rate],
  client_cpu: ['CPU cores', cores],
  client_commands: ['Commands/s', rate],
  queue_depth: ['Depth', count],
};
/** The periods that are requested, in seconds. Incidents of a similar age share a request. */
const PERIODS = [900, 3600, 21_600, 86_400, 604_800];
const LEAD_MS_MIN = 60_000;
/** The size of a drawing, which is stretched to its box. */
const [WIDTH, HEIGHT] = [200, 50];

/** @type {Map<string, {history: History, expires: number}>} By path. */
let histories = new Map();

/**
 * @param {Finding} finding
 * @returns {{began: number, from: number}} When the incident or its cause began, and where its charts begin.
 */
function periodOf({ since, cause }) {
  const began = Math.min(since ?? nodeTime(), cause?.time ?? Infinity);
  return { began, from: began - Math.max(LEAD_MS_MIN, (nodeTime() - began) / 2) };
}

/**
 * @param {Finding} finding
 * @returns {string}
 */
function historyPath(finding) {
  const seconds = PERIODS.find((each) => nodeTime() - 1000 * each <= periodOf(finding).from) ?? PERIODS.at(-1);
  return forNode(`/api/history?since=${seconds}s&points=180`);
}

/** @param {Finding[]} findings */
export async function readIncidentHistories(findings) {
  const next = new Map();
  for (const path of new Set(findings.filter(({ series }) => series?.length > 0).map(historyPath))) {
    const known = histories.get(path);
    const isCurrent = known?.expires > nodeTime();
    const history = isCurrent ? known.history : await ask(path);
    next.set(path, isCurrent ? known : { history, expires: nodeTime() + 500 * history.step_seconds });
  }
  histories = next;
}

/** @param {?string} reason Why the node refused the request, or null if it did not. The cards then have no charts. */
export function incidentHistoriesRefused(reason) {
  if (reason !== null) histories.clear();
}

/**
 * @param {HTMLElement} box
 * @param {Finding} finding
 */
export function showIncidentCharts(box, finding) {
  const { history, expires } = histories.get(historyPath(finding)) ?? {};
  const version = JSON.stringify([expires, finding.series]);
  if (box.dataset.version === version) return;
  box.dataset.version = version;
  box.replaceChildren(...(history ? finding.series ?? [] : []).flatMap((name) => chart(name, history, periodOf(finding))));
}

/**
 * @param {SeriesName} wanted
 * @param {History} history
 * @param {{began: number, from: number}} period
 * @returns {HTMLElement[]} Nothing if the history lacks the series.
 */
function chart({ role, name, store, subject }, { times, series, step_seconds: step }, { began, from }) {
  const values = series.find((each) => each.name === name && each.store === store && text(each.subject) === text(subject))?.values ?? [];
  const points = values.map((value, at) => ({ time: times[at], value })).filter(({ time }) => time >= from);
  const known = points.filter(({ value }) => value !== null);
  if (known.length < 2) return [];
  const [title, format] = SERIES[name] ?? [kindName(name), count];
  const before = known.filter(({ time }) => time + 1000 * step <= began);
  const figures = `${format(median(before.length > 0 ? before : [known[0]]))} → ${format(known.at(-1).value)}`;
  const label = subject === null ? [title] : [`${title} of `, make('code', {}, text(subject))];
  return [make(
    'figure',
    { class: role },
    make('figcaption', {}, make('strong', {}, role === 'cause' ? 'Cause' : 'Harm'), ' ', make('span', { title: subject === null ? '' : text(subject) }, ...label)),
    make('p', { class: 'figures' }, figures),
    drawing(points.slice(points.indexOf(known[0]), points.indexOf(known.at(-1)) + 1), began - 500 * step),
    make('p', { class: 'axis' }, make('span', {}, dateTime(known[0].time)), make('span', {}, 'now')),
  )];
}

/**
 * @param {{value: number}[]} points
 * @returns {number}
 */
function median(points) {
  return points.map(({ value }) => value).sort((one, other) => one - other)[points.length >> 1];
}

/**
 * The scale starts at 0, unless that would hide the change. It spans at least a tenth of the largest value, so that noise stays small.
 * @param {{time: number, value: ?number}[]} points
 * @param {number} began
 * @returns {SVGElement}
 */
function drawing(points, began) {
  const values = points.map(({ value }) => value).filter((value) => value !== null);
  const top = Math.max(...values) || 1;
  const bottom = Math.max(0, top - Math.max(top / 10, 1.5 * (top - Math.min(...values))));
  const x = (time) => WIDTH * Math.min(1, Math.max(0, (time - points[0].time) / (points.at(-1).time - points[0].time)));
  const places = points.map(({ time, value }) => (value === null ? null : [x(time), (HEIGHT * (top - value)) / (top - bottom)]));
  return shape(
    'svg',
    { viewBox: `0 -3 ${WIDTH} ${HEIGHT + 4}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
    shape('rect', { x: x(began), y: -3, width: WIDTH - x(began), height: HEIGHT + 4 }),
    line('trend', places),
  );
}
