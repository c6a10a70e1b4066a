//! The `cluster` section: settings, defaults and validation.

use std::net::SocketAddr;
use std::time::Duration;

use super::Config;
use super::Secret;
use super::address::is_host;
use super::address::overlap;
use super::file::AnnounceSection;
use super::file::ClusterSection;
use super::file::ReplicationFactor;
use super::notice::Findings;
use super::notice::Notice;
use super::read::Names;
use super::read::set;
use super::read::set_time;
use super::secret::secret;
use super::units::HumanDuration;
use super::units::Size;

/// Maximum number of partitions that the hash slots are divided into.
pub const PARTITIONS_MAX: usize = 64;

pub(super) const NAME_BYTES_MAX: usize = 64;

/// A shorter secret could be brute-forced.
const SECRET_BYTES_MIN: usize = 16;

/// The error message for a replication factor above 1 on a standalone node.
pub const ALONE: &str = "is more than 1, but this node is standalone (cluster.enabled is false)";

const SHARDED_BY_DEFAULT: &str = "is not set, so stores are sharded by default. The keys of a script or a transaction \
    then need the same {hash tag}, which breaks most job queues. To give each store one leader, set it to false before \
    the cluster forms, or run STORE ALTER default SHARDED NO afterwards. To keep sharding, set it to true. Either \
    value ends this warning";

#[derive(Debug, Clone, PartialEq)]
pub struct Cluster {
    /// Whether the node is clustered. If false, the other settings have no effect.
    pub enabled: bool,
    /// The cluster name. Nodes with a different cluster name are rejected.
    pub name: String,
    /// Gossip addresses (host and port) used to discover peers. May include this node.
    pub seeds: Vec<String>,
    /// The number of nodes that bootstrap the cluster. More can join later.
    pub expect: usize,
    /// Whether this node discards its keys of a partition when a new cluster forms and another founding node
    /// has a fuller replica.
    pub keep_fullest: bool,
    /// Whether this node serves reads from its in-sync replicas.
    pub replica_reads: bool,
    /// The node's failure domain, such as a rack or a data centre. Empty if unspecified.
    pub zone: String,
    /// The RESP listen address for cluster-aware clients.
    pub cluster_addr: SocketAddr,
    /// The UDP listen address for gossip.
    pub gossip_addr: SocketAddr,
    /// The listen address for RPCs from other nodes.
    pub rpc_addr: SocketAddr,
    /// The addresses announced to peers and clients.
    pub announce: Announce,
    /// The number of partitions: slot ranges with one leader each. A power of two, at most the number of
    /// shards.
    pub partitions: usize,
    /// The default replication factor of stores; one of `REPLICATION_FACTORS`.
    pub replication_factor: u8,
    pub sharded: bool,
    pub heartbeat: Duration,
    /// Nodes elect a new leader after one to two times this duration without a heartbeat. An isolated node
    /// stops serving requests within this time.
    pub election_timeout: Duration,
    /// How far this node's clock may be from the cluster time. Zero disables the check.
    pub max_clock_offset: Duration,
    /// The most disk space for writes that out-of-sync replicas still need. 0 disables the spool.
    pub spool_max_size: u64,
    /// The shared secret that authenticates nodes. If `None`, any host that can connect may join.
    pub secret: Option<Secret>,
    /// The secret that `secret` replaces. Nodes that have either one are accepted.
    pub previous_secret: Option<Secret>,
}

/// The addresses that a node announces if they differ from its listen addresses.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Announce {
    /// The host name or IP address for peers and clients. If empty, the listen addresses are used.
    pub host: String,
    /// The host name or IP address for clients. If empty, `host` is used.
    pub client_host: String,
    /// The RESP port. For all ports here, 0 means the listen port.
    pub resp_port: u16,
    pub http_port: u16,
    /// The RESP port for cluster-aware clients.
    pub cluster_port: u16,
    pub sentinel_port: u16,
    pub gossip_port: u16,
    /// The port for RPCs from other nodes.
    pub rpc_port: u16,
}

impl Cluster {
    /// The default replication factor of stores; 1 on a standalone node.
    pub fn default_replication_factor(&self) -> u8 {
        if self.enabled { self.replication_factor } else { 1 }
    }
}

impl Default for Cluster {
    fn default() -> Self {
        let local = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        Self {
            enabled: false,
            name: "hypercache".to_owned(),
            seeds: Vec::new(),
            expect: 3,
            keep_fullest: false,
            replica_reads: true,
            zone: String::new(),
            cluster_addr: local(8180),
            gossip_addr: local(7946),
            rpc_addr: local(7966),
            announce: Announce::default(),
            partitions: 16,
            replication_factor: 1,
            sharded: true,
            heartbeat: Duration::from_millis(150),
            election_timeout: Duration::from_millis(750),
            max_clock_offset: Duration::from_secs(1),
            spool_max_size: 4 << 30,
            secret: None,
            previous_secret: None,
        }
    }
}

pub(super) fn resolve(cluster: &mut Cluster, section: ClusterSection, findings: &mut Findings) {
    set(&mut cluster.enabled, section.enabled);
    set(&mut cluster.name, section.name);
    set(&mut cluster.seeds, section.seeds.map(|Names(seeds)| seeds));
    set(&mut cluster.expect, section.expect);
    set(&mut cluster.keep_fullest, section.keep_fullest);
    set(&mut cluster.replica_reads, section.replica_reads);
    set(&mut cluster.zone, section.zone);
    set(&mut cluster.cluster_addr, section.cluster_addr);
    set(&mut cluster.gossip_addr, section.gossip_addr);
    set(&mut cluster.rpc_addr, section.rpc_addr);
    announce(&mut cluster.announce, section.announce.unwrap_or_default());
    set(&mut cluster.partitions, section.partitions);
    set(&mut cluster.replication_factor, section.replication_factor.map(|ReplicationFactor(copies)| copies));
    set(&mut cluster.sharded, section.sharded);
    if cluster.enabled && section.sharded.is_none() {
        findings.warnings.push(Notice::new(None, "cluster.sharded", SHARDED_BY_DEFAULT));
    }
    set_time(&mut cluster.heartbeat, section.heartbeat);
    set_time(&mut cluster.election_timeout, section.election_timeout);
    set_time(&mut cluster.max_clock_offset, section.max_clock_offset);
    set(&mut cluster.spool_max_size, section.spool_max_size.map(|Size(bytes)| bytes));
    cluster.secret = secret("cluster.secret", "secret", section.secret, section.secret_file, findings);
    let (previous, file) = (section.previous_secret, section.previous_secret_file);
    cluster.previous_secret = secret("cluster.previous_secret", "secret", previous, file, findings);
}

fn announce(announce: &mut Announce, section: AnnounceSection) {
    set(&mut announce.host, section.host);
    set(&mut announce.client_host, section.client_host);
    set(&mut announce.resp_port, section.resp_port);
    set(&mut announce.http_port, section.http_port);
    set(&mut announce.cluster_port, section.cluster_port);
    set(&mut announce.sentinel_port, section.sentinel_port);
    set(&mut announce.gossip_port, section.gossip_port);
    set(&mut announce.rpc_port, section.rpc_port);
}

/// Checks the rules other than numeric ranges.
pub(super) fn validate(config: &Config, unlisted: usize, findings: &mut Findings) {
    let cluster = &config.cluster;
    if !is_name(&cluster.name) {
        let message = format!(
            "is {:?}, must be 1 to 64 letters, digits, `-`, `_` or `.`, starting with a letter or digit",
            cluster.name
        );
        findings.fault("cluster.name", message);
    }
    if !cluster.zone.is_empty() && !is_name(&cluster.zone) {
        let message =
            format!("is {:?}, must be empty or a name of the same form as cluster.name", cluster.zone);
        findings.fault("cluster.zone", message);
    }
    if let Some(seed) = cluster.seeds.iter().find(|seed| !is_host_and_port(seed)) {
        let message = format!("{seed:?} is not valid: expected a host and a port, such as node-2:7946");
        findings.fault("cluster.seeds", message);
    }
    let Announce { host, client_host, .. } = &cluster.announce;
    for (key, host) in [("cluster.announce.host", host), ("cluster.announce.client_host", client_host)] {
        if !host.is_empty() && !is_host(host) {
            findings.fault(key, format!("{host:?} is not valid: expected a host name or an IP address"));
        }
    }
    partitions(config, findings);
    copies(config, unlisted, findings);
    if cluster.election_timeout < 3 * cluster.heartbeat {
        let message = format!(
            "is {}, must be at least three times cluster.heartbeat ({})",
            HumanDuration(cluster.election_timeout),
            HumanDuration(cluster.heartbeat)
        );
        findings.fault("cluster.election_timeout", message);
    }
    for (key, secret) in
        [("cluster.secret", &cluster.secret), ("cluster.previous_secret", &cluster.previous_secret)]
    {
        if secret.as_ref().is_some_and(|secret| secret.0.len() < SECRET_BYTES_MIN) {
            findings.fault(key, format!("is shorter than {SECRET_BYTES_MIN} bytes"));
        }
    }
    if cluster.secret.is_none() && cluster.previous_secret.is_some() {
        findings.fault(
            "cluster.previous_secret",
            "is set, but cluster.secret is not: set that to the new secret",
        );
    }
    if cluster.enabled {
        check_ports(config, findings);
    }
}

/// Rejects replication factors that exceed the number of nodes.
fn copies(config: &Config, unlisted: usize, findings: &mut Findings) {
    let Cluster { enabled, expect, replication_factor, .. } = config.cluster;
    let is_too_much = |copies: u8| copies > 1 && usize::from(copies) > expect;
    let message = |copies: u8| {
        format!("is {copies}, must be at most cluster.expect ({expect}): each replica needs its own node")
    };
    if enabled && is_too_much(replication_factor) {
        findings.fault("cluster.replication_factor", message(replication_factor));
        return;
    }
    // A store that is not listed in the file has no settings of its own.
    for (index, store) in config.stores.iter().skip(unlisted).enumerate() {
        if store.replication_factor == 1 {
            continue;
        }
        let key = format!("stores[{index}].replication_factor");
        if !enabled {
            findings.fault(&key, ALONE);
        } else if is_too_much(store.replication_factor) {
            findings.fault(&key, message(store.replication_factor));
        }
    }
}

fn partitions(config: &Config, findings: &mut Findings) {
    let partitions = config.cluster.partitions;
    if !partitions.is_power_of_two() || partitions > PARTITIONS_MAX {
        let message = format!("is {partitions}, must be a power of two, 1 to {PARTITIONS_MAX}");
        findings.fault("cluster.partitions", message);
    } else if config.cluster.enabled && partitions > config.cache.shards {
        let message = format!(
            "is {partitions}, must be at most cache.shards ({}): each partition consists of whole shards",
            config.cache.shards
        );
        findings.fault("cluster.partitions", message);
    }
}

fn check_ports(config: &Config, findings: &mut Findings) {
    let (network, cluster) = (&config.network, &config.cluster);
    for (key, is_off) in
        [("network.resp_addr", network.is_resp_off), ("network.http_addr", network.is_http_off)]
    {
        if is_off {
            findings.fault(key, "is off, but a cluster member must advertise this port");
        }
    }
    let mut taken = Vec::new();
    for (key, addresses) in network.open_listeners() {
        taken.extend(addresses.iter().map(|address| (key, address)));
    }
    for (key, address) in
        [("cluster.cluster_addr", cluster.cluster_addr), ("cluster.rpc_addr", cluster.rpc_addr)]
    {
        if let Some((taken_by, other)) = taken.iter().find(|(_, other)| overlap(address, *other)) {
            findings.fault(key, format!("{address} is taken by {taken_by} ({other}): use another port"));
        }
        taken.push((key, address));
    }
    let inner = [("cluster.rpc_addr", cluster.rpc_addr), ("cluster.gossip_addr", cluster.gossip_addr)];
    for (key, address) in inner {
        if address.ip().is_unspecified() && cluster.announce.host.is_empty() {
            let message = format!(
                "{address} is a wildcard address, which other nodes cannot connect to: set cluster.announce.host to \
                 this node's host name or IP address"
            );
            findings.fault(key, message);
        } else if !address.ip().is_loopback() && cluster.secret.is_none() {
            let message = format!(
                "{address} can be reached from other machines and cluster.secret is not set: any host that can connect can \
                 join the cluster and read and write all keys; set cluster.secret_file"
            );
            findings.warn(key, message);
        }
    }
}

fn is_host_and_port(text: &str) -> bool {
    if text.parse::<SocketAddr>().is_ok_and(|address| address.port() != 0) {
        return true;
    }
    let parts = text.rsplit_once(':');
    parts.is_some_and(|(host, port)| is_host(host) && port.parse::<u16>().is_ok_and(|port| port != 0))
}

/// Whether `text` is a valid node, cluster or zone name.
pub(super) fn is_name(text: &str) -> bool {
    let of_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    text.len() <= NAME_BYTES_MAX
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(of_name)
}
