// The findings and changes of the selected period.

import { latestDiagnosis } from './diagnosis.js';
import { byId, make, refusal, say, showRows } from './elements.js';
import { describeChange, findingName, headlineOf, showFindings } from './finding-list.js';
import { ask, nodeTime } from './node.js';
import { bindSelect, link, onRoute, parameter } from './router.js';
import { bindFilter, matchesFilter } from './row-filter.js';
import { forNode, missingNodes } from './scope.js';
import { clientLink } from './subjects.js';
import { comparedPeriod, compareParameters, periodQuery } from './time-range.js';
import { NOTHING, dateTime, exactly, text } from './words.js';

/** @typedef {import('./finding-list.js').Finding} Finding */
/** @typedef {import('./finding-list.js').Change} Change */

/** How many findings, and how many changes, are listed and marked. */
const SHOWN_MAX = 200;
const GAPS_SHOWN = 5;
/** How long a period after a change its link compares. */
const EFFECT_MS = 60_000;

/** @type {Object<string, (finding: Finding) => boolean>} */
const STATES = { all: () => true, critical: ({ severity }) => severity === 'critical', ongoing: ({ ended }) => !ended, ended: ({ ended }) => Boolean(ended) };

/** @type {{findings: Finding[], changes: Change[]}} Newest first. */
let timeline = { findings: [], changes: [] };

export async function readTimeline() {
  const path = () => forNode(`/api/diagnose?${periodQuery()}`);
  const requested = path();
  const response = await ask(requested);
  if (requested !== path()) return;
  const { findings, changes, gaps = [], dropped_until: dropped, hidden_findings: hidden } = response;
  show(findings, changes);
  const notes = [
    findings.length === 0 && !hidden && 'No findings in this period.',
    gaps.length > 0 && `There is no history for ${gaps.slice(-GAPS_SHOWN).map(({ from, to }) => `${dateTime(from)} to ${dateTime(to)}`).join(', ')}.`,
    dropped && `The history was full; entries before ${dateTime(dropped)} may be missing.`,
    hidden > 0 && `Your ACL rules hide ${exactly(hidden)} ${hidden === 1 ? 'finding' : 'findings'}.`,
  ];
  say(byId('timeline-note'), [...notes.filter(Boolean), ...missingNodes(response)].join(' '));
}

/** @param {?string} reason Why the node refused the request, or null if it did not. */
export function timelineRefused(reason) {
  refusal('timeline')(reason);
  if (reason === null) return;
  show([], []);
  for (const id of ['timeline-note', 'changes-note']) say(byId(id), '');
}

/**
 * @param {Finding[]} findings
 * @param {Change[]} changes
 */
function show(findings, changes) {
  timeline = {
    findings: findings.toSorted((one, other) => other.started - one.started),
    changes: changes.toSorted((one, other) => other.time - one.time),
  };
  showLists();
  showChosen();
}

/**
 * @param {unknown[]} matching
 * @param {unknown[]} all
 * @returns {string} What a list leaves out.
 */
function describeCut(matching, all) {
  const filtered = matching.length < all.length ? `${exactly(matching.length)} of ${exactly(all.length)} match the filter. ` : '';
  return filtered + (matching.length > SHOWN_MAX ? `The latest ${SHOWN_MAX} of ${exactly(matching.length)} are shown.` : '');
}

function showLists() {
  const words = ({ kind, store, culprit, headline, evidence, symptoms = [] }) => [kind, store, text(culprit), headline, evidence, ...symptoms.flatMap(words)];
  const findings = timeline.findings.filter(STATES[byId('timeline-state').value]).filter((finding) => matchesFilter(words(finding)));
  showFindings(byId('past-findings'), findings.slice(0, SHOWN_MAX), findings.length === 1 ? 1 : 0);
  say(byId('timeline-count'), describeCut(findings, timeline.findings));

  const changes = timeline.changes.filter(({ kind, detail, store, client }) => matchesFilter([kind, detail, store, client]));
  const rows = [...new Map(changes.slice(0, SHOWN_MAX).map((change) => [JSON.stringify(change), change]))];
  const cells = ({ time, detail, store, client }) => [() => make('a', {}, dateTime(time)), detail, store ?? NOTHING, client ? () => clientLink(client) : NOTHING];
  showRows(byId('changes'), rows, ([id]) => id, ([, change]) => cells(change));
  rows.forEach(([, { time }], at) => {
    byId('changes').rows[at].querySelector('a').href = link('overview', { ...compareParameters({ from: time, to: time + EFFECT_MS }), finding: null });
  });
  byId('changes').parentElement.hidden = rows.length === 0;
  say(byId('changes-note'), timeline.changes.length === 0 ? 'No changes in this period.' : describeCut(changes, timeline.changes));
}

/** Shows the finding in the URL above the charts. A new finding is not in the timeline yet. */
function showChosen() {
  const name = parameter('finding');
  const isChosen = (finding) => findingName(finding) === name;
  const distance = ({ started }) => Math.abs(started - (comparedPeriod()?.from ?? nodeTime()));
  const [past] = timeline.findings.filter(isChosen).sort((one, other) => distance(one) - distance(other));
  const chosen = past ?? latestDiagnosis()?.findings.find(isChosen);
  byId('chosen').hidden = chosen === undefined;
  showFindings(byId('chosen-finding'), chosen ? [chosen] : [], 1);
}

/** @returns {import('./time-chart.js').Mark[]} */
export function timelineMarks() {
  return [
    ...timeline.findings.slice(0, SHOWN_MAX).map((finding) => ({
      kind: finding.severity === 'critical' ? 'critical' : 'warning',
      from: finding.started,
      to: finding.ended ?? nodeTime(),
      text: headlineOf(finding),
    })),
    ...timeline.changes.slice(0, SHOWN_MAX).map((change) => ({ kind: 'change', from: change.time, to: change.time, text: describeChange(change) })),
  ];
}

bindSelect(byId('timeline-state'), 'state');
bindFilter('timeline-filter', showLists);
onRoute(showChosen);
