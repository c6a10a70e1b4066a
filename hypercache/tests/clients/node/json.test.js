'use strict';
// JSON documents through node-redis's `json` API. Every test starts on an empty node.

const assert = require('node:assert/strict');
const { after, before, beforeEach, describe, it } = require('node:test');
const { createClient } = require('redis');
const { address } = require('./support');

const order = { id: 7, customer: 'Zoë', paid: false, items: [{ sku: 'a', count: 1 }, { sku: 'b', count: 4 }] };

for (const RESP of [2, 3]) {
  describe(`node-redis JSON in RESP${RESP}`, { timeout: 60_000 }, () => {
    const redis = createClient({ RESP, socket: address('COMPAT_RESP') });
    const { json } = redis;

    before(() => redis.connect());
    beforeEach(async () => {
      await redis.flushAll();
      assert.equal(await json.set('order', '$', order), 'OK');
    });
    after(() => redis.destroy());

    it('reads by path', async () => {
      assert.deepEqual(await json.get('order'), order);
      assert.deepEqual(await json.get('order', { path: '$.items[?(@.count > 2)].sku' }), ['b']);
      assert.deepEqual(await json.mGet(['order', 'missing'], '$.id'), [[7], null]);
      assert.deepEqual(await json.type('order', { path: '$.items' }), ['array']);
      assert.deepEqual(await json.objKeys('order'), Object.keys(order));
      assert.equal(await json.objLen('order'), 4);
      assert.deepEqual(await json.strLen('order', { path: '$.*' }), [null, 4, null, null]);
      assert.ok(await json.debugMemory('order') > 100);
    });

    it('updates in place', async () => {
      assert.equal(await json.set('order', '$.id', 8, { condition: 'NX' }), null);
      assert.deepEqual(await json.numIncrBy('order', '$..count', 2), [3, 6]);
      assert.deepEqual(await json.numMultBy('order', '$.id', 0.5), [3.5]);
      assert.deepEqual(await json.toggle('order', '$.paid'), [1]);
      assert.deepEqual(await json.strAppend('order', '!', { path: '$.customer' }), [5]);
      assert.equal(await json.del('order', { path: '$..sku' }), 2);
      assert.equal(await json.clear('order', { path: '$.items' }), 1);
      assert.equal(await json.merge('order', '$', { id: null, note: 'gift' }), 'OK');
      assert.deepEqual(await json.get('order'), { customer: 'Zoë!', paid: true, items: [], note: 'gift' });
    });

    it('changes arrays', async () => {
      await json.mSet([{ key: 'order', path: '$.tags', value: ['b'] }, { key: 'other', path: '$', value: 1 }]);
      assert.deepEqual(await json.arrAppend('order', '$.tags', 'c', 'd'), [3]);
      assert.deepEqual(await json.arrInsert('order', '$.tags', 0, 'a'), [4]);
      assert.deepEqual(await json.arrIndex('order', '$.tags', 'c'), [2]);
      assert.deepEqual(await json.arrPop('order', { path: '$.tags' }), ['d']);
      assert.deepEqual(await json.arrTrim('order', '$.tags', 1, 1), [1]);
      assert.deepEqual(await json.get('order', { path: '.tags' }), ['b']);
    });

    it('changes nothing if a write fails', async () => {
      const writes = [{ key: 'order', path: '$.id', value: 8 }, { key: 'missing', path: '$.id', value: 9 }];
      await assert.rejects(json.mSet(writes), /created at the root/);
      assert.deepEqual(await json.get('order'), order);
    });
  });
}
