'use strict';
// Fixed responses of /api/diagnose, /api/prefixes and /api/clients, for tests that need exact figures.

const HEALTHY = { status: 'healthy', summary: 'Healthy: no problems found.', findings: [], hidden_findings: 0 };

/** Names that would break markup, attributes, selectors, regular expressions, object lookups or the layout. */
const UNTRUSTED = [
  '<img src="/stolen" onerror="document.title = 1">:*',
  '</td></tr><script>document.title = 1</script><b>',
  '" onmouseover="document.title = 1" \'`',
  '(.*[a-z+?\\$&${name}',
  '&lt;b&gt;',
  '__proto__',
  'long'.repeat(60),
];

function finding(fields) {
  return {
    kind: 'big-value',
    severity: 'warning',
    store: 'default',
    culprit: 'report:2031',
    evidence: 'The string is 2 MB. Reading it delays other commands on the same thread.',
    action: 'Split the value, or compress it.',
    trace_id: null,
    ...fields,
  };
}

function prefix({ errors, ...fields }) {
  return {
    store: 'default',
    label: fields.prefix,
    pinned: false,
    keys: 120_000,
    memory_bytes: 48 << 20,
    no_ttl_ratio: 0.25,
    reads: 400,
    writes: 80,
    hits: 360,
    misses: 40,
    hit_ratio: 0.9,
    misses_by_reason: { never_seen: 10, deleted: 0, expired: 30, evicted: 0 },
    evictions: 0,
    transferred_bytes: 5 << 20,
    cpu_seconds: 1.5,
    recent: { reads_per_second: 120, writes_per_second: 0.04, evictions_per_second: 0, bytes_per_second: 4096, cpu_ratio: 0.012, hit_ratio: 0.9 },
    errors: { keys: 0.02, memory_bytes: 0.03, reads: 0.01, writes: 0, hits: 0.01, misses: 0.03, evictions: 0, transferred_bytes: 0, cpu_seconds: 0, ...errors },
    ...fields,
  };
}

function client({ recent, ...fields }) {
  return {
    user: 'default',
    library: 'redis-py',
    address: '10.0.0.7',
    commands: 90_000,
    cpu_seconds: 12.5,
    received_bytes: 1 << 20,
    sent_bytes: 3 << 20,
    errors: 2,
    slow_commands: 4,
    connections: 6,
    recent: { commands_per_second: 1500, cpu_ratio: 0.25, bytes_per_second: 2048, connections_per_second: 0.5, ...recent },
    ...fields,
  };
}

/** One response for each route, with every kind of element that the page can show. */
function sampleResponses() {
  const findings = [finding({ severity: 'critical', trace_id: '4bf92f3577b34da6a3ce929d0e0e4736' }), finding({ store: null })];
  return {
    diagnose: { ...HEALTHY, status: 'critical', summary: '2 problems found, 1 critical.', findings },
    prefixes: { age_seconds: 2, prefixes: [prefix({ prefix: 'user:*:profile', label: '9c1e44d0', pinned: true }), prefix({ prefix: 'other' })] },
    clients: { clients: [client({ name: 'reports' }), client({ name: '' })] },
  };
}

module.exports = { HEALTHY, UNTRUSTED, client, finding, prefix, sampleResponses };
