// A text area for one value, which the user sees as text, escaped text or hex.

import { escaped, fromHex, isPlainText, toBytes, toHex, unescaped } from './binary.js';
import { field, select } from './dialogs.js';
import { make, say } from './elements.js';

/** @typedef {import('./binary.js').Data} Data */

/** The largest value that can be edited. A text area with more is slow. */
export const EDIT_BYTES_MAX = 256 << 10;
/** A larger binary value opens as hex, whose short lines are faster to lay out. */
const ESCAPED_BYTES_MAX = 16 << 10;

/** @type {Object<string, {write: (data: Data) => string, read: (text: string) => Data}>} */
const FORMATS = {
  text: { write: (data) => data, read: (text) => text },
  escaped: { write: escaped, read: unescaped },
  hex: { write: toHex, read: fromHex },
  json: { write: (data) => indented(data), read: (text) => text },
};

/**
 * Indents JSON without parsing its numbers, which would round large ones.
 * @param {string} json
 * @returns {string}
 */
export function indented(json) {
  let depth = 0;
  const newline = () => `\n${'  '.repeat(Math.min(depth, 40))}`;
  return json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === '{' || token === '[') {
      depth += 1;
      return token + newline();
    }
    if (token === '}' || token === ']') {
      depth -= 1;
      return newline() + token;
    }
    return token === ',' ? token + newline() : token === ':' ? ': ' : token.trim();
  });
}

/**
 * @param {Data} data
 * @returns {boolean}
 */
function isJson(data) {
  try {
    JSON.parse(data);
    return true;
  } catch {
    return false;
  }
}

export class ValueField {
  #area = make('textarea', { rows: 10, spellcheck: 'false', autocapitalize: 'off' });
  #menu = select([['text', 'Text'], ['json', 'Indented JSON'], ['escaped', 'Escaped (\\xNN)'], ['hex', 'Hex']], { 'aria-label': 'Format' });
  #problem = make('small', { class: 'problem', role: 'alert' });
  #format = 'text';
  /** @type {Data} */
  #data = '';
  #text = '';

  /**
   * @param {string} label
   * @param {Data} [data]
   */
  constructor(label, data = '') {
    /** @type {HTMLElement} */
    this.element = field(label, this.#area);
    this.element.classList.add('value-field');
    this.element.append(this.#menu, this.#problem);
    this.#menu.addEventListener('change', () => this.#convert());
    this.#show(data, isPlainText(data) ? 'text' : toBytes(data).length > ESCAPED_BYTES_MAX && data.base64 ? 'hex' : 'escaped');
  }

  /** @returns {Data} The original bytes unless the user has typed. Throws if the text is not valid in its format. */
  get value() {
    const data = this.#read();
    if (this.#format === 'json' && !isJson(data)) throw new Error('This is not valid JSON. Correct it, or choose the Text format to save it as it is.');
    return data;
  }

  /** @returns {Data} */
  #read() {
    return this.#area.value === this.#text ? this.#data : FORMATS[this.#format].read(this.#area.value);
  }

  #convert() {
    try {
      const [data, format] = [this.#read(), this.#menu.value];
      if (format === 'text' && !isPlainText(data)) throw new Error('This value has bytes that a text field would change.');
      if (format === 'json' && !isJson(data)) throw new Error('This value is not JSON.');
      this.#show(data, format);
    } catch (error) {
      this.#menu.value = this.#format;
      say(this.#problem, error.message);
    }
  }

  /**
   * @param {Data} data
   * @param {string} format
   */
  #show(data, format) {
    this.#data = data;
    this.#format = this.#menu.value = format;
    this.#area.value = FORMATS[format].write(data);
    this.#text = this.#area.value;
    say(this.#problem, '');
  }
}
