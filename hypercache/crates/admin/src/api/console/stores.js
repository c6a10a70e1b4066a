// The stores, what more memory would bring to one of them, and which of its keys cost most.

import { CurveChart } from './chart.js';
import { choose, chosenStore, offerStores } from './choice.js';
import { byId, make, refusal, say, showRows } from './elements.js';
import { keyLink } from './keys.js';
import { ask, storePath } from './node.js';
import { onRoute } from './router.js';
import { forNode, labelled, mainNodeOf, missingNodes } from './scope.js';
import { NOTHING, bytes, count, dateTime, exactly, percent, text } from './words.js';

/** Keys that are listed. */
const HOT_KEYS = 10;

/** Share of lookups that more memory has to turn into hits to be worth a word. */
const WORTH_IT = 0.002;

/** What the present size of a store is, by the words of the API. */
const BASES = {
  store_limit: 'store limit',
  node_limit: 'available under the node limit',
  used_bytes: 'current usage',
};

/** What is told of a hot key, by what they are chosen by. */
const MEASURES = {
  count: { title: 'Accesses', amount: (key) => `≈${count(key.count)}`, beside: 'Share', detail: (key) => percent(key.share) },
  bytes: { title: 'Transferred', amount: (key) => `≈${bytes(key.bytes)}`, beside: 'Share', detail: (key) => percent(key.share) },
  size: { title: 'Size', amount: (key) => bytes(key.size), beside: 'Type', detail: (key) => key.type },
};

const curve = new CurveChart(byId('curve-chart'));
let names = [];
let statistics = [];
let usage = [];
/** Hit ratios that twice the memory would bring, by store, as they were told last. */
const predicted = new Map();
let turn = 0;

onRoute(mark);

/** Shows the stores of /stats. */
export function showStores(stores) {
  statistics = stores;
  showTable();
}

/** Requests what `hypercache stores` prints, and shows it. */
export async function readUsage() {
  const report = await ask(forNode('/api/usage'));
  usage = report.stores;
  const notes = [
    usage.some(isScaled) && 'The budgets exceed the capacity, so they are scaled down.',
    report.shared_bytes !== null && usage.some((store) => store.budget_bytes === 0) && `Stores without a budget share ${bytes(report.shared_bytes)}, and may borrow unused budget.`,
    `Counts are totals since ${report.node_count > 1 ? 'each node started, the latest' : 'the node started,'} at ${dateTime(report.since)}.`,
  ];
  say(byId('stores-note'), [...missingNodes(report), ...notes.filter(Boolean)].join(' '));
  showTable();
}

/** @param {?string} reason Why the node refused the request, or null if it did not. */
export function usageRefused(reason) {
  refusal('all-stores')(reason);
  if (reason === null) return;
  usage = [];
  say(byId('stores-note'), '');
  showTable();
}

/** The two sources need different permissions, so either can be empty. */
function showTable() {
  names = (statistics.length > 0 ? statistics : usage).map((store) => store.name);
  const cell = (value, format = String) => (value === null || value === undefined ? NOTHING : format(value));
  showRows(byId('stores'), names, (name) => name, (name) => {
    const [use, store] = [usage, statistics].map((stores) => stores.find((each) => each.name === name));
    const { hits, misses } = use ?? store.cache;
    return [
      () => make('button', { type: 'button', class: 'name', click: () => choose(name) }, name),
      cell(use, budget),
      cell(use?.used_bytes, bytes),
      cell(use?.budget_bytes ? use.used_bytes / use.budget_bytes : null, percent),
      cell(hits + misses > 0 ? hits / (hits + misses) : null, percent),
      exactly(use?.evictions ?? store.evicted),
      cell(use?.commands, exactly),
      cell(use?.busiest_user),
      cell(store?.keys, exactly),
      cell(store?.replica_keys, exactly),
      cell(store?.bytes_per_key, bytes),
      cell(store?.eviction),
      cell(store?.expired, exactly),
      cell(predicted.get(name), percent),
    ];
  });
  offerStores(names);
  mark();
}

function isScaled(store) {
  return store.budget_bytes < store.configured_bytes;
}

function budget(store) {
  if (store.budget_bytes === 0) return 'shared';
  return bytes(store.budget_bytes) + (isScaled(store) ? ` of ${bytes(store.configured_bytes)}` : '');
}

function mark() {
  const chosen = chosenStore();
  for (const row of byId('stores').rows) {
    row.querySelector('button').setAttribute('aria-pressed', row.dataset.name === chosen);
  }
}

/** Asks what other sizes would do: for the chosen store each time, and for the others in turn. */
export async function readCurves() {
  const chosen = chosenStore();
  const other = names[turn++ % Math.max(1, names.length)] ?? chosen;
  for (const name of new Set([chosen, other])) {
    const node = mainNodeOf(name);
    const told = await ask(forNode(storePath(name, '/mrc'), node));
    predicted.set(name, told.hit_ratios['2']);
    if (name === chosenStore()) showCurve(node, told);
  }
}

function showCurve(node, { bytes: present, basis, curve: points, hit_ratios: ratios }) {
  // An empty store has no size that others could be compared with.
  const known = ratios['1'] !== null && points.length > 0 && present > 0;
  byId('curve-chart').hidden = !known;
  if (!known) {
    say(byId('curve-words'), labelled(node, 'No recent lookups.'));
    return;
  }
  const [half, now, twice] = ['0.5', '1', '2'].map((size) => percent(ratios[size]));
  const more = ratios['2'] - ratios['1'] < WORTH_IT ? 'More memory would barely improve it' : `Twice the memory would give ${twice}`;
  const words = `The predicted hit ratio is ${now} at ${bytes(present)} (${BASES[basis]}). ${more}; half would give ${half}.`;
  say(byId('curve-words'), labelled(node, words));
  const end = 4 * present;
  const first = points[0].bytes;
  // Below the first size everything is missed, beyond the last more changes nothing.
  const between = points.map((point) => [point.bytes, 1 - point.miss_ratio]).filter(([size]) => size < end);
  const places = [[0, 0], [Math.min(first, end), 0], ...between, [end, ratios['4']]];
  curve.show({ places, present, end, label: words, size: bytes, share: percent });
}

/** Asks for the keys of the chosen store that cost most. */
export async function readHotKeys() {
  const [store, by] = [chosenStore(), byId('hot-keys-by').value];
  const response = await ask(forNode(`/api/hotkeys?store=${encodeURIComponent(store)}&by=${by}&count=${HOT_KEYS}`));
  const { keys, estimated } = response;
  const notes = estimated ? ['Estimated from a sample. Keys with too few samples are hidden.'] : [];
  say(byId('hot-keys-note'), [...notes, ...missingNodes(response)].join(' '));
  const measure = MEASURES[by];
  // By size they are told type by type.
  const most = by === 'size' ? keys.toSorted((one, other) => other.size - one.size).slice(0, HOT_KEYS) : keys;
  say(byId('hot-keys-amount'), measure.title);
  say(byId('hot-keys-beside'), measure.beside);
  showRows(byId('hot-keys-found'), most, (key) => `${store} ${text(key.key)}`, (key) => [
    () => make('a', { class: 'name', href: keyLink(store, key.key) }, text(key.key)),
    measure.amount(key),
    measure.detail(key),
  ]);
  byId('hot-keys-none').hidden = most.length > 0;
}
