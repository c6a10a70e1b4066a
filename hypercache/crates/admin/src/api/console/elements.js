// Makes and changes elements. Texts become texts and never markup.

import { escaped } from './binary.js';

/** Characters that reorder or hide text. Line feeds and tabs are layout. */
const UNPRINTABLE = /[^\P{Cc}\n\t]|[\p{Bidi_Control}\u200b\u2028\u2029\u2060-\u206f\ufeff]/gu;

/** A text with such characters escaped, because keys and names come from applications. Anything else is returned as it is. */
export function printable(content) {
  return typeof content === 'string' ? content.replace(UNPRINTABLE, escaped) : content;
}

/** The element of this id. */
export function byId(id) {
  return document.getElementById(id);
}

/** An element with attributes, listeners (functions, by the event's name) and children, which are elements and texts. */
export function make(name, attributes = {}, ...children) {
  return complete(document.createElement(name), attributes, children);
}

/** The same in SVG. */
export function shape(name, attributes = {}, ...children) {
  return complete(document.createElementNS('http://www.w3.org/2000/svg', name), attributes, children);
}

function complete(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') element.addEventListener(name, value);
    else element.setAttribute(name, name === 'title' ? printable(value) : value);
  }
  element.append(...children.map(printable));
  return element;
}

/** Gives an element a text, and leaves it alone where it has that: what somebody has selected stays selected. */
export function say(element, text) {
  if (element.textContent !== printable(text)) element.textContent = printable(text);
}

/** A function that shows why a part of the page has nothing to tell, or takes that back. */
export function refusal(id) {
  return (words) => {
    const place = byId(id).querySelector('.refused');
    place.hidden = words === null;
    say(place, words ?? '');
  };
}

/**
 * Shows items as rows of a table. The row of an item stays the same element, so that focus stays where it is: a cell is a text, or a
 * function that makes what is in it once, when the row is new.
 */
export function showRows(body, items, nameOf, cellsOf) {
  const rows = new Map(Array.from(body.rows, (row) => [row.dataset.name, row]));
  const wanted = items.map((item) => [String(nameOf(item)), item]);
  const names = new Set(wanted.map(([name]) => name));
  for (const [name, row] of rows) {
    if (!names.has(name)) row.remove();
  }
  wanted.forEach(([name, item], at) => {
    const cells = cellsOf(item);
    const row = rows.get(name) ?? newRow(name, cells);
    cells.forEach((cell, column) => typeof cell === 'string' && say(row.cells[column], cell));
    if (body.rows[at] !== row) body.insertBefore(row, body.rows[at] ?? null);
  });
}

/** Makes these elements the children. Those that stay in order are not moved, so that the focus and selected text survive. */
export function showChildren(parent, children) {
  for (const child of [...parent.children].filter((each) => !children.includes(each))) child.remove();
  children.forEach((child, at) => parent.children[at] === child || parent.insertBefore(child, parent.children[at] ?? null));
}

function newRow(name, cells) {
  const content = (cell) => (typeof cell === 'function' ? cell() : cell);
  const [first, ...others] = cells.map(content);
  const row = make('tr', {}, make('th', { scope: 'row' }, first), ...others.map((cell) => make('td', {}, cell)));
  row.dataset.name = name;
  return row;
}

/** Lets the keyboard reach whatever has to be scrolled, and only that. */
export function heedOverflow() {
  const look = new ResizeObserver((entries) => {
    for (const { target } of entries) check(target.closest('.scroll'));
  });
  const check = (box) => {
    const scrolls = box.scrollWidth > box.clientWidth || box.scrollHeight > box.clientHeight;
    if (scrolls) box.tabIndex = 0;
    else box.removeAttribute('tabindex');
  };
  for (const box of document.querySelectorAll('.scroll')) {
    look.observe(box);
    look.observe(box.firstElementChild);
  }
}
