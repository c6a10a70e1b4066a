// CPU time, traffic and errors by client name, ACL user and library.

import { byId, refusal, say } from './elements.js';
import { ask } from './node.js';
import { Ranking } from './ranking.js';
import { forNode, missingNodes } from './scope.js';
import { bytes, cores, count, cpuTime, rate, text } from './words.js';

/** @typedef {{name: ?string, user: ?string, library: ?string, address: ?string}} Client Null fields are not grouped by. */

const ROWS_MAX = 100;

/**
 * @param {Client} client
 * @returns {string}
 */
function title({ name, user, library }) {
  if (name !== null) return text(name) || '(unnamed)';
  return user !== null ? text(user) || '(no user)' : text(library) || '(unknown library)';
}

/**
 * @param {Client} client
 * @returns {string} What else is known about the client.
 */
function details({ name, user, library, address }) {
  const others = name === null ? [] : [user && `user ${text(user)}`, library && text(library)];
  return [...others, address].filter(Boolean).join(' · ');
}

/** @type {import('./ranking.js').Column[]} */
const COLUMNS = [
  { id: 'client', title: 'Client', value: title, detail: details, ascending: true },
  ...[
    ['cpu_ratio', 'CPU cores', cores],
    ['commands_per_second', 'Ops/s', rate],
    ['bytes_per_second', 'Transferred/s', bytes],
    ['connections_per_second', 'Connections/s', rate],
  ].map(([id, heading, format]) => ({ id, title: heading, format, value: (client) => client.recent[id] })),
  ...[
    ['commands', 'Commands', count],
    ['cpu_seconds', 'CPU time', cpuTime],
    ['received_bytes', 'Received', bytes],
    ['sent_bytes', 'Sent', bytes],
    ['errors', 'Errors', count],
    ['slow_commands', 'Slow', count],
    ['connections', 'Connections', count],
  ].map(([id, heading, format]) => ({ id, title: heading, format, value: (client) => client[id] })),
];

const table = new Ranking(byId('client-table'), {
  columns: COLUMNS,
  sortId: 'cpu_ratio',
  identify: ({ name, user, library }) => [name, user, library],
});

/** Requests the clients and shows them. */
export async function readClients() {
  const response = await ask(forNode(`/api/clients?by=${byId('clients-by').value}&count=${ROWS_MAX}`));
  const { clients } = response;
  table.show(clients);
  const notes = [
    clients.length === 0 ? 'No clients yet.' : 'CPU cores and rates cover about the last 20 seconds; the other columns are totals.',
    clients.length >= ROWS_MAX && `Only the top ${ROWS_MAX} by CPU cores are listed.`,
  ];
  say(byId('clients-note'), [...notes.filter(Boolean), ...missingNodes(response)].join(' '));
}

/** Removes the rows, which the current user may not be allowed to see. */
export function clearClients() {
  table.show([]);
  say(byId('clients-note'), '');
}

/** @param {?string} reason Why the node refused the request, or null if it did not. */
export function clientsRefused(reason) {
  refusal('clients')(reason);
  if (reason !== null) clearClients();
}
