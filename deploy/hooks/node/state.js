'use strict';
// Decides what to write before each command on a socket. Does no I/O.

/** @typedef {{traceId: string, spanId: string, traceFlags: number, traceState?: {serialize(): string}}} SpanContext */

// After these, requests and replies no longer correspond one to one.
const STREAMING = new Set(['subscribe', 'psubscribe', 'ssubscribe', 'monitor', 'sync', 'psync', 'client reply']);
// These apply to the next command, so nothing may be inserted after them.
const MODIFIERS = new Set(['asking', 'client caching']);
const TRANSACTION_ENDS = new Set(['exec', 'discard', 'reset']);
// These errors do not show whether the server supports the command.
const TRANSIENT = /^(BUSY|LOADING|NOAUTH|OOM|TRYAGAIN|CLUSTERDOWN|MASTERDOWN)/;

/**
 * Servers that refused the command. Shared by all clients, so that a new one does not repeat the error.
 * @type {Set<string>}
 */
const refused = new Set();

/**
 * @param {string[]} args
 * @returns {string}
 */
function encode(args) {
  const words = ['CLIENT', 'TRACECONTEXT', ...args];
  return `*${words.length}\r\n${words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`).join('')}`;
}

const OFF = encode(['OFF']);

/**
 * @param {SpanContext} context
 * @returns {string}
 */
function encodeContext({ traceId, spanId, traceFlags, traceState }) {
  const parent = `00-${traceId}-${spanId}-${(traceFlags & 0xff).toString(16).padStart(2, '0')}`.toLowerCase();
  const state = traceState?.serialize();
  return encode(state ? [parent, state] : [parent]);
}

/** The protocol state of one socket. */
class State {
  #server;
  #streaming;
  #inTransaction = false;
  #afterModifier = false;
  // The server applies a context to all that it reads together, which may include other callers' commands.
  #contextSet = false;

  /**
   * @param {string} server The address and the user, because an ACL may refuse the command to one user only.
   * @param {boolean} streaming Whether the socket is already subscribed.
   */
  constructor(server, streaming) {
    this.#server = server;
    this.#streaming = streaming;
  }

  /**
   * Records a command, and returns the encoded CLIENT TRACECONTEXT to write before it, or ''.
   * @param {{name: string, args: unknown[]}} command
   * @param {SpanContext | null} context The command's span, if it is sampled.
   * @returns {string}
   */
  prefix(command, context) {
    let name = command.name.toLowerCase();
    if (name === 'client') name += ` ${String(command.args[0]).toLowerCase()}`;
    const canInsert = !this.#streaming && !this.#inTransaction && !this.#afterModifier;
    this.#streaming ||= STREAMING.has(name);
    this.#afterModifier = MODIFIERS.has(name);
    if (name === 'multi') this.#inTransaction = true;
    else if (TRANSACTION_ENDS.has(name) && command.args.length === 0) this.#inTransaction = false;

    if (!canInsert || !(context || this.#contextSet) || refused.has(this.#server)) return '';
    // A context that is set before these commands could not be cleared after them.
    if (context && !this.#streaming && !this.#afterModifier) {
      this.#contextSet = true;
      return encodeContext(context);
    }
    const prefix = this.#contextSet ? OFF : '';
    this.#contextSet = false;
    return prefix;
  }

  /**
   * Records an error reply to CLIENT TRACECONTEXT.
   * @param {Error} error
   */
  rejected(error) {
    if (!TRANSIENT.test(error.message)) refused.add(this.#server);
  }
}

module.exports = { State };
