// Puts the page together: what the node is asked for, how often, and who shows the answers.

import { whenChosen } from './choice.js';
import { clearClients, clientsRefused, readClients } from './clients.js';
import { clearDiagnosis, diagnosisRefused, latestDiagnosis, readDiagnosis, showDiagnosis } from './diagnosis.js';
import { byId, heedOverflow, make, refusal, say } from './elements.js';
import { showInstruments } from './instruments.js';
import { startKeys } from './keys.js';
import { clearEvents, readEvents, readSlowCommands } from './log.js';
import { Refusal, ask, heedClock, isSignedIn, signIn, signOut } from './node.js';
import { readCluster, showDisk, showNode } from './nodes.js';
import { clearPrefixes, prefixesRefused, readPrefixes, startPrefixes } from './prefixes.js';
import { Readings } from './readings.js';
import { Rounds } from './rounds.js';
import { askEach, forNode, setCovered } from './scope.js';
import { readCurves, readHotKeys, showStores } from './stores.js';
import { findings, summary } from './verdict.js';

let readings = new Readings();
/** The path that `readings` come from. */
let readingsPath = null;
/** The last answers that the verdict is made from. */
const known = { health: null, stats: null, recent: null, disks: [] };

const rounds = new Rounds(
  [
    { every: 1, ask: readStatistics },
    { every: 5, ask: readHealth },
    { every: 5, ask: readDiagnosis, refused: diagnosisRefused },
    { every: 5, ask: readDisk, refused: refusal('disk') },
    { every: 5, ask: readHotKeys, refused: refusal('hot-keys') },
    { every: 5, ask: readCurves, refused: refusal('curve') },
    { every: 5, ask: readSlowCommands, refused: refusal('slow') },
    { every: 5, ask: readPrefixes, refused: prefixesRefused },
    { every: 5, ask: readClients, refused: clientsRefused },
    { every: 10, ask: readCluster, refused: refusal('nodes') },
    { every: 2, ask: readEvents, refused: refusal('events') },
  ],
  judge,
);

async function readStatistics() {
  const path = forNode('/stats?scope=cluster');
  const stats = await ask(path);
  if (path !== readingsPath) {
    [readings, readingsPath] = [new Readings(), path];
    clearEvents();
  }
  setCovered(stats);
  heedClock(stats.at);
  readings.add(stats);
  Object.assign(known, { stats, recent: readings.recent() });
  showNode(stats, known.recent);
  showInstruments(stats, known.recent, readings.history);
  showStores(stats.stores);
}

async function readHealth() {
  known.health = await ask('/health', { expected: 503 });
}

async function readDisk() {
  known.disks = await askEach(() => '/api/admin/persistence-stats');
  showDisk(known.disks);
}

/** Says after each round whether all is well; `failure` is why there was no answer, or null. */
function judge(failure) {
  if (failure?.status === 401) {
    signOut();
    askWhoLooks();
    clearDiagnosis();
    clearPrefixes();
    clearClients();
    showDiagnosis(null);
    tellVerdict('Sign-in required', ['This node requires a password.']);
  } else if (failure !== null) {
    const words = failure instanceof Refusal ? failure.message : 'The node is not responding.';
    showDiagnosis(null);
    tellVerdict('Unavailable', [`${words} Retrying every second.`]);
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

function askWhoLooks() {
  if (!byId('who').open) byId('who').showModal();
}

byId('sign-in').addEventListener('click', askWhoLooks);
byId('not-now').addEventListener('click', () => byId('who').close());
byId('sign-out').addEventListener('click', () => {
  signOut();
  rounds.restart();
});
byId('who-form').addEventListener('submit', async (event) => {
  event.preventDefault();
  signIn(byId('user').value, byId('password').value);
  try {
    await ask('/stats');
  } catch (error) {
    signOut();
    say(byId('who-problem'), error.message);
    return;
  }
  say(byId('who-problem'), '');
  byId('password').value = '';
  byId('who').close();
  rounds.restart();
});
byId('pause').addEventListener('click', () => {
  const paused = byId('pause').getAttribute('aria-pressed') !== 'true';
  byId('pause').setAttribute('aria-pressed', paused);
  rounds.pause(paused);
});
byId('hot-keys-by').addEventListener('change', () => rounds.restart());
byId('clients-by').addEventListener('change', () => rounds.restart());
byId('scope').addEventListener('change', () => rounds.restart());
whenChosen(() => rounds.restart());

startKeys();
startPrefixes(() => rounds.restart());
heedOverflow();
rounds.restart();
