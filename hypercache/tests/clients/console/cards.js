'use strict';
// Tests of the incident cards, and of the views that mark an incident's culprit. The findings and their history are fixed.

const assert = require('node:assert/strict');
const { it } = require('node:test');
const axe = require('axe-core');
const { override, press, reads, screenshot, visit } = require('./browser');

const DESKTOP = { width: 1440, height: 900 };
const PHONE = { width: 390, height: 844 };
const CLIENT = '<b>job(';
const HEADLINE = `${CLIENT} at 10.0.0.41 has filled 89 % of the store with user:* since 15:29 UTC, which evicts session:*.`;
const SERIES = [
  { role: 'cause', name: 'pattern_memory', store: 'default', subject: 'user:*' },
  { role: 'harm', name: 'evictions', store: null, subject: null },
];

/** @param {number} since */
function incident(since) {
  const finding = { kind: 'data-evicted', severity: 'critical', store: 'default', since, action: 'Stop these writes.' };
  return {
    ...finding,
    culprit: 'user:*',
    headline: HEADLINE,
    actor: { client: CLIENT, user: 'default', host: '10.0.0.41', command: 'SET', store: 'default', pattern: 'user:*' },
    evidence: 'Its keys displace others.',
    series: SERIES,
    symptoms: [{ ...finding, culprit: 'session:*', headline: 'The store evicts session:*.', evidence: 'It evicted 4.1K keys.' }],
  };
}

/**
 * Opens the overview with these incidents, which began a minute ago.
 * @param {import('./browser').Browser} browser
 * @param {string} node
 * @param {{width: number, height: number}} viewport
 * @param {object[]} variants The fields in which each incident differs from the example.
 */
async function openOverview(browser, node, viewport, variants) {
  // Without the content security policy, markup would take effect if the page inserted any.
  const page = await browser.open(`${node}/#/command-line`, { viewport, bypassCSP: true });
  const since = Date.now() - 60_000;
  const times = Array.from({ length: 24 }, (_, at) => since + 5000 * (at - 12));
  const series = SERIES.map((each) => ({ ...each, values: times.map((time) => (time < since ? 0 : 2048)) }));
  await override(page, /api\/diagnose$/, { status: 'critical', findings: variants.map((fields) => ({ ...incident(since), ...fields })) });
  await override(page, /api\/history\?since=900s/, { times, step_seconds: 5, series });
  await visit(page, 'Overview');
  await page.locator('#findings .trends path').first().waitFor({ state: 'attached' });
  return page;
}

/**
 * @param {import('playwright-core').Locator} locator
 * @param {{width: number, height: number}} viewport
 */
async function assertOnScreen(locator, viewport) {
  const { x, y, width, height } = await locator.boundingBox();
  assert.ok(x >= 0 && x + width <= viewport.width && y + height <= viewport.height, `${locator} ends at ${x + width}, ${y + height}`);
}

/**
 * @param {import('./browser').Browser} browser
 * @param {string} node
 */
module.exports = function cardTests(browser, node) {
  for (const viewport of [DESKTOP, PHONE]) {
    it(`shows an incident as one card, ${viewport.width} pixels wide`, async () => {
      const page = await openOverview(browser, node, viewport, [{}]);
      const card = page.locator('#findings > li');
      assert.equal(await card.getByRole('heading').textContent(), HEADLINE);
      assert.deepEqual(await card.locator('h3 a').allTextContents(), [CLIENT, '10.0.0.41', 'user:*', 'session:*']);
      await reads(page, '#findings figure', /^Cause Memory of user:\*0 bytes → 2 KB.*\|Harm Evictions\/s0 → 2\.05K/);
      for (const part of ['h3', '.cause', '.harm', '.action']) await assertOnScreen(card.locator(part), viewport);
      const [cause, harm] = await Promise.all(['.cause', '.harm'].map((part) => card.locator(part).boundingBox()));
      assert.ok(cause.y === harm.y && cause.x < harm.x, 'the cause is beside the harm');
      const details = () => Promise.all(['Its keys displace others.', 'It evicted 4.1K keys.'].map((text) => card.getByText(text).isVisible()));
      assert.deepEqual(await details(), [false, false]);
      await press(card, 'Details and 1 symptom');
      assert.deepEqual(await details(), [true, true]);
      assert.equal(await page.locator('main b').count(), 0);
      await page.evaluate(axe.source);
      const { violations } = await page.evaluate(() => globalThis.axe.run('#diagnosis'));
      assert.deepEqual(violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`)), []);
      await screenshot(page, `card-${viewport.width}`, false);
    });
  }

  it('keeps the charts on the first screen during seven incidents with long texts', async () => {
    const long = { headline: `${'name'.repeat(40)} ${HEADLINE} ${HEADLINE}`, action: 'Stop these writes. '.repeat(40), remedy: 'RULE SET '.repeat(40) };
    const page = await openOverview(browser, node, DESKTOP, Array.from({ length: 7 }, (_, at) => ({ ...long, culprit: `leak${at}:*` })));
    await reads(page, '#traffic-now', /^\d/);
    for (const chart of ['traffic', 'latency', 'hits', 'memory']) await assertOnScreen(page.locator(`#${chart}-chart`), DESKTOP);
    const brief = page.locator('#findings > li').last();
    assert.ok((await brief.getByRole('heading').boundingBox()).width > DESKTOP.width / 2 && !(await brief.locator('.advice').isVisible()));
    await screenshot(page, 'seven-incidents', false);
    await page.getByRole('link', { name: '3 more incidents' }).click();
    await page.locator('#findings > li:nth-child(7) .harm').waitFor();
  });

  it('marks the culprit, groups its writers and shows the sorted column on a phone', async () => {
    const page = await openOverview(browser, node, PHONE, [{}]);
    const { prefixes } = await (await fetch(`${node}/api/prefixes`)).json();
    const writers = [...[1, 2].map((host) => ({ client: 'web', host: `10.0.0.${host}`, share: 0.3 })), { client: CLIENT, host: '10.0.0.41', share: 0.4 }];
    await override(page, /api\/prefixes/, { prefixes: ['user:*', 'session:*', 'page:*'].map((prefix) => ({ ...prefixes[0], store: 'default', prefix, writers })) });
    await visit(page, 'Prefixes');
    await reads(page, '#prefix-table tr:has(.badge) th :is(a, .badge)', /^user:\*\|culprit\|session:\*\|affected$/);
    await reads(page, '#prefix-table .culprit td:nth-child(2)', `web on 2 hosts (60 %)\n${CLIENT} at 10.0.0.41 (40 %)`);
    const [first, sorted] = await Promise.all(['th:first-child', '[aria-sort]'].map((cell) => page.locator(`#prefix-table thead ${cell}`).boundingBox()));
    assert.ok(sorted.x >= first.x + first.width - 1 && sorted.x + sorted.width <= PHONE.width, `the sorted column is at ${sorted.x}`);
  });

  it('shows budgets, names as text, the replica lag, and the connections of the chart', async () => {
    const page = await browser.open(`${node}/#/command-line`);
    const stats = await (await fetch(`${node}/stats`)).json();
    const MB = 1 << 20;
    const counts = { used_bytes: MB, hits: 3, misses: 1, evictions: 7, commands: 1200, busiest_user: '<b>\u202ea</b>' };
    const stores = [[0, 0], [4, 5]].map(([budget, limit], at) => ({ ...stats.stores[0], ...counts, name: `s${at}`, budget_bytes: budget * MB, configured_bytes: limit * MB }));
    await override(page, /\/api\/usage/, { stores, shared_bytes: 2 * MB });
    const replica = (name, entries) => ({ node: name, lag_entries: entries, lag_seconds: entries / 100, in_sync: entries === 0 });
    const member = { uptime_seconds: 1, commands: 0, connections: stats.connections, process: stats.memory.process, stores: [], health: null };
    await override(page, /\/stats\?scope/, {
      stores,
      connections: { resp: 10, http: 9 },
      nodes: [{ ...member, node: 'n10', replicas: [replica('n2', 250)] }, { ...member, node: 'n2', replicas: [replica('n10', 0)] }],
    });
    // The node does not know the invented stores and members.
    await page.route(/[?&]node=|\/mrc/, (route) => route.fulfill({ status: 404, json: { detail: 'unknown' } }));
    await visit(page, 'Stores');
    await reads(page, '#stores td:nth-child(-n+8)', /^shared\|.*\|4\sMB of 5\sMB\|1\sMB\|25\s%\|75\s%\|7\|1,200\|<b>\\.+a<\/b>$/);
    await reads(page, '#stores-note', /scaled down\. Stores without a budget share 2\sMB/);
    await reads(page, '#this-node :is(th, td:nth-child(5))', /^n2\|not in sync: 250 entries, 2\.5 s\|n10\|none$/);
    await reads(page, '#connections-title', 'Connections 10 RESP and 9 HTTP');
  });
};
