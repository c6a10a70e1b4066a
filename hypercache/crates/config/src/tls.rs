//! Validates the `security.tls` section.

use super::notice::Findings;
use super::{AuthClients, Config, RequireTls};
use crate::Tls;

impl Tls {
    /// Whether no RESP port accepts plaintext. Plaintext would bypass `auth_clients`, so with it only the ports that
    /// the operator has opened beside `port` do.
    pub fn is_required_for_resp(&self) -> bool {
        self.require.resp() || self.auth_clients == AuthClients::Yes && self.port == 0
    }

    /// Whether the HTTP port accepts no plaintext.
    pub fn is_required_for_http(&self) -> bool {
        self.require.http() || self.auth_clients == AuthClients::Yes
    }

    /// Checks that the settings are consistent.
    ///
    /// # Errors
    /// The first invalid key and the reason.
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
            ("port", self.port != 0, false),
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

/// Checks the rules other than numeric ranges.
pub(super) fn validate(config: &Config, findings: &mut Findings) {
    let tls = &config.security.tls;
    if let Err((key, message)) = tls.check() {
        findings.fault(&format!("security.tls.{key}"), message);
    }
    let is_open = config.network.resp_addrs().iter().any(|address| address.port() == tls.port);
    if tls.port != 0 && !is_open && !tls.is_required_for_resp() {
        findings.fault("security.tls.port", format!("is {}, must be a port of network.resp_addr", tls.port));
    }
    let cluster = &config.cluster;
    let open = cluster.enabled && !cluster.rpc_addr.ip().is_loopback();
    if open && tls.cert_file.is_some() && !tls.cluster {
        let message = "is false: clients can use TLS, but traffic between nodes is not encrypted";
        findings.warn("security.tls.cluster", message);
    }
}
