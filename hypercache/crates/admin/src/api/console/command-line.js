// The command line: its input, history and output.

import { clipped, escaped } from './binary.js';
import { choose, chosenStore } from './choice.js';
import { warningFor } from './command-guard.js';
import { completions, help, loadDocs, lookUp } from './command-help.js';
import { asReport, formatReply, parseCommand } from './command-syntax.js';
import { explain, run } from './commands.js';
import { button, showForm } from './dialogs.js';
import { byId, make, say } from './elements.js';
import { openRepair } from './repair.js';
import { currentView, link, onRoute, parameter } from './router.js';

const HISTORY = { item: 'command-history', max: 100 };
const OUTPUT_MAX = 50;
const SUGGESTIONS_MAX = 14;
/** Commands that can carry a password. Their arguments are neither shown nor stored. */
const SECRET = /^\s*["']?(auth|hello|acl(?!\s+(?:list|log|whoami)\s*\d*$)|config|migrate|sentinel)\b/i;

/** The views that replace commands which need the RESP port. */
const VIEWS = new Map([
  ['CLIENT', 'clients'],
  ['CLUSTER', 'cluster'],
  ['STORE', 'stores'],
  ['BULK', 'prefixes'],
]);

/** Commands that cover only the node that serves the page, whichever node the header selects. */
const LOCAL = /^(ACL LOG|BGREWRITEAOF|CLIENT (KILL|LIST|UNPAUSE)|LATENCY|MEMORY (DOCTOR|STATS))/i;

const box = byId('command');
/** @type {string[]} */
let lines = [];
/** The position in `lines` while the user recalls them, and what was typed before that. */
const recall = { at: 0, draft: '' };
/** Commands run in the order in which they were typed. */
let queue = Promise.resolve();

/** @param {(storage: Storage) => void} use */
function withStorage(use) {
  try {
    use(sessionStorage);
  } catch {
    // The browser denies storage, so the history lasts until the page is reloaded.
  }
}

export function forgetCommands() {
  withStorage((storage) => storage.removeItem(HISTORY.item));
}

/** @param {string} line */
function remember(line) {
  if (!SECRET.test(line) && lines.at(-1) !== line) lines = [...lines, line].slice(-HISTORY.max);
  recall.at = lines.length;
  withStorage((storage) => storage.setItem(HISTORY.item, JSON.stringify(lines)));
}

/**
 * @param {string} line
 * @returns {Promise<string | HTMLElement>} The output.
 */
async function execute(line) {
  const store = chosenStore();
  const command = parseCommand(line);
  const [name, ...words] = command.map((word, at) => (at === 0 ? escaped(word).toUpperCase() : escaped(word)));
  if (name === 'HELP') {
    if (words.length > 0) await loadDocs(store);
    return help(words.join(' '));
  }
  if (name === 'SELECT' && words.length === 1) {
    await run(words[0], ['PING']).catch((error) => { if (error.status !== 403) throw error; });
    choose(words[0]);
    return 'OK';
  }
  if (name === 'AUTH') throw new Error('Use the Sign in button to change the user.');
  const matchAt = words.findIndex((word) => word.toUpperCase() === 'MATCH');
  if (name === 'BULK' && /^(delete|expire)$/i.test(words[0]) && matchAt > 0 && words.length > matchAt + 1) {
    const nx = words.slice(matchAt + 2).some((word) => word.toUpperCase() === 'NX');
    const started = await openRepair(store, words[matchAt + 1], { action: words[0].toLowerCase(), ttl: matchAt > 1 ? words[1] : '1h', nx });
    return started ? 'The job was started; the Prefixes view lists it.' : '(no keys were changed)';
  }
  const report = asReport(command);
  if (report !== null) return runReport(store, name, report);
  const warning = await warningFor(store, command);
  if (warning !== null) {
    const content = [make('p', { class: 'subject' }, clipped(line, 300)), make('p', {}, warning)];
    if (!(await showForm({ title: `Run ${name}?`, content, action: `Run ${name}`, destructive: true }))) return '(cancelled)';
  }
  const reply = formatReply(name, await run(store, command));
  const isPartial = document.body.classList.contains('cluster') && LOCAL.test(`${name} ${words[0]}`);
  return isPartial ? `${reply}\n(only the node that serves this page; the Cluster view links to the others)` : reply;
}

/**
 * @param {string} store
 * @param {string} name
 * @param {import('./binary.js').Data[]} command
 * @returns {Promise<HTMLElement>} The node's lines of text, and the raw reply, which is requested when it is unfolded.
 */
async function runReport(store, name, command) {
  const lines = await run(store, [...command, 'TEXT']);
  const raw = make('samp', {}, '…');
  const toggle = async ({ target }) => {
    if (target.open) say(raw, await run(store, command).then((reply) => formatReply(name, reply), (error) => `(error) ${explain(error)}`));
  };
  return make('div', { class: 'report' }, make('samp', {}, lines.join('\n')), make('details', { toggle }, make('summary', {}, 'Raw reply'), raw));
}

/** @param {string} line */
function submit(line) {
  const output = byId('command-output');
  if (line.trim().toUpperCase() === 'CLEAR') return output.replaceChildren();
  const reply = make('pre', {}, '…');
  const echo = SECRET.test(line) ? `${SECRET.exec(line)[1]} …` : clipped(line, 2000);
  output.append(make('div', {}, make('p', {}, make('span', {}, `${chosenStore()}> `), echo), reply));
  while (output.children.length > OUTPUT_MAX) output.firstElementChild.remove();
  output.scrollTop = output.scrollHeight;
  queue = queue.then(async () => {
    try {
      reply.replaceChildren(await execute(line));
    } catch (error) {
      reply.className = 'problem';
      say(reply, `(error) ${['NOPERM', 'BAD_REQUEST', undefined].includes(error.code) || typeof error.code !== 'string' ? '' : `${error.code} `}${explain(error)}`);
      const view = error.code === 'NOT_OVER_HTTP' && VIEWS.get(line.trim().split(/\s/)[0].toUpperCase());
      if (view) reply.append('. ', make('a', { href: link(view) }, `Open the ${view} view.`));
    }
    output.scrollTop = output.scrollHeight;
  });
}

/** @param {string} word Replaces the last word. */
function complete(word) {
  box.value = box.value.slice(0, box.value.length - box.value.split(/\s/).at(-1).length) + word;
  box.focus();
  showHint();
}

function showHint() {
  const found = lookUp(box.value);
  say(byId('command-syntax'), found?.syntax ?? '');
  say(byId('command-summary'), found?.doc.summary ?? '');
  const suggestion = (word) => button(word, () => complete(`${word} `), { class: 'name', tabindex: '-1' });
  byId('command-suggestions').replaceChildren(...completions(box.value).slice(0, SUGGESTIONS_MAX).map(suggestion));
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  if (event.key === 'ArrowUp' || event.key === 'ArrowDown') {
    event.preventDefault();
    if (recall.at === lines.length) recall.draft = box.value;
    recall.at = Math.max(0, Math.min(lines.length, recall.at + (event.key === 'ArrowUp' ? -1 : 1)));
    box.value = lines[recall.at] ?? recall.draft;
    showHint();
  } else if (event.key === 'Tab' && !event.shiftKey) {
    const words = completions(box.value);
    // With nothing to complete, Tab moves the focus as usual.
    if (words.length === 0) return;
    event.preventDefault();
    let shared = words[0];
    while (!words.every((word) => word.startsWith(shared))) shared = shared.slice(0, -1);
    complete(shared === words[0] && (words.length === 1 || box.value.endsWith(shared)) ? `${shared} ` : shared);
  }
}

/** Loads the documentation if the command line is shown. */
export function prepareCommandLine() {
  if (currentView() !== 'command-line') return;
  // A link only types its command. The user runs it.
  if (parameter('command') !== null) {
    box.value = `${parameter('command')} `;
    history.replaceState(null, '', link('command-line', { command: null }));
  }
  loadDocs(chosenStore()).then(showHint, (error) => say(byId('command-summary'), `Completion is not available. ${explain(error)}`));
  if (!byId('who').open) box.focus({ preventScroll: true });
}

withStorage((storage) => { lines = JSON.parse(storage.getItem(HISTORY.item) ?? '[]'); });
recall.at = lines.length;
byId('command-output').append(make('pre', { class: 'quiet' }, help('')));
box.addEventListener('keydown', onKey);
box.addEventListener('input', showHint);
byId('command-form').addEventListener('submit', (event) => {
  event.preventDefault();
  const line = box.value;
  if (line.trim() === '') return;
  box.value = '';
  remember(line);
  showHint();
  submit(line);
});
onRoute(prepareCommandLine);
