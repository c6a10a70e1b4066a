// Finds keys, and tells of one what it is or why it is not there.

import { chosenStore, whenChosen } from './choice.js';
import { byId, make, say, showRows } from './elements.js';
import { ask, isSignedIn, nodeTime, storePath } from './node.js';
import { eventCells, sentences } from './story.js';
import { exactly, inPath, text } from './words.js';

/** Keys that a search adds to the list at a time. */
const FOUND_MAX = 50;
/** Pages that it looks through for them: what is rare may be far away. */
const PAGES_MAX = 50;
/** Letters of a value that are shown. */
const SHOWN_MAX = 20_000;

/** How the beginning of a value is read, by type, and the lines that are made of the answer. */
const READS = {
  string: { command: (key) => ['GETRANGE', key, 0, 4095], lines: (value) => [text(value)] },
  list: { command: (key) => ['LRANGE', key, 0, 49], lines: (items) => items.map(text) },
  set: { command: (key) => ['SSCAN', key, 0, 'COUNT', 50], lines: ([, members]) => members.map(text) },
  hash: { command: (key) => ['HSCAN', key, 0, 'COUNT', 50], lines: ([, fields]) => pairs(fields) },
  zset: { command: (key) => ['ZRANGE', key, 0, 49, 'WITHSCORES'], lines: (members) => pairs(members.flat()) },
  'ReJSON-RL': { command: (key) => ['JSON.GET', key, 'INDENT', '  ', 'NEWLINE', '\n', 'SPACE', ' '], lines: (value) => [text(value)] },
  stream: {
    command: (key) => ['XREVRANGE', key, '+', '-', 'COUNT', 20],
    lines: (entries) => entries.map(([id, fields]) => `${id}  ${pairs(fields).join(', ')}`),
  },
};

let search = null;

/** Lets people ask. */
export function startKeys() {
  byId('key-form').addEventListener('submit', (event) => {
    event.preventDefault();
    tellOf(byId('key').value);
  });
  byId('key-list').addEventListener('click', () => {
    const beginning = byId('key').value;
    begin(/[*?[\\]/.test(beginning) ? beginning : `${beginning}*`);
  });
  byId('keys-more').addEventListener('click', () => proceed(search));
  whenChosen(() => {
    search = null;
    list([], '');
    byId('story').hidden = true;
  });
}

function begin(match) {
  search = { store: chosenStore(), match, cursor: null, found: [] };
  proceed(search);
}

/** Looks for more keys, until there are enough for once. */
async function proceed(asked) {
  const enough = asked.found.length + FOUND_MAX;
  try {
    for (let page = 0; page < PAGES_MAX && asked.found.length < enough; page += 1) {
      const query = new URLSearchParams({ match: asked.match, count: 200 });
      if (asked.cursor !== null) query.set('cursor', asked.cursor);
      const { items, cursor } = await ask(storePath(asked.store, `/keys?${query}`));
      asked.found.push(...items.map((item) => item.key ?? { base64: item.key_base64 }));
      asked.cursor = cursor;
      if (cursor === null) break;
    }
  } catch (error) {
    if (asked === search) list([], error.message);
    return;
  }
  // Somebody may have asked for something else meanwhile.
  if (asked !== search) return;
  const number = `${exactly(asked.found.length)} ${asked.found.length === 1 ? 'key' : 'keys'}`;
  list(asked.found, asked.cursor === null ? `${number}.` : `${number} so far; the scan is not complete.`);
  byId('keys-more').hidden = asked.cursor === null;
}

function list(keys, words) {
  const item = (key) => make('li', {}, make('button', { type: 'button', class: 'name', click: () => tellOf(key) }, text(key)));
  byId('keys-found').replaceChildren(...keys.map(item));
  byId('keys-more').hidden = true;
  say(byId('keys-told'), words);
}

/** Tells of a key of the chosen store, a text or `{"base64": …}`, and takes the reader there. */
export async function tellOf(key) {
  const store = chosenStore();
  const [story, title] = [byId('story'), byId('story-title')];
  story.hidden = false;
  say(title, text(key));
  byId('value').hidden = true;
  let life = null;
  let told;
  try {
    life = await ask(storePath(store, `/keys/${inPath(key)}/why`));
    told = sentences(life, nodeTime());
  } catch (error) {
    told = [error.message];
  }
  byId('story-words').replaceChildren(...told.map((sentence) => make('p', {}, sentence)));
  const events = life?.events ?? [];
  byId('story-past').hidden = events.length === 0;
  byId('story-events').replaceChildren();
  showRows(byId('story-events'), [...events.entries()], ([at]) => at, ([, event]) => eventCells(event, nodeTime()));
  offer(store, key, life);
  title.focus();
}

/** What can be done with a key that is there: its value is read when somebody wants it, and who has signed in may delete it. */
function offer(store, key, life) {
  const button = (words, click) => make('button', { type: 'button', click }, words);
  const here = life?.state === 'present';
  const actions = [];
  if (here && isSignedIn()) actions.push(button('Delete key', () => remove(store, key)));
  if (here && life.type in READS) {
    actions.push(button('Show value', () => showValue(store, key, READS[life.type])), 'Reading the value counts as an access.');
  }
  byId('story-actions').replaceChildren(...actions);
}

async function showValue(store, key, { command, lines }) {
  const place = byId('value');
  try {
    const { result } = await ask(`/api/command?store=${encodeURIComponent(store)}`, { method: 'POST', body: command(key) });
    place.textContent = lines(result).join('\n').slice(0, SHOWN_MAX);
  } catch (error) {
    place.textContent = error.message;
  }
  place.hidden = false;
  place.focus();
}

async function remove(store, key) {
  if (!confirm(`Delete ${text(key)} from store ${store}?`)) return;
  try {
    await ask(storePath(store, `/keys/${inPath(key)}`), { method: 'DELETE' });
  } catch (error) {
    byId('story-words').replaceChildren(make('p', {}, error.message));
    return;
  }
  tellOf(key);
}

/** Names and values that follow each other, as lines. */
function pairs(items) {
  const names = items.filter((_, at) => at % 2 === 0);
  return names.map((name, at) => `${text(name)}: ${text(items[2 * at + 1])}`);
}
