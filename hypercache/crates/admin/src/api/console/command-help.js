// Syntax, help and completion, from `COMMAND DOCS`.

import { run } from './commands.js';

/** @typedef {{type: string, name: string, display_text?: string, token?: string, flags?: string[], arguments?: Argument[]}} Argument */
/** @typedef {{summary?: string, group?: string, since?: string, complexity?: string, arguments?: Argument[]}} Doc */

/** @type {Map<string, Doc>} By upper-case name, such as `XINFO GROUPS`. */
const docs = new Map();

const INTRODUCTION = `Type a command as in redis-cli. Tab completes, and the arrow keys recall earlier commands.
  HELP <command>   syntax and description
  HELP @<group>    the commands of a group
  SELECT <store>   switch to a store or a database number
  CLEAR            clear the output
WHY key, DIAGNOSE, DIAGNOSE COMPARE, PREFIXES, QUEUES and CLIENT COSTS answer in words.
Data commands are available, and those that findings recommend, such as SLOWLOG GET and CLIENT LIST.
Scripts, transactions, subscriptions and other administration need the RESP port.`;

/** @param {string} store */
export async function loadDocs(store) {
  if (docs.size > 0) return;
  for (const [name, doc] of Object.entries(await run(store, ['COMMAND', 'DOCS']))) {
    for (const [each, entry] of [[name, doc], ...Object.entries(doc.subcommands ?? {})]) docs.set(each.replace('|', ' ').toUpperCase(), entry);
  }
}

/**
 * @param {Argument} argument
 * @returns {string}
 */
function syntaxOf({ type, name, display_text: label, token, flags = [], arguments: parts = [] }) {
  const inner = parts.map(syntaxOf).join(type === 'oneof' ? ' | ' : ' ');
  const isOptional = flags.includes('optional');
  const value = type === 'pure-token' ? '' : type === 'oneof' && (token || !isOptional) ? `<${inner}>` : inner || (label ?? name);
  const once = [token, value].filter(Boolean).join(' ');
  const all = flags.includes('multiple') ? `${once} [${flags.includes('multiple_token') ? once : value} ...]` : once;
  return isOptional ? `[${all}]` : all;
}

/**
 * @param {string} line
 * @returns {?{name: string, doc: Doc, syntax: string}} The command that the line starts with.
 */
export function lookUp(line) {
  const words = line.trim().toUpperCase().split(/\s+/, 2);
  const name = [words.join(' '), words[0]].find((each) => docs.has(each));
  if (name === undefined) return null;
  const doc = docs.get(name);
  return { name, doc, syntax: [name, ...(doc.arguments ?? []).map(syntaxOf)].join(' ') };
}

/**
 * @param {string} line
 * @returns {string[]} The commands, subcommands or options that the last word can become.
 */
export function completions(line) {
  const words = line.trimStart().toUpperCase().replace(/^HELP\s+/, '').split(/\s+/);
  const last = words.at(-1);
  const tokens = (parts = []) => parts.flatMap((part) => [part.token, ...tokens(part.arguments)]);
  const start = words.slice(0, -1).map((word) => `${word} `).join('');
  const names = [...docs.keys()].filter((name) => name.startsWith(start)).map((name) => name.slice(start.length)).filter((name) => !name.includes(' '));
  const options = last === '' || words.length < 3 ? [] : tokens(lookUp(line)?.doc.arguments);
  return start + last === '' ? [] : [...new Set([...names, ...options])].filter((word) => word?.startsWith(last)).sort();
}

/**
 * @param {string} topic A command, `@group`, or nothing.
 * @returns {string}
 */
export function help(topic) {
  const listed = (wanted) => [...docs].filter(wanted).map(([name, doc]) => `${name.padEnd(24)} ${doc.summary ?? ''}`).sort().join('\n');
  const groups = [...new Set([...docs.values()].map(({ group }) => `@${group}`))].sort();
  if (topic === '') return groups.length > 0 ? `${INTRODUCTION}\nGroups: ${groups.join(' ')}` : INTRODUCTION;
  if (groups.includes(topic.toLowerCase())) return listed(([, { group }]) => `@${group}` === topic.toLowerCase());
  const found = lookUp(topic);
  if (found === null) throw new Error(`No command or group is named ${topic}.`);
  const { name, doc, syntax } = found;
  const subcommands = listed(([each]) => each.startsWith(`${name} `));
  return [syntax, doc.summary, `Complexity: ${doc.complexity}`, `Group: @${doc.group}`, subcommands].filter(Boolean).join('\n');
}
