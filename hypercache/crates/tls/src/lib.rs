//! TLS 1.2 and 1.3 connections, certificates and keys, based on rustls.
//!
//! The files are read at startup and on reload. A reload does not affect open connections.

pub mod acceptor;
pub mod client;
pub mod http;
pub mod nodes;

mod explain;
mod files;
#[cfg(test)]
pub mod fixture;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use hypercache_config as config;
use hypercache_config::AuthClients;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, WebPkiClientVerifier};
use rustls::{RootCertStore, ServerConfig};
use thiserror::Error;

use crate::acceptor::Acceptor;
pub use crate::explain::{explain, in_plain_words, tls_cause, with_advice};
pub use crate::files::{authorities, read_pem};
use crate::nodes::Nodes;

#[derive(Debug, Error)]
pub enum TlsError {
    /// A file cannot be used.
    #[error("{} {problem}", path.display())]
    File {
        path: PathBuf,
        /// The problem, phrased to follow the path in a sentence.
        problem: String,
    },
    /// The settings contradict each other.
    #[error("security.tls.{0} {1}")]
    Rules(&'static str, &'static str),
    /// The certificates and keys cannot be used together.
    #[error("{0}")]
    Keys(String),
}

impl TlsError {
    fn file(path: &Path, problem: impl Into<String>) -> Self {
        Self::File { path: path.to_owned(), problem: problem.into() }
    }
}

/// The node's TLS state, which can be replaced at runtime.
#[derive(Debug, Default)]
pub struct Tls(ArcSwap<State>);

/// A snapshot of the TLS settings and the certificates loaded for them.
#[derive(Debug, Default)]
pub struct State {
    pub rules: config::Tls,
    keys: Option<Keys>,
}

/// The acceptors and connectors built from the certificate and key files.
#[derive(Debug)]
struct Keys {
    resp: Acceptor,
    http: Acceptor,
    nodes: Option<Nodes>,
    certificate: Certificate,
}

/// The subject and expiry of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// The subject in RFC 4514 format. Empty if the certificate has only subject alternative names.
    pub subject: String,
    /// The earliest expiry in the certificate chain, as a Unix time in seconds.
    pub not_after: u64,
}

impl Tls {
    /// Loads the certificate and key files.
    ///
    /// # Errors
    /// A file cannot be used, or the files do not match.
    pub fn load(rules: config::Tls) -> Result<Self, TlsError> {
        Ok(Self(ArcSwap::from_pointee(State::load(rules)?)))
    }

    pub fn now(&self) -> Arc<State> {
        self.0.load_full()
    }

    /// Uses `state` for new connections. Open connections are not affected.
    pub fn replace(&self, state: State) {
        self.0.store(Arc::new(state));
    }
}

impl State {
    /// Loads the certificate and key files.
    ///
    /// # Errors
    /// A file cannot be used, or the files do not match.
    pub fn load(rules: config::Tls) -> Result<Self, TlsError> {
        rules.check().map_err(|(key, message)| TlsError::Rules(key, message))?;
        let (Some(cert_file), Some(key_file)) = (&rules.cert_file, &rules.key_file) else {
            return Ok(Self { rules, keys: None });
        };
        let identity = Identity::read(cert_file, key_file)?;
        let certificate = files::describe(&identity.chain)
            .ok_or_else(|| TlsError::file(cert_file, "contains a certificate that cannot be parsed"))?;
        let roots = rules.ca_cert_file.as_deref().map(files::authorities).transpose()?.map(Arc::new);
        let keys_wrong = |error: rustls::Error| {
            let (certificate, key) = (cert_file.display(), key_file.display());
            TlsError::Keys(format!("{certificate} and {key} cannot be used together: {}", explain(&error)))
        };
        let verifier = clients(rules.auth_clients, roots.as_ref())?;
        let build = |protocols: &[&[u8]], is_required| {
            let config = identity.server(Arc::clone(&verifier), protocols).map_err(keys_wrong)?;
            Ok(Acceptor { acceptor: config.into(), is_required, handshake_timeout: rules.handshake_timeout })
        };
        let nodes = roots.filter(|_| rules.cluster).map(|roots| Nodes::new(&identity, roots)).transpose()?;
        let resp = build(&[], rules.is_required_for_resp() || rules.port != 0)?;
        let http = build(&[b"http/1.1"], rules.is_required_for_http())?;
        let keys = Keys { resp, http, nodes, certificate };
        Ok(Self { rules, keys: Some(keys) })
    }

    /// The acceptor for RESP clients, or `None` if TLS is disabled.
    pub fn resp(&self) -> Option<&Acceptor> {
        self.keys.as_ref().map(|keys| &keys.resp)
    }

    /// The acceptor for RESP clients of this local port, or `None` if the port has no TLS.
    pub fn resp_at(&self, port: u16) -> Option<&Acceptor> {
        self.resp().filter(|_| [0, port].contains(&self.rules.port) || self.rules.is_required_for_resp())
    }

    /// The acceptor for HTTP clients, or `None` if TLS is disabled.
    pub fn http(&self) -> Option<&Acceptor> {
        self.keys.as_ref().map(|keys| &keys.http)
    }

    /// The acceptor and connector for cluster peers, or `None` if TLS between nodes is disabled.
    pub fn nodes(&self) -> Option<&Nodes> {
        self.keys.as_ref().and_then(|keys| keys.nodes.as_ref())
    }

    /// The node's certificate, if it has one.
    pub fn certificate(&self) -> Option<&Certificate> {
        self.keys.as_ref().map(|keys| &keys.certificate)
    }
}

/// A certificate with its key.
struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl Identity {
    fn read(certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        Ok(Self { chain: files::certificates(certificate)?, key: files::private_key(key)? })
    }

    /// Builds a server configuration that presents this certificate. `protocols` lists the ALPN protocols in
    /// order of preference; if it is empty, any protocol is accepted.
    fn server(
        &self,
        verifier: Arc<dyn ClientCertVerifier>,
        protocols: &[&[u8]],
    ) -> Result<Arc<ServerConfig>, rustls::Error> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier)
            .with_single_cert(self.chain.clone(), self.key.clone_key())?;
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        config.ticketer = aws_lc_rs::Ticketer::new()?;
        Ok(Arc::new(config))
    }
}

/// AWS-LC supports post-quantum key exchange. It needs only a C compiler, which the build already requires.
fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

/// Builds the client certificate verifier.
fn clients(
    auth: AuthClients,
    roots: Option<&Arc<RootCertStore>>,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let Some(roots) = roots.filter(|_| auth != AuthClients::No) else { return Ok(Arc::new(NoClientAuth)) };
    let builder = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider());
    let builder = if auth == AuthClients::Optional { builder.allow_unauthenticated() } else { builder };
    builder.build().map_err(|error| TlsError::Keys(format!("cannot verify client certificates: {error}")))
}
