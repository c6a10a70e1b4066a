// Parses a typed command and formats a reply, as redis-cli does.

import { clipped, escaped, fromBytes, toBytes } from './binary.js';
import { exactly } from './words.js';

/** @typedef {import('./binary.js').Data} Data */

const ESCAPES = { n: 10, r: 13, t: 9, b: 8, a: 7 };
/** The commands whose string replies are lines of text. */
const TEXT_REPLIES = ['CLIENT', 'CLUSTER', 'INFO', 'LATENCY', 'LOLWUT', 'MEMORY', 'SCRIPT'];
/** The commands that take `TEXT`, up to their options. Null is a key. */
const REPORTS = [['WHY', null], ['DIAGNOSE', 'COMPARE'], ['DIAGNOSE'], ['PREFIXES'], ['QUEUES'], ['CLIENT', 'COSTS']];
/** How much of one reply is shown. */
const SHOWN = { lines: 1000, chars: 100_000 };

/**
 * @param {string} line
 * @returns {Data[]}
 */
export function parseCommand(line) {
  const word = /([^\s"']*)(?:"((?:[^"\\]|\\.)*)"|'((?:\\'|[^'])*)')?(?:\s+|$)/sy;
  const text = line.trim();
  const words = [];
  while (word.lastIndex < text.length) {
    const found = word.exec(text);
    if (found === null) throw new Error('Invalid quotes. Close each quote and follow it with a space; put JSON in single quotes.');
    const [, bare, double, single = ''] = found;
    const quoted = double === undefined ? toBytes(single.replaceAll("\\'", "'")) : doubleQuoted(double);
    words.push(fromBytes([...toBytes(bare), ...quoted]));
  }
  return words;
}

/**
 * @param {Data[]} command
 * @returns {?Data[]} The command without `TEXT`, if it is a report that the node can write in words.
 */
export function asReport(command) {
  const words = command.map((word) => escaped(word).toUpperCase());
  const name = REPORTS.find((each) => each.every((word, at) => at < words.length && (word === null || word === words[at])));
  if (name === undefined || (words[0] === 'DIAGNOSE' && /^(UN)?MUTE$/.test(words[1]))) return null;
  // Each option has one value, so a store that is named `text` is not taken for the option.
  if ((words.length - name.length) % 2 === 0) return command;
  return words.at(-1) === 'TEXT' ? command.slice(0, -1) : null;
}

/**
 * @param {string} text
 * @returns {number[]}
 */
function doubleQuoted(text) {
  return text.split(/\\(x[0-9a-fA-F]{2}|.)/su).flatMap((part, at) => {
    if (at % 2 === 1 && part.length === 3) return [parseInt(part.slice(1), 16)];
    return at % 2 === 1 && part in ESCAPES ? [ESCAPES[part]] : [...toBytes(part)];
  });
}

/**
 * @param {Data} data
 * @returns {string} The data in double quotes, as `parseCommand` reads it.
 */
function quoted(data) {
  const protect = (text) => text.replace(/["\\]/g, '\\$&');
  const start = typeof data === 'string' ? data.slice(0, SHOWN.chars) : atob(data.base64.slice(0, 2 * SHOWN.chars));
  // `escaped` must not see the backslashes, which are doubled here.
  const parts = start.split(/(["\\])/).map((part, at) => (at % 2 ? protect(part) : escaped(typeof data === 'string' ? part : { base64: btoa(part) })));
  return `"${parts.join('').replace(/(\\\\)|\\x0a/g, (found, backslash) => backslash ?? '\\n')}"`;
}

/**
 * @param {any} reply
 * @param {string} indent
 * @param {boolean} [isMap] A map with one field named `base64` or `error` looks like binary data or an error.
 * @returns {Generator<string>}
 */
function* linesOf(reply, indent, isMap = false) {
  const only = reply !== null && typeof reply === 'object' && !isMap && Object.keys(reply).length === 1 ? Object.keys(reply)[0] : null;
  if (reply === null) yield '(nil)';
  else if (typeof reply === 'string' || only === 'base64') yield quoted(reply);
  else if (typeof reply === 'boolean') yield `(${reply})`;
  else if (typeof reply !== 'object') yield `(${typeof reply === 'bigint' || Number.isInteger(reply) ? 'integer' : 'double'}) ${reply}`;
  else if (only === 'error') yield `(error) ${reply.error}`;
  else {
    const entries = Array.isArray(reply) ? reply.slice(0, SHOWN.lines + 1).map((item) => [null, item]) : Object.entries(reply);
    if (entries.length === 0) yield Array.isArray(reply) ? '(empty array)' : '(empty map)';
    const width = String(entries.length).length;
    for (const [at, [name, item]] of entries.entries()) {
      const number = `${String(at + 1).padStart(width)}${name === null ? ')' : '#'} `;
      let label = `${at === 0 ? '' : indent}${number}${name === null ? '' : `${quoted(name)} => `}`;
      for (const line of linesOf(item, indent + ' '.repeat(name === null ? number.length : label.length - (at === 0 ? 0 : indent.length)))) {
        yield label + line;
        label = '';
      }
    }
  }
}

/**
 * @param {string} name The command, in upper case.
 * @param {any} reply
 * @returns {string}
 */
export function formatReply(name, reply) {
  if (typeof reply === 'string' && TEXT_REPLIES.includes(name)) return clipped(reply.replaceAll('\r', ''), SHOWN.chars);
  if (reply === 'OK' || reply === 'PONG') return reply;
  const lines = [];
  let room = SHOWN.chars;
  for (const line of linesOf(reply, '', name === 'HGETALL')) {
    const isCut = lines.length === SHOWN.lines || line.length > room;
    if (lines.length < SHOWN.lines) lines.push(clipped(line, room));
    room -= line.length;
    if (isCut) return `${lines.join('\n')}\n(output truncated${Array.isArray(reply) ? `; the reply has ${exactly(reply.length)} elements` : ''})`;
  }
  return lines.join('\n');
}
