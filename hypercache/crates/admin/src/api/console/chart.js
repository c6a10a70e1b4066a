// Charts as SVG: scales, axes, and a curve over sizes.

import { shape } from './elements.js';

/** Pixels around the lines: for the names of values and of places along the bottom. */
const SPACE = { left: 56, right: 8, top: 8, bottom: 18 };

/** A scale from 0 to a round number that no value exceeds; `unit` is what its units grow by, 1000 or 1024. */
export function upward(unit) {
  return (values) => {
    const most = Math.max(...values, 0);
    const base = most > 0 ? unit ** Math.floor(Math.log(most) / Math.log(unit)) : 1;
    const decade = most > 0 ? 10 ** Math.floor(Math.log10(most / base)) * base : 1;
    const top = decade * ([1, 2, 4, 6, 8].find((step) => step * decade >= most) ?? 10);
    return { ticks: [0, top / 2, top], place: (value) => value / top };
  };
}

/** A scale from 0 to 1. */
export function shares() {
  return { ticks: [0, 0.5, 1], place: (value) => value };
}

/** A scale of powers of ten, so that what takes a hundred times as long can be seen beside the rest. */
export function powers(values) {
  const known = values.filter((value) => value > 0);
  const low = known.length > 0 ? Math.floor(Math.log10(Math.min(...known))) : -5;
  const high = known.length > 0 ? Math.max(low + 2, Math.ceil(Math.log10(Math.max(...known)))) : -3;
  const step = Math.ceil((high - low) / 3);
  const ticks = [];
  for (let power = low; power <= high; power += step) ticks.push(10 ** power);
  return { ticks, place: (value) => Math.max(0, (Math.log10(value) - low) / (high - low)) };
}

/** A drawing that fills a box, drawn anew when the box has another size. */
export class Drawing {
  #box;
  #svg = shape('svg', { role: 'img', 'aria-label': 'No data yet' });

  constructor(box, draw) {
    this.#box = box;
    box.append(this.#svg);
    new ResizeObserver(draw).observe(box);
  }

  /**
   * Draws what `lines` makes of two functions, from a share of the width and from a value to pixels, and of the top and bottom pixels.
   * `written` names values, `along` has shares of the width and what stands below them, `label` says all of it in words.
   */
  draw({ scale, written, along, label, lines }) {
    const [width, height] = [this.#box.clientWidth, this.#box.clientHeight];
    const x = (share) => SPACE.left + share * (width - SPACE.left - SPACE.right);
    const y = (value) => SPACE.top + (1 - scale.place(value)) * (height - SPACE.top - SPACE.bottom);
    const values = scale.ticks.flatMap((tick) => [
      shape('line', { class: 'grid', x1: x(0), x2: x(1), y1: y(tick), y2: y(tick) }),
      shape('text', { class: 'value', x: SPACE.left - 6, y: y(tick) + 4 }, written(tick)),
    ]);
    const places = along.map(([share, text]) =>
      shape('text', { class: share < 0.02 ? 'first' : share > 0.95 ? 'last' : 'middle', x: x(share), y: height - 3 }, text),
    );
    this.#svg.setAttribute('viewBox', `0 0 ${width} ${height}`);
    this.#svg.setAttribute('aria-label', label);
    this.#svg.replaceChildren(...values, ...places, ...lines(x, y, SPACE.top, height - SPACE.bottom));
  }

  /** Which share of the width a pointer is at. */
  shareAt(event) {
    const { left, width } = this.#box.getBoundingClientRect();
    const share = (event.clientX - left - SPACE.left) / (width - SPACE.left - SPACE.right);
    return Math.min(1, Math.max(0, share));
  }
}

/** A line through places, each two numbers of pixels; null breaks it. */
export function line(kind, places) {
  const steps = places.map((place, at) => (place === null ? '' : `${places[at - 1] ? 'L' : 'M'}${place.map((pixel) => pixel.toFixed(1)).join(' ')}`));
  // A segment of no length makes a single place visible.
  return shape('path', { class: kind, d: steps.join('').replace(/M[^ML]+(?=M|$)/g, '$&h0') });
}

function upright(kind, x, y, scale) {
  return shape('line', { class: kind, x1: x, x2: x, y1: y(scale.ticks[0]), y2: y(scale.ticks.at(-1)) });
}

/** A share that depends on a size, with a mark at the present size. */
export class CurveChart {
  #drawing;
  #curve;

  constructor(box) {
    this.#drawing = new Drawing(box, () => this.#draw());
  }

  /** Shows `places`, pairs of a size and a share in ascending order, up to the size `end`; `written` names sizes and shares. */
  show(curve) {
    this.#curve = curve;
    this.#draw();
  }

  #draw() {
    if (this.#curve === undefined) return;
    const { places, present, end, label, size, share } = this.#curve;
    const scale = shares();
    this.#drawing.draw({
      scale,
      written: share,
      along: [[0, '0'], [present / end, size(present)], [1, size(end)]],
      label,
      lines: (x, y) => [
        upright('present', x(present / end), y, scale),
        line('first', places.map(([bytes, hits]) => [x(bytes / end), y(hits)])),
      ],
    });
  }
}
