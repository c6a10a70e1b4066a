// Puts the page together: what the node is asked for, how often, and who shows the answers.

import { jobsRefused, readJobs } from './bulk-jobs.js';
import { clientsRefused, readClients } from './clients.js';
import { forgetCommands, prepareCommandLine } from './command-line.js';
import { clearComparison, comparisonRefused, readComparison } from './comparison.js';
import { showCompression } from './compression.js';
import { diagnosisRefused, latestDiagnosis, readDiagnosis, showDiagnosis } from './diagnosis.js';
import { byId, heedOverflow, make, refusal, say } from './elements.js';
import { historyRefused, readHistory, showLive } from './history.js';
import { incidentHistoriesRefused, readIncidentHistories } from './incident-charts.js';
import { showInstruments } from './instruments.js';
import { reloadKeys, startKeys } from './keys.js';
import { clearEvents, readEvents, readSlowCommands } from './log.js';
import { Refusal, ask, heedClock, isSignedIn, signIn, signOut } from './node.js';
import { readCluster, showDisk, showNextStep, showNode } from './nodes.js';
import { prefixesRefused, readPrefixes, startPrefixes } from './prefixes.js';
import { protectionsRefused, readProtections } from './protections.js';
import { queuesRefused, readQueues } from './queues.js';
import { Readings } from './readings.js';
import { Rounds } from './rounds.js';
import { currentView, notifyRoute, onRoute } from './router.js';
import { askEach, forNode, setCovered } from './scope.js';
import { readCurves, readHotKeys, readUsage, showStores, usageRefused } from './stores.js';
import { pollSeconds } from './time-range.js';
import { readTimeline, timelineRefused } from './timeline.js';
import { findings, summary } from './verdict.js';
import { isInView } from './views.js';
import { byName } from './words.js';

let readings = new Readings();
/** The path that `readings` come from. */
let readingsPath = null;
/** The last answers that the verdict is made from. */
const known = { health: null, stats: null, recent: null, disks: [] };

/** Polls every so many seconds, in the views that have this element. */
const whileShown = (id, seconds) => () => (isInView(id) ? seconds : 0);
const withCharts = () => (isInView('ranges') ? pollSeconds() : 0);

// The status in the header, which every view has, needs the sources without `whileShown`.
const rounds = new Rounds(
  [
    { every: () => (currentView() === 'overview' ? 1 : 5), ask: readStatistics, refused: statisticsRefused, essential: true },
    { every: () => 5, ask: readHealth },
    { every: () => 5, ask: readDiagnosis, refused: diagnosisRefused },
    { every: whileShown('findings', 5), ask: () => readIncidentHistories(latestDiagnosis()?.findings ?? []), refused: incidentHistoriesRefused },
    { every: whileShown('prefixes', 5), ask: readPrefixes, refused: prefixesRefused },
    { every: whileShown('queues', 5), ask: readQueues, refused: queuesRefused },
    { every: whileShown('clients', 5), ask: readClients, refused: clientsRefused },
    { every: withCharts, ask: readTimeline, refused: timelineRefused },
    { every: withCharts, ask: readHistory, refused: historyRefused },
    { every: whileShown('comparison', 5), ask: readComparison, refused: comparisonRefused },
    { every: whileShown('jobs', 2), ask: readJobs, refused: jobsRefused },
    { every: whileShown('protections', 5), ask: readProtections, refused: protectionsRefused },
    { every: whileShown('all-stores', 5), ask: readUsage, refused: usageRefused },
    { every: whileShown('hot-keys', 5), ask: readHotKeys, refused: refusal('hot-keys') },
    { every: whileShown('curve', 5), ask: readCurves, refused: refusal('curve') },
    { every: whileShown('slow', 5), ask: readSlowCommands, refused: refusal('slow') },
    { every: whileShown('events', 2), ask: readEvents, refused: refusal('events') },
    { every: () => (isInView('disk') ? 5 : 30), ask: readDisk, refused: refusal('disk') },
    { every: () => (isInView('nodes') ? 5 : 60), ask: readCluster, refused: refusal('nodes') },
  ],
  judge,
);

async function readStatistics() {
  const path = forNode('/stats?scope=cluster');
  const stats = await ask(path);
  stats.nodes?.sort((one, other) => byName(one.node, other.node));
  if (path !== readingsPath) {
    [readings, readingsPath] = [new Readings(), path];
    clearEvents();
  }
  setCovered(stats);
  heedClock(stats.at);
  readings.add(stats);
  Object.assign(known, { stats, recent: readings.recent() });
  showNode(stats, known.recent);
  showInstruments(stats, known.recent);
  showLive(readings.history);
  showStores(stats.stores);
  showCompression(stats.stores, known.recent);
}

/** A user who may not read statistics can still browse keys and run commands. */
function statisticsRefused(reason) {
  refusal('statistics')(reason);
  if (reason === null) return;
  Object.assign(known, { stats: null, recent: null, disks: [] });
  showStores([]);
  showCompression([], null);
}

async function readHealth() {
  known.health = await ask('/health', { expected: 503 });
  showNextStep(known.health.cluster?.next_step ?? null);
}

async function readDisk() {
  known.disks = await askEach(() => '/api/admin/persistence-stats');
  showDisk(known.disks);
}

/** Says after each round whether all is well; `failure` is why there was no answer, or null. */
function judge(failure) {
  if (failure?.status === 401) {
    if (isSignedIn() || known.stats !== null) leave();
    askWhoLooks();
    showDiagnosis(null);
    tellVerdict('Sign-in required', ['This node requires a password.']);
  } else if (failure !== null) {
    const words = failure instanceof Refusal ? failure.message : 'The node is not responding.';
    showDiagnosis(null);
    tellVerdict('Unavailable', [`${words} Retrying every second.`]);
  } else if (known.stats === null && latestDiagnosis() === null) {
    showDiagnosis(null);
    tellVerdict('Limited access', ['This user may not read the status.']);
  } else {
    const found = findings({ ...known, diagnosis: latestDiagnosis() });
    showDiagnosis(summary(found));
    tellVerdict(summary(found), found.map((finding) => finding.text));
  }
  byId('sign-out').hidden = !isSignedIn();
  byId('sign-in').hidden = isSignedIn();
}

/** What stands there is read aloud when it changes, and so is changed only then. */
function tellVerdict(word, sentences) {
  const verdict = byId('verdict');
  const text = [word, ...sentences].join(' ');
  if (verdict.dataset.text === text) return;
  verdict.dataset.text = text;
  verdict.className = word.toLowerCase().replaceAll(' ', '-');
  verdict.replaceChildren(make('strong', {}, word), ...sentences.map((sentence) => make('p', {}, sentence)));
}

/** Reloading discards the password and everything that the user was shown. */
function leave() {
  forgetCommands();
  location.reload();
}

function askWhoLooks() {
  if (!byId('who').open) byId('who').showModal();
}

byId('sign-in').addEventListener('click', askWhoLooks);
byId('not-now').addEventListener('click', () => byId('who').close());
byId('sign-out').addEventListener('click', leave);
byId('who-form').addEventListener('submit', async (event) => {
  event.preventDefault();
  signIn(byId('user').value, byId('password').value);
  try {
    await ask('/api/cache/');
  } catch (error) {
    signOut();
    say(byId('who-problem'), error.message);
    return;
  }
  say(byId('who-problem'), '');
  byId('password').value = '';
  byId('who').close();
  clearComparison();
  rounds.restart();
  reloadKeys();
  prepareCommandLine();
});
byId('pause').addEventListener('click', () => {
  const paused = byId('pause').getAttribute('aria-pressed') !== 'true';
  byId('pause').setAttribute('aria-pressed', paused);
  rounds.pause(paused);
});
byId('hot-keys-by').addEventListener('change', () => rounds.refresh());

startKeys();
startPrefixes(() => rounds.refresh());
heedOverflow();
onRoute(() => rounds.refresh());
notifyRoute();
