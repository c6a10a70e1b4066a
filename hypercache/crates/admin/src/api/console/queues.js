// Queues and streams, and the consumer groups of the streams.

import { incidentMark } from './diagnosis.js';
import { byId, refusal, say } from './elements.js';
import { keyLink } from './keys.js';
import { ask } from './node.js';
import { Ranking } from './ranking.js';
import { forNode, missingNodes } from './scope.js';
import { duration, exactly, rate, text } from './words.js';

const ROWS_MAX = 100;

/**
 * @param {number} seconds
 * @returns {string}
 */
function age(seconds) {
  return seconds < 1 ? 'just now' : `${duration(Math.round(seconds))} ago`;
}

/**
 * @param {string} id The field of the response.
 * @param {string} title
 * @param {(value: number) => string} format
 * @returns {import('./ranking.js').Column}
 */
function column(id, title, format) {
  return { id, title, format, value: (row) => row[id] ?? null };
}

const KEY = { id: 'key', value: ({ key }) => text(key), href: ({ store, key }) => keyLink(store, key), ascending: true };
const LAST_CONSUMED = column('seconds_since_consumed', 'Last consumed', age);

const queues = new Ranking(byId('queue-table'), {
  columns: [
    { ...KEY, title: 'Queue', detail: ({ store, type }) => `${store} · ${type}` },
    column('depth', 'Depth', exactly),
    column('backlog', 'Backlog', exactly),
    column('in_per_second', 'In/s', rate),
    column('out_per_second', 'Out/s', rate),
    column('consumers', 'Consumers', exactly),
    { ...LAST_CONSUMED, detail: ({ last_consumer: client }) => (client ? `by ${text(client)}` : '') },
  ],
  sortId: 'depth',
  identify: ({ store, key }) => [store, key],
  mark: (queue) => incidentMark(({ name, store }) => name === text(queue.key) && store === queue.store),
});

const groups = new Ranking(byId('group-table'), {
  columns: [
    { id: 'name', title: 'Group', value: ({ name }) => text(name), detail: ({ store, key }) => `${text(key)} · ${store}`, ascending: true },
    column('lag', 'Lag', exactly),
    column('pending', 'Pending', exactly),
    column('max_deliveries', 'Most deliveries', exactly),
    column('lost', 'Trimmed unread', exactly),
    column('oldest_pending_seconds', 'Oldest pending', age),
    column('consumers', 'Consumers', exactly),
    LAST_CONSUMED,
  ],
  sortId: 'lag',
  identify: ({ store, key, name }) => [store, key, name],
});

/** @param {object[]} rows */
function show(rows) {
  const all = rows.flatMap(({ store, key, groups: own }) => own.map((group) => ({ ...group, store, key })));
  queues.show(rows);
  groups.show(all);
  byId('groups').hidden = all.length === 0;
}

export async function readQueues() {
  const response = await ask(forNode(`/api/queues?count=${ROWS_MAX}`));
  show(response.queues);
  const notes = [
    response.queues.length === 0 && 'No queues yet. A list, sorted set or stream appears here when clients use it as a queue.',
    response.queues.length >= ROWS_MAX && `Only the first ${ROWS_MAX} are listed.`,
  ];
  say(byId('queues-note'), [...notes.filter(Boolean), ...missingNodes(response)].join(' '));
}

/** @param {?string} reason Why the node refused the request, or null if it did not. */
export function queuesRefused(reason) {
  refusal('queues')(reason);
  if (reason === null) return;
  show([]);
  say(byId('queues-note'), '');
}
