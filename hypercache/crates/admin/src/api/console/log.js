// What the node has lately told: its events, and the commands that were slow.

import { byId, make, say, showChildren } from './elements.js';
import { ask } from './node.js';
import { bindSelect } from './router.js';
import { bindFilter, matchesFilter } from './row-filter.js';
import { askEach, forNode, labelled, missingNodes } from './scope.js';
import { bytes, clock, count, duration, exactly } from './words.js';

/** How many routine events stay on the page, and how many others. */
const EVENTS_MAX = 200;
/** How many occurrences of a repeated event unfold. */
const OCCURRENCES_MAX = 20;
/** An event joins an equal one that is at most this much older. */
const REPEAT_MS = 300_000;
/** Letters of an argument that are shown. */
const ARGUMENT_MAX = 40;

/** Fields that all lines of the log have, or that the page shows in another place. */
const COMMON = /^(@timestamp|message|log\.level|ecs\.|service\.|process\.pid|event\.(dataset|kind|category|type|action|outcome|sequence)|trace\.id|span\.id)/;

/** Periodic housekeeping, unless it is a warning or an error. */
const ROUTINE = /^(snapshot-written|log-shortened|memory-defragmented)$/;

/** The choices of the menu. */
const LEVELS = { notable: ({ isRoutine }) => !isRoutine, problems: ({ level }) => ['WARN', 'ERROR'].includes(level), all: () => true };

/** The events, the latest first. Each entry groups the occurrences of one event. */
let entries = [];

/** The number of the last event shown, by node. */
const last = new Map();

/** Empties the list, so that the next request fills it again. */
export function clearEvents() {
  last.clear();
  entries = [];
  showEvents();
}

/** Asks for the events since the last time. */
export async function readEvents() {
  const responses = await askEach((node) => `/api/events?after=${last.get(node) ?? 0}`);
  for (const [node, told] of responses) last.set(node, told.last);
  const events = responses.flatMap(([node, told]) => told.events.map((event) => ({ node, event })));
  events.sort((one, other) => Date.parse(one.event['@timestamp']) - Date.parse(other.event['@timestamp']));
  const changed = new Set(events.map(({ node, event }) => addOccurrence(node, event)));
  for (const entry of changed) showEntry(entry);
  const counts = [0, 0];
  entries = entries.filter(({ isRoutine }) => ++counts[Number(isRoutine)] <= EVENTS_MAX);
  if (events.length > 0) showEvents();
}

/** Adds an event to the entry that it repeats, or to a new one, and returns the entry. Repeats may differ in figures, ports and traces. */
function addOccurrence(node, event) {
  const [level, action, at] = [event['log.level'], event['event.action'], Date.parse(event['@timestamp'])];
  const names = fields(event).filter(([, value]) => typeof value !== 'number').map(([name, value]) => [name, String(value).replace(/(?<=[\d\]]):\d+$/, '')]);
  // A message repeats the fields, with their figures. Only that of a library says more.
  const identity = JSON.stringify([node, level, action, action === 'library-logged' ? event.message : '', names]);
  const found = entries.findIndex((entry) => entry.identity === identity && at - entry.occurrences[0].at <= REPEAT_MS);
  const isRoutine = level === 'INFO' && ROUTINE.test(action);
  const [entry] = found >= 0 ? entries.splice(found, 1)
    : [{ identity, level, action, isRoutine, first: at, times: 0, occurrences: [], item: entryItem(level) }];
  const trace = event['trace.id'] === undefined ? [] : [`trace ${event['trace.id']}`];
  entry.message = labelled(node, event.message);
  entry.times += 1;
  entry.occurrences = [{ at, details: [...fields(event).map(detail), ...trace].join(' · ') }, ...entry.occurrences].slice(0, OCCURRENCES_MAX);
  entries.unshift(entry);
  return entry;
}

function showEvents() {
  const texts = ({ level, action, message, occurrences }) => [level, action, message, ...occurrences.flatMap(({ at, details }) => [clock(at), details])];
  const items = entries.filter(LEVELS[byId('events-level').value]).filter((entry) => matchesFilter(texts(entry))).map(({ item }) => item);
  showChildren(byId('events-told'), items);
  say(byId('events-count'), items.length < entries.length ? `${items.length} of ${entries.length} are shown.` : '');
}

bindSelect(byId('events-level'), 'level');
bindFilter('events-filter', showEvents);

/**
 * @param {object} event
 * @returns {[string, *][]} The fields to show. A limit of 0 means that none is set.
 */
function fields(event) {
  return Object.entries(event).filter(([name, value]) => !COMMON.test(name) && !(name.endsWith('limit_bytes') && value === 0));
}

function entryItem(level) {
  const content = make('div', {}, make('p', {}, make('span'), make('small')), make('details', {}, make('summary'), make('div')));
  return make('li', { class: level.toLowerCase() }, make('time'), make('span', { class: 'level' }, level.toLowerCase()), content);
}

/** Shows the latest occurrence of an event. The earlier ones unfold. */
function showEntry({ item, message, first, times, occurrences: [latest, ...earlier] }) {
  Object.assign(item.querySelector('time'), { dateTime: new Date(latest.at).toISOString(), textContent: clock(latest.at) });
  say(item.querySelector('p span'), message);
  say(item.querySelector('p small'), latest.details);
  item.querySelector('details').hidden = times === 1;
  say(item.querySelector('summary'), times === 1 ? '' : `${exactly(times)} times since ${clock(first)}`);
  item.querySelector('details div').replaceChildren(...earlier.map(({ at, details }) => make('small', {}, `${clock(at)} · ${details}`)));
}

/** A field with its value, in units that people read. */
function detail([name, value]) {
  const shown = name.replace(/^(hypercache|event)\.(finding\.)?/, '').replace(/_(ns|bytes)$/, '').replaceAll('_', ' ');
  if (name.endsWith('_ns') || name === 'event.duration') return `${shown} ${duration(value / 1e9)}`;
  if (name.endsWith('bytes')) return `${shown} ${bytes(value)}`;
  return `${shown} ${Number.isInteger(value) || typeof value !== 'number' ? value : count(value)}`;
}

/** Asks for the latest slow commands. */
export async function readSlowCommands() {
  const response = await ask(forNode('/api/slowlog?count=50'));
  const { threshold_seconds: threshold, commands } = response;
  const none = threshold === null ? 'The slow log is disabled.' : `No command took ${duration(threshold)} or more.`;
  const words = commands.length > 0 ? `Commands that took ${duration(threshold ?? 0)} or more.` : none;
  say(byId('slow-words'), [words, ...missingNodes(response)].join(' '));
  byId('slow-commands').replaceChildren(...commands.map(slowRow));
}

function slowRow({ at, seconds, node, command, client, client_name: name, trace_id: trace }) {
  const cells = [duration(seconds), node ?? '', name === '' ? client : `${name} (${client})`, trace ?? '–'];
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
