// The nodes, and how the data of this one stands on disk.

import { byId, make, say, showRows } from './elements.js';
import { ask, nodeTime } from './node.js';
import { NOTHING, ago, bytes, count, duration } from './words.js';

const WAL_STATES = { whole: 'healthy', broken: 'failed', mending: 'repairing' };

/** Shows this node as the first of the nodes; `recent` is what it has lately done, or null. */
export function showNode({ node, version, uptime_seconds: uptime, connections, memory }, recent) {
  document.title = `${node} – HyperCache`;
  say(byId('node'), node);
  say(byId('about'), `HyperCache ${version}, up for ${duration(Math.floor(uptime))}`);
  showRows(byId('this-node'), [node], (name) => name, (name) => [
    `${name} (this node)`,
    'up',
    recent === null ? NOTHING : count(recent.commands),
    `${count(connections.resp)} RESP, ${count(connections.http)} HTTP`,
    bytes(memory.process.resident_bytes),
  ]);
}

/** Asks for the map of the cluster, where the node is in one. */
export async function readCluster() {
  const { links } = await ask('/');
  const cluster = links.cluster === undefined ? { enabled: false } : await ask(links.cluster);
  byId('cluster').hidden = !cluster.enabled;
  byId('standalone').hidden = cluster.enabled;
  if (!cluster.enabled) return;
  showRows(byId('members'), cluster.nodes, (member) => member.id, ({ name, zone, standing, alive, addresses }) => [
    name,
    alive || name === cluster.node ? standing : `${standing}, unreachable`,
    zone || NOTHING,
    slots(name, cluster.partitions),
    addresses.resp,
    () => make('a', { href: `//${addresses.http}/` }, addresses.http),
  ]);
}

/** The slots that a node answers for, as runs; those of stores with replicas are told apart by how many copies there are. */
function slots(name, partitions) {
  const runs = [];
  for (const { leader, replication_factor: copies, first_slot: first, last_slot: last } of partitions) {
    const before = runs.at(-1);
    if (leader !== name) continue;
    if (before?.copies === copies && before.last + 1 === first) before.last = last;
    else runs.push({ copies, first, last });
  }
  const written = ({ copies, first, last }) => `${first}–${last}${copies > 1 ? ` (replication factor ${copies})` : ''}`;
  return runs.map(written).join(', ') || NOTHING;
}

/** Shows how the log and the snapshots stand. */
export function showDisk({ kept, log, snapshots, disk, stores }) {
  byId('disk-none').hidden = kept;
  byId('disk-facts').hidden = !kept;
  if (!kept) return;
  const { running, last_success_at: last } = snapshots;
  const taken = last === null ? 'none yet' : `last taken ${ago(last, nodeTime())}`;
  say(byId('disk-log'), `${WAL_STATES[log.state] ?? log.state}, ${bytes(log.size_bytes)}, ${bytes(log.pending_bytes)} pending`);
  say(byId('disk-snapshots'), running === null ? taken : 'in progress');
  say(byId('disk-free'), disk.free_bytes === null ? NOTHING : `${bytes(disk.free_bytes)} of ${bytes(disk.size_bytes)}`);
  const modes = stores.filter((store) => store.mode !== 'disabled').map((store) => `${store.name}: ${store.mode}`);
  say(byId('disk-stores'), modes.join(', '));
}
