// What has happened between two readings of /stats, which counts from the start of the node.

import { cpuSeconds } from './compression.js';

/** Seconds that figures are taken over, so that one odd second does not make them jump. */
const WINDOW_SECONDS = 10;
/** Seconds that charts look back. */
export const HISTORY_SECONDS = 300;

/** The latest readings, and a point for the charts for each. */
export class Readings {
  #latest = [];

  /** One for each reading but the first, the oldest first. */
  history = [];

  /** Takes the next reading. */
  add(stats) {
    const before = this.#latest.at(-1);
    if (before !== undefined && stats.uptime_seconds <= before.uptime_seconds) {
      // The node has started anew, and counts from 0.
      this.#latest = [];
      this.history = [];
    } else if (before !== undefined && !continues(before.nodes, stats.nodes)) {
      this.#latest = [];
    } else if (before !== undefined) {
      this.history.push(point(before, stats));
    }
    this.#latest.push(stats);
    const oldest = (seconds) => stats.uptime_seconds - seconds;
    while (this.#latest.length > 2 && this.#latest[0].uptime_seconds < oldest(WINDOW_SECONDS)) this.#latest.shift();
    while (this.history.length > 0 && this.history[0].uptime < oldest(HISTORY_SECONDS)) this.history.shift();
  }

  /** What has happened in the last seconds; null before the second reading. */
  recent() {
    return this.#latest.length < 2 ? null : difference(this.#latest[0], this.#latest.at(-1));
  }
}

/** Whether two readings add up the same processes, so that their difference is meaningful. */
function continues(before = [], after = []) {
  const isSame = (now, at) => now.node === before[at].node && now.uptime_seconds > before[at].uptime_seconds;
  return before.length === after.length && after.every(isSame);
}

/** What the charts know of the time between two readings. */
function point(before, after) {
  const between = difference(before, after);
  return {
    uptime: after.uptime_seconds,
    at: after.at,
    commands: between.commands,
    failed: between.failed,
    p50: quantile(between.bounds, between.latency, 0.5),
    p99: quantile(between.bounds, between.latency, 0.99),
    hitRatio: between.hitRatio,
    data: after.memory.data_bytes,
    resident: after.memory.process.resident_bytes,
  };
}

/** What has happened from one reading to a later one, as counts a second. */
export function difference(before, after) {
  const seconds = after.uptime_seconds - before.uptime_seconds;
  const rate = (now, then) => Math.max(0, now - (then ?? 0)) / seconds;
  const rates = (now, then) =>
    Object.fromEntries(Object.entries(now).map(([name, number]) => [name, rate(number, then[name])]));
  const commands = Object.entries(after.commands.by_name).map(([name, now]) => {
    const then = before.commands.by_name[name];
    const latency = now.latency.map((number, bucket) => number - (then?.latency[bucket] ?? 0));
    const of = (what) => rate(now[what], then?.[what]);
    return { name, calls: of('calls'), failed: of('failed'), slow: of('slow'), latency };
  });
  const [hits, misses] = ['hits', 'misses'].map((what) => rate(after.cache[what], before.cache[what]));
  const compressing = ({ stores }, name) => cpuSeconds(stores.find((store) => store.name === name)?.value_compression_stats);
  return {
    commands: rate(after.commands.total, before.commands.total),
    failed: rate(after.commands.failed, before.commands.failed),
    errors: rates(after.commands.errors, before.commands.errors),
    byCommand: commands.filter((command) => command.calls > 0),
    byNode: after.nodes?.map((node, at) => rate(node.commands, before.nodes[at].commands)),
    bounds: after.commands.latency_bounds_seconds,
    latency: added(commands.map((command) => command.latency)),
    hits,
    misses,
    hitRatio: hits + misses > 0 ? hits / (hits + misses) : null,
    reasons: rates(after.cache.misses_by_reason, before.cache.misses_by_reason),
    bytesIn: rate(after.network.bytes_in, before.network.bytes_in),
    bytesOut: rate(after.network.bytes_out, before.network.bytes_out),
    processors: rate(after.processor_seconds, before.processor_seconds),
    compressionCores: new Map(after.stores.map(({ name }) => [name, rate(compressing(after, name), compressing(before, name))])),
  };
}

function added(histograms) {
  return histograms.reduce((sum, counts) => counts.map((number, bucket) => number + (sum[bucket] ?? 0)), []);
}

/**
 * The time that a share `rank` of what was counted did not exceed: within its bucket by its rank, as Prometheus has it; null where
 * nothing was counted. What is above all bounds reads as the last one.
 */
export function quantile(bounds, counts, rank) {
  const wanted = rank * counts.reduce((sum, number) => sum + number, 0);
  let [below, low] = [0, 0];
  if (wanted === 0) return null;
  for (const [bucket, high] of bounds.entries()) {
    if (counts[bucket] > 0 && below + counts[bucket] >= wanted) {
      return low + ((high - low) * (wanted - below)) / counts[bucket];
    }
    below += counts[bucket];
    low = high;
  }
  return low;
}
