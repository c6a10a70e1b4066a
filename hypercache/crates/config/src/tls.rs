//! Encryption of connections, and what certificates have to do with who may come in.

use std::path::PathBuf;
use std::time::Duration;

use super::Config;
use super::file::TlsSection;
use super::notice::Findings;
use super::resolve::set;
use super::resolve::set_time;

/// Encryption of connections. Its files are read when the node starts and whenever it is told to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tls {
    /// The node's certificate and those that lead to its authority, in PEM; none: connections are not encrypted.
    pub cert_file: Option<PathBuf>,
    /// The private key of the certificate, in PEM.
    pub key_file: Option<PathBuf>,
    /// Certificates of the authorities that sign those of clients and of other nodes, in PEM.
    pub ca_cert_file: Option<PathBuf>,
    /// Whether clients have to show a certificate.
    pub auth_clients: AuthClients,
    /// Which doors take encrypted connections alone.
    pub require: RequireTls,
    /// Whether nodes of a cluster talk to each other by TLS, each with its certificate.
    pub cluster: bool,
    /// How long a client may take until its connection is encrypted.
    pub handshake_timeout: Duration,
}

impl Default for Tls {
    fn default() -> Self {
        Self {
            cert_file: None,
            key_file: None,
            ca_cert_file: None,
            auth_clients: AuthClients::No,
            require: RequireTls::None,
            cluster: false,
            handshake_timeout: Duration::from_secs(10),
        }
    }
}

/// Whether clients have to show a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum AuthClients {
    /// They are not asked for one.
    #[default]
    No,
    /// One that is shown has to be right.
    Optional,
    /// Without one nobody comes in.
    Yes,
}

impl AuthClients {
    /// The word for it.
    pub fn word(self) -> &'static str {
        super::words::Word::word(self)
    }
}

/// Which doors take encrypted connections alone; the others take both kinds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RequireTls {
    /// None.
    #[default]
    None,
    /// Those for Redis clients.
    Resp,
    /// That for HTTP.
    Http,
    /// All.
    All,
}

impl RequireTls {
    /// Whether Redis clients must encrypt.
    pub fn resp(self) -> bool {
        matches!(self, Self::Resp | Self::All)
    }

    /// Whether HTTP clients must encrypt.
    pub fn http(self) -> bool {
        matches!(self, Self::Http | Self::All)
    }

    /// The word for it.
    pub fn word(self) -> &'static str {
        super::words::Word::word(self)
    }
}

impl Tls {
    /// Whether its parts go together; if not, the key that is at fault and why.
    ///
    /// # Errors
    /// The first thing that is wrong.
    pub fn check(&self) -> Result<(), (&'static str, &'static str)> {
        let has_cert = self.cert_file.is_some();
        if has_cert != self.key_file.is_some() {
            return Err(if has_cert {
                ("cert_file", "requires a private key: also set key_file")
            } else {
                ("key_file", "requires a certificate: also set cert_file")
            });
        }
        let asked = [
            ("require", self.require != RequireTls::None, false),
            ("cluster", self.cluster, true),
            ("auth_clients", self.auth_clients != AuthClients::No, true),
        ];
        for (key, _, of_others) in asked.into_iter().filter(|(_, is_asked, _)| *is_asked) {
            if !has_cert {
                return Err((key, "requires TLS: set cert_file and key_file"));
            }
            if of_others && self.ca_cert_file.is_none() {
                return Err((key, "requires ca_cert_file, to verify peer certificates"));
            }
        }
        Ok(())
    }
}

/// Fills in what was said.
pub(super) fn resolve(tls: &mut Tls, said: TlsSection) {
    let file = |path: Option<PathBuf>| path.filter(|path| !path.as_os_str().is_empty());
    tls.cert_file = file(said.cert_file);
    tls.key_file = file(said.key_file);
    tls.ca_cert_file = file(said.ca_cert_file);
    set(&mut tls.auth_clients, said.auth_clients);
    set(&mut tls.require, said.require);
    set(&mut tls.cluster, said.cluster);
    set_time(&mut tls.handshake_timeout, said.handshake_timeout);
}

/// Holds the section to the rules that go beyond the bounds of numbers.
pub(super) fn validate(config: &Config, findings: &mut Findings) {
    let tls = &config.security.tls;
    if let Err((key, message)) = tls.check() {
        findings.fault(&format!("security.tls.{key}"), message);
    }
    let cluster = &config.cluster;
    let open = cluster.enabled && !cluster.rpc_addr.ip().is_loopback();
    if open && tls.cert_file.is_some() && !tls.cluster {
        let message = "is false: clients can use TLS, but traffic between nodes is not encrypted";
        findings.warn("security.tls.cluster", message);
    }
}
