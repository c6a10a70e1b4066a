'use strict';
// Makes HyperCache's spans children of the spans of @opentelemetry/instrumentation-ioredis.
//
// The context is added to a command's own bytes, and its reply is removed before ioredis sees it.
// It never enters the command queue, so resending, pipeline results and reconnectOnError are unaffected.

const path = require('node:path');
const { State } = require('./state');

/** @typedef {import('./state').SpanContext} SpanContext */

// On the Redis prototype, so that two copies of this package do not both patch it.
const ENABLED = Symbol.for('hypercache-otel.enabled');
// On a command: the context of its span, or null if that is not sampled.
const CONTEXT = Symbol('context');
// On a command: its socket's State, while the reply to its prefix is outstanding.
const PREFIXED = Symbol('prefixed');

/** @type {WeakMap<object, State>} */
const states = new WeakMap();
/**
 * The client whose sendCommand is running.
 * @type {any}
 */
let sender = null;
/**
 * The sampled span that the instrumentation has just started, and the arguments of its command.
 * @type {{args: unknown[], context: SpanContext} | null}
 */
let started = null;

/**
 * Loads a peer dependency. `npm install DIRECTORY` creates a symlink, from which the application's
 * modules are not visible, so the application's directories are searched too.
 * @param {string} name
 * @returns {any}
 */
function load(name) {
  const paths = [__dirname, path.dirname(process.argv[1] ?? '.'), process.cwd()];
  let file;
  try {
    file = require.resolve(name, { paths });
  } catch (cause) {
    throw new Error(`hypercache-otel requires ${name}, which is not installed`, { cause });
  }
  return require(file);
}

/**
 * The instrumentation never makes its span the active one, and exposes it only to `requestHook`.
 * It reads its configuration for each command, so this also covers existing instances.
 * @param {any} prototype
 */
function captureSpans(prototype) {
  const { getConfig } = prototype;
  const extended = new WeakMap();
  prototype.getConfig = function () {
    const config = getConfig.call(this);
    if (!extended.has(config)) {
      extended.set(config, {
        ...config,
        requestHook(span, request) {
          try {
            config.requestHook?.(span, request);
          } finally {
            const context = span.spanContext();
            started = context.traceFlags & 1 ? { args: request.cmdArgs, context } : null;
          }
        },
      });
    }
    return extended.get(config);
  };
}

/**
 * Returns a command's context, which its first submission decides. ioredis submits queued and
 * retried commands again from the async context of whichever caller opened the connection.
 * @param {any} command
 * @returns {SpanContext | null}
 */
function contextOf(command) {
  if (command[CONTEXT] === undefined) command[CONTEXT] = started?.args === command.args ? started.context : null;
  started = null;
  return command[CONTEXT];
}

/** @param {any} prototype */
function trackSender(prototype) {
  const inner = prototype.sendCommand;
  function sendCommand(command, ...rest) {
    const outer = sender;
    sender = this;
    try {
      return inner.call(this, command, ...rest);
    } finally {
      sender = outer;
      if (command?.args) contextOf(command);
    }
  }
  // The instrumentation uses these properties to remove its wrapper, which is now inside this one.
  if (inner.__wrapped) {
    sendCommand.__wrapped = true;
    sendCommand.__original = inner.__original;
    sendCommand.__unwrap = () => {
      prototype.sendCommand = inner.__original;
      trackSender(prototype);
    };
  }
  prototype.sendCommand = sendCommand;
}

/**
 * @param {any} client
 * @returns {State}
 */
function stateOf({ stream, options, condition }) {
  let state = states.get(stream);
  if (!state) {
    const address = options.path ?? `${stream.remoteAddress}:${stream.remotePort}`;
    state = new State(`${options.username ?? ''}@${address}`, Boolean(condition?.subscriber));
    states.set(stream, state);
  }
  return state;
}

/** @param {any} prototype */
function writePrefixes(prototype) {
  const { toWritable } = prototype;
  prototype.toWritable = function (socket) {
    const bytes = toWritable.call(this, socket);
    if (!sender) return bytes;
    const state = stateOf(sender);
    const context = contextOf(this);
    // Before `ready`, the connection may not be authenticated.
    const prefix = state.prefix(this, sender.status === 'ready' ? context : null);
    this[PREFIXED] = prefix ? state : null;
    if (!prefix) return bytes;
    return typeof bytes === 'string' ? prefix + bytes : Buffer.concat([Buffer.from(prefix), bytes]);
  };
}

/**
 * Returns the socket's state if the reply that has just arrived belongs to a prefix.
 * @param {any} client
 * @returns {State | null | undefined}
 */
function takePrefix(client) {
  const command = client.commandQueue.peekFront()?.command;
  const state = command?.[PREFIXED];
  if (state) command[PREFIXED] = null;
  return state;
}

/** @param {any} prototype */
function discardReplies(prototype) {
  const { returnReply, returnError } = prototype;
  prototype.returnReply = function (reply) {
    if (!takePrefix(this.redis)) returnReply.call(this, reply);
  };
  prototype.returnError = function (error) {
    const state = takePrefix(this.redis);
    if (state) state.rejected(error);
    else returnError.call(this, error);
  };
}

/** @returns {void} */
function enable() {
  const { IORedisInstrumentation } = load('@opentelemetry/instrumentation-ioredis');
  // Not the main module: the instrumentation warns if that is loaded before it.
  const [redis, command, handler] = ['Redis', 'Command', 'DataHandler'].map(
    (name) => load(`ioredis/built/${name}`).default.prototype,
  );
  if (redis[ENABLED]) return;
  if (![redis.sendCommand, command.toWritable, handler.returnReply, handler.returnError].every(Boolean)) {
    throw new Error('hypercache-otel does not support this version of ioredis');
  }
  redis[ENABLED] = true;
  captureSpans(IORedisInstrumentation.prototype);
  trackSender(redis);
  writePrefixes(command);
  discardReplies(handler);
}

module.exports = { enable };
