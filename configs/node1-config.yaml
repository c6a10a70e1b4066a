# HyperCache: the first node, and the reference of every key.
#
# Every key may be left out; what stands here are the defaults. An unknown key is refused, with its line.
# Check a file with:   hypercache check-config configs/node1-config.yaml
# Run a node with it:  hypercache --config configs/node1-config.yaml
#
# Flags win over environment variables (HYPERCACHE_*), those win over the file, the file over the defaults.
# Sizes:     bytes, or a number with KB, MB, GB or TB: powers of 1024, as Redis reads kb, mb and gb (KiB … mean the same).
# Durations: a number with its unit, one of d h m s ms us ns, such as 1h, 300s, 100ms or 1h30m. Only 0 needs no unit.
# Relative paths are relative to the folder the node is started in.

node:
  # Name of the node, unique in its cluster: 1 to 64 letters, digits, `-`, `_` or `.`, a letter or digit first.
  id: node-1
  # Folder of the node's data; one node per folder. Left out: ./data/<id>.
  data_dir: ./data/node-1
  # Memory that the process as a whole may take. Near it the node gives way step by step and at last refuses writes, so that
  # the kernel need not end it. auto: the limit of its control group (container), else the machine's memory. 0 (no limit), or
  # 0 or 32MB to 1024TB; of this and what auto finds the smaller one holds.
  memory_limit: auto

network:
  # Where Redis clients connect: an IP address and a port (0: any free one). 0.0.0.0 listens on every address; set a
  # password then, or others than this machine are refused (security.protected_mode).
  resp_addr: 127.0.0.1:8080
  # Where the HTTP API, the health checks and /metrics are served.
  http_addr: 127.0.0.1:9080
  # Redis connections at the most; one more is refused with an error. 1 to 1000000.
  max_connections: 10000
  # A client idle for longer is disconnected. 0 (never) or: 0 or 100ms to 365d.
  idle_timeout: 0s
  # Interval of TCP keep-alive probes, which find dead peers. 0 (none) or whole seconds: 0 or 1s to 32767s.
  tcp_keepalive: 300s
  # Connections that may wait to be accepted; the kernel may lower it. 1 to 65535.
  tcp_backlog: 511
  # Threads that serve connections. 0 (one for each core), or 1 to 1024.
  io_threads: 0
  # Whether connections change threads under load: those whose packets arrive on one processor come together on one thread,
  # and threads rest while other programs take their processors.
  adaptive_io_threads: true
  # Longest single argument, such as a value. 1KB to 3GB.
  max_bulk_bytes: 512MB
  # Most bytes of unanswered input of one client; at least max_bulk_bytes. 64KB to 3GB.
  max_query_buffer: 1GB
  # Longest command that is typed as a line instead of sent by a client library. 1KB to 16MB.
  max_inline_bytes: 64KB
  # Most arguments of one command. 16 to 16777216.
  max_arguments: 1048576
  # Largest body of an HTTP request. 1KB to 4GB.
  http_max_body: 64MB
  # How long a stopping node waits for requests under way. 0 (not at all) or: 0 or 1ms to 1h.
  shutdown_timeout: 10s
  # What all clients together may make the node hold for them; beyond it the largest are disconnected. 0 (no limit), or
  # 0 to 1024TB, or a share of cache.max_memory: 1% to 100%.
  max_client_memory: 0
  # Keys that are remembered at the most for clients that cache them (CLIENT TRACKING). 0 (no limit), or 0 to 4294967295.
  tracking_max_keys: 1000000
  # Channels, patterns and shard channels that one client may subscribe to. 0 (no limit), or 0 to 4294967295.
  max_subscriptions: 1000000
  # Where requests again and again wait longer than this for their turn, commands about data that do so are refused with -BUSY: so
  # what is answered is answered in time. 0 (never) or: 0 or 1ms to 1m.
  max_queue_delay: 2s
  # How much may wait for a client that takes its replies or messages slowly, before it is disconnected.
  output_limits:
    # All clients but those that have subscribed.
    normal:
      # Bytes at which it is disconnected at once. 0 (no limit), or 0 to 1024TB.
      hard: 0
      # Bytes at which it is disconnected once they have been reached for soft_time. 0 (no limit), or 0 to 1024TB.
      soft: 0
      # In whole seconds: 0 or 1s to 1d.
      soft_time: 0s
    # Clients that have subscribed.
    pubsub:
      # As above. 0 (no limit), or 0 to 1024TB.
      hard: 32MB
      # As above. 0 (no limit), or 0 to 1024TB.
      soft: 8MB
      # As above. In whole seconds: 0 or 1s to 1d.
      soft_time: 60s

cache:
  # Parts a store is split into, each with its own lock: a power of two, 1 to 1024.
  shards: 64
  # Time between two sweeps for expired keys. 10ms to 1m.
  expiry_interval: 100ms
  # Bytes of data that all stores together may hold. 0 (no limit) or: 0 or 64KB to 1024TB.
  max_memory: 0
  # Events about keys that are published, in the letters of Redis's notify-keyspace-events: K (by key) or E (by event), and
  # what they are about, such as A (all). Empty: none.
  keyspace_events: ""
  # Whether a sample of the keys of each store is followed, to tell what its hit ratio would be with more memory or less.
  miss_ratio_curves: true

scripts:
  # A script that has run for longer keeps nobody waiting: others are told BUSY, and SCRIPT KILL ends it. 0 (never), or
  # 0 or 1ms to 365d.
  busy_after: 5s

# What is kept on disk, below node.data_dir. docs/persistence.md tells what each choice promises.
persistence:
  # false: no store keeps anything, whatever its rules say.
  enabled: true
  # What a store keeps that does not say it itself: disabled (nothing), aof+snapshot (a log of every change, and snapshots that
  # keep it short), aof_only (the log; snapshots only when it has grown long) or snapshot_only (what was written since the last
  # one is lost with the process).
  mode: disabled
  # When the log is forced to disk: always (before a write is acknowledged), periodic, or never (when the system likes).
  fsync: periodic
  # Time between two syncs where that is periodic: about what a crash of the machine takes. 1ms to 1h.
  fsync_interval: 1s
  # So many changes are synced at once, where that is periodic. 1 to 1000000000.
  batch_size: 10000
  # Time between two snapshots; where nothing has changed none is written. 1s to 30d.
  snapshot_interval: 5m
  # Of the log and of snapshots: none, lz4 (fast) or zstd (smaller).
  compression: none
  # What a node does at its start with files that are damaged: strict (it tells where, and does not start) or repair (it keeps
  # what is whole, and tells what it has left out).
  recovery: strict
  # A file of the log ends when it has grown to this size. 64KB to 64GB.
  segment_size: 64MB
  # The log is shortened by new snapshots when it takes more than this percentage of what the present ones take. 0 (never), or
  # 0 to 1000000.
  rewrite_percentage: 100
  # And not before it has this size. 0 to 1024TB.
  rewrite_min_size: 64MB

# Up to 64 named keyspaces, in the order of SELECT. The first is `default`; a list without it gets it put in front.
stores:
    # 1 to 64 letters, digits, `-` or `_`, not all of them digits.
  - name: default
    # Bytes of data the store may hold. 0 (no limit of its own) or: 0 or 64KB to 1024TB.
    max_memory: 0
    # What gives way when a limit is reached: none (writes are refused with an -OOM error), lru, lfu, random, session, volatile-lru,
    # volatile-lfu, volatile-random or volatile-ttl.
    eviction: none
    # Time to live of keys written without one. 0 (none) or: 0 or 1ms to 3650d.
    default_ttl: 0s
    # A filter that answers for absent keys: true, false, or a map with false_positive_rate, 0.001 to 0.1.
    cuckoo_filter: false
    # Bytes at the most in which the store remembers which keys have left it and why, so that each miss can be told with its
    # reason: 2 for each key. 0 (nothing is remembered) or: 0 or 64KB to 64GB.
    miss_history: 1MB
    # Facts about keys (who has written them, when and why they have left) that the store keeps for `WHY`, each 104 bytes,
    # from 0 to 262144.
    key_journal: 16384
    # What is kept on disk: a word as in persistence.mode, or a map with mode, fsync, fsync_interval, batch_size,
    # snapshot_interval and compression. What is not said here, as nothing is, is as in `persistence`.
    persistence: {}
    # How many nodes of a cluster have each key: 1, 2, 3 or 5, at most cluster.expect. Not said: as in cluster.replication_factor.
    # replication_factor: 1

# How the node stands together with others. docs/cluster.md tells what a cluster does and how to run one.
cluster:
  # false: the node stands for itself, and nothing else of this section matters.
  enabled: false
  # Name of the cluster, in the form of node.id; nodes of another one are refused.
  name: hypercache
  # Where others are found: host and port of their gossip, such as node-2:7946. The node itself may be among them, so all nodes
  # can have the same list.
  seeds: []
  # So many nodes form the cluster once they have found each other; others are let in later. The same on all nodes, 1 to 64.
  expect: 3
  # Where the node stands, such as a rack or a data centre, in the form of node.id. Empty: nowhere in particular.
  zone: ""
  # Where Redis clients connect that know clusters. network.resp_addr answers any client for any key.
  cluster_addr: 127.0.0.1:8180
  # Where nodes find each other, by UDP.
  gossip_addr: 127.0.0.1:7946
  # Where nodes ask each other, by TCP.
  rpc_addr: 127.0.0.1:7966
  # How others reach the node where that is not by the addresses above, as in a container.
  announce:
    # Host name or IP address. Empty: the addresses above.
    host: ""
    # The same for clients, where the node has another name for them. Empty: `host`.
    client_host: ""
    # Ports from 0 to 65535, as they are reached from outside. 0: those above.
    resp_port: 0
    http_port: 0
    cluster_port: 0
    gossip_port: 0
    rpc_port: 0
  # Parts that the slots of the keys are cut into, each with one holder: a power of two, 1 to 64, at most cache.shards.
  partitions: 16
  # How many nodes have each key of a store that does not say it itself: 1, 2, 3 or 5, at most `expect`.
  replication_factor: 1
  # Time between two signs of life of the leader that the nodes elect. 20ms to 10s.
  heartbeat: 150ms
  # After this long without one, up to twice as long, they elect another. 100ms to 1m, at least three times the heartbeat. A node that is cut
  # off answers for no key within this time, and others take over what it had.
  election_timeout: 750ms
  # By which nodes know each other, at least 16 bytes, the same on all. Better than a secret in this file is one in a file of its
  # own:  secret_file: /run/secrets/hypercache-cluster  (that line, and nothing else, in it)
  secret: ""

security:
  # Password of the default user, 1 to 512 bytes. Empty: no authentication. Better than a password in this file is one
  # in a file of its own:  requirepass_file: /run/secrets/hypercache  (that line, and nothing else, in it)
  requirepass: ""
  # File of users in Redis's format, one a line: `user name on #hash ~keys* &channels* +@read`. It has to be there; ACL LOAD
  # reads it again and ACL SAVE writes it. Empty: users that ACL SETUSER makes last as long as the node runs.
  users_file: ""
  # Whether clients of other machines are refused while the default user has no password.
  protected_mode: true
  # Different wrong passwords that may come from one address within a minute; after that none of its passwords is looked at for a
  # while. 0 (no limit) to 1000000.
  max_auth_failures: 30
  # Where there is a password, a client that has not given it by then is disconnected. 0 (never) or: 0 or 1s to 1d.
  auth_timeout: 60s
  # Who may use DEBUG, which can stop a thread for as long as it likes: no, local (clients on this machine) or yes.
  enable_debug_command: "no"
  # Encryption by TLS 1.2 and 1.3. docs/security.md tells how to get certificates and what is encrypted.
  tls:
    # The node's certificate, and those between it and its authority after it, in PEM. With it and its key RESP and HTTP take
    # encrypted connections as well, at the same ports. SIGHUP reads the files anew. Empty: nothing is encrypted.
    cert_file: ""
    # The private key of the certificate, in PEM and without a passphrase.
    key_file: ""
    # The authorities that sign the certificates of clients and of other nodes, in PEM.
    ca_cert_file: ""
    # Whether clients that encrypt have to show a certificate: no, optional (one that is shown has to be right) or yes.
    auth_clients: "no"
    # Which doors take encrypted connections alone: none, resp, http or all.
    require: none
    # Whether nodes of a cluster ask each other by TLS, each with its certificate; the same on all. It must be for the node's id.
    cluster: false
    # How long a client may take until its connection is encrypted. 100ms to 5m.
    handshake_timeout: 10s

telemetry:
  # `service.name` of log lines and spans, 1 to 1024 bytes.
  service_name: hypercache
  log:
    # off, error, warn, info, debug or trace; for a part of the program: `info,hypercache::server=debug`.
    level: info
    # Folder of node.ndjson, command.ndjson and audit.ndjson. Left out: ./logs/<id>.
    dir: ./logs/node-1
    # Write the node and audit streams to standard output.
    stdout: true
    # Write all streams to files below `dir`.
    files: true
    # A file is rotated when it has grown to this size. 4KB to 64GB.
    max_file_size: 64MB
    # Files kept per stream, the one being written among them. 1 to 1000.
    max_files: 4
    # Which commands get a line: adaptive (errors, slow ones and administration always, the rest sampled to the budget,
    # with the weight on each line), all, off.
    command_log: adaptive
    # Lines a second that `adaptive` aims at. 0 to 1000000.
    command_budget: 300
    # How keys show in lines and spans: hashed, plain, prefix (up to the first `:`), off. Values never show.
    keys: hashed
  tracing:
    # Where spans go by OTLP/gRPC, such as http://localhost:4317. Empty: nowhere.
    endpoint: ""
    # The authorities that may have signed the receiver's certificate where the address begins with https://, in PEM. Empty: those
    # that the system trusts.
    ca_cert_file: ""
    # Which commands get a span: adaptive (failed, slow, first of their kind and parent-sampled ones always, the rest
    # sampled to the budget), all, parent (only those whose caller sampled), off.
    mode: adaptive
    # Spans a second that `adaptive` aims at. 0 to 1000000.
    span_budget: 500
    # Chance that an ordinary command has of a span at the most, whatever the budget. 0 to 1.
    max_ratio: 1
    # How long one export may take. 100ms to 5m.
    timeout: 10s
    # Spans that may wait for export; more are dropped and counted. 1 to 1048576.
    queue: 8192
    # Spans in one export at the most; at most `queue`. 1 to 65536.
    batch: 512
    # An incomplete batch is exported after this long. 10ms to 1m.
    flush_interval: 1s
  # A command that takes longer is slow: always logged and traced. 1us to 1m.
  slow_command: 10ms
  # What SLOWLOG and COMMANDLOG keep in memory.
  command_logs:
    # Slow commands. 0 to 1000000.
    slow_entries: 128
    # A request of so many bytes is large. 0 (each is), or 0 to 1024TB.
    large_request: 1MB
    # Large requests. 0 to 1000000.
    large_request_entries: 128
    # A reply of so many bytes is large. 0 (each is), or 0 to 1024TB.
    large_reply: 1MB
    # Commands with large replies. 0 to 1000000.
    large_reply_entries: 128
