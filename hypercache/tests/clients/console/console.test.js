'use strict';
// The console in a browser, over nodes under a little load.

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { connect } = require('node:net');
const { join } = require('node:path');
const { after, afterEach, before, describe, it } = require('node:test');
const axe = require('axe-core');
const { chromium } = require('playwright-core');
const { address, eventually, password } = require('../node/support');
const { HEALTHY, UNTRUSTED, client, finding, prefix, sampleResponses } = require('./responses');

const node = `http://${process.env.COMPAT_HTTP}`;
const guarded = `http://${process.env.COMPAT_GUARDED_HTTP}`;
/** A folder for pictures of the page, where somebody wants to look at them. */
const pictures = process.env.COMPAT_PICTURES;

const quiet = ['gpu', 'quic', 'background-networking', 'component-update', 'sync'].map((what) => `--disable-${what}`);
/** Resolves a foreign name to the node, as DNS rebinding does. */
const rebinding = `--host-resolver-rules=MAP page.test ${new URL(node).hostname}`;

/** Runs commands on the open node, one after the other. */
async function run(...commands) {
  const headers = { 'Content-Type': 'application/json' };
  const answer = await fetch(`${node}/api/command`, { method: 'POST', headers, body: JSON.stringify(commands) });
  assert.equal(answer.status, 200);
  return (await answer.json()).results;
}

describe('the console', { timeout: 600_000 }, () => {
  const faults = [];
  const asked = new Set();
  let browser;
  let busy = true;
  let load;

  /**
   * Answers /api/NAME with the current `responses[NAME]`: a body, or a function of the query. A numeric `status` is the HTTP status.
   * The real diagnosis depends on the machine's load, so it is healthy unless a test says otherwise.
   */
  async function stub(page, responses = { diagnose: HEALTHY }) {
    for (const name of Object.keys(responses)) {
      await page.route((url) => url.pathname === `/api/${name}`, (route) => {
        const response = responses[name];
        const json = typeof response === 'function' ? response(new URL(route.request().url()).searchParams) : response;
        return route.fulfill({ json, status: Number.isInteger(json.status) ? json.status : 200 });
      });
    }
  }

  /** The page, as somebody sees it who has never been there. */
  async function open(url = node, options = {}, responses = undefined) {
    const context = await browser.newContext(options);
    const page = await context.newPage();
    page.setDefaultTimeout(20_000);
    page.on('request', (request) => asked.add(new URL(request.url()).origin));
    page.on('pageerror', (error) => faults.push(String(error)));
    page.on('console', (message) => message.type() === 'error' && faults.push(message.text()));
    await stub(page, responses);
    await page.goto(url);
    return page;
  }
  const reads = (page, selector, wanted) =>
    eventually(`${selector} to read ${wanted}`, async () => wanted.test(await page.locator(selector).textContent()));
  /** Waits until the matching elements have exactly these texts. */
  async function lists(page, selector, wanted) {
    let found;
    const read = async () => {
      found = (await page.locator(selector).allTextContents()).map((text) => text.replaceAll('\u00a0', ' '));
      return JSON.stringify(found) === JSON.stringify(wanted);
    };
    await eventually(selector, read).catch((error) => assert.deepEqual(found, wanted, error.message));
  }
  /** Makes the page request everything now, instead of at its next poll. */
  const refresh = (page) => page.locator('#scope').dispatchEvent('change');
  const sortBy = (page, table, name) => page.locator(table).getByRole('button', { name, exact: true }).click();

  before(async () => {
    browser = await chromium.launch({ executablePath: process.env.COMPAT_CHROMIUM, args: ['--no-first-run', rebinding, ...quiet] });
    await run(['FLUSHALL']);
    const names = Array.from({ length: 50 }, (_, number) => `user:${number}`);
    await run(...names.map((name) => ['SET', name, 'x'.repeat(2000)]));
    load = (async () => {
      while (busy) await run(...names.map((name, at) => ['GET', at % 5 === 0 ? `${name}:gone` : name]));
    })();
  });
  // Pages that stay open go on to ask.
  afterEach(() => Promise.all(browser.contexts().map((context) => context.close())));
  after(async () => {
    busy = false;
    await load;
    await browser.close();
  });

  it('shows figures that move', async () => {
    const page = await open();
    await reads(page, '#verdict', /^Healthy$/);
    await reads(page, '#traffic-now', /^[1-9]/);
    await reads(page, '#latency-now', /^[\d.]+\s(µs|ms)$/);
    await reads(page, '#hits-now', /^(79|8\d)[\d.]*\s%$/);
    await reads(page, '#commands', /GET[1-9]/);
    await reads(page, '#misses', /Never written, or no record100\s%/);
    await reads(page, '#stores', /default.*sessions/);
    await reads(page, '#curve-words', /The predicted hit ratio is [\d.]+\s% at/);
    await reads(page, '#hot-keys-found', /user:\d+/);
    await reads(page, '#events-told', /node ready/);
    await page.getByText('This node is standalone.').waitFor();
    const drawn = () => page.locator('#traffic-chart path.first').getAttribute('d');
    const first = await drawn();
    await eventually('the line to go on', async () => (await drawn()) !== first);
  });

  it('tells where a key is, and why one is not there', async () => {
    const page = await open();
    await run(['SET', 'gone', '1'], ['DEL', 'gone'], ['SET', 'brief', '1', 'PX', 1]);
    const ask = async (key, wanted) => {
      await page.locator('#key').fill(key);
      await page.locator('#key').press('Enter');
      await reads(page, '#story-title', new RegExp(`^${key}$`));
      await reads(page, '#story-words', wanted);
    };
    await ask('gone', /The key was deleted .* over HTTP/);
    await ask('brief', /The key expired/);
    await ask('unheard-of', /The store has no record of this key/);
    await ask('user:1', /The key exists: string, .* has no TTL/);
    assert.equal(await page.evaluate(() => document.activeElement.id), 'story-title', 'the reader is taken there');
    await page.getByRole('button', { name: 'sessions' }).click();
    await ask('user:1', /The store has no record of this key/);
  });

  it('finds keys, and shows what is in them as text', async () => {
    const page = await open();
    const markup = '<img src="/stolen" onerror="document.title = 1">';
    await run(['SET', 'odd:markup', markup], ['HSET', 'odd:hash', 'field', markup], ['XADD', 'odd:stream', '*', 'a', 'b']);
    await run(['SET', { base64: Buffer.from([0x6f, 0x64, 0x64, 0x3a, 0xff, 0x2f]).toString('base64') }, 'bytes']);
    await page.locator('#key').fill('odd:');
    await page.getByRole('button', { name: 'List keys' }).click();
    await reads(page, '#keys-told', /^4 keys\.$/);
    for (const [key, value] of [['odd:markup', markup], ['odd:hash', `field: ${markup}`], ['odd:stream', 'a: b'], ['odd:\\xff/', 'bytes']]) {
      await page.locator('#keys-found').getByRole('button', { name: key, exact: true }).click();
      await eventually(`the story of ${key}`, async () => (await page.locator('#story-title').textContent()) === key);
      await page.getByRole('button', { name: 'Show value' }).click();
      await eventually(`the value of ${key}`, async () => (await page.locator('#value').textContent()).endsWith(value));
    }
    assert.equal(await page.getByRole('button', { name: 'Delete key' }).count(), 0, 'nobody has signed in');
  });

  it('is used by keyboard alone', async () => {
    const page = await open();
    await reads(page, '#hot-keys-found', /user:\d+/);
    await page.locator('#pause').press('Enter');
    await eventually('the last round to end', () => page.evaluate(async () => {
      const before = performance.getEntriesByType('resource').length;
      await new Promise((resolve) => { setTimeout(resolve, 300); });
      return performance.getEntriesByType('resource').length === before;
    }));
    await page.evaluate(() => {
      document.activeElement.blur();
      const wanted = 'a[href], button, input, select, [tabindex="0"]';
      for (const element of document.querySelectorAll(wanted)) {
        if (element.checkVisibility()) element.dataset.waits = 'yes';
      }
    });
    const left = () => page.locator('[data-waits]').count();
    const count = await left();
    assert.ok(count > 20, `${count} things to use`);
    for (let step = 0; step < count + 5 && (await left()) > 0; step += 1) {
      await page.keyboard.press('Tab');
      const seen = await page.evaluate(() => {
        const focused = document.activeElement;
        delete focused.dataset.waits;
        return focused === document.body || getComputedStyle(focused).outlineStyle !== 'none';
      });
      assert.ok(seen, 'what has the focus shows it');
    }
    assert.equal(await left(), 0, 'all can be reached');
  });

  for (const [colorScheme, width] of [['light', 360], ['dark', 1440]]) {
    it(`is accessible in ${colorScheme} colours, ${width} pixels wide`, async () => {
      // The checker itself is no file of the page.
      const page = await open(node, { colorScheme, viewport: { width, height: 900 }, bypassCSP: true }, sampleResponses());
      await reads(page, '#hot-keys-found', /user:\d+/);
      await reads(page, '#findings', /What to do/);
      await page.locator('#key').fill('user:1');
      await page.locator('#key').press('Enter');
      await reads(page, '#story-words', /The key exists/);
      await page.evaluate(axe.source);
      const { violations } = await page.evaluate(() => globalThis.axe.run());
      const told = violations.flatMap(({ id, nodes }) => nodes.map((each) => `${id}: ${each.html} ${each.failureSummary}`));
      assert.deepEqual(told, []);
      const beyond = await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);
      assert.equal(beyond, 0, 'nothing stands beyond the edge');
      if (pictures) await page.screenshot({ path: join(pictures, `console-${colorScheme}.png`), fullPage: true });
    });
  }

  it('asks for nothing while nobody looks', async () => {
    const context = await browser.newContext();
    const page = await context.newPage();
    await page.clock.install();
    await stub(page);
    let requests = 0;
    page.on('request', () => { requests += 1; });
    await page.goto(node);
    const show = (hidden) => page.evaluate((value) => {
      Object.defineProperty(document, 'hidden', { value, configurable: true });
      document.dispatchEvent(new Event('visibilitychange'));
    }, hidden);
    await reads(page, '#verdict', /^Healthy$/);
    await show(true);
    await page.waitForLoadState('networkidle');
    const before = requests;
    await page.clock.runFor(60_000);
    assert.equal(requests, before);
    await show(false);
    await page.clock.runFor(100);
    await eventually('it to ask again', () => requests > before);
  });

  it('shows the nodes of a cluster and their slots', async () => {
    const page = await open('about:blank');
    const member = (name, zone, alive) => ({ id: name, name, zone, standing: 'up', alive, addresses: { resp: `${name}:8080`, http: `${name}:9080` } });
    const run = (leader, first, copies = 1) => ({ leader, replication_factor: copies, first_slot: first, last_slot: first + 4095 });
    const cluster = {
      enabled: true,
      node: 'node-1',
      nodes: [member('node-1', 'a', false), member('node-2', '', false)],
      partitions: [run('node-1', 0), run('node-1', 4096), run('node-2', 8192), run(null, 12_288), run('node-1', 0, 2)],
    };
    await page.route('**/api/cluster', (route) => route.fulfill({ json: cluster }));
    await page.route(`${node}/`, (route) =>
      route.request().resourceType() === 'document' ? route.continue() : route.fulfill({ json: { links: { cluster: '/api/cluster' } } }));
    await page.goto(node);
    await reads(page, '#members', /^node-1upa0–8191, 0–4095 \(replication factor 2\)node-1:8080node-1:9080node-2up, unreachable–8192–12287node-2/);
    assert.equal(await page.getByRole('link', { name: 'node-2:9080' }).getAttribute('href'), '//node-2:9080/');
  });

  it('covers a whole cluster, or one of its nodes', async () => {
    const [first] = process.env.COMPAT_NODES_HTTP.split(',');
    const page = await (await browser.newContext()).newPage();
    page.on('pageerror', (error) => faults.push(String(error)));
    const paths = [];
    page.on('response', (response) => response.ok() && paths.push(response.url()));
    await page.goto(`http://${first}`);
    await reads(page, '#node', /^3 of 3 nodes$/);
    const { nodes } = await (await fetch(`http://${first}/api/hotkeys`)).json();
    for (const name of nodes) await reads(page, '#this-node', new RegExp(`${name}up`));
    await reads(page, '#hot-keys-note', /^Estimated/);
    await page.getByLabel('Nodes to show').selectOption(nodes[2]);
    await reads(page, '#node', new RegExp(`^${nodes[2]}$`));
    await reads(page, '#events-told', new RegExp(`${nodes[2]}: `));
    for (const name of ['diagnose', 'prefixes', 'clients']) {
      const ofNode = (url) => url.pathname === `/api/${name}` && url.searchParams.get('node') === nodes[2];
      await eventually(`${name} of one node`, () => paths.some((path) => ofNode(new URL(path))));
    }
  });

  it('lists the findings first, and agrees with the verdict', async () => {
    const responses = { diagnose: HEALTHY };
    const page = await open(node, {}, responses);
    const shows = async (diagnose, verdict, note) => {
      responses.diagnose = { ...HEALTHY, ...diagnose };
      await refresh(page);
      await lists(page, '#verdict > *, #diagnosis-note', [...verdict, note]);
    };
    await shows({}, ['Healthy'], 'Healthy: no problems found.');
    assert.equal(await page.locator('main > :first-child').getAttribute('id'), 'diagnosis');

    const [worst, next] = [finding({ severity: 'critical', culprit: 'reports', trace_id: 'ab'.repeat(16) }), finding({ store: null })];
    await shows({ status: 'critical', summary: '2 problems found.', findings: [worst, next] }, ['Critical', '2 problems found.'], '');
    await lists(page, '#findings :is(.severity, .kind, h3, dd):visible', [
      ...['Critical', 'big value in store default', 'reports', worst.evidence, worst.action, worst.trace_id],
      ...['Warning', 'big value', next.culprit, next.evidence, next.action],
    ]);

    await shows({ status: 'warning', summary: '1 problem found.', hidden_findings: 1 }, ['Warning', '1 problem found.'], 'Your ACL rules hide 1 finding.');
    await lists(page, '#findings li', []);
    const missing = 'node-3 is missing from these figures: timeout.';
    await shows({ missing_nodes: [{ node: 'node-3', reason: 'timeout' }] }, ['Warning', missing], `No culprit found for the status above. ${missing}`);
    await page.route('**/health', (route) => route.fulfill({ json: { status: 'stopping' } }));
    await shows({}, ['Critical', 'The node is not ready: stopping.'], 'No culprit found for the status above.');
  });

  it('sorts prefixes and states their errors', async () => {
    const rows = [
      prefix({ prefix: 'a:*', keys: 900, memory_bytes: 2048, reads: 10, no_ttl_ratio: null, errors: { keys: 0, memory_bytes: 0.0411, reads: 0.2 } }),
      prefix({ prefix: 'b:*', keys: 50, memory_bytes: 4096, reads: 30, no_ttl_ratio: 0, label: '5e1f', pinned: true, store: 'sessions' }),
      prefix({ prefix: 'c:*', keys: 1000, memory_bytes: 1024, reads: 20, no_ttl_ratio: 1 }),
    ];
    const orders = new Set();
    const prefixes = (query) => {
      orders.add(query.get('by'));
      return { age_seconds: 0, prefixes: rows.filter(({ store }) => store === (query.get('store') ?? store)) };
    };
    const page = await open(node, {}, { diagnose: HEALTHY, prefixes });
    const order = (...names) => lists(page, '#prefix-table tbody th span', names.map((name) => `${name}:*`));
    const first = '#prefix-table tr:has-text("a:*") td';
    await order('b', 'a', 'c');
    await lists(page, '#prefix-table tbody th small', ['sessions · pinned · label 5e1f', 'default', 'default']);
    await lists(page, first, ['900', '2 KB±4.2 %', '–', '≈120', '<0.1', '0', '4 KB', '0.012', '90 %', '40±3 % · 75 % expired, 25 % never seen']);
    for (const [column, direction, ...names] of [
      ['Keys', 'descending', 'c', 'a', 'b'],
      ['Keys', 'ascending', 'b', 'a', 'c'],
      ['No TTL', 'descending', 'c', 'b', 'a'],
      ['No TTL', 'ascending', 'b', 'c', 'a'],
      ['Prefix', 'ascending', 'a', 'b', 'c'],
    ]) {
      await sortBy(page, '#prefix-table', column);
      await order(...names);
      await lists(page, `#prefix-table [aria-sort=${direction}]`, [column]);
    }
    await page.getByLabel('Traffic', { exact: true }).selectOption('total');
    await sortBy(page, '#prefix-table', 'Reads');
    await order('b', 'c', 'a');
    await lists(page, `${first}:nth-child(5)`, ['10±20 %']);
    await eventually('the node to be asked for the most read prefixes', () => orders.has('reads'));
    await page.getByLabel('Only store').check();
    await order('c', 'a');
  });

  it('sorts and groups clients', async () => {
    const clients = (query) => ({
      clients: query.get('by') === 'user'
        ? [client({ name: null, library: null, user: 'app' })]
        : [client({ name: 'reports' }), client({ name: '', errors: 7, recent: { cpu_ratio: 0 } })],
    });
    const page = await open(node, {}, { diagnose: HEALTHY, clients });
    const names = '#client-table tbody th span';
    await lists(page, names, ['reports', '(unnamed)']);
    await lists(page, '#client-table tbody tr:first-child > *', [
      ...['reportsuser default · redis-py · 10.0.0.7', '0.250', '1.5K', '2 KB', '0.5'],
      ...['90K', '12.5 s', '1 MB', '3 MB', '2', '4', '6'],
    ]);
    await sortBy(page, '#client-table', 'Errors');
    await lists(page, names, ['(unnamed)', 'reports']);
    await page.getByLabel('Group by').selectOption('user');
    await lists(page, names, ['app']);
  });

  it('shows untrusted patterns, keys and client names as text', async () => {
    const responses = {
      diagnose: { ...HEALTHY, status: 'warning', findings: UNTRUSTED.map((text) => finding({ culprit: text, evidence: text, action: text })) },
      // Each name appears twice, as two binary names with the same text would.
      prefixes: { age_seconds: 0, prefixes: [...UNTRUSTED, ...UNTRUSTED].map((text) => prefix({ prefix: text, label: text })) },
      clients: { clients: UNTRUSTED.map((text) => client({ name: text, user: text, library: text })) },
    };
    // Without the content security policy, markup would take effect if the page inserted any.
    const page = await open(node, { bypassCSP: true, viewport: { width: 360, height: 900 } }, responses);
    for (const part of ['h3', '.evidence', '.action']) await lists(page, `#findings ${part}`, UNTRUSTED);
    await lists(page, '#prefix-table tbody th span', [...UNTRUSTED, ...UNTRUSTED]);
    await lists(page, '#client-table tbody th span', UNTRUSTED);
    await lists(page, '#client-table tbody th small', UNTRUSTED.map((text) => `user ${text} · ${text} · 10.0.0.7`));
    await sortBy(page, '#prefix-table', 'Prefix');
    assert.deepEqual((await page.locator('#prefix-table tbody th span').allTextContents()).sort(), [...UNTRUSTED, ...UNTRUSTED].sort());
    assert.equal(await page.locator('main :is(img, script, b, [onmouseover])').count(), 0);
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth), 0);
  });

  it('removes what the user may no longer see', async () => {
    const responses = sampleResponses();
    const page = await open(node, {}, responses);
    // The browser logs each 403 as an error.
    page.removeAllListeners('console');
    await reads(page, '#verdict', /^Critical/);
    for (const name of Object.keys(responses)) responses[name] = { status: 403, detail: `no permission for ${name}` };
    await refresh(page);
    await lists(page, '.refused:visible', ['diagnose', 'clients', 'prefixes'].map((name) => `no permission for ${name}`));
    await lists(page, '#findings li, .ranking tbody tr', []);
    await lists(page, '#verdict, #diagnosis-note', ['Healthy', '']);
  });

  it('names a real big value, its prefix and its client', async (test) => {
    const [name, pattern] = ['<b>"job\'(.*', '<b>"big\'(.+'];
    const socket = connect(address('COMPAT_RESP'));
    test.after(() => socket.destroy());
    const send = async (...words) => {
      socket.write(`*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`);
      assert.equal(String(await once(socket, 'data')), '+OK\r\n');
    };
    await send('CLIENT', 'SETNAME', name);
    // Earlier suites can have filled the node's list of clients. Only one with 50 ms of execution time replaces a recent entry.
    await send('EVAL', 'local start = os.clock() repeat until os.clock() > start + 0.2 return {ok = "OK"}', '0');
    await send('SET', `${pattern}:1`, 'x'.repeat(2 << 20));
    const page = await open(node, { bypassCSP: true }, {});
    const appears = (selector, text) => page.locator(selector).filter({ hasText: text }).first().waitFor({ timeout: 120_000 });
    await appears('#findings h3', `${pattern}:1`);
    await appears('#verdict', /\d+ problems? found/);
    await appears('#client-table tbody th', name);
    await appears('#prefix-table tbody th', 'user:*');
    assert.equal(await page.locator('main b').count(), 0);
    await run(['DEL', `${pattern}:1`]);
  });

  it('works out rates, latencies and what is the matter', async () => {
    const page = await open();
    const told = await page.evaluate(async () => {
      const [{ quantile }, { findings, summary }, words] = await Promise.all(
        ['readings', 'verdict', 'words'].map((name) => import(`/console/${name}.js`)),
      );
      const nothing = { health: null, stats: null, recent: null, disk: null };
      const full = { ...nothing, health: { status: 'degraded', checks: { stores_at_their_limit: ['pages'] } } };
      const failing = { ...nothing, recent: { commands: 100, failed: 2, errors: { ERR: 1, OOM: 1.5 } } };
      return {
        quantiles: [0.25, 0.5, 0.75, 1].map((rank) => quantile([1, 2, 4], [2, 2, 0, 0], rank)),
        beyond: quantile([1, 2], [0, 0, 5], 0.5),
        none: quantile([1, 2], [0, 0, 0], 0.5),
        summaries: [nothing, failing, full].map((known) => summary(findings(known))),
        texts: [findings(full)[0].text, findings(failing)[0].text],
        durations: [0.000085, 0.0012, 59, 90, 12_000, 273_600].map(words.duration),
        sizes: [12, 2048, 300 * 2 ** 20].map(words.bytes),
        path: words.inPath({ base64: '/y8=' }),
      };
    });
    assert.deepEqual(told.quantiles, [0.5, 1, 1.5, 2]);
    assert.deepEqual([told.beyond, told.none], [2, null]);
    assert.deepEqual(told.summaries, ['Healthy', 'Warning', 'Critical']);
    assert.match(told.texts.join(), /pages is at its memory limit.*most common error is OOM/);
    const spaced = (text) => text.replaceAll('\u00a0', ' ');
    assert.deepEqual(told.durations.map(spaced), ['85 µs', '1.2 ms', '59 s', '1 min', '3 h 20 min', '3 d 4 h']);
    assert.deepEqual(told.sizes.map(spaced), ['12 bytes', '2 KB', '300 MB']);
    assert.equal(told.path, '%ff%2f');
  });

  it('has written no fault, and asked nobody but the node', () => {
    assert.deepEqual(faults, []);
    assert.deepEqual([...asked], [node]);
  });

  it('is closed to a foreign page, on both ports', async () => {
    await run(['SET', 'private', 'secret']);
    const foreign = `http://page.test:${new URL(node).port}`;
    // The probe's response stands in for the foreign page, which would have no content security policy.
    const page = await (await browser.newContext({ bypassCSP: true })).newPage();
    assert.equal((await page.goto(foreign)).status(), 403);
    await page.goto(`${foreign}/health/live`);
    const answers = await page.evaluate(async ([http, resp]) => {
      const flush = { method: 'POST', body: '["FLUSHALL"]' };
      const responses = [
        await fetch('/api/cache/private', { referrerPolicy: 'no-referrer', headers: { 'Accept-Language': '*' } }),
        await fetch('/api/command', { ...flush, headers: { 'Content-Type': 'application/json' } }),
      ];
      await fetch(`${http}/api/command`, { ...flush, mode: 'no-cors' }).catch(() => null);
      await fetch(`http://${resp}/`, { method: 'POST', mode: 'no-cors', body: '\r\nFLUSHALL\r\n' }).catch(() => null);
      return Promise.all(responses.map((response) => response.json()));
    }, [node, process.env.COMPAT_RESP]);
    for (const { status, detail } of answers) {
      assert.equal(status, 403);
      assert.match(detail, /security\.allowed_hosts/);
    }
    await eventually('the node to log the cross-site request and the RESP connection', async () => {
      const { events } = await (await fetch(`${node}/api/events`)).json();
      return events.some((event) => event['event.reason'] === 'cross_site')
        && events.some((event) => event['event.action'] === 'cross-protocol-blocked');
    });
    assert.deepEqual(await run(['GET', 'private']), [{ result: 'secret' }]);
  });

  it('asks who looks where the node has a password, and lets them delete keys', async () => {
    const page = await open(guarded);
    const enter = async (text) => {
      await page.getByLabel('Password').fill(text);
      await page.getByLabel('Password').press('Enter');
    };
    await page.getByRole('dialog', { name: 'Sign in' }).waitFor();
    await enter('wrong');
    await reads(page, '#who-problem', /invalid username-password pair/);
    const headers = { Authorization: `Bearer ${password}` };
    await fetch(`${guarded}/api/cache/unwanted`, { method: 'PUT', headers, body: 'x' });
    await enter(password);
    await reads(page, '#verdict', /^Healthy$/);
    await page.locator('#key').fill('unwanted');
    await page.locator('#key').press('Enter');
    page.once('dialog', (question) => question.accept());
    await page.getByRole('button', { name: 'Delete key' }).click();
    await reads(page, '#story-words', /The key was deleted/);
    await page.getByRole('button', { name: 'Sign out' }).click();
    await page.getByRole('dialog', { name: 'Sign in' }).waitFor();
  });
});
