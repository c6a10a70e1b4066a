//! How a node stands together with others.

use std::net::SocketAddr;
use std::time::Duration;

use super::Config;
use super::Secret;
use super::address::overlap;
use super::file::AnnounceSection;
use super::file::ClusterSection;
use super::notice::Findings;
use super::read::Read;
use super::read::Reader;
use super::resolve::secret;
use super::resolve::set;
use super::resolve::set_time;
use super::units::HumanDuration;
use super::validate::is_name;
use super::yaml::Node;
use super::yaml::Value;

/// Most partitions that the slots are cut into.
pub const PARTITIONS_MAX: usize = 64;

/// How many nodes may have each key of a store.
pub const REPLICATION_FACTORS: [u8; 4] = [1, 2, 3, 5];

/// Fewer bytes are found by trying.
const SECRET_BYTES_MIN: usize = 16;

/// Why a node by itself keeps one copy.
pub const ALONE: &str = "is more than 1, but this node is standalone (cluster.enabled is false)";

/// Longest host name, as DNS has it.
const HOST_BYTES_MAX: usize = 253;

/// How a node stands together with others.
#[derive(Debug, Clone, PartialEq)]
pub struct Cluster {
    /// Whether it does. If not, nothing else here matters.
    pub enabled: bool,
    /// Name of the cluster: nodes of another one are refused.
    pub name: String,
    /// Where others are found: host and port of their gossip. This node may be among them.
    pub seeds: Vec<String>,
    /// How many nodes form the cluster at first; others are let in later.
    pub expect: usize,
    /// Whether this node gives up its keys of a partition when a new cluster forms and another founder has a fuller replica.
    pub keep_fullest: bool,
    /// Where the node stands, such as a rack or a data centre; empty: nowhere in particular.
    pub zone: String,
    /// Where RESP is served to clients that know clusters.
    pub cluster_addr: SocketAddr,
    /// Where gossip is listened for, by UDP.
    pub gossip_addr: SocketAddr,
    /// Where requests of other nodes are served.
    pub rpc_addr: SocketAddr,
    /// How others reach these addresses.
    pub announce: Announce,
    /// Runs of slots that have one holder each: a power of two, at most as many as there are shards.
    pub partitions: usize,
    /// Nodes that have each key of a store that does not say it itself, one of `REPLICATION_FACTORS`.
    pub replication_factor: u8,
    /// Whether stores are sharded unless they say otherwise.
    pub sharded: bool,
    /// Time between two signs of life of the leader.
    pub heartbeat: Duration,
    /// Without a sign of life for this long, up to twice as long, nodes elect another leader. A node that is cut off ceases to answer
    /// within this time.
    pub election_timeout: Duration,
    /// By which nodes know each other; none: whoever reaches the addresses may take part.
    pub secret: Option<Secret>,
}

/// How others reach a node, where that is not by the addresses that it listens on.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Announce {
    /// Name or address of the node for other nodes, and for clients; empty: the addresses that it listens on.
    pub host: String,
    /// The same for clients, where it is another for them; empty: `host`.
    pub client_host: String,
    /// Port of RESP; 0: the one that it listens on, as for the others.
    pub resp_port: u16,
    /// Port of HTTP.
    pub http_port: u16,
    /// Port of RESP for clients that know clusters.
    pub cluster_port: u16,
    /// Port of gossip.
    pub gossip_port: u16,
    /// Port of requests of other nodes.
    pub rpc_port: u16,
}

impl Cluster {
    /// Nodes that have each key of a store that does not say it itself.
    pub fn usual_copies(&self) -> u8 {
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
            secret: None,
        }
    }
}

/// Hosts or addresses: a list, or one text with commas or spaces between them.
#[derive(Debug)]
pub struct Names(pub Vec<String>);

impl Read for Names {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        match &node.value {
            Value::Text(text) | Value::Untyped(text) => {
                let parts =
                    text.split(|c: char| c == ',' || c.is_whitespace()).filter(|part| !part.is_empty());
                Some(Self(parts.map(str::to_owned).collect()))
            }
            _ => Vec::read(node, path, reader).map(Self),
        }
    }
}

/// How many nodes have each key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Copies(pub u8);

impl Read for Copies {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let said = u32::read(node, path, reader)?;
        let known = REPLICATION_FACTORS.into_iter().find(|known| u32::from(*known) == said);
        if known.is_none() {
            reader.refuse(node, path, format!("is {said}, must be 1, 2, 3 or 5"));
        }
        known.map(Self)
    }
}

/// Fills in what was said.
pub(super) fn resolve(cluster: &mut Cluster, said: ClusterSection, findings: &mut Findings) {
    set(&mut cluster.enabled, said.enabled);
    set(&mut cluster.name, said.name);
    set(&mut cluster.seeds, said.seeds.map(|Names(seeds)| seeds));
    set(&mut cluster.expect, said.expect);
    set(&mut cluster.keep_fullest, said.keep_fullest);
    set(&mut cluster.zone, said.zone);
    set(&mut cluster.cluster_addr, said.cluster_addr);
    set(&mut cluster.gossip_addr, said.gossip_addr);
    set(&mut cluster.rpc_addr, said.rpc_addr);
    announce(&mut cluster.announce, said.announce.unwrap_or_default());
    set(&mut cluster.partitions, said.partitions);
    set(&mut cluster.replication_factor, said.replication_factor.map(|Copies(copies)| copies));
    set(&mut cluster.sharded, said.sharded);
    set_time(&mut cluster.heartbeat, said.heartbeat);
    set_time(&mut cluster.election_timeout, said.election_timeout);
    cluster.secret = secret("cluster.secret", "secret", said.secret, said.secret_file, findings);
}

fn announce(announce: &mut Announce, said: AnnounceSection) {
    set(&mut announce.host, said.host);
    set(&mut announce.client_host, said.client_host);
    set(&mut announce.resp_port, said.resp_port);
    set(&mut announce.http_port, said.http_port);
    set(&mut announce.cluster_port, said.cluster_port);
    set(&mut announce.gossip_port, said.gossip_port);
    set(&mut announce.rpc_port, said.rpc_port);
}

/// Holds the section to the rules that go beyond the bounds of numbers.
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
    if cluster.secret.as_ref().is_some_and(|secret| secret.0.len() < SECRET_BYTES_MIN) {
        findings.fault("cluster.secret", format!("is shorter than {SECRET_BYTES_MIN} bytes"));
    }
    if cluster.enabled {
        doors(config, findings);
    }
}

/// Nobody is promised copies for which there are no nodes.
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
    // What is not listed says nothing itself.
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

/// What holds for the addresses of a node that takes part.
fn doors(config: &Config, findings: &mut Findings) {
    let (network, cluster) = (&config.network, &config.cluster);
    let mut taken: Vec<_> =
        network.resp_addrs().iter().map(|address| ("network.resp_addr", address)).collect();
    taken.extend(network.http_addrs().iter().map(|address| ("network.http_addr", address)));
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

pub(super) fn is_host(text: &str) -> bool {
    let of_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let is_name = (1..=HOST_BYTES_MAX).contains(&text.len()) && text.chars().all(of_name);
    is_name || text.parse::<std::net::IpAddr>().is_ok()
}
