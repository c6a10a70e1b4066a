// Lines over time, with findings and changes marked on them. Dragging across a chart shows what changed in that period.

import { clipped } from './binary.js';
import { addBrush } from './brush.js';
import { Drawing, line } from './chart.js';
import { compare } from './comparison.js';
import { make, shape } from './elements.js';
import { comparedPeriod } from './time-range.js';
import { NOTHING, clock, dateTime, day } from './words.js';

/** @typedef {{name: string, values: (?number)[]}} Line */
/** @typedef {{kind: 'critical' | 'warning' | 'change', from: number, to: number, text: string}} Mark */
/** @typedef {{from: number, to: number, times: number[], lines: Line[], marks: Mark[]}} Plot Times are Unix milliseconds. */

/** The CSS classes of the lines. They differ in colour and in dashes. */
export const LINE_KINDS = ['first', 'second', 'third', 'fourth', 'fifth', 'sixth'];
/** The distances between labels of the time axis, in minutes. */
const TICK_MINUTES = [0.25, 0.5, 1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440, 2880, 5760];
/** In drawing order. */
const MARK_KINDS = ['warning', 'critical', 'change'];
const LABEL_PIXELS = 80;
const TOOLTIP_MARKS = 4;

/** @type {Set<TimeChart>} */
const charts = new Set();
/** The chart under the pointer, the time there, and the time at which a drag began. */
let pointer = null;

/** @param {?{chart: TimeChart, time: number, anchor: ?number}} next */
function setPointer(next) {
  pointer = next;
  for (const chart of charts) chart.drawCursor();
}

/**
 * @param {Plot} plot
 * @param {number} count How many labels fit.
 * @returns {[number, string][]} Round local times, each with its position from 0 to 1.
 */
function timeLabels({ from, to }, count) {
  const step = 60_000 * (TICK_MINUTES.find((minutes) => (to - from) / (60_000 * minutes) <= count) ?? (to - from) / 60_000);
  const offset = new Date(from).getTimezoneOffset() * 60_000;
  const labels = [];
  for (let time = Math.ceil((from - offset) / step) * step + offset; time <= to; time += step) {
    const text = clock(time);
    labels.push([(time - from) / (to - from), step >= 86_400_000 || text === '00:00:00' ? day(time) : text.slice(0, step < 60_000 ? 8 : 5)]);
  }
  return labels;
}

export class TimeChart {
  #box;
  #drawing;
  #options;
  /** @type {?Plot} */
  #plot = null;
  #cursor = shape('g');
  /** Converts a time to pixels, and has the pixels of the top and the bottom of the plot. */
  #frame = null;
  #tooltip = make('div', { class: 'tooltip', 'aria-hidden': 'true', hidden: '' });

  /**
   * @param {HTMLElement} box
   * @param {{name: string, scale: (values: number[]) => object, format: (value: number) => string, measures: string[]}} options
   */
  constructor(box, options) {
    this.#box = box;
    this.#options = options;
    this.#drawing = new Drawing(box, () => this.#draw());
    box.append(this.#tooltip);
    Object.assign(box, { tabIndex: 0, role: 'application', ariaLabel: `${options.name} chart` });
    box.setAttribute('aria-describedby', 'chart-keys');
    addBrush(box, {
      period: () => this.#plot,
      shareAt: (event) => this.#drawing.shareAt(event),
      move: (cursor) => setPointer(cursor && { chart: this, ...cursor }),
      select: (selected) => compare(selected, this.#plot, options.measures),
    });
    charts.add(this);
  }

  /** @param {Plot} plot */
  show(plot) {
    this.#plot = plot;
    this.#draw();
  }

  #draw() {
    if (this.#plot === null || this.#box.clientWidth === 0) return;
    const { from, to, times, lines, marks } = this.#plot;
    const { name, format } = this.#options;
    const values = lines.flatMap((each) => each.values).filter((value) => value !== null);
    const scale = this.#options.scale(values);
    const range = values.length === 0 ? 'no data' : `between ${format(Math.min(...values))} and ${format(Math.max(...values))}`;
    this.#drawing.draw({
      scale,
      written: (tick) => (values.length > 0 ? format(tick) : ''),
      along: timeLabels(this.#plot, Math.max(2, (this.#box.clientWidth - 60) / LABEL_PIXELS)),
      label: `${name} from ${dateTime(from)} to ${dateTime(to)}: ${range}`,
      lines: (x, y, top, bottom) => {
        const at = (time) => x(Math.min(1, Math.max(0, (time - from) / (to - from))));
        this.#frame = { at, top, bottom };
        const places = (each) => each.values.map((value, index) => (value === null || times[index] < from ? null : [at(times[index]), y(value)]));
        const visible = MARK_KINDS.flatMap((kind) => marks.filter((mark) => mark.kind === kind && mark.to >= from && mark.from <= to));
        const shapes = visible.flatMap((mark) => this.#markShapes(mark));
        const compared = comparedPeriod();
        return [
          // The group has the opacity, so that overlapping findings do not darken the chart.
          shape('g', { class: 'bands' }, ...shapes.filter((each) => each.matches('.band'))),
          ...shapes.filter((each) => each.matches('.mark')),
          compared ? shape('rect', { class: 'compared', x: at(compared.from), width: at(compared.to) - at(compared.from), y: top, height: bottom - top }) : '',
          ...lines.map((each, index) => line(LINE_KINDS[index], places(each))).reverse(),
          ...(values.length === 0 ? [shape('text', { class: 'middle', x: x(0.5), y: (top + bottom) / 2 - 8 }, 'No data in this period')] : []),
          this.#cursor,
        ];
      },
    });
    this.drawCursor();
  }

  /**
   * @param {Mark} mark
   * @returns {SVGElement[]}
   */
  #markShapes({ kind, from, to }) {
    const { at, top, bottom } = this.#frame;
    if (kind === 'change') return [shape('path', { class: 'mark change', d: `M${at(from)} ${bottom}V${top}l-3 -5h6l-3 5` })];
    const band = { x: at(from), width: Math.max(2, at(to) - at(from)) };
    return [shape('rect', { class: `band ${kind}`, ...band, y: top, height: bottom - top }), shape('rect', { class: `mark ${kind}`, ...band, y: top - 4, height: 3 })];
  }

  drawCursor() {
    // The tooltip would cover the selection.
    this.#tooltip.hidden = pointer?.chart !== this || (pointer.anchor ?? pointer.time) !== pointer.time;
    if (pointer === null || this.#frame === null) {
      this.#cursor.replaceChildren();
      return;
    }
    const { at, top, bottom } = this.#frame;
    const [x, start] = [at(pointer.time), at(pointer.anchor ?? pointer.time)];
    this.#cursor.replaceChildren(
      shape('rect', { class: 'selection', x: Math.min(x, start), width: Math.abs(x - start), y: top, height: bottom - top }),
      shape('line', { class: 'cursor', x1: x, x2: x, y1: top, y2: bottom }),
    );
    if (pointer.chart === this) this.#showTooltip(x);
  }

  /** @param {number} x */
  #showTooltip(x) {
    const { times, lines, marks } = this.#plot;
    const { at } = this.#frame;
    const distance = (index) => Math.abs(times[index] - pointer.time);
    const index = times.reduce((best, _, next) => (distance(next) < distance(best) ? next : best), 0);
    const value = ({ values }) => ((values[index] ?? null) === null ? NOTHING : this.#options.format(values[index]));
    const near = marks.filter((mark) => at(mark.from) - 4 <= x && x <= at(mark.to) + 4);
    this.#tooltip.replaceChildren(
      make('p', { class: 'quiet' }, dateTime(times[index] ?? pointer.time)),
      ...lines.map((each, number) => make('p', { class: `line ${LINE_KINDS[number]}` }, `${clipped(each.name, 40)} `, make('strong', {}, value(each)))),
      ...near.slice(0, TOOLTIP_MARKS).map((mark) => make('p', { class: `note ${mark.kind}` }, clipped(mark.text, 200))),
      near.length > TOOLTIP_MARKS ? `and ${near.length - TOOLTIP_MARKS} more` : '',
    );
    const room = this.#box.clientWidth - this.#tooltip.offsetWidth;
    this.#tooltip.style.left = `${Math.max(0, x + 12 <= room ? x + 12 : x - 12 - this.#tooltip.offsetWidth)}px`;
  }
}
