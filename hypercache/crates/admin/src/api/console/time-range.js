// The period that the charts and the timeline cover. It is part of the URL.

import { button } from './dialogs.js';
import { byId, say } from './elements.js';
import { nodeTime } from './node.js';
import { link, navigate, onRoute, parameter } from './router.js';
import { dateTime } from './words.js';

/** @typedef {{from: number, to: number}} Period In Unix milliseconds. */

/** In seconds. `live` shows what the page has measured itself, once per second. */
const RANGES = new Map([['live', 300], ['15m', 900], ['1h', 3600], ['6h', 21_600], ['24h', 86_400], ['7d', 604_800]]);
const DEFAULT = '1h';
/** The shortest baseline of a comparison. */
const BASELINE_MS_MIN = 60_000;
/** Removes the parameters of a fixed period. */
const PRESENT = { from: null, to: null, compare: null, baseline: null, finding: null };

/**
 * @param {(?string)[]} times
 * @returns {?Period}
 */
function parsePeriod(times) {
  const [from, to] = times.map(Number);
  return from > 0 && to > from && to < 1e14 ? { from, to } : null;
}

/** @returns {?Period} The period that is selected on the charts. */
export function comparedPeriod() {
  return parsePeriod(parameter('compare')?.split('-') ?? []);
}

/** @returns {?{from: number, to: number}} The fixed period in the URL, in Unix milliseconds. */
export function zoom() {
  return parsePeriod(['from', 'to'].map(parameter));
}

/** @returns {?string} Null for a fixed period. */
export function rangeName() {
  return zoom() ? null : RANGES.has(parameter('range')) ? parameter('range') : DEFAULT;
}

/** @returns {{from: number, to: number}} */
export function period() {
  return zoom() ?? { from: nodeTime() - 1000 * RANGES.get(rangeName()), to: nodeTime() };
}

/** @returns {string} The period as a query of `/api/history` and `/api/diagnose`. */
export function periodQuery() {
  const fixed = zoom();
  return fixed ? `since=${Math.floor(fixed.from / 1000)}&until=${Math.ceil(fixed.to / 1000)}` : `since=${RANGES.get(rangeName())}s`;
}

/** @returns {number} Seconds between requests. A long period changes slowly. */
export function pollSeconds() {
  const { from, to } = period();
  return to - from > 2 * 3600_000 ? 60 : 5;
}

/**
 * @param {Period} selected
 * @param {Period} [limits]
 * @returns {import('./router.js').Parameters} Selects the period, and zooms in on it and its baseline.
 */
export function compareParameters({ from, to }, limits = { from: 1, to: nodeTime() }) {
  const margin = Math.max(BASELINE_MS_MIN, to - from);
  return {
    from: Math.floor(Math.max(limits.from, from - margin)),
    to: Math.ceil(Math.min(limits.to, to + margin / 2)),
    compare: `${Math.floor(from)}-${Math.ceil(to)}`,
  };
}

const buttons = [...RANGES.keys()].map((name) =>
  button(name === 'live' ? 'Live' : name, () => navigate({ range: name === DEFAULT ? null : name, ...PRESENT }), { value: name }));
byId('ranges').append(...buttons);
byId('to-present').addEventListener('click', () => navigate(PRESENT));

onRoute(() => {
  for (const each of buttons) each.ariaPressed = String(each.value === rangeName());
  const fixed = zoom();
  document.body.classList.toggle('past', fixed !== null);
  byId('status').href = link('incidents', PRESENT);
  say(byId('zoom'), fixed ? `${dateTime(fixed.from)} to ${dateTime(fixed.to)}` : '');
});
