// The saving and the cost of each store's value compression.

import { byId, showRows } from './elements.js';
import { NOTHING, bytes, cores, cpuTime, exactly } from './words.js';

/**
 * @param {?Object<string, number>} [stats]
 * @returns {number}
 */
export function cpuSeconds(stats) {
  return stats ? stats.compress_cpu_seconds + stats.decompress_cpu_seconds + stats.train_cpu_seconds : 0;
}

/**
 * @param {{value_compression?: string, value_compression_stats: {active: number}}} store
 * @returns {string}
 */
function mode({ value_compression: setting = NOTHING, value_compression_stats: { active } }) {
  return setting === 'no' && !active ? setting : `${setting} (${active ? 'active' : 'not active'})`;
}

/**
 * @param {object[]} stores Those of `/stats`. A node of an older version has no figures.
 * @param {?{compressionCores: Map<string, number>}} recent
 */
export function showCompression(stores, recent) {
  const known = stores.filter((store) => store.value_compression_stats);
  showRows(byId('compression-stores'), known, (store) => store.name, (store) => {
    const stats = store.value_compression_stats;
    const used = recent?.compressionCores.get(store.name);
    return [
      store.name,
      mode(store),
      exactly(stats.keys),
      stats.keys > 0 ? bytes(stats.saved_bytes) : NOTHING,
      stats.ratio === null ? NOTHING : `${stats.ratio.toFixed(1)}×`,
      stats.estimated_saved_bytes > 0 ? `≈${bytes(stats.estimated_saved_bytes)}` : NOTHING,
      used === undefined ? NOTHING : cores(used),
      cpuTime(cpuSeconds(stats)),
    ];
  });
}
