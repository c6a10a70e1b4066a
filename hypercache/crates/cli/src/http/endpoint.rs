//! Where a node's HTTP API is, and how the client authenticates to it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use hypercache_config::text;
use hypercache_tls::client::Credentials;

use crate::process;

/// TLS flags, named as in curl and redis-cli.
#[derive(Debug, Clone, Default, Args)]
pub struct TlsFlags {
    /// CA certificates to trust, in PEM format. Defaults to the system trust store
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// Client certificate for mutual TLS, in PEM format
    #[arg(long, value_name = "FILE", requires = "key")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate, in PEM format
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
}

impl TlsFlags {
    /// The trusted CAs and the client certificate. The server's name is verified.
    pub(crate) fn credentials(&self) -> Credentials {
        let identity = self.cert.clone().zip(self.key.clone());
        Credentials { ca_cert_files: self.cacert.iter().cloned().collect(), identity, any_name: false }
    }

    /// The flags with which `redis-cli` makes the same TLS connection.
    pub(crate) fn redis_cli_flags(&self) -> Vec<String> {
        let files = [("--cacert", &self.cacert), ("--cert", &self.cert), ("--key", &self.key)];
        let given = files
            .into_iter()
            .filter_map(|(flag, file)| Some([flag.to_owned(), file.as_ref()?.display().to_string()]));
        std::iter::once("--tls".to_owned()).chain(given.flatten()).collect()
    }
}

/// The flags of every command that authenticates to a node.
#[derive(Debug, Clone, Args)]
pub struct AuthFlags {
    /// User to authenticate as
    #[arg(long, value_name = "NAME", default_value = "default", requires = "password_file")]
    user: String,
    /// File that contains the password on a single line
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The file is read only once, because it may be a pipe.
    #[arg(skip)]
    password: Arc<OnceLock<Result<String, String>>>,
    #[command(flatten)]
    pub(crate) tls: TlsFlags,
}

impl AuthFlags {
    /// The flags that differ from their defaults, each with its value.
    pub(crate) fn given(&self) -> Vec<(&'static str, String)> {
        let TlsFlags { cacert, cert, key } = &self.tls;
        let files = [
            ("--password-file", &self.password_file),
            ("--cacert", cacert),
            ("--cert", cert),
            ("--key", key),
        ];
        let files =
            files.into_iter().filter_map(|(flag, file)| Some((flag, file.as_ref()?.display().to_string())));
        (self.user != "default").then(|| ("--user", self.user.clone())).into_iter().chain(files).collect()
    }

    /// Reads the password file, and returns the value of the `Authorization` header.
    fn authorization(&self) -> Result<Option<String>, String> {
        let Some(file) = &self.password_file else { return Ok(None) };
        let password = self.password.get_or_init(|| {
            text::client_password(file).inspect(|password| {
                if password.trim() != password {
                    eprintln!(
                        "warning: {} has whitespace around the password, which is part of it",
                        file.display()
                    );
                }
            })
        });
        let password = password.as_ref().map_err(|problem| format!("{} {problem}", file.display()))?;
        let credentials = format!("{}:{password}", self.user);
        Ok(Some(format!("Basic {}", BASE64_STANDARD.encode(credentials))))
    }
}

/// A URL on a node, with the credentials for it.
pub struct Endpoint {
    /// The URL, which is validated by the first request.
    pub url: String,
    pub(super) tls: Credentials,
    pub(super) authorization: Option<String>,
}

impl Endpoint {
    /// Appends `path` to `url`, or to the address of the node that the environment configures.
    pub fn anonymous(url: Option<&str>, path: &str, flags: &TlsFlags) -> Result<Self, String> {
        let (url, mut tls) = match url {
            Some(url) => (url.to_owned(), Credentials::default()),
            None => local_node()?,
        };
        if let Some(file) = &flags.cacert {
            tls.ca_cert_files = vec![file.clone()];
        }
        tls.identity = flags.credentials().identity.or(tls.identity);
        Ok(Self { url: url + path, tls, authorization: None })
    }

    /// Like [`Self::anonymous`], with the user and password of the flags. A trailing slash of `url` is ignored.
    pub fn authenticated(url: Option<&str>, path: &str, flags: &AuthFlags) -> Result<Self, String> {
        let endpoint = Self::anonymous(url.map(|url| url.trim_end_matches('/')), path, &flags.tls)?;
        Ok(Self { authorization: flags.authorization()?, ..endpoint })
    }
}

/// The URL and TLS credentials of the node on this machine. Its certificate need not name the loopback address,
/// so any name is accepted on the configured certificate or on one from the configured CA.
fn local_node() -> Result<(String, Credentials), String> {
    let config = process::config()?;
    let tls = config.security.tls;
    let scheme = if tls.is_required_for_http() { "https" } else { "http" };
    let url = format!("{scheme}://{}", reachable(config.network.http_addr));
    let ca_cert_files = tls.cert_file.iter().chain(&tls.ca_cert_file).cloned().collect();
    Ok((url, Credentials { ca_cert_files, identity: tls.cert_file.zip(tls.key_file), any_name: true }))
}

/// Replaces a wildcard listen address with the loopback address.
fn reachable(address: SocketAddr) -> SocketAddr {
    let ip = match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, address.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_on_every_address_is_reached_by_loopback() {
        for (listens, reached) in
            [("0.0.0.0:9", "127.0.0.1:9"), ("[::]:9", "[::1]:9"), ("10.0.0.1:9", "10.0.0.1:9")]
        {
            assert_eq!(reachable(listens.parse().unwrap()), reached.parse().unwrap());
        }
    }
}
