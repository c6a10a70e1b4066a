//! The metrics by key pattern and by client.

use crate::definition::CounterDef;
use crate::definition::GaugeDef;
use crate::definition::catalogue;

catalogue! {
    GaugeDef PREFIX_KEYS ["store", "prefix"] Collected "hypercache_prefix_keys";
    "Keys that this node leads, by key pattern; estimated in a large store."

    GaugeDef PREFIX_KEYS_WITHOUT_TTL ["store", "prefix"] Collected "hypercache_prefix_keys_without_ttl";
    "Keys without a TTL that this node leads, by key pattern; estimated in a large store."

    GaugeDef PREFIX_MEMORY ["store", "prefix"] Collected "hypercache_prefix_memory_bytes";
    "Memory of the keys that this node leads, by key pattern; estimated in a large store."

    GaugeDef PREFIX_MEMORY_ERROR ["store", "prefix"] Collected "hypercache_prefix_memory_error_bytes";
    "Margin of error of hypercache_prefix_memory_bytes at 95 % confidence; 0 if every key was measured."

    CounterDef PREFIX_READS ["store", "prefix"] Collected "hypercache_prefix_reads_total";
    "Key accesses by read-only commands, by key pattern; sampled."

    CounterDef PREFIX_WRITES ["store", "prefix"] Collected "hypercache_prefix_writes_total";
    "Key accesses by write commands, by key pattern; sampled."

    CounterDef PREFIX_HITS ["store", "prefix"] Collected "hypercache_prefix_hits_total";
    "Lookups that found their key, by key pattern; sampled."

    CounterDef PREFIX_MISSES ["store", "prefix", "reason"] Collected "hypercache_prefix_misses_total";
    "Lookups that missed, by key pattern; sampled; reason is never_seen, deleted, expired or evicted."

    CounterDef PREFIX_EVICTIONS ["store", "prefix"] Collected "hypercache_prefix_evictions_total";
    "Evicted keys, by key pattern; sampled."

    CounterDef PREFIX_TRANSFERRED ["store", "prefix"] Collected "hypercache_prefix_transferred_bytes_total";
    "Bytes of requests and replies, by key pattern; sampled."

    CounterDef PREFIX_CPU ["store", "prefix"] Collected "hypercache_prefix_cpu_seconds_total";
    "Execution time of the commands that this node received, by key pattern; sampled."

    CounterDef CLIENT_COMMANDS ["client", "user", "library"] Collected "hypercache_client_commands_total";
    "Commands by client name, ACL user and library."

    CounterDef CLIENT_CPU ["client", "user", "library"] Collected "hypercache_client_cpu_seconds_total";
    "Execution time of a client's commands, on whichever node they ran."

    CounterDef CLIENT_TRANSFERRED ["client", "user", "library", "direction"] Collected
    "hypercache_client_transferred_bytes_total";
    "Bytes of a client's requests and replies; direction is received or sent."

    CounterDef CLIENT_ERRORS ["client", "user", "library"] Collected "hypercache_client_errors_total";
    "A client's commands that returned an error."

    CounterDef CLIENT_SLOW ["client", "user", "library"] Collected "hypercache_client_slow_commands_total";
    "A client's commands that reached the slow log's threshold."

    CounterDef CLIENT_CONNECTIONS ["client", "user", "library"] Collected "hypercache_client_connections_total";
    "RESP connections that a client has opened."
}
