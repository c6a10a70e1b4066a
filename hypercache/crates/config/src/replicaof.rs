//! The Redis or Valkey primary to follow, and how to connect to it.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use crate::Secret;
use crate::address::is_host;
use crate::empty_primary::EmptyPrimary;
use crate::file::ReplicaOfSection;
use crate::notice::Findings;
use crate::secret::secret;

/// The default of Redis's `replica-priority`.
const REDIS_PRIORITY: u32 = 100;

/// The address of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerAddress {
    /// A host name or an IP address.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl ServerAddress {
    /// Returns none if `host` is neither a host name nor an IP address.
    pub fn new(host: &str, port: u16) -> Option<Self> {
        is_host(host).then(|| Self { host: host.to_owned(), port })
    }
}

impl FromStr for ServerAddress {
    type Err = String;

    /// Accepts `host:port`, and Redis's `host port`.
    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once(' ').or_else(|| text.rsplit_once(':'));
        let address = parts.and_then(|(host, port)| {
            let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
            Self::new(host, port.trim().parse().ok().filter(|port| *port != 0)?)
        });
        address.ok_or_else(|| "expected HOST:PORT, such as redis:6379 or \"[::1]:6379\"".to_owned())
    }
}

impl fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// The `replicaof` section.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReplicaOf {
    /// The primary to follow at startup.
    pub address: Option<ServerAddress>,
    /// The user on the primary; empty for the default user.
    pub user: String,
    /// Its password.
    pub password: Option<Secret>,
    /// Whether to connect with TLS.
    pub tls: bool,
    /// The CA certificates to trust instead of the node's.
    pub ca_cert_file: Option<PathBuf>,
    /// The client certificate to present instead of the node's.
    pub cert_file: Option<PathBuf>,
    /// Its private key.
    pub key_file: Option<PathBuf>,
    /// The priority for the primary's Sentinels; 0 means that they never promote this node.
    pub priority: u32,
    /// Whether those Sentinels list this node to their clients.
    pub announced: bool,
    /// The host that the primary lists; empty for the address of the connection.
    pub announce_ip: String,
    /// The port that it lists; 0 for the RESP port.
    pub announce_port: u16,
    /// What happens when the primary has lost its data.
    pub empty_primary: EmptyPrimary,
    /// `guard: false`: the configuration and Sentinels may replace the data, as in Redis.
    pub is_unguarded: bool,
}

pub(super) fn resolve(section: ReplicaOfSection, findings: &mut Findings) -> ReplicaOf {
    let path = |path: Option<PathBuf>| path.filter(|path| !path.as_os_str().is_empty());
    let address = section.address.filter(|text| !text.is_empty() && !text.eq_ignore_ascii_case("no one"));
    let address = address
        .and_then(|text| text.parse().map_err(|error| findings.fault("replicaof.address", error)).ok());
    let is_unguarded = section.guard == Some(false);
    let config = ReplicaOf {
        address,
        user: section.user.unwrap_or_default(),
        password: secret(
            "replicaof.password",
            "password",
            section.password,
            path(section.password_file),
            findings,
        ),
        tls: section.tls.unwrap_or_default(),
        ca_cert_file: path(section.ca_cert_file),
        cert_file: path(section.cert_file),
        key_file: path(section.key_file),
        priority: section.priority.unwrap_or(if is_unguarded { REDIS_PRIORITY } else { 0 }),
        announced: section.announced.unwrap_or(is_unguarded),
        announce_ip: section.announce_ip.unwrap_or_default(),
        announce_port: section.announce_port.unwrap_or_default(),
        empty_primary: section.empty_primary.unwrap_or_default(),
        is_unguarded,
    };
    if !config.announce_ip.is_empty() && !is_host(&config.announce_ip) {
        findings.fault("replicaof.announce_ip", "must be a host name or an IP address");
    }
    if config.cert_file.is_some() != config.key_file.is_some() {
        findings.fault("replicaof.cert_file", "and replicaof.key_file must be set together");
    }
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_host_and_a_port() {
        for (text, shown) in [("redis:6379", "redis:6379"), ("::1 7", "[::1]:7"), ("[::1]:7", "[::1]:7")] {
            assert_eq!(text.parse::<ServerAddress>().unwrap().to_string(), shown);
        }
        for text in ["redis", "redis:0", "redis:65536", ":1", "a b c", "redis://a:1"] {
            assert!(text.parse::<ServerAddress>().is_err(), "{text}");
        }
    }
}
