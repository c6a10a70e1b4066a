// Traffic, latency, hits and memory at present; what runs, and why reads find nothing.

import { byId, say, showRows } from './elements.js';
import { quantile } from './readings.js';
import { NOTHING, bytes, count, duration, exactly, percent, rate } from './words.js';

/** Commands that are listed; those with most calls. */
const COMMANDS_MAX = 12;

/** Why a read has not found its key, in the words of the API and in ours; what can be helped first. */
const REASONS = [
  ['evicted', 'Evicted'],
  ['expired', 'Expired'],
  ['deleted', 'Deleted'],
  ['never_seen', 'Never written, or no record'],
];

const known = (value, written) => (value === null ? NOTHING : written(value));

/** Shows the latest reading, and what has happened `recent`ly (null: nothing is known yet). */
export function showInstruments(stats, recent) {
  showMemory(stats);
  if (recent === null) return;
  const [p50, p99] = [0.5, 0.99].map((rank) => quantile(recent.bounds, recent.latency, rank));
  say(byId('traffic-now'), count(recent.commands));
  say(byId('failed-now'), `${count(recent.failed)} errors/s`);
  say(byId('network-now'), `${bytes(recent.bytesIn)}/s in, ${bytes(recent.bytesOut)}/s out`);
  say(byId('latency-now'), known(p99, duration));
  say(byId('p50-now'), `${known(p50, duration)} p50`);
  say(byId('processors-now'), `${rate(recent.processors)} CPU cores`);
  say(byId('hits-now'), known(recent.hitRatio, percent));
  say(byId('lookups-now'), `${count(recent.hits + recent.misses)} lookups/s`);
  showCommands(recent);
  showMisses(stats, recent);
}

/** Compares the data, counted once, with what fits once replicas are allowed for. */
function showMemory({ memory, stores, connections }) {
  const { process } = memory;
  const [used, usable] = [memory.dataset_bytes ?? memory.data_bytes, memory.usable_bytes ?? memory.limit_bytes];
  say(byId('memory-now'), bytes(used));
  say(byId('memory-limit'), usable > 0 ? `of ${bytes(usable)}` : 'of data');
  say(byId('replicas-now'), memory.data_bytes > 1.01 * used ? `${bytes(memory.data_bytes)} with replicas` : 'data');
  say(byId('process-now'), `RSS ${bytes(process.resident_bytes)}`);
  say(byId('keys-now'), count(stores.reduce((sum, store) => sum + store.keys, 0)));
  say(byId('connections-now'), `${count(connections.resp)} RESP`);
  say(byId('http-connections-now'), `and ${count(connections.http)} HTTP`);
}

function showCommands({ byCommand, bounds }) {
  const most = byCommand.toSorted((one, other) => other.calls - one.calls).slice(0, COMMANDS_MAX);
  const latency = (command, rank) => known(quantile(bounds, command.latency, rank), duration);
  showRows(byId('commands'), most, (command) => command.name, (command) => [
    command.name.replace('|', ' '),
    count(command.calls),
    latency(command, 0.5),
    latency(command, 0.99),
    command.failed > 0 ? count(command.failed) : NOTHING,
  ]);
}

function showMisses({ cache }, { reasons, misses }) {
  showRows(byId('misses'), REASONS, ([reason]) => reason, ([reason, words]) => [
    words,
    misses > 0 ? percent(reasons[reason] / misses) : NOTHING,
    count(reasons[reason]),
    exactly(cache.misses_by_reason[reason]),
  ]);
  REASONS.forEach(([reason], at) => {
    byId('misses').rows[at].style.setProperty('--share', misses > 0 ? reasons[reason] / misses : 0);
  });
}
