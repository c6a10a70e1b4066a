//! The `cluster` section: secrets and validation.

use std::net::SocketAddr;

use super::Config;
use super::address::{is_host, overlap};
use super::notice::{Findings, in_quotes};
use super::secret::secret;
use super::units::HumanDuration;
use crate::sections::cluster::ClusterSection;
use crate::{Announce, Cluster};

/// Maximum number of partitions that the hash slots are divided into.
pub const PARTITIONS_MAX: usize = 64;

pub(super) const NAME_BYTES_MAX: usize = 64;

/// A shorter secret could be brute-forced.
const SECRET_BYTES_MIN: usize = 16;

/// The error message for a replication factor above 1 on a standalone node.
pub const ALONE: &str = "is more than 1, but this node is standalone (cluster.enabled is false)";

/// The replication factor of a cluster that sets none, if it has enough nodes.
pub(crate) const RECOMMENDED_FACTOR: u8 = 3;

impl Cluster {
    /// The default replication factor of stores; 1 on a standalone node.
    pub fn default_replication_factor(&self) -> u8 {
        let recommended = self.expect.clamp(1, RECOMMENDED_FACTOR.into()) as u8;
        if self.enabled { self.replication_factor.unwrap_or(recommended) } else { 1 }
    }
}

pub(super) fn resolve(cluster: &mut Cluster, section: ClusterSection, findings: &mut Findings) {
    cluster.secret = secret("cluster.secret", "secret", cluster.secret.take(), section.secret_file, findings);
    let (previous, file) = (cluster.previous_secret.take(), section.previous_secret_file);
    cluster.previous_secret = secret("cluster.previous_secret", "secret", previous, file, findings);
    // An empty secret gives the key of a cluster that has none.
    if let Some(none) = cluster.previous_secret.as_mut().filter(|previous| previous.0 == "none") {
        none.0.clear();
        let message =
            "is none, so any host that can connect can still join; remove it once every node has the secret";
        findings.warn("cluster.previous_secret", message);
    }
}

/// Checks the rules other than numeric ranges.
pub(super) fn validate(config: &Config, unlisted: usize, findings: &mut Findings) {
    let cluster = &config.cluster;
    check_name("cluster.name", &cluster.name, findings);
    if !cluster.zone.is_empty() && !is_name(&cluster.zone) {
        let message = format!(
            "is {}, must be empty or a name of the same form as cluster.name",
            in_quotes(&cluster.zone)
        );
        findings.fault("cluster.zone", message);
    }
    if let Some(seed) = cluster.seeds.iter().find(|seed| !is_host_and_port(seed)) {
        let message =
            format!("{} is not valid: expected a host and a port, such as node-2:7946", in_quotes(seed));
        findings.fault("cluster.seeds", message);
    }
    let Announce { host, client_host, .. } = &cluster.announce;
    for (key, host) in [("cluster.announce.host", host), ("cluster.announce.client_host", client_host)] {
        if !host.is_empty() && !is_host(host) {
            findings.fault(
                key,
                format!("{} is not valid: expected a host name or an IP address", in_quotes(host)),
            );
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
    let previous = cluster.previous_secret.as_ref().filter(|previous| !previous.0.is_empty());
    for (key, secret) in [("cluster.secret", cluster.secret.as_ref()), ("cluster.previous_secret", previous)]
    {
        if secret.is_some_and(|secret| secret.0.len() < SECRET_BYTES_MIN) {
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
    let Cluster { enabled, expect, .. } = config.cluster;
    let replication_factor = config.cluster.default_replication_factor();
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

pub(super) fn check_name(key: &str, name: &str, findings: &mut Findings) {
    if !is_name(name) {
        let allowed = "letters, digits, `-`, `_` or `.`, starting with a letter or digit";
        findings.fault(key, format!("is {}, must be 1 to {NAME_BYTES_MAX} {allowed}", in_quotes(name)));
    }
}

/// Whether `text` is a valid node, cluster or zone name.
fn is_name(text: &str) -> bool {
    let of_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    text.len() <= NAME_BYTES_MAX
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(of_name)
}
