// Selects a period on a chart, with a mouse, a finger or the keyboard.

import { byId, say } from './elements.js';
import { dateTime } from './words.js';

/** @typedef {{time: number, anchor: ?number}} Cursor `anchor` is the time at which the selection began. */

/**
 * @typedef {object} Target
 * @property {() => ?import('./time-range.js').Period} period What the chart covers; null before it has data.
 * @property {(event: PointerEvent) => number} shareAt
 * @property {(cursor: ?Cursor) => void} move
 * @property {(period: import('./time-range.js').Period) => void} select
 */

/** A shorter drag is a click. */
const DRAG_PIXELS_MIN = 4;
/** How far a key moves the cursor, as a share of the chart. */
const KEY_STEPS = new Map([['ArrowLeft', -0.02], ['ArrowRight', 0.02], ['PageUp', -0.2], ['PageDown', 0.2], ['Home', -1], ['End', 1]]);

/**
 * @param {Cursor} cursor
 * @returns {import('./time-range.js').Period}
 */
function selection({ time, anchor }) {
  return { from: Math.min(time, anchor ?? time), to: Math.max(time, anchor ?? time) };
}

/**
 * @param {HTMLElement} box
 * @param {Target} target
 */
export function addBrush(box, { period, shareAt, move, select }) {
  /** @type {?Cursor} */
  let cursor = null;
  /** @type {?number} */
  let dragStartX = null;
  const set = (next) => {
    cursor = next;
    if (next === null) dragStartX = null;
    move(next);
  };
  const finish = () => {
    const { from, to } = selection(cursor);
    set(null);
    if (to > from) select({ from, to });
  };
  const timeAt = (event) => period().from + shareAt(event) * (period().to - period().from);

  box.addEventListener('pointerdown', (event) => {
    if (period() === null || event.button !== 0 || !event.isPrimary) return;
    box.setPointerCapture(event.pointerId);
    dragStartX = event.clientX;
    set({ time: timeAt(event), anchor: timeAt(event) });
  });
  box.addEventListener('pointermove', (event) => period() && set({ time: timeAt(event), anchor: dragStartX === null ? null : cursor.anchor }));
  box.addEventListener('pointerup', (event) => (dragStartX !== null && Math.abs(event.clientX - dragStartX) >= DRAG_PIXELS_MIN ? finish() : set(null)));
  for (const name of ['pointerleave', 'pointercancel', 'blur']) box.addEventListener(name, () => cursor && set(null));

  box.addEventListener('keydown', (event) => {
    if (period() === null || event.altKey || event.ctrlKey || event.metaKey) return;
    if (event.key === 'Escape') set(null);
    if (event.key === 'Enter' && cursor?.anchor) finish();
    if (!KEY_STEPS.has(event.key)) return;
    event.preventDefault();
    const { from, to } = period();
    const start = cursor?.time ?? to;
    const time = Math.min(to, Math.max(from, start + KEY_STEPS.get(event.key) * (to - from)));
    set({ time, anchor: event.shiftKey ? cursor?.anchor ?? start : null });
    const selected = selection(cursor);
    say(byId('chart-position'), event.shiftKey ? `${dateTime(selected.from)} to ${dateTime(selected.to)} selected` : box.querySelector('.tooltip').innerText);
  });
}
