'use strict';
// Watches the load generator's tour in a running Grafana. scripts/test/dashboards.sh describes the options.

const fs = require('node:fs');
const path = require('node:path');
const { parseArgs } = require('node:util');
const { chromium } = require('playwright-core');
const { controlsHeight, readPanels } = require('./page.js');

/** @typedef {import('playwright-core').Page} Page */
/** @typedef {import('./page.js').Shown} Shown */
/** @typedef {{title: string, type: string, panels?: Panel[], fieldConfig?: {defaults: {noValue: string}}}} Panel */

const LAPTOP = { width: 1440, height: 900 };
const ONE_ROW_OF_CONTROLS = 70;
const FIRST_SCREEN = ['Status', 'Busiest client', 'Largest pattern', 'Incidents', 'Throughput and errors',
  'Command latency', 'Execution time per second, by client'];
const INCIDENTS_PER_ROUND = 5;
// The panels for which the tour may have no data. Every other panel must have some after a round.
const MAY_BE_EMPTY = new Set(
  fs.readFileSync(path.join(__dirname, 'may-be-empty.txt'), 'utf8').split('\n').filter((line) => !line.startsWith('#')),
);

const { values: options, positionals: [address] } = parseArgs({
  allowPositionals: true,
  options: { minutes: { type: 'string', default: '13' }, screenshots: { type: 'string', default: '.' } },
});
/** @type {Set<string>} */
const faults = new Set();

/** @param {Page} page @param {string} name */
const screenshot = (page, name) => page.screenshot({ path: path.join(options.screenshots, `${name}.png`) });

/** Waits until `count` panels have drawn their results. @param {Page} page @param {number} count */
async function settle(page, count) {
  await page.locator('[data-testid="data-testid panel content"]').nth(count - 1).waitFor();
  for (let calm = 0; calm < 3; calm++) {
    const loading = page.locator('[aria-label="Panel loading bar"], :text("Loading plugin panel")').first();
    if (await loading.count()) calm = 0;
    await loading.waitFor({ state: 'detached' });
    await page.waitForTimeout(500);
  }
}

/** @param {string} board @param {Shown[]} panels */
function checkPanels(board, panels) {
  for (const { title, text, failed, isBare, cut } of panels) {
    if (failed) faults.add(`${board} / ${title}: the panel has an error`);
    if (/^(No data|Data does not|Data is missing)/m.test(text)) faults.add(`${board} / ${title}: ${text}`);
    if (isBare) faults.add(`${board} / ${title}: the table is empty, without an explanation`);
    for (const one of cut) faults.add(`${board} / ${title}: "${one}" is cut off`);
  }
}

/** Follows the overview through a round, with a screenshot of each change of status. @param {Page} page */
async function watchOverview(page) {
  await page.goto('d/hc-overview');
  const reasons = new Set();
  let wasHealthy = 0;
  const deadline = Date.now() + Number(options.minutes) * 60_000;
  for (let last = '', count = 0; Date.now() < deadline; await page.waitForTimeout(5000)) {
    await settle(page, FIRST_SCREEN.length);
    const panels = await page.evaluate(readPanels);
    checkPanels('hc-overview', panels);
    const visible = new Map(panels.filter((it) => it.bottom <= LAPTOP.height).map((it) => [it.title, it.text]));
    for (const title of FIRST_SCREEN) if (!visible.has(title)) faults.add(`${title} is not on the first screen`);
    const status = (visible.get('Status') ?? '').replaceAll('\n', ' ');
    if (status === last) continue;
    last = status;
    console.log(`${new Date().toISOString()} ${++count}: ${status}`);
    await screenshot(page, `tour-${count}`);
    if (status.includes(' more)')) faults.add(`several incidents at once: ${status}`);
    wasHealthy += Number(status.endsWith('HEALTHY'));
    const [, kind, who] = /^([a-z-]+): (\S+)/.exec(status) ?? [];
    if (kind && visible.get('Incidents')?.includes(who)) reasons.add(kind);
  }
  if (wasHealthy < INCIDENTS_PER_ROUND) faults.add('the status was not healthy between the incidents');
  if (reasons.size < INCIDENTS_PER_ROUND) faults.add(`the overview named the culprit only of: ${[...reasons]}`);
}

/** Opens every row of a dashboard. @param {Page} page @param {{uid: string, panels: Panel[]}} board */
async function checkBoard(page, { uid, panels }) {
  const rows = panels.filter((it) => it.type === 'row');
  const defined = panels.flatMap((it) => it.panels ?? [it]);
  // Grafana loads only the panels that are in the window.
  await page.setViewportSize({ ...LAPTOP, height: 800 + 300 * defined.length });
  await page.goto(`d/${uid}?refresh=15m`);
  for (const row of rows.reverse()) await page.getByTestId(`data-testid dashboard-row-title-${row.title}`).click();
  await page.mouse.move(0, 0);
  await settle(page, defined.length);
  const shown = await page.evaluate(readPanels);
  checkPanels(uid, shown);
  if ((await page.evaluate(controlsHeight)) > ONE_ROW_OF_CONTROLS) faults.add(`${uid}: the controls wrap`);
  for (const { title, fieldConfig } of defined) {
    const text = shown.find((it) => it.title === title)?.text;
    const isEmpty = text === undefined || text === fieldConfig?.defaults.noValue;
    if (isEmpty && !MAY_BE_EMPTY.has(title)) faults.add(`${uid} / ${title}: empty during the tour (${text})`);
  }
  const clip = { x: 0, y: 0, width: LAPTOP.width, height: Math.max(...shown.map((it) => it.bottom)) + 16 };
  await page.screenshot({ path: path.join(options.screenshots, `${uid}.png`), clip });
}

async function main() {
  const quiet = ['gpu', 'quic', 'background-networking', 'component-update', 'sync'].map((it) => `--disable-${it}`);
  await using browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: quiet });
  const page = await browser.newPage({ baseURL: address.replace(/\/*$/, '/'), viewport: LAPTOP });
  page.setDefaultTimeout(120_000);
  const data = { user: 'admin', password: process.env.GRAFANA_ADMIN_PASSWORD ?? 'admin123' };
  await page.request.post('login', { data, failOnStatusCode: true });
  if (Number(options.minutes) > 0) await watchOverview(page);
  const files = fs.globSync('grafana/dashboards/*.json');
  if (files.length === 0) faults.add('there are no dashboards');
  for (const file of files) await checkBoard(page, JSON.parse(fs.readFileSync(file, 'utf8')));
  for (const fault of faults) console.log(`FAIL  ${fault}`);
  console.log(`${files.length} dashboards, ${faults.size} faults; the screenshots are in ${options.screenshots}`);
  process.exitCode = faults.size ? 1 : 0;
}

main();
