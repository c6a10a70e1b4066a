'use strict';
// The filter and sketch APIs of node-redis, in RESP2 and RESP3. Every test starts on an empty node.

const assert = require('node:assert/strict');
const { after, before, beforeEach, describe, it } = require('node:test');
const { RESP_TYPES, createClient } = require('redis');
const { address } = require('./support');

async function bloomFilter({ bf }) {
  assert.equal(await bf.reserve('f', 0.001, 500, { EXPANSION: 3 }), 'OK');
  assert.equal(await bf.add('f', 'a'), true);
  assert.deepEqual(await bf.mAdd('f', ['a', 'b']), [false, true]);
  assert.deepEqual(await bf.insert('g', ['a'], { CAPACITY: 10, ERROR: 0.01, NONSCALING: true }), [true]);
  assert.equal(await bf.exists('f', 'b'), true);
  assert.deepEqual(await bf.mExists('f', ['a', 'c']), [true, false]);
  assert.equal(await bf.card('f'), 2);
  const info = await bf.info('f');
  assert.deepEqual([info.Capacity, info['Expansion rate']], [500, 3]);
}

async function cuckooFilter({ cf }) {
  assert.equal(await cf.reserve('f', 500, { BUCKETSIZE: 4, MAXITERATIONS: 30, EXPANSION: 2 }), 'OK');
  assert.equal(await cf.add('f', 'a'), true);
  assert.equal(await cf.addNX('f', 'a'), false);
  assert.deepEqual(await cf.insert('f', ['a', 'b'], { NOCREATE: true }), [true, true]);
  assert.deepEqual(await cf.insertNX('f', ['b', 'c']), [0, 1]);
  assert.equal(await cf.count('f', 'a'), 2);
  assert.equal(await cf.del('f', 'b'), true);
  assert.equal(await cf.exists('f', 'b'), false);
  const info = await cf.info('f');
  assert.deepEqual([info['Bucket size'], info['Number of items deleted']], [4, 1]);
}

async function filterTransfer(redis) {
  for (const name of ['bf', 'cf']) {
    const filter = redis.withTypeMapping({ [RESP_TYPES.BLOB_STRING]: Buffer })[name];
    await filter.add(name, 'a');
    let part = await filter.scanDump(name, 0);
    while (part.iterator !== 0) {
      assert.equal(await filter.loadChunk(`${name}:copy`, part.iterator, part.chunk), 'OK');
      part = await filter.scanDump(name, part.iterator);
    }
    assert.equal(await filter.exists(`${name}:copy`, 'a'), true);
  }
}

async function countMinSketch({ cms }) {
  assert.equal(await cms.initByProb('today', 0.01, 0.05), 'OK');
  assert.equal(await cms.initByDim('week', 200, 5), 'OK');
  assert.deepEqual(await cms.incrBy('today', { item: 'tea', incrementBy: 4 }), [4]);
  assert.equal(await cms.merge('week', ['today']), 'OK');
  assert.equal(await cms.merge('week', [{ name: 'week', weight: 1 }, { name: 'today', weight: 2 }]), 'OK');
  assert.deepEqual(await cms.query('week', ['tea', 'milk']), [12, 0]);
  assert.deepEqual({ ...await cms.info('week') }, { width: 200, depth: 5, count: 12 });
  await assert.rejects(cms.query('none', 'tea'), /CMS: key does not exist/);
}

async function topKSketch({ topK }) {
  assert.equal(await topK.reserve('t', 2, { width: 40, depth: 5, decay: 0.9 }), 'OK');
  assert.deepEqual(await topK.add('t', ['tea', 'milk', 'tea']), [null, null, null]);
  assert.deepEqual(await topK.incrBy('t', { item: 'coffee', incrementBy: 9 }), ['milk']);
  assert.deepEqual(await topK.query('t', ['tea', 'milk']), [true, false]);
  assert.deepEqual(await topK.count('t', ['tea', 'milk']), [2, 1]);
  assert.deepEqual(await topK.list('t'), ['coffee', 'tea']);
  assert.deepEqual(await topK.listWithCount('t'), [{ item: 'coffee', count: 9 }, { item: 'tea', count: 2 }]);
  const { decay, ...sizes } = await topK.info('t');
  assert.deepEqual([sizes, decay.toFixed(6)], [{ k: 2, width: 40, depth: 5 }, '0.900000']);
}

async function tDigestSketch({ tDigest }) {
  assert.equal(await tDigest.create('part', { COMPRESSION: 200 }), 'OK');
  assert.equal(await tDigest.add('part', [8, 2, 3, 1]), 'OK');
  assert.equal(await tDigest.merge('t', ['part'], { COMPRESSION: 50, OVERRIDE: true }), 'OK');
  assert.deepEqual([await tDigest.min('t'), await tDigest.max('t')], [1, 8]);
  assert.deepEqual(await tDigest.quantile('t', [0.3, 0.6]), [2, 3]);
  assert.deepEqual(await tDigest.cdf('t', [2.5, 9]), [0.5, 1]);
  assert.deepEqual(await tDigest.rank('t', [0, 8]), [-1, 3]);
  assert.deepEqual(await tDigest.revRank('t', [0, 8]), [4, 0]);
  assert.deepEqual(await tDigest.byRank('t', [0, 4]), [1, Infinity]);
  assert.deepEqual(await tDigest.byRevRank('t', [0, 4]), [8, -Infinity]);
  assert.equal(await tDigest.trimmedMean('t', 0, 1), 3.5);
  const info = await tDigest.info('t');
  assert.deepEqual([info.Compression, info.Observations], [50, 4]);
  assert.equal(await tDigest.reset('t'), 'OK');
  assert.equal(await tDigest.min('t'), NaN);
}

for (const RESP of [2, 3]) {
  describe(`node-redis probabilistic types, RESP${RESP}`, { timeout: 60_000 }, () => {
    const redis = createClient({ RESP, socket: address('COMPAT_RESP') });
    before(() => redis.connect());
    beforeEach(() => redis.flushAll());
    after(() => redis.destroy());

    for (const test of [bloomFilter, cuckooFilter, filterTransfer, countMinSketch, topKSketch, tDigestSketch]) {
      it(test.name, () => test(redis));
    }
  });
}
