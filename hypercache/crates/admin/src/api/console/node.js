// Asks the node. All that the page shows comes this way, and nobody else is asked for anything.

import { bytes } from './words.js';

/** Milliseconds that an answer may take. */
const PATIENCE_MS = 10_000;

/** The node has answered, and not done what it was asked for; the message says why. */
export class Refusal extends Error {
  constructor(status, detail, code) {
    super(detail);
    this.status = status;
    this.code = code;
  }
}

// Kept here and nowhere else: it is gone with the page.
let authorization = null;

/** From here on whoever has this password asks. */
export function signIn(user, password) {
  const bytes = new TextEncoder().encode(`${user}:${password}`);
  authorization = `Basic ${btoa(String.fromCharCode(...bytes))}`;
}

/** From here on nobody in particular asks. */
export function signOut() {
  authorization = null;
}

/** Whether somebody has said who asks. */
export function isSignedIn() {
  return authorization !== null;
}

/** The path of a store, or of something below it. */
export function storePath(store, below = '') {
  return `/api/stores/${encodeURIComponent(store)}${below}`;
}

/** The JSON of an answer; null where there is none. `expected` is a status that is an answer, too. `bytesMax` limits its size. */
export async function ask(path, { method = 'GET', body, expected, bytesMax } = {}) {
  const headers = { Accept: 'application/json' };
  if (authorization !== null) headers.Authorization = authorization;
  if (body !== undefined) headers['Content-Type'] = 'application/json';
  const response = await fetch(path, {
    method,
    headers,
    body: body === undefined ? undefined : JSON.stringify(body, (_, value) => (typeof value === 'bigint' ? Number(value) : value)),
    // The page asks for passwords itself, where the browser would open a window of its own.
    credentials: 'omit',
    signal: AbortSignal.timeout(PATIENCE_MS),
  }).catch((error) => {
    throw error instanceof TypeError ? new DOMException('The node is not responding.', 'NetworkError') : error;
  });
  if (response.status === 204) return null;
  const answer = bytesMax === undefined ? await response.json() : await limitedJson(response, bytesMax);
  if (!response.ok && response.status !== expected) throw new Refusal(response.status, answer.detail, answer.code);
  return answer;
}

/** Parses a response unless it is too large. An integer that a number would round becomes a BigInt. */
async function limitedJson(response, bytesMax) {
  const [reader, decoder] = [response.body.getReader(), new TextDecoder()];
  let [json, size] = ['', 0];
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    size += part.value.length;
    if (size > bytesMax) {
      await reader.cancel();
      throw new Refusal(422, `the command ran, but its reply exceeds ${bytes(bytesMax)}, which is too much for the console`, 'REPLY_TOO_LONG');
    }
    json += decoder.decode(part.value, { stream: true });
  }
  const exact = (_, value, context) =>
    (typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(context?.source) ? BigInt(context.source) : value);
  return /\d{16}/.test(json) ? JSON.parse(json, exact) : JSON.parse(json);
}

// How far the node's clock is ahead of the browser's, in milliseconds.
let ahead = 0;

/** Takes note of the node's time, in Unix milliseconds. */
export function heedClock(at) {
  ahead = at - Date.now();
}

/** What time it is by the node's clock. */
export function nodeTime() {
  return Date.now() + ahead;
}
