// Converts between bytes and text that can be displayed and edited, without loss.

/** @typedef {string | {base64: string}} Data Bytes as the API carries them: a string if they are UTF-8. */

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** Invisible characters, and a backslash that would be read as an escape sequence. */
const HIDDEN = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]|\\(?=x[0-9a-fA-F]{2})/gu;
const NOT_PRINTABLE_ASCII = /[^ -~]|\\(?=x[0-9a-fA-F]{2})/g;

/**
 * @param {Data} data
 * @returns {Uint8Array}
 */
export function toBytes(data) {
  return typeof data === 'string' ? encoder.encode(data) : Uint8Array.from(atob(data.base64), (char) => char.charCodeAt(0));
}

/**
 * @param {Data} data
 * @returns {number}
 */
export function byteLength(data) {
  return (typeof data === 'string' ? encoder.encode(data) : atob(data.base64)).length;
}

/**
 * @param {Uint8Array | number[]} bytes
 * @returns {Data}
 */
export function fromBytes(bytes) {
  try {
    return decoder.decode(Uint8Array.from(bytes));
  } catch {
    return { base64: btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join('')) };
  }
}

/**
 * @param {number} byte
 * @returns {string}
 */
function hex(byte) {
  return byte.toString(16).padStart(2, '0');
}

/**
 * Writes invisible characters, and the bytes of data that is not UTF-8, as `\xNN`. `unescaped` reverses it.
 * @param {Data} data
 * @returns {string}
 */
export function escaped(data) {
  if (typeof data !== 'string') return atob(data.base64).replace(NOT_PRINTABLE_ASCII, (char) => `\\x${hex(char.charCodeAt(0))}`);
  return data.replace(HIDDEN, (char) => Array.from(encoder.encode(char), (byte) => `\\x${hex(byte)}`).join(''));
}

/**
 * @param {string} text
 * @returns {Data}
 */
export function unescaped(text) {
  const parts = text.split(/\\x([0-9a-fA-F]{2})/);
  return parts.length === 1 ? text : fromBytes(parts.flatMap((part, at) => (at % 2 ? [parseInt(part, 16)] : [...encoder.encode(part)])));
}

/**
 * @param {Data} data
 * @returns {string} 16 bytes per line.
 */
export function toHex(data) {
  return Array.from(toBytes(data), (byte, at) => hex(byte) + (at % 16 === 15 ? '\n' : ' ')).join('').trimEnd();
}

/**
 * @param {string} text
 * @returns {Data}
 */
export function fromHex(text) {
  const digits = text.replace(/\s/g, '');
  if (digits.length % 2 || /[^0-9a-f]/i.test(digits)) throw new Error('Hex needs two digits (0-9, a-f) for each byte.');
  return fromBytes((digits.match(/../g) ?? []).map((pair) => parseInt(pair, 16)));
}

/**
 * Whether a text field shows and returns this data unchanged. It would turn a carriage return into a line feed.
 * @param {Data} data
 * @returns {boolean}
 */
export function isPlainText(data) {
  return typeof data === 'string' && !/[^\P{Cc}\n\t]/u.test(data);
}

/**
 * The start of the data, escaped, for display only.
 * @param {Data} data
 * @param {number} [length]
 * @returns {string}
 */
export function preview(data, length = 200) {
  const start = typeof data === 'string' ? data.slice(0, length + 1) : { base64: data.base64.slice(0, 4 * length) };
  return clipped(escaped(start), length);
}

/**
 * @param {string} text
 * @param {number} length
 * @returns {string}
 */
export function clipped(text, length) {
  return text.length > length ? `${text.slice(0, length)}…` : text;
}
