// A table that the user sorts by clicking a column header.

import { byId, make, say, showRows } from './elements.js';
import { bindFilter, matchesFilter, revealWhenLinked } from './row-filter.js';
import { NOTHING, byName } from './words.js';

/**
 * @typedef {object} Column
 * @property {string} id
 * @property {string} title
 * @property {(item: object) => string | number | null} value The sort key. Null is shown as a dash and sorts last.
 * @property {(value: any, item: object) => string} [format]
 * @property {(item: object) => string} [detail] A second, smaller line.
 * @property {(item: object) => string} [href] Makes the value a link.
 * @property {(item: object) => HTMLElement | string} [control] Follows the value; it is created once per row.
 * @property {boolean} [ascending] Whether the first click puts the smallest value first.
 */

/** @typedef {{label: string, severity: string, reason: string}} Mark A row's part in an incident. */

export class Ranking {
  #table;
  #identify;
  #onSort;
  #filter;
  #mark;
  /** @type {Column[]} */
  #columns = [];
  #items = [];
  #sortId;
  #reversed = false;
  /** The sorted column and the width for which the table was last scrolled. */
  #revealed = '';

  /**
   * @param {HTMLTableElement} table
   * @param {object} options
   * @param {Column[]} options.columns
   * @param {string} options.sortId The column that is sorted initially.
   * @param {(item: object) => unknown[]} options.identify The values that identify an item across refreshes.
   * @param {() => void} [options.onSort] Called when the user sorts by another column.
   * @param {{id: string, texts: (item: object) => string[]}} [options.filter] A search field, and what it searches.
   * @param {(item: object) => ?Mark} [options.mark]
   */
  constructor(table, { columns, sortId, identify, onSort, filter, mark }) {
    this.#table = table;
    this.#sortId = sortId;
    this.#identify = identify;
    this.#onSort = onSort;
    this.#filter = filter;
    this.#mark = mark;
    this.setColumns(columns);
    if (!filter) return;
    bindFilter(filter.id, () => this.show(this.#items));
    revealWhenLinked(filter.id);
  }

  /** @returns {Column} */
  get sortColumn() {
    return this.#columns.find(({ id }) => id === this.#sortId);
  }

  /** @param {Column[]} columns They must have the same ids as the previous columns. */
  setColumns(columns) {
    this.#columns = columns;
    const header = ({ id, title }) => make('th', { scope: 'col' }, make('button', { type: 'button', click: () => this.#sort(id) }, title));
    this.#table.tHead.replaceChildren(make('tr', {}, ...columns.map(header)));
    this.show(this.#items);
  }

  /** @param {object[]} items */
  show(items) {
    this.#items = items;
    const column = this.sortColumn;
    const ascending = Boolean(column.ascending) !== this.#reversed;
    this.#columns.forEach((each, at) => {
      this.#table.tHead.rows[0].cells[at].ariaSort = each !== column ? null : ascending ? 'ascending' : 'descending';
    });
    const matching = this.#filter ? items.filter((item) => matchesFilter(this.#filter.texts(item))) : items;
    if (this.#filter) say(byId(`${this.#filter.id}-count`), matching.length < items.length ? `${matching.length} of ${items.length} match the filter.` : '');
    const rows = this.#keyed(matching).sort(([, one], [, other]) => compare(column.value(one), column.value(other), ascending));
    const [body] = this.#table.tBodies;
    const newCell = ({ control, href }, item) => make('div', {}, make('span', {}, href ? make('a') : ''), make('small'), control?.(item) ?? '');
    showRows(body, rows, ([key]) => key, ([, item]) => this.#columns.map((each) => () => newCell(each, item)));
    rows.forEach(([, item], row) => this.#columns.forEach((each, at) => fill(body.rows[row].cells[at], each, item)));
    if (this.#mark) rows.forEach(([, item], row) => showMark(body.rows[row], this.#mark(item)));
    if (rows.length > 0) this.#revealSortColumn();
  }

  /** If the sorted column is out of sight, as on a phone, scrolls it next to the first column, which stays in place. */
  #revealSortColumn() {
    const box = this.#table.parentElement;
    const state = `${this.#sortId} ${box.clientWidth}`;
    if (state === this.#revealed) return;
    this.#revealed = state;
    const [first, sorted] = ['th', '[aria-sort]'].map((selector) => this.#table.tHead.querySelector(selector).getBoundingClientRect());
    if (sorted.left !== first.left && sorted.right > box.getBoundingClientRect().right + 1) box.scrollLeft += sorted.left - first.right;
  }

  /**
   * Pairs each item with a unique key. Binary names that differ can be displayed as the same text.
   * @param {object[]} items
   * @returns {[string, object][]}
   */
  #keyed(items) {
    const seen = new Map();
    return items.map((item) => {
      const key = JSON.stringify(this.#identify(item));
      seen.set(key, (seen.get(key) ?? 0) + 1);
      return [`${key}${seen.get(key)}`, item];
    });
  }

  /** @param {string} id */
  #sort(id) {
    const same = id === this.#sortId;
    this.#reversed = same && !this.#reversed;
    this.#sortId = id;
    this.show(this.#items);
    if (!same) this.#onSort?.();
  }
}

/**
 * @param {string | number | null} one
 * @param {string | number | null} other
 * @param {boolean} ascending
 * @returns {number}
 */
function compare(one, other, ascending) {
  if (one === null || other === null) return Number(one === null) - Number(other === null);
  const order = typeof one === 'string' ? byName(one, other) : one - other;
  return ascending ? order : -order;
}

/**
 * @param {HTMLTableRowElement} row
 * @param {?Mark} mark
 */
function showMark(row, mark) {
  row.className = mark ? `${mark.label} ${mark.severity}` : '';
  const badge = row.querySelector('.badge');
  if (mark === null) badge?.remove();
  else if (badge) Object.assign(badge, { textContent: mark.label, title: mark.reason });
  else row.querySelector('small').after(make('strong', { class: 'badge', title: mark.reason }, mark.label));
}

/**
 * @param {HTMLTableCellElement} cell
 * @param {Column} column
 * @param {object} item
 */
function fill(cell, { value, format = String, detail, href }, item) {
  const [main, second] = cell.firstElementChild.children;
  const shown = value(item);
  if (href) main.firstChild.href = href(item);
  say(href ? main.firstChild : main, shown === null ? NOTHING : format(shown, item));
  say(second, detail?.(item) ?? '');
}
