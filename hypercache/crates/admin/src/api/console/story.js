// What WHY knows of a key, in sentences.

import { NOTHING, ago, bytes, count, duration } from './words.js';

const DOORS = { resp: 'over RESP', http: 'over HTTP', script: 'in a script', bulk: 'in a bulk job', replication: 'through replication' };

const EVENTS = {
  created: 'created',
  overwritten: 'overwritten',
  changed: 'modified',
  ttl_changed: 'TTL changed',
  deleted: 'deleted',
  expired: 'expired',
  evicted: 'evicted',
};

/** What has become of a key, at this time by the node's clock. */
export function sentences(life, now) {
  const told = STATES[life.state](life, (then) => (then === null ? 'at an unknown time' : ago(then, now)));
  const { flushed } = life;
  if (flushed !== null) told.push(`The store was last flushed ${ago(flushed.at, now)}${by(flushed.by)}.`);
  return told;
}

const STATES = {
  present(life, when) {
    const end = life.ttl_ms === null ? 'It has no TTL.' : `It expires in ${duration(life.ttl_ms / 1000)}.`;
    return [
      `The key exists: ${life.type}, ${bytes(life.size_bytes)}, ${life.encoding} encoding. ${end}`,
      `It was last written ${when(life.written_at)}${by(life.written_by)}. Hits since then: ${count(life.hits)}. Last access: ${used(life)}.`,
    ];
  },
  deleted: (life, when) => [`The key was deleted ${when(life.left_at)}${by(life.events[0]?.by ?? null)}.`],
  expired: (life, when) => [`The key expired ${when(life.left_at)}.`],
  evicted(life, when) {
    const limit = life.limit_bytes > 0 ? `The store's memory limit is ${bytes(life.limit_bytes)}` : 'The node-wide memory limit applies';
    return [
      `The key was evicted ${when(life.left_at)}.`,
      `${limit}, and the eviction policy is ${life.policy}. The Stores view predicts the effect of a higher limit.`,
    ];
  },
  never_seen: () => ['The store has no record of this key. It was never written, or it was removed too long ago.'],
};

function used({ idle_seconds: idle }) {
  return idle < 1 ? 'just now' : `${duration(idle)} ago`;
}

/** On whose behalf; who others are is not told to everybody. */
function by(author) {
  if (author === null) return '';
  const name = author.name ?? author.address;
  const user = author.user ? ` (user ${author.user})` : '';
  return `${name ? ` by ${name}${user}` : ''} ${DOORS[author.via]}`;
}

/** An event of a key's life as cells of a table. */
export function eventCells(event, now) {
  return [
    EVENTS[event.event],
    ago(event.at, now),
    by(event.by).replace(/^ (by )?/, '') || NOTHING,
    event.size_bytes === null ? NOTHING : bytes(event.size_bytes),
    event.by?.trace_id ?? NOTHING,
  ];
}
