// What the node has lately told: its events, and the commands that were slow.

import { byId, make, say } from './elements.js';
import { ask } from './node.js';
import { bytes, clock, count, duration } from './words.js';

/** Events that stay on the page. */
const EVENTS_MAX = 200;
/** Letters of an argument that are shown. */
const ARGUMENT_MAX = 40;

/** Fields that all lines of the log have, or that the page shows in another place. */
const COMMON = /^(@timestamp|message|log\.level|ecs\.|service\.|process\.pid|event\.(dataset|kind|category|type|action|outcome|sequence)|trace\.id|span\.id)/;

let last = 0;

/** Asks for the events since the last time. */
export async function readEvents() {
  const told = await ask(`/api/events?after=${last}`);
  if (told.last < last) byId('events-told').replaceChildren();
  last = told.last;
  const list = byId('events-told');
  for (const event of told.events) {
    const before = list.firstElementChild;
    const again = event['log.level'] === 'INFO' && before?.dataset.action === event['event.action'];
    const times = again ? Number(before.dataset.times) + 1 : 1;
    if (again) before.remove();
    list.prepend(eventItem(event, times));
  }
  while (list.children.length > EVENTS_MAX) list.lastElementChild.remove();
}

/** An event; one that has come several `times` in a row stands there once. */
function eventItem(event, times) {
  const level = event['log.level'];
  const details = Object.entries(event).filter(([name]) => !COMMON.test(name)).map(detail);
  const trace = event['trace.id'] === undefined ? [] : [`trace ${event['trace.id']}`];
  const at = Date.parse(event['@timestamp']);
  const message = times > 1 ? `${event.message} (repeated ${times} times; latest shown)` : event.message;
  return make(
    'li',
    { class: level.toLowerCase(), 'data-action': event['event.action'], 'data-times': times },
    make('time', { datetime: event['@timestamp'] }, clock(at)),
    make('span', { class: 'level' }, level.toLowerCase()),
    make('p', {}, message, make('small', {}, [...details, ...trace].join(' · '))),
  );
}

/** A field with its value, in units that people read. */
function detail([name, value]) {
  const shown = name.replace(/^(hypercache|event)\./, '').replace(/_(ns|bytes)$/, '').replaceAll('_', ' ');
  if (name.endsWith('_ns') || name === 'event.duration') return `${shown} ${duration(value / 1e9)}`;
  if (name.endsWith('bytes')) return `${shown} ${bytes(value)}`;
  return `${shown} ${Number.isInteger(value) || typeof value !== 'number' ? value : count(value)}`;
}

/** Asks for the latest slow commands. */
export async function readSlowCommands() {
  const { threshold_seconds: threshold, commands } = await ask('/api/slowlog?count=50');
  const none = threshold === null ? 'The slow log is disabled.' : `No command took ${duration(threshold)} or more.`;
  say(byId('slow-words'), commands.length > 0 ? `Commands that took ${duration(threshold ?? 0)} or more.` : none);
  byId('slow-commands').replaceChildren(...commands.map(slowRow));
}

function slowRow({ at, seconds, command, client, client_name: name, trace_id: trace }) {
  const cells = [duration(seconds), name === '' ? client : `${name} (${client})`, trace ?? '–'];
  return make(
    'tr',
    {},
    make('th', { scope: 'row' }, make('code', {}, command.map(quoted).join(' '))),
    ...cells.map((cell) => make('td', {}, cell)),
    make('td', {}, make('time', { datetime: new Date(at).toISOString() }, clock(at))),
  );
}

/** An argument as it would be typed, without the end of a long one. */
function quoted(argument) {
  const shown = argument.length > ARGUMENT_MAX ? `${argument.slice(0, ARGUMENT_MAX)}…` : argument;
  return /^[^\s"']+$/.test(shown) ? shown : JSON.stringify(shown);
}
