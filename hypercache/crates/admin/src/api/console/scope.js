// The nodes that the page covers: the whole cluster, or the node selected in the header.

import { byId, make } from './elements.js';
import { ask } from './node.js';
import { navigate, onRoute, parameter } from './router.js';
import { byName } from './words.js';

/** The nodes that replied to the last /stats request. Empty on a standalone node. */
let covered = [];

/** The cluster's members. */
let offered = [];

/** The node in the URL; '' for all nodes. */
export function selectedNode() {
  return parameter('node') ?? '';
}

/** Adds a node's name to a path; by default the selected node, if there is one. */
export function forNode(path, node = selectedNode()) {
  return node === '' ? path : `${path}${path.includes('?') ? '&' : '?'}node=${encodeURIComponent(node)}`;
}

/** Records which nodes a /stats response covers. */
export function setCovered(stats) {
  covered = stats.nodes ?? [];
}

/** Offers these nodes in the filter. The selected node stays, even after it has left the cluster. */
export function offerNodes(members) {
  offered = members;
  const select = byId('scope');
  const names = [...new Set(['', selectedNode(), ...members])].sort(byName);
  select.hidden = names.length === 1;
  if (names.join() !== Array.from(select.options, (option) => option.value).join()) {
    select.replaceChildren(...names.map((name) => make('option', { value: name }, name || 'All nodes')));
  }
  if (select.value !== selectedNode()) select.value = selectedNode();
}

byId('scope').addEventListener('change', () => navigate({ node: byId('scope').value || null }));
onRoute(() => offerNodes(offered));

/** Requests `pathOf(name)` from each covered node. Returns [name, response] pairs; a standalone node's name is ''. */
export function askEach(pathOf) {
  const names = covered.length > 0 ? covered.map(({ node }) => node) : [''];
  return Promise.all(names.map(async (name) => [name, await ask(forNode(pathOf(name), name))]));
}

/** The covered node that leads the most keys of a store; '' on a standalone node. */
export function mainNodeOf(store) {
  const keys = ({ stores }) => stores.find(({ name }) => name === store)?.keys ?? 0;
  return covered.toSorted((one, other) => keys(other) - keys(one))[0]?.node ?? '';
}

/** Prefixes a text with a node's name, if there is one. */
export function labelled(node, text) {
  return node ? `${node}: ${text}` : text;
}

/** A sentence for each node that a response leaves out. */
export function missingNodes(response) {
  return (response?.missing_nodes ?? []).map(({ node, reason }) => `${node} is missing from these figures: ${reason}.`);
}
