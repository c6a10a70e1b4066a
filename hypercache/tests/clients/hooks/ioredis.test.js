'use strict';
// The ioredis hook with the real instrumentation, against HyperCache and against Redis. scripts/test.sh compat hooks runs it.

const assert = require('node:assert/strict');
const { randomBytes } = require('node:crypto');
const { once } = require('node:events');
const fs = require('node:fs');
const { after, describe, test } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { context, createTraceState, trace } = require('@opentelemetry/api');
const { AsyncLocalStorageContextManager } = require('@opentelemetry/context-async-hooks');
const { IORedisInstrumentation } = require('@opentelemetry/instrumentation-ioredis');
const { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } = require('@opentelemetry/sdk-trace');
const hook = require('hypercache-otel');

const LIMIT_MS = 60_000;
const KEY = 'hypercache.key.text';
const first = process.env.COMPAT_ENABLED_FIRST;
assert.ok(first, 'COMPAT_ENABLED_FIRST is not set: run scripts/test.sh compat hooks');

const exporter = new InMemorySpanExporter();
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }));
if (first === 'hook') hook.enable();
const instrumentation = new IORedisInstrumentation({ requestHook: (span) => span.setAttribute('own.hook', true) });
const Redis = require('ioredis');
hook.enable();

const joined = [];
after(() => {
  console.log(`measured: ioredis, ${first} first: ${joined.filter(Boolean).length} of ${joined.length} commands joined`);
});

const newKey = (tag = '') => tag + randomBytes(16).toString('hex');

function open(t, variable, options = {}) {
  const [host, port] = process.env[variable].split(',')[0].split(':');
  const client =
    variable === 'COMPAT_CLUSTER'
      ? new Redis.Cluster([{ host, port }], { redisOptions: options, slotsRefreshTimeout: LIMIT_MS })
      : new Redis({ host, port, connectTimeout: LIMIT_MS, ...options });
  t.after(() => client.disconnect());
  return client;
}

async function ready(...args) {
  const client = open(...args);
  await once(client, 'ready');
  return client;
}

/** Runs `work` under a remote parent, which decides the sampling. */
function request(sampled, work, traceId = newKey()) {
  const parent = { traceId, spanId: '1'.repeat(16), traceFlags: Number(sampled), traceState: createTraceState('vendor=1') };
  return context.with(trace.setSpanContext(context.active(), { ...parent, isRemote: true }), work);
}

const received = [];
// Skips the spans of earlier runs.
let offset = fs.readFileSync(process.env.COMPAT_SPANS).lastIndexOf('\n') + 1;

function serverSpans() {
  const file = fs.readFileSync(process.env.COMPAT_SPANS);
  const end = file.lastIndexOf('\n') + 1;
  received.push(...file.toString('utf8', offset, end).split('\n').slice(0, -1).map((line) => JSON.parse(line)));
  offset = end;
  return received;
}

const outline = (traceId) => serverSpans().filter((span) => span.trace === traceId).map((span) => `${span.name} ${span[KEY] ?? ''}`);

/** Finds the client span above the server's span for a key, directly or through the server's PIPELINE span. */
function clientParents() {
  const spans = serverSpans();
  const pipelines = new Map(spans.filter((span) => span.name === 'PIPELINE').map((span) => [span.id, span.parent]));
  const clients = new Map(exporter.getFinishedSpans().map((span) => [span.spanContext().spanId, span]));
  const parents = spans.map((span) => [span[KEY], clients.get(pipelines.get(span.parent) ?? span.parent)]);
  return new Map(parents.filter(([, parent]) => parent));
}

/** `expected` holds a key, its trace ID, and how the client span's query text starts. */
async function assertJoined(expected) {
  const deadline = Date.now() + LIMIT_MS;
  let parents;
  while ((parents = clientParents()) && expected.some(([key]) => !parents.has(key)) && Date.now() < deadline) await sleep(10);
  joined.push(...expected.map(([key]) => parents.has(key)));
  for (const [key, traceId, text] of expected) {
    const parent = parents.get(key);
    assert.ok(parent, `${text} did not join: ${outline(traceId)}`);
    assert.equal(parent.spanContext().traceId, traceId);
    assert.ok(parent.attributes['db.query.text'].startsWith(text), `${parent.attributes['db.query.text']} is not ${text}`);
    assert.equal(parent.attributes['own.hook'], true);
  }
}

/** The nodes trace only commands that have a sampled context. Call this after a later command has joined. */
function assertUntraced(keys) {
  assert.deepEqual(serverSpans().filter((span) => keys.includes(span[KEY])), []);
}

async function assertOneJoins(client) {
  const [key, traceId] = [newKey(), newKey()];
  assert.equal(await request(true, () => client.incr(key), traceId), 1);
  await assertJoined([[key, traceId, `incr ${key}`]]);
}

/** Sends sampled, unsampled and spanless requests of each kind concurrently, in a seeded order. */
async function checkMixedRequests(client) {
  let seed = 47;
  const pick = (choices) => choices[(seed = (seed * 48271) % 2147483647) % choices.length];
  const [expected, unsampled, replies] = [[], [], []];
  for (let i = 0; i < 45; i++) {
    const [how, sampled, traceId] = [pick(['command', 'pipeline', 'multi']), pick([true, false, null]), newKey()];
    const tag = `{${newKey()}}`;
    const keys = how === 'command' ? [newKey()] : [newKey(tag), newKey(tag)];
    const send = async () => {
      if (how === 'command') assert.equal(await client.incr(keys[0]), 1);
      else assert.deepEqual(await client[how]().incr(keys[0]).incr(keys[1]).exec(), [[null, 1], [null, 1]]);
    };
    replies.push(sampled === null ? send() : request(sampled, send, traceId));
    if (sampled) expected.push(...keys.map((key) => [key, traceId, how === 'multi' ? 'multi' : `incr ${key}`]));
    else unsampled.push(...keys);
  }
  await Promise.all(replies);
  await assertJoined(expected);
  await assertOneJoins(client);
  assertUntraced(unsampled);
}

/** Credentials that no server has refused yet. The hook remembers refusals by address and user. */
async function newUser(admin, ...rules) {
  const username = newKey();
  await admin.acl('SETUSER', username, 'on', '>secret', '~*', '&*', '+@all', ...rules);
  return { username, password: 'secret' };
}

/** Runs `work` in a sampled request, and checks the increase in the server's error statistics. */
async function expectErrors(admin, count, work) {
  const errors = async () => [...(await admin.info('errorstats')).matchAll(/count=(\d+)/g)].reduce((sum, [, n]) => sum + Number(n), 0);
  const before = await errors();
  await request(true, work);
  assert.equal((await errors()) - before, count);
}

const unsampled = (work) => request(false, work);

for (const protocol of [2, 3]) {
  describe(`HyperCache, RESP${protocol}`, () => {
    const targets = { standalone: 'COMPAT_RESP', 'cluster client': 'COMPAT_CLUSTER', 'plain client on a cluster': 'COMPAT_NODES' };
    for (const [name, variable] of Object.entries(targets)) {
      test(name, async (t) => {
        const client = await ready(t, variable, { protocol });
        await Promise.all(client.nodes?.('master').map((node) => node.ping()) ?? []);
        await checkMixedRequests(client);
      });
    }

    test('a queued command keeps its own context, not that of the caller that connected', async (t) => {
      const client = open(t, 'COMPAT_RESP', { protocol, lazyConnect: true });
      const [keys, traces] = [Array.from({ length: 4 }, () => newKey()), [newKey(), newKey()]];
      await Promise.all([
        request(true, () => client.get(keys[0]), traces[0]),
        unsampled(() => client.get(keys[1])),
        client.get(keys[2]),
        request(true, () => client.get(keys[3]), traces[1]),
      ]);
      await assertJoined([[keys[0], traces[0], 'get'], [keys[3], traces[1], 'get']]);
      assertUntraced(keys.slice(1, 3));
    });

    test('a resent command joins', async (t) => {
      const client = await ready(t, 'COMPAT_RESP', { protocol });
      client.stream.cork();
      const joining = assertOneJoins(client);
      client.stream.destroy();
      await joining;
    });

    test('scripts, buffers and auto-pipelining', async (t) => {
      const client = await ready(t, 'COMPAT_RESP', { protocol, enableAutoPipelining: true });
      client.defineCommand('read', { numberOfKeys: 1, lua: 'return redis.call("GET", KEYS[1])' });
      const [key, other, traceId, value] = [newKey(), newKey(), newKey(), Buffer.from([0, 255, 13, 10])];
      const replies = await request(true, () => Promise.all([client.set(key, value), client.readBuffer(other)]), traceId);
      assert.deepEqual([...replies, await client.getBuffer(key)], ['OK', null, value]);
      await assertJoined([[key, traceId, 'set'], [other, traceId, 'eval']]);
    });

    test('an ACL refuses once, and only for its user', async (t) => {
      const admin = await ready(t, 'COMPAT_RESP');
      const client = await ready(t, 'COMPAT_RESP', { protocol, ...(await newUser(admin, '-client|tracecontext')) });
      const key = newKey();
      await expectErrors(admin, 1, async () => {
        for (const count of [1, 2, 3]) assert.equal(await client.incr(key), count);
      });
      await assertOneJoins(admin);
      assertUntraced([key]);
    });
  });

  describe(`Redis, RESP${protocol}`, () => {
    async function clients(t, options = {}, ...rules) {
      const admin = await ready(t, 'COMPAT_REDIS');
      const user = await newUser(admin, ...rules);
      return [admin, await ready(t, 'COMPAT_REDIS', { protocol, ...user, ...options }), user];
    }

    test('one refusal stops every client, and does not reach reconnectOnError', async (t) => {
      const seen = [];
      const [admin, client, user] = await clients(t, { reconnectOnError: (error) => seen.push(error) > 0 });
      const [second, key] = [await ready(t, 'COMPAT_REDIS', user), newKey()];
      await expectErrors(admin, 1, async () => {
        for (const count of [1, 2, 3, 4]) assert.equal(await (count % 2 ? client : second).incr(key), count);
        assert.equal(await unsampled(() => client.get(key)), '4');
      });
      assert.deepEqual(seen, []);
    });

    // A pipeline has a context for each command, and a transaction has one.
    for (const [how, refusals] of [['pipeline', 3], ['multi', 1]]) {
      test(`a ${how} keeps its replies`, async (t) => {
        const [[admin, client], key] = [await clients(t), newKey()];
        await expectErrors(admin, refusals + 1, async () => {
          const [stored, [error], value] = await client[how]().set(key, 'v').lpush(key, 1).get(key).exec();
          assert.deepEqual([stored, error.message.split(' ')[0], value], [[null, 'OK'], 'WRONGTYPE', [null, 'v']]);
        });
      });
    }

    test("the error is the command's own", async (t) => {
      const [admin, client] = await clients(t, {}, '-client', '-get');
      await expectErrors(admin, 2, async () => {
        await assert.rejects(client.get('k'), /NOPERM.*'get'/);
        assert.equal(await client.echo('next'), 'next');
      });
    });

    test('nothing is inserted into a manual transaction', async (t) => {
      const [[admin, client], key] = [await clients(t), newKey()];
      await client.multi({ pipeline: false });
      await expectErrors(admin, 0, async () => {
        assert.equal(await client.incr(key), 'QUEUED');
        assert.deepEqual(await client.exec(), [[null, 1]]);
      });
      await expectErrors(admin, 1, () => client.incr(key));
    });

    test('nothing is inserted after a command that modifies the next', async (t) => {
      const [admin, client] = await clients(t);
      await client.client('TRACKING', 'ON', 'OPTIN');
      await expectErrors(admin, 0, () => Promise.all([client.client('CACHING', 'YES'), client.get(newKey())]));
      // The error is for ASKING, because this Redis is standalone.
      await expectErrors(admin, 1, () => Promise.all([assert.rejects(client.asking(), /cluster support/), client.get(newKey())]));
    });

    test('subscribers', async (t) => {
      const [[admin, client], channel] = [await clients(t), newKey()];
      await expectErrors(admin, 0, async () => {
        await Promise.all([client.subscribe(channel), client.ping()]);
        const message = once(client, 'message');
        await unsampled(() => admin.publish(channel, 'hello'));
        assert.deepEqual(await message, [channel, 'hello']);
        assert.equal(await client.unsubscribe(channel), 0);
      });
    });

    test('a pipeline is resent whole after a lost connection', async (t) => {
      const [[, client], key] = [await clients(t), newKey()];
      client.stream.cork();
      const replies = request(true, () => Promise.all([client.pipeline().incr(key).incr(key).exec(), client.incr(key)]));
      client.stream.destroy();
      assert.deepEqual(await replies, [[[null, 1], [null, 2]], 3]);
    });
  });
}

test('the context and the command are one write', async (t) => {
  const client = await ready(t, 'COMPAT_RESP');
  const write = t.mock.method(client.stream, 'write');
  await request(true, () => client.get('k'));
  await unsampled(() => client.get('k'));
  await unsampled(() => client.get('k'));
  const writes = write.mock.calls.map((call) => call.arguments[0].split('\r\n').filter((word) => /^\w/.test(word)).join(' '));
  assert.match(writes[0], /^CLIENT TRACECONTEXT 00-\w{32}-\w{16}-01 vendor=1 get k$/);
  assert.deepEqual(writes.slice(1), ['CLIENT TRACECONTEXT OFF get k', 'get k']);
});

test('the instrumentation can be disabled and enabled again', async (t) => {
  const [client, key, traceId] = [await ready(t, 'COMPAT_RESP'), newKey(), newKey()];
  instrumentation.disable();
  await request(true, () => client.get(key), traceId);
  instrumentation.enable();
  await assertOneJoins(client);
  assertUntraced([key]);
  assert.deepEqual(exporter.getFinishedSpans().filter((span) => span.spanContext().traceId === traceId), []);
});
