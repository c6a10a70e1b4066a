// What changed in the period that is selected on the charts, and which clients and keys explain it.

import { byId, make, refusal, say } from './elements.js';
import { ask, nodeTime } from './node.js';
import { bindSelect, navigate, onRoute, parameter } from './router.js';
import { forNode } from './scope.js';
import { actorSubjects, clientLink, linkSubjects } from './subjects.js';
import { comparedPeriod, compareParameters } from './time-range.js';
import { bytes, cores, cpuTime, dateTime, exactly, percent, rate } from './words.js';

/** @typedef {import('./time-range.js').Period} Period */
/** @typedef {import('./subjects.js').Actor & {label: string, before: number, after: number, share: number}} Row */

/**
 * @typedef {object} Shift
 * @property {string} measure
 * @property {string} unit
 * @property {boolean} harmful
 * @property {number} before
 * @property {number} after
 * @property {?{volume: number, mix: number, within: number}} split
 * @property {string} summary
 * @property {Row[]} rows They do not overlap.
 * @property {?string} repeats The measure of an earlier shift with the same main row.
 * @property {number} hidden_subjects
 */

/** @typedef {{conclusion: string, summary: string, before_incident: boolean, period: Period, baseline: Period, shifts: Shift[], changes: import('./finding-list.js').Change[]}} Comparison */

const MEASURES = { cpu: 'CPU time', bytes: 'Network traffic', waited: 'Time waited', paused: 'Time paused', aborts: 'Aborted transactions', connections: 'New connections' };
/** @type {Object<string, [(value: number) => string, string]>} The format of a number, and what follows it. */
const UNITS = {
  per_second: [rate, ' per second'],
  cores: [cores, ' cores'],
  seconds_per_second: [cpuTime, ' per second'],
  bytes_per_second: [bytes, ' per second'],
  bytes: [bytes, ''],
};
const SPLITS = { volume: 'It follows the amount of traffic.', mix: 'The mix of traffic changed.', within: 'It changed within the same patterns.' };
/** Further groups of shifts are collapsed. */
const EXPANDED_MAX = 4;
/** After this time, every node has recorded the end of a period. */
const RECORDED_MS = 10_000;

/** The request that the panel is about, its response as JSON, and whether that can still change. */
let shown = { path: null, json: '', isFinal: false };
/** The measures of the chart on which the period was selected, and whether the panel has yet to scroll into view. */
const asked = { measures: [], scrolls: false };

/**
 * @param {Period} selected
 * @param {Period} chart What the chart covers.
 * @param {string[]} measures These are listed first.
 */
export function compare(selected, chart, measures) {
  navigate({ ...compareParameters(selected, chart), finding: null, filter: null });
  asked.measures = measures;
}

/** @returns {?string} */
function path() {
  const period = comparedPeriod();
  if (period === null) return null;
  const [since, until] = [Math.floor(period.from / 1000), Math.ceil(period.to / 1000)];
  const earlier = Number(byId('baseline').value);
  return forNode(`/api/diagnose/compare?since=${since}&until=${until}${earlier ? `&baseline=${since - earlier}` : ''}`);
}

export async function readComparison() {
  const current = shown;
  if (current.path === null || current.isFinal) return;
  const isRecorded = nodeTime() > comparedPeriod()?.to + RECORDED_MS;
  const response = await ask(current.path);
  if (current !== shown) return;
  if (shown.json !== JSON.stringify(response)) show(response);
  Object.assign(shown, { json: JSON.stringify(response), isFinal: isRecorded && !response.missing_nodes?.length });
}

/** @param {?string} reason Why the node refused the request, or null if it did not. */
export function comparisonRefused(reason) {
  refusal('comparison')(reason);
  if (reason !== null) clearComparison();
  if (!asked.scrolls || (reason === null && shown.json === '')) return;
  asked.scrolls = false;
  byId('comparison').focus({ preventScroll: true });
  byId('comparison').scrollIntoView({ block: 'nearest' });
}

/** Discards the result, so that the next round requests it again. */
export function clearComparison() {
  shown = { path: path(), json: '', isFinal: false };
  byId('comparison').hidden = shown.path === null;
  byId('comparison-conclusion').replaceChildren();
  say(byId('comparison-periods'), byId('comparison').querySelector('.refused').hidden ? 'Comparing…' : '');
  byId('comparison-result').replaceChildren();
}

/** @param {Comparison} comparison */
function show({ conclusion, summary, before_incident: beforeIncident, period, baseline, shifts, changes }) {
  const [during, before] = [period, baseline].map(({ from, to }) => `${dateTime(from)} to ${dateTime(to)}`);
  // The summary repeats the first shift among its caveats.
  const caveats = summary.split(/(?<=\.) /).filter((sentence) => ![conclusion, shifts[0]?.summary].some((each) => each?.startsWith(sentence.slice(0, -1))));
  byId('comparison-conclusion').replaceChildren(...linkSubjects(conclusion, shifts.flatMap(({ rows }) => actorSubjects(rows[0]))));
  say(byId('comparison-periods'), [`${during}, compared with ${before}${beforeIncident ? ', before the incident' : ''}.`, ...caveats].join(' '));

  const isAsked = (group) => Number(group.some(({ measure }) => asked.measures.includes(measure)));
  const groups = [...Map.groupBy(shifts, ({ measure, repeats }) => repeats ?? measure).values()].sort((one, other) => isAsked(other) - isAsked(one));
  const rest = groups.splice(Math.max(EXPANDED_MAX, groups.findLastIndex((group) => isAsked(group) || group.some(({ harmful }) => harmful)) + 1));
  const list = (some) => make('ul', { class: 'shifts' }, ...some.map(groupItem));
  const change = ({ time, detail, client }) => make('li', { class: 'note change' }, `${dateTime(time)} ${detail}`, ...(client ? [' by ', clientLink(client)] : []));
  byId('comparison-result').replaceChildren(
    list(groups),
    rest.length > 0 ? make('details', {}, make('summary', {}, `${rest.flat().length} more: ${rest.flat().map(title).join(', ')}`), list(rest)) : '',
    ...(changes.length > 0 ? [make('h3', {}, 'Changes at that time'), make('ul', {}, ...changes.map(change))] : []),
  );
}

/**
 * @param {Shift} shift
 * @returns {string}
 */
function title({ measure, before, after }) {
  return `${MEASURES[measure] ?? measure[0].toUpperCase() + measure.slice(1)} ${after > before ? 'rose' : 'fell'}`;
}

/**
 * @param {{before: number, after: number}} part
 * @param {string} unit
 * @returns {HTMLElement}
 */
function figures({ before, after }, unit) {
  const [format, suffix] = UNITS[unit] ?? [rate, ''];
  return make('span', { class: 'figures' }, `${format(before)} → ${format(after)}${suffix}`);
}

/**
 * @param {Shift[]} group A shift, and those that repeat its main row.
 * @returns {HTMLElement}
 */
function groupItem([shift, ...repeats]) {
  const { unit, before, after, split, rows, hidden_subjects: hidden } = shift;
  const total = (each, name) => make('div', { class: 'total' }, make(name, {}, title(each)), each.harmful ? make('strong', { class: 'badge' }, 'harmful') : '', figures(each, each.unit));
  const rowItem = (row) => {
    const bar = make('span', { class: 'bar', 'aria-hidden': 'true' });
    bar.style.setProperty('--share', row.share);
    const share = `${percent(Math.round(100 * row.share) / 100)} of the ${after > before ? 'rise' : 'fall'}`;
    return make('li', {}, make('span', {}, ...linkSubjects(row.label, actorSubjects(row))), figures(row, unit), bar, make('span', { class: 'share' }, share));
  };
  const notes = [
    hidden > 0 ? `Your ACL rules hide ${exactly(hidden)} of the rows.` : rows.length === 0 && 'No client or pattern stands out.',
    split && SPLITS[Object.keys(SPLITS).reduce((one, other) => (split[other] > split[one] ? other : one))],
  ];
  return make(
    'li',
    { class: [shift, ...repeats].some(({ harmful }) => harmful) ? 'warning' : '' },
    total(shift, 'h3'),
    make('div', { class: 'explanation' }, make('ul', { class: 'parts' }, ...rows.map(rowItem)), make('p', { class: 'quiet' }, notes.filter(Boolean).join(' '))),
    make('div', { class: 'repeats' }, ...repeats.map((each) => total(each, 'span'))),
  );
}

bindSelect(byId('baseline'), 'baseline');
byId('comparison-close').addEventListener('click', () => navigate({ compare: null, baseline: null }));
/** @type {?string} */
let selection = null;
onRoute(() => {
  // A selected finding, above the charts, stays in view.
  if (parameter('compare') !== selection) Object.assign(asked, { measures: [], scrolls: parameter('finding') === null });
  selection = parameter('compare');
  if (path() !== shown.path) clearComparison();
});
