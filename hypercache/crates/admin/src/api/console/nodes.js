// The nodes, and the status of their persistence.

import { byId, make, say, showRows } from './elements.js';
import { ask, nodeTime } from './node.js';
import { labelled, offerNodes } from './scope.js';
import { showTitle } from './views.js';
import { NOTHING, ago, byName, bytes, count, duration } from './words.js';

const WAL_STATES = { whole: 'healthy', broken: 'failed', mending: 'repairing' };

/** Shows the nodes that the statistics cover; `recent` has their rates, or is null. */
export function showNode({ node, version, uptime_seconds: uptime, connections, memory, stores, nodes, missing_nodes: missing = [] }, recent) {
  const covered = nodes ?? [{ node: `${node} (this node)`, connections, stores, process: memory.process }];
  const all = covered.length + missing.length;
  const title = all > 1 ? `${covered.length} of ${all} nodes` : node;
  document.body.classList.toggle('cluster', nodes !== undefined);
  say(byId('node'), title);
  showTitle();
  say(byId('about'), `HyperCache ${version}, ${all > 1 ? `via ${node}` : `up for ${duration(Math.floor(uptime))}`}`);
  const rows = covered.map((each, at) => [
    each.node,
    'up',
    recent === null ? NOTHING : count(recent.byNode?.[at] ?? recent.commands),
    count(each.stores.reduce((sum, store) => sum + store.keys, 0)),
    replicaLag(each.node, covered),
    `${count(each.connections.resp)} RESP, ${count(each.connections.http)} HTTP`,
    bytes(each.process.resident_bytes),
  ]);
  rows.push(...missing.map((each) => [each.node, each.reason, NOTHING, NOTHING, replicaLag(each.node, covered), NOTHING, NOTHING]));
  rows.sort(([one], [other]) => byName(one, other));
  showRows(byId('this-node'), rows, ([name]) => name, (cells) => cells);
}

/** How far a node's replicas are behind, as their leaders report it. */
function replicaLag(node, leaders) {
  const reports = leaders.flatMap(({ replicas = [] }) => replicas).filter((replica) => replica.node === node);
  if (reports.length === 0) return NOTHING;
  const entries = reports.reduce((sum, replica) => sum + replica.lag_entries, 0);
  const seconds = Math.max(...reports.map((replica) => replica.lag_seconds));
  const lag = entries === 0 ? 'none' : `${count(entries)} ${entries === 1 ? 'entry' : 'entries'}, ${duration(seconds)}`;
  return reports.every((replica) => replica.in_sync) ? lag : `not in sync${entries === 0 ? '' : `: ${lag}`}`;
}

/**
 * Shows what the operator should do about the cluster.
 * @param {?{problem: string, action: string, command: ?string, risk: string}} step
 */
export function showNextStep(step) {
  byId('next-step').hidden = step === null;
  if (step === null) return;
  say(byId('next-step-problem'), step.problem);
  say(byId('next-step-action'), step.action);
  say(byId('next-step-command'), step.command ?? '');
  byId('next-step-command').hidden = step.command === null;
  say(byId('next-step-risk'), `Risk: ${step.risk}`);
}

/** Asks for the map of the cluster, where the node is in one. */
export async function readCluster() {
  const { links } = await ask('/');
  const cluster = links.cluster === undefined ? { enabled: false } : await ask(links.cluster);
  byId('cluster').hidden = !cluster.enabled;
  byId('standalone').hidden = cluster.enabled;
  if (!cluster.enabled) return;
  offerNodes(cluster.nodes.map((member) => member.name));
  const members = cluster.nodes.toSorted((one, other) => byName(one.name, other.name));
  showRows(byId('members'), members, (member) => member.id, ({ name, zone, standing, alive, addresses }) => [
    name,
    alive || name === cluster.node ? standing : `${standing}, unreachable`,
    zone || NOTHING,
    addresses.resp,
    () => make('a', { href: `//${addresses.http}/` }, addresses.http),
    slots(name, cluster.partitions),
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
  const ranges = (factor) => runs.filter(({ copies }) => copies === factor).map(({ first, last }) => `${first}–${last}`).join(', ');
  const factors = [...new Set(runs.map(({ copies }) => copies))];
  return factors.map((factor) => `${factor > 1 ? `Replication factor ${factor}: ` : ''}${ranges(factor)}`).join('\n') || NOTHING;
}

/** Shows how the log and the snapshots stand. */
export function showDisk(disks) {
  const kept = disks.filter(([, status]) => status.kept);
  byId('disk-none').hidden = kept.length > 0;
  byId('disk-facts').hidden = kept.length === 0;
  if (kept.length === 0) return;
  const show = (id, describe) => say(byId(id), kept.map(([node, status]) => labelled(node, describe(status))).join('\n'));
  const taken = (last) => (last === null ? 'none yet' : `last taken ${ago(last, nodeTime())}`);
  show('disk-log', ({ log }) => `${WAL_STATES[log.state] ?? log.state}, ${bytes(log.size_bytes)}, ${bytes(log.pending_bytes)} pending`);
  show('disk-snapshots', ({ snapshots }) => (snapshots.running === null ? taken(snapshots.last_success_at) : 'in progress'));
  show('disk-free', ({ disk }) => (disk.free_bytes === null ? NOTHING : `${bytes(disk.free_bytes)} of ${bytes(disk.size_bytes)}`));
  const [[, { stores }]] = kept;
  const modes = stores.filter((store) => store.mode !== 'disabled').map((store) => `${store.name}: ${store.mode}`);
  say(byId('disk-stores'), modes.join(', '));
}
