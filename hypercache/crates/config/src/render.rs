//! Renders a configuration as loadable YAML, without secrets.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use super::Config;
use super::Persistence;
use super::Rename;
use super::User;
use super::backup::S3;
use super::units::HumanDuration;
use super::units::Size;
use super::words::Word;

impl Config {
    /// Renders the configuration as YAML. Loading it yields the same configuration, except that secrets and
    /// `recover_to` are omitted.
    pub fn to_yaml(&self) -> String {
        let mut page = Page::default();
        self.render_node(&mut page);
        self.render_stores(&mut page);
        self.render_cluster(&mut page);
        self.render_replicaof(&mut page);
        self.render_backup(&mut page);
        page.section(0, "security");
        match self.security.requirepass {
            Some(_) => page.text.push_str("  # requirepass: set, but not shown\n"),
            None => page.key(2, "requirepass", quoted("")),
        }
        page.key(2, "users_file", file(self.security.users_file.as_deref()));
        let users = &self.security.users;
        if users.iter().any(User::has_passwords) {
            page.text
                .push_str("  # The passwords of these users are not shown; `resetpass` stands for each.\n");
        }
        page.key(2, "users", serde_json::Value::from_iter(users.iter().map(User::without_passwords)));
        let renames = &self.security.renamed_commands;
        if renames.iter().any(|rename| !rename.to.0.is_empty()) {
            page.text.push_str("  # The new names of these commands are not shown; `''` stands for each.\n");
        }
        page.key(2, "renamed_commands", serde_json::Value::from(Rename::without_new_names(renames)));
        page.key(2, "protected_mode", self.security.protected_mode);
        page.key(2, "allowed_hosts", serde_json::Value::from(self.security.allowed_hosts.clone()));
        page.key(2, "max_auth_failures", self.security.max_auth_failures);
        page.key(2, "auth_timeout", time(self.security.auth_timeout));
        page.key(2, "enable_debug_command", quoted(self.security.enable_debug_command.word()));
        let tls = &self.security.tls;
        page.section(2, "tls");
        page.key(4, "cert_file", file(tls.cert_file.as_deref()));
        page.key(4, "key_file", file(tls.key_file.as_deref()));
        page.key(4, "ca_cert_file", file(tls.ca_cert_file.as_deref()));
        page.key(4, "auth_clients", quoted(tls.auth_clients.word()));
        page.key(4, "require", quoted(tls.require.word()));
        page.key(4, "cluster", tls.cluster);
        page.key(4, "handshake_timeout", time(tls.handshake_timeout));
        self.render_telemetry(&mut page);
        page.text
    }

    fn render_node(&self, page: &mut Page) {
        page.section(0, "node");
        page.key(2, "id", quoted(&self.node.id));
        page.key(2, "data_dir", quoted(&self.node.data_dir.to_string_lossy()));
        page.key(2, "memory_limit", self.node.memory_limit);
        page.key(2, "disable_thp", self.node.disable_thp);
        page.key(2, "redis_version", quoted(&self.node.redis_version.to_string()));
        let network = &self.network;
        page.section(0, "network");
        for (key, addresses) in network.listeners() {
            page.key(2, key.trim_start_matches("network."), quoted(&addresses.to_string()));
        }
        page.key(2, "ipv6_loopback", network.ipv6_loopback);
        page.key(2, "unix_socket", file(network.unix_socket.as_deref()));
        page.key(2, "unix_socket_permissions", format!("\"{:o}\"", network.unix_socket_permissions));
        page.key(2, "max_connections", network.max_connections);
        page.key(2, "idle_timeout", time(network.idle_timeout));
        page.key(2, "tcp_keepalive", time(network.tcp_keepalive));
        page.key(2, "tcp_backlog", network.tcp_backlog);
        page.key(2, "io_threads", network.io_threads);
        page.key(2, "adaptive_io_threads", network.adaptive_io_threads);
        page.key(2, "max_bulk_bytes", Size(network.max_bulk_bytes as u64));
        page.key(2, "max_query_buffer", Size(network.max_query_buffer as u64));
        page.key(2, "max_inline_bytes", Size(network.max_inline_bytes as u64));
        page.key(2, "max_arguments", network.max_arguments);
        page.key(2, "http_max_body", Size(network.http_max_body as u64));
        page.key(2, "shutdown_timeout", time(network.shutdown_timeout));
        page.key(2, "max_client_memory", network.max_client_memory);
        page.key(2, "tracking_max_keys", network.tracking_max_keys);
        page.key(2, "max_subscriptions", network.max_subscriptions);
        page.key(2, "max_queue_delay", time(network.max_queue_delay));
        page.section(2, "output_limits");
        for (class, limit) in
            [("normal", &network.output_limits.normal), ("pubsub", &network.output_limits.pubsub)]
        {
            page.section(4, class);
            page.key(6, "hard", Size(limit.hard));
            page.key(6, "soft", Size(limit.soft));
            page.key(6, "soft_time", time(limit.soft_time));
        }
        page.section(0, "cache");
        page.key(2, "databases", self.cache.databases);
        page.key(2, "shards", self.cache.shards);
        page.key(2, "expiry_interval", time(self.cache.expiry_interval));
        page.key(2, "max_memory", self.cache.configured_max_memory());
        page.key(2, "eviction_policy", quoted(self.cache.eviction_policy.word()));
        page.key(2, "value_compression", quoted(self.cache.value_compression.word()));
        page.key(2, "default_ttl", time(self.cache.default_ttl));
        page.key(2, "keyspace_events", quoted(&self.cache.keyspace_events));
        page.key(2, "miss_ratio_curves", self.cache.miss_ratio_curves);
        if self.cache.parameters.is_empty() {
            page.key(2, "parameters", "{}");
        } else {
            page.section(2, "parameters");
            self.cache.parameters.iter().for_each(|(name, value)| page.key(4, name, quoted(value)));
        }
        page.section(0, "scripts");
        page.key(2, "busy_after", time(self.scripts.busy_after));
        page.section(0, "search");
        page.key(2, "timeout", time(self.search.timeout));
        page.key(2, "max_indexes", self.search.max_indexes);
        page.section(0, "persistence");
        page.key(2, "enabled", self.persistence.enabled);
        page.persistence(2, &self.persistence.stores);
        // `recover_to` is omitted because it applies to one start only.
        page.key(2, "recovery", self.persistence.recovery.word());
        page.key(2, "segment_size", Size(self.persistence.segment_size));
        page.key(2, "rewrite_percentage", self.persistence.rewrite_percentage);
        page.key(2, "rewrite_min_size", Size(self.persistence.rewrite_min_size));
        page.key(2, "import_from", file(self.persistence.import_from.as_deref()));
    }

    fn render_replicaof(&self, page: &mut Page) {
        let replicaof = &self.replicaof;
        page.section(0, "replicaof");
        page.key(
            2,
            "address",
            quoted(&replicaof.address.as_ref().map(ToString::to_string).unwrap_or_default()),
        );
        page.key(2, "user", quoted(&replicaof.user));
        match replicaof.password {
            Some(_) => page.text.push_str("  # password: set, but not shown\n"),
            None => page.key(2, "password", quoted("")),
        }
        page.key(2, "tls", replicaof.tls);
        page.key(2, "ca_cert_file", file(replicaof.ca_cert_file.as_deref()));
        page.key(2, "cert_file", file(replicaof.cert_file.as_deref()));
        page.key(2, "key_file", file(replicaof.key_file.as_deref()));
        page.key(2, "priority", replicaof.priority);
        page.key(2, "announced", replicaof.announced);
        page.key(2, "announce_ip", quoted(&replicaof.announce_ip));
        page.key(2, "announce_port", replicaof.announce_port);
        page.key(2, "empty_primary", replicaof.empty_primary.word());
        page.key(2, "guard", !replicaof.is_unguarded);
    }

    fn render_backup(&self, page: &mut Page) {
        let (backup, s3) = (&self.backup, &self.backup.s3);
        page.section(0, "backup");
        page.key(2, "schedule", optional(backup.schedule.as_ref()));
        page.key(2, "destination", optional(backup.destination.as_ref()));
        page.key(2, "keep", backup.keep);
        page.key(2, "name", optional(backup.name.as_ref()));
        page.section(2, "s3");
        page.key(4, "endpoint", optional(s3.endpoint.as_ref()));
        page.key(4, "region", optional(s3.region.as_ref()));
        page.key(4, "path_style", s3.path_style);
        page.key(4, "ca_cert_file", file(s3.ca_cert_file.as_deref()));
        page.key(4, "timeout", time(s3.timeout));
        for (key, source) in S3::SECRET_KEYS.iter().zip(&s3.secrets) {
            match source.inline {
                Some(_) => page.key(4, &format!("# {key}"), "set, but not shown"),
                None => page.key(4, key, quoted("")),
            }
            page.key(4, &format!("{key}_file"), file(source.file.as_deref()));
        }
    }

    fn render_cluster(&self, page: &mut Page) {
        let cluster = &self.cluster;
        page.section(0, "cluster");
        page.key(2, "enabled", cluster.enabled);
        page.key(2, "name", quoted(&cluster.name));
        page.key(2, "seeds", serde_json::Value::from(cluster.seeds.clone()));
        page.key(2, "expect", cluster.expect);
        page.key(2, "keep_fullest", cluster.keep_fullest);
        page.key(2, "replica_reads", cluster.replica_reads);
        page.key(2, "zone", quoted(&cluster.zone));
        page.key(2, "cluster_addr", quoted(&cluster.cluster_addr.to_string()));
        page.key(2, "gossip_addr", quoted(&cluster.gossip_addr.to_string()));
        page.key(2, "rpc_addr", quoted(&cluster.rpc_addr.to_string()));
        page.section(2, "announce");
        let announce = &cluster.announce;
        page.key(4, "host", quoted(&announce.host));
        page.key(4, "client_host", quoted(&announce.client_host));
        page.key(4, "resp_port", announce.resp_port);
        page.key(4, "http_port", announce.http_port);
        page.key(4, "cluster_port", announce.cluster_port);
        page.key(4, "sentinel_port", announce.sentinel_port);
        page.key(4, "gossip_port", announce.gossip_port);
        page.key(4, "rpc_port", announce.rpc_port);
        page.key(2, "partitions", cluster.partitions);
        page.key(2, "replication_factor", cluster.replication_factor);
        page.key(2, "sharded", cluster.sharded);
        page.key(2, "heartbeat", time(cluster.heartbeat));
        page.key(2, "election_timeout", time(cluster.election_timeout));
        page.key(2, "max_clock_offset", time(cluster.max_clock_offset));
        page.key(2, "spool_max_size", Size(cluster.spool_max_size));
        match cluster.secret {
            Some(_) => page.text.push_str("  # secret: set, but not shown\n"),
            None => page.key(2, "secret", quoted("")),
        }
        match cluster.previous_secret {
            Some(_) => page.text.push_str("  # previous_secret: set, but not shown\n"),
            None => page.key(2, "previous_secret", quoted("")),
        }
    }

    fn render_stores(&self, page: &mut Page) {
        page.section(0, "stores");
        for store in &self.stores {
            page.key(2, "- name", quoted(&store.name));
            page.key(4, "max_memory", Size(store.max_memory));
            page.key(4, "eviction", quoted(store.eviction.word()));
            page.key(4, "default_ttl", time(store.default_ttl));
            match store.cuckoo_filter {
                None => page.key(4, "cuckoo_filter", false),
                Some(rate) => {
                    page.section(4, "cuckoo_filter");
                    page.key(6, "enabled", true);
                    page.key(6, "false_positive_rate", rate);
                }
            }
            page.key(4, "miss_history", Size(store.miss_history));
            page.key(4, "key_journal", store.key_journal);
            page.key(4, "value_compression", quoted(store.value_compression.word()));
            page.section(4, "persistence");
            page.persistence(6, &store.persistence);
            page.key(4, "replication_factor", store.replication_factor);
            page.key(4, "sharded", store.sharded);
        }
    }

    fn render_telemetry(&self, page: &mut Page) {
        let log = &self.telemetry.log;
        page.section(0, "telemetry");
        page.key(2, "service_name", quoted(&self.telemetry.service_name));
        page.section(2, "log");
        page.key(4, "level", quoted(&log.level));
        page.key(4, "dir", quoted(&log.dir.to_string_lossy()));
        page.key(4, "stdout", log.stdout);
        page.key(4, "format", quoted(log.format.word()));
        page.key(4, "files", log.files);
        page.key(4, "max_file_size", Size(log.max_file_size));
        page.key(4, "max_files", log.max_files);
        page.key(4, "command_log", quoted(log.command_log.word()));
        page.key(4, "command_budget", log.command_budget);
        page.key(4, "keys", quoted(log.keys.word()));
        let tracing = &self.telemetry.tracing;
        page.section(2, "tracing");
        page.key(4, "endpoint", quoted(tracing.endpoint.as_deref().unwrap_or("")));
        page.key(4, "ca_cert_file", file(tracing.ca_cert_file.as_deref()));
        page.key(4, "mode", quoted(tracing.mode.word()));
        page.key(4, "span_budget", tracing.span_budget);
        page.key(4, "max_ratio", tracing.max_ratio);
        page.key(4, "timeout", time(tracing.timeout));
        page.key(4, "queue", tracing.queue);
        page.key(4, "batch", tracing.batch);
        page.key(4, "flush_interval", time(tracing.flush_interval));
        let otlp = &self.telemetry.otlp;
        page.section(2, "otlp");
        page.key(4, "endpoint", quoted(otlp.endpoint.as_deref().unwrap_or("")));
        page.key(4, "protocol", otlp.protocol.word());
        page.key(4, "traces_protocol", otlp.traces_protocol.word());
        page.key(4, "metrics", otlp.metrics);
        page.key(4, "metrics_endpoint", quoted(otlp.metrics_endpoint.as_deref().unwrap_or("")));
        page.key(4, "metrics_protocol", otlp.metrics_protocol.word());
        page.key(4, "metrics_interval", time(otlp.metrics_interval));
        page.key(4, "logs", otlp.logs);
        page.key(4, "logs_endpoint", quoted(otlp.logs_endpoint.as_deref().unwrap_or("")));
        page.key(4, "logs_protocol", otlp.logs_protocol.word());
        page.key(2, "slow_command", time(self.telemetry.slow_command));
        page.key(2, "history", time(self.telemetry.history));
        let logs = &self.telemetry.command_logs;
        page.section(2, "command_logs");
        page.key(4, "slow_entries", logs.slow_entries);
        page.key(4, "large_request", Size(logs.large_request));
        page.key(4, "large_request_entries", logs.large_request_entries);
        page.key(4, "large_reply", Size(logs.large_reply));
        page.key(4, "large_reply_entries", logs.large_reply_entries);
    }
}

#[derive(Default)]
struct Page {
    text: String,
}

impl Page {
    fn section(&mut self, indent: usize, name: &str) {
        writeln!(self.text, "{:indent$}{name}:", "").expect("a String takes any text");
    }

    fn persistence(&mut self, indent: usize, persistence: &Persistence) {
        self.key(indent, "mode", quoted(persistence.mode.word()));
        self.key(indent, "fsync", persistence.fsync.word());
        self.key(indent, "fsync_interval", time(persistence.fsync_interval));
        self.key(indent, "batch_size", persistence.batch_size);
        self.key(indent, "snapshot_interval", time(persistence.snapshot_interval));
        self.key(indent, "compression", persistence.compression.word());
    }

    fn key(&mut self, indent: usize, name: &str, value: impl std::fmt::Display) {
        writeln!(self.text, "{:indent$}{name}: {value}", "").expect("a String takes any text");
    }
}

fn time(duration: Duration) -> HumanDuration {
    HumanDuration(duration)
}

/// Formats a value as a YAML string; `None` becomes an empty one.
fn optional(value: Option<&impl ToString>) -> String {
    quoted(&value.map(ToString::to_string).unwrap_or_default())
}

/// Formats a path as a YAML scalar; `None` becomes an empty string.
fn file(path: Option<&Path>) -> String {
    quoted(&path.unwrap_or(Path::new("")).to_string_lossy())
}

/// Formats a YAML string: unquoted if that is unambiguous, otherwise as a JSON string, which is valid YAML.
fn quoted(text: &str) -> String {
    const TAKEN_FOR_SOMETHING_ELSE: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
    let plain = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/'))
        && !TAKEN_FOR_SOMETHING_ELSE.contains(&text.to_ascii_lowercase().as_str());
    if plain { text.to_owned() } else { serde_json::Value::from(text).to_string() }
}
