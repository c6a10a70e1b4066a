//! Certificates and keys, and the connections that are encrypted with them (TLS 1.2 and 1.3, by rustls).
//!
//! The files are read when the node starts and when it is told to. Connections that are open then stay as they are.

pub mod client;
pub mod door;
pub mod nodes;

mod files;
#[cfg(any(test, feature = "testing"))]
pub mod fixture;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;

use arc_swap::ArcSwap;
use hypercache_config as config;
use hypercache_config::AuthClients;
use rustls::RootCertStore;
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::PrivateKeyDer;
use rustls::server::NoClientAuth;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use thiserror::Error;
use tokio_rustls::TlsAcceptor;

use crate::door::Door;
use crate::nodes::Nodes;

/// Why a node cannot encrypt as it is to.
#[derive(Debug, Error)]
pub enum TlsError {
    /// A file cannot be used.
    #[error("{} {problem}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with it, as the rest of a sentence.
        problem: String,
    },
    /// The settings contradict each other.
    #[error("security.tls.{0} {1}")]
    Rules(&'static str, &'static str),
    /// The files do not go together.
    #[error("{0}")]
    Keys(String),
}

impl TlsError {
    fn file(path: &Path, problem: impl Into<String>) -> Self {
        Self::File { path: path.to_owned(), problem: problem.into() }
    }
}

/// How the node encrypts, which may change while it runs.
#[derive(Debug, Default)]
pub struct Tls(ArcSwap<State>);

/// How the node encrypts at one time.
#[derive(Debug, Default)]
pub struct State {
    /// What was asked for.
    pub rules: config::Tls,
    keys: Option<Keys>,
}

/// What the files came to.
#[derive(Debug)]
struct Keys {
    resp: Door,
    http: Door,
    nodes: Option<Nodes>,
    certificate: Certificate,
}

/// What a certificate says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// Whose it is, as in RFC 4514; empty where it only has alternative names.
    pub subject: String,
    /// When it or one of those that lead to its authority ends, in seconds since 1970.
    pub not_after: u64,
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// One of them cannot be used, or they do not go together.
    pub fn load(rules: config::Tls) -> Result<Self, TlsError> {
        Ok(Self(ArcSwap::from_pointee(State::load(rules)?)))
    }

    /// How the node encrypts now.
    pub fn now(&self) -> Arc<State> {
        self.0.load_full()
    }

    /// From now on the node encrypts like this. Open connections stay as they are.
    pub fn replace(&self, state: State) {
        self.0.store(Arc::new(state));
    }
}

impl State {
    /// Reads the files.
    ///
    /// # Errors
    /// One of them cannot be used, or they do not go together.
    pub fn load(rules: config::Tls) -> Result<Self, TlsError> {
        rules.check().map_err(|(key, message)| TlsError::Rules(key, message))?;
        let (Some(cert_file), Some(key_file)) = (&rules.cert_file, &rules.key_file) else {
            return Ok(Self { rules, keys: None });
        };
        let chain = files::certificates(cert_file)?;
        let key = files::private_key(key_file)?;
        let certificate = files::describe(&chain)
            .ok_or_else(|| TlsError::file(cert_file, "contains a certificate that cannot be parsed"))?;
        let roots = match &rules.ca_cert_file {
            Some(file) => Some(Arc::new(files::authorities(file)?)),
            None => None,
        };
        let identity = Identity { chain, key };
        let keys_wrong = |error: rustls::Error| {
            let (certificate, key) = (cert_file.display(), key_file.display());
            TlsError::Keys(format!("{certificate} and {key} cannot be used together: {error}"))
        };
        let verifier = clients(rules.auth_clients, roots.as_ref())?;
        let door = |protocols: &[&[u8]], is_required| {
            let config = identity.server(Arc::clone(&verifier), protocols).map_err(keys_wrong)?;
            Ok(Door::new(TlsAcceptor::from(config), is_required, rules.handshake_timeout))
        };
        let nodes = match roots.filter(|_| rules.cluster) {
            Some(roots) => Some(Nodes::new(&identity, roots)?),
            None => None,
        };
        let (resp, http) = (door(&[], rules.require.resp())?, door(&[b"http/1.1"], rules.require.http())?);
        let keys = Keys { resp, http, nodes, certificate };
        Ok(Self { rules, keys: Some(keys) })
    }

    /// How Redis clients may connect; none: without encryption.
    pub fn resp(&self) -> Option<&Door> {
        self.keys.as_ref().map(|keys| &keys.resp)
    }

    /// How HTTP clients may connect; none: without encryption.
    pub fn http(&self) -> Option<&Door> {
        self.keys.as_ref().map(|keys| &keys.http)
    }

    /// How nodes of a cluster connect to each other; none: without encryption.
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
    /// What a listener needs that shows it; `protocols` in the order of preference, none: whatever the client speaks.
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

/// By AWS-LC: it needs a C compiler, as other parts do, and nothing else, and agrees on keys that a quantum computer will not find either.
fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

/// Looks at the certificates of clients.
fn clients(
    auth: AuthClients,
    roots: Option<&Arc<RootCertStore>>,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let Some(roots) = roots.filter(|_| auth != AuthClients::No) else { return Ok(Arc::new(NoClientAuth)) };
    let builder = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider());
    let builder = if auth == AuthClients::Optional { builder.allow_unauthenticated() } else { builder };
    builder.build().map_err(|error| TlsError::Keys(format!("cannot verify client certificates: {error}")))
}
