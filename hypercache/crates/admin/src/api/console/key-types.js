// The names of the data types, and the commands that describe a key of each.

/**
 * @typedef {object} KeyType
 * @property {string} name
 * @property {string} [length] The command that returns its length.
 * @property {[string, string]} [unit] What the length counts, in the singular and the plural.
 * @property {string} [info] The command that describes a type without an editor.
 */

/** @type {Object<string, KeyType>} By the reply of `TYPE`. */
export const KEY_TYPES = {
  string: { name: 'string', length: 'STRLEN', unit: ['byte', 'bytes'] },
  hash: { name: 'hash', length: 'HLEN', unit: ['field', 'fields'] },
  list: { name: 'list', length: 'LLEN', unit: ['element', 'elements'] },
  set: { name: 'set', length: 'SCARD', unit: ['member', 'members'] },
  zset: { name: 'sorted set', length: 'ZCARD', unit: ['member', 'members'] },
  stream: { name: 'stream', length: 'XLEN', unit: ['entry', 'entries'] },
  'ReJSON-RL': { name: 'JSON' },
  'MBbloom--': { name: 'Bloom filter', info: 'BF.INFO' },
  MBbloomCF: { name: 'cuckoo filter', info: 'CF.INFO' },
  'CMSk-TYPE': { name: 'count-min sketch', info: 'CMS.INFO' },
  'TopK-TYPE': { name: 'top-k', info: 'TOPK.INFO' },
  'TDIS-TYPE': { name: 't-digest', info: 'TDIGEST.INFO' },
};

/**
 * @param {string} type
 * @returns {string}
 */
export function typeName(type) {
  return KEY_TYPES[type]?.name ?? type;
}
