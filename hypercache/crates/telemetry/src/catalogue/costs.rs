//! The metrics by store, by key pattern, by queue and by client.

use crate::definition::{CounterDef, GaugeDef, catalogue};

catalogue! {
    GaugeDef STORE_CONFIGURED ["store"] Collected "hypercache_store_configured_limit_bytes";
    "A store's max_memory; it exceeds hypercache_store_limit_bytes while the budgets are scaled down."

    GaugeDef MEMORY_SHARED [] Collected "hypercache_memory_shared_bytes";
    "Memory that the stores without a limit share; absent if it is unlimited."

    CounterDef STORE_COMMANDS ["store"] Collected "hypercache_store_commands_total";
    "Commands that this node received for a store, without connection, server and cluster commands."

    CounterDef STORE_USER_COMMANDS ["store", "user"] Collected "hypercache_store_user_commands_total";
    "A store's commands by ACL user, for its 16 busiest users; sampled."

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

    GaugeDef QUEUE_DEPTH ["store", "queue"] Collected "hypercache_queue_depth";
    "Entries in a queue that this node leads."

    GaugeDef QUEUE_BACKLOG ["store", "queue"] Collected "hypercache_queue_backlog";
    "Entries that wait for a consumer: all of a work queue, the due ones of a delay queue, or the largest lag of a stream's groups."

    CounterDef QUEUE_ADDED ["store", "queue"] Collected "hypercache_queue_added_total";
    "Entries added to a queue."

    CounterDef QUEUE_CONSUMED ["store", "queue"] Collected "hypercache_queue_consumed_total";
    "Entries consumed from a queue; for a stream, by its busiest group."

    GaugeDef QUEUE_CONSUMERS ["store", "queue"] Collected "hypercache_queue_consumers";
    "Connections that are blocked on a queue or have tried to consume from it in the last 15 seconds."

    GaugeDef QUEUE_PENDING ["store", "queue"] Collected "hypercache_queue_pending";
    "Stream entries that were delivered and not acknowledged, in all groups."

    GaugeDef QUEUE_PENDING_AGE ["store", "queue"] Collected "hypercache_queue_oldest_pending_seconds";
    "Age of the oldest unacknowledged delivery of a stream."

    GaugeDef QUEUE_STALLED ["store", "queue"] Collected "hypercache_queue_stalled_seconds";
    "How long the entries of a stalled queue have waited without any consumption; 0 unless it is stalled."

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

    CounterDef HOST_COMMANDS ["host"] Collected "hypercache_client_host_commands_total";
    "Commands by the IP address of the client."

    CounterDef HOST_CPU ["host"] Collected "hypercache_client_host_cpu_seconds_total";
    "Execution time of the commands from an IP address, on whichever node they ran."

    GaugeDef RULE_REMAINING ["rule", "action", "dry_run"] Collected "hypercache_client_rule_remaining_seconds";
    "Time until a client rule ends."

    CounterDef RULE_MATCHED ["rule", "action", "dry_run"] Collected "hypercache_client_rule_matched_total";
    "Commands that a client rule has matched."

    CounterDef RULE_REFUSED ["rule", "action", "dry_run"] Collected "hypercache_client_rule_refused_total";
    "Commands that a client rule has refused, or in a dry run would have."

    CounterDef RULE_DELAYED ["rule", "action", "dry_run"] Collected "hypercache_client_rule_delayed_total";
    "Commands that a client rule has delayed, or in a dry run would have."

    CounterDef RULE_OVER_LIMIT ["rule", "action", "dry_run"] Collected "hypercache_client_rule_over_limit_total";
    "Commands that ran above a client rule's limit, because a delay is at most 250 ms."

    CounterDef RULE_DELAY ["rule", "action", "dry_run"] Collected "hypercache_client_rule_delay_seconds_total";
    "Time for which a client rule has delayed connections."

    CounterDef SCRIPT_CALLS ["script"] Collected "hypercache_script_calls_total";
    "Runs on this node, by script digest or function name."

    CounterDef SCRIPT_CPU ["script"] Collected "hypercache_script_cpu_seconds_total";
    "Execution time on this node, by script digest or function name."
}
