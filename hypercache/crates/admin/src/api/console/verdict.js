// Whether the node is well, and if not, what is the matter. Words hold no numbers that change: they are read aloud when they do.

import { labelled, missingNodes } from './scope.js';

/** Share of commands that may fail before it is worth a word. */
const FAILED_SHARE = 0.01;
/** Share of the disk that should stay free. */
const FREE_SHARE = 0.05;

/** What is the matter, what is grave first, from the last answers of the node; those that are not there yet are null. */
export function findings({ health, stats, recent, disks = [], diagnosis = null }) {
  const nodes = stats?.nodes ?? [{ node: '', health, process: stats?.memory.process }];
  const found = [
    ...ofDiagnosis(diagnosis),
    ...missingNodes({ missing_nodes: missingFromEither(stats, diagnosis) }).map(worthALook),
    ...byNode(nodes.map((each) => [each.node, [...ofHealth(each.health), ...ofMemory(each.process)]])),
    ...ofTraffic(withoutRefusals(recent, diagnosis)),
    ...byNode(disks.map(([node, disk]) => [node, ofDisk(disk)])),
  ];
  return found.sort((one, other) => other.grave - one.grave);
}

/** The findings in one word. */
export function summary(found) {
  if (found.length === 0) return 'Healthy';
  return found[0].grave ? 'Critical' : 'Warning';
}

const grave = (text) => ({ grave: true, text });
const worthALook = (text) => ({ grave: false, text });

/** Lists each distinct finding once, with the nodes that report it. */
function byNode(reports) {
  const distinct = new Map();
  for (const [node, found] of reports) {
    for (const finding of found) distinct.set(finding.text, { ...finding, nodes: [...(distinct.get(finding.text)?.nodes ?? []), node] });
  }
  return Array.from(distinct.values(), ({ nodes, ...finding }) => ({ ...finding, text: labelled(nodes.join(', '), finding.text) }));
}

/** The nodes that either response leaves out, once each. */
function missingFromEither(stats, diagnosis) {
  const missing = [...(diagnosis?.missing_nodes ?? []), ...(stats?.missing_nodes ?? [])];
  return [...new Map(missing.map((each) => [each.node, each])).values()];
}

function ofDiagnosis(diagnosis) {
  if (diagnosis === null || diagnosis.status === 'healthy') return [];
  return [(diagnosis.status === 'critical' ? grave : worthALook)(diagnosis.summary)];
}

function ofHealth(health) {
  if (health?.status === 'loading') return [grave('The node is loading data from disk and is not ready.')];
  if (health === null) return [];
  if (!['ok', 'degraded'].includes(health.status)) return [grave(`The node is not ready: ${health.status}.`)];
  const found = health.checks.stores_at_their_limit.map((store) => grave(`Store ${store} is at its memory limit and rejects writes.`));
  // Only nodes of a cluster tell of one.
  if (health.cluster?.state === 'fail') found.push(grave(`The cluster cannot serve all keys: ${health.cluster.reason}.`));
  if (health.cluster?.state === 'degraded' && found.length === 0) found.push(grave(`Some writes are refused: ${health.cluster.reason}.`));
  return found;
}

function ofMemory(process) {
  switch (process?.pressure) {
    case 'elevated':
      return [worthALook('Memory pressure is elevated: the node is removing expired keys faster.')];
    case 'high':
      return [grave('Memory pressure is high: the node is evicting keys and clients with large buffers.')];
    case 'critical':
      return [grave('Memory pressure is critical: the node rejects writes.')];
    default:
      return [];
  }
}

/** Leaves out the errors that a client rule causes on purpose. DIAGNOSE still reports those that ACL rules cause. */
function withoutRefusals(recent, diagnosis) {
  const isRefusing = diagnosis?.rules?.some(({ action, dry_run: isDry }) => action === 'deny' && !isDry);
  if (recent === null || !isRefusing) return recent;
  const { NOPERM: refused = 0, ...errors } = recent.errors;
  return { ...recent, failed: recent.failed - refused, errors };
}

function ofTraffic(recent) {
  if (recent === null || recent.failed <= FAILED_SHARE * recent.commands) return [];
  const [kind] = Object.entries(recent.errors).reduce((most, next) => (next[1] > most[1] ? next : most), ['', 0]);
  return [worthALook(`The command error rate is high${kind === '' ? '' : `; the most common error is ${kind}`}.`)];
}

function ofDisk(disk) {
  if (!disk?.kept) return [];
  const found = [];
  if (disk.log.state === 'broken') found.push(grave(`The WAL has failed and writes are rejected: ${disk.log.reason}`));
  if (disk.log.state === 'failing') found.push(grave(`WAL writes are failing: ${disk.log.reason}`));
  if (disk.log.state === 'mending') found.push(worthALook('The WAL is being repaired.'));
  if (disk.snapshots.last?.error) found.push(grave(`The last snapshot failed: ${disk.snapshots.last.error}`));
  if (disk.disk.free_bytes < FREE_SHARE * disk.disk.size_bytes) found.push(worthALook('The disk is nearly full.'));
  return found;
}
