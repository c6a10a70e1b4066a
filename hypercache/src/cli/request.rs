//! One small HTTP request by hand instead of an HTTP client: it has to start fast and never hang.

use std::io::Read;
use std::io::Write;
use std::net::IpAddr;
use std::net::Ipv4Addr;
use std::net::Ipv6Addr;
use std::net::SocketAddr;
use std::net::TcpStream;
use std::net::ToSocketAddrs as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;

use clap::Args;
use rustls::ClientConfig;
use rustls::ClientConnection;
use rustls::StreamOwned;
use rustls::pki_types::ServerName;

use crate::config::Config;
use crate::config::ConfigErrors;
use crate::config::Overrides;
use crate::config::environment;
use crate::tls::client::Credentials;

/// Flags for connections by TLS, with the names that curl and redis-cli have for them.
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

/// Where to ask a node, and whom to trust there.
#[derive(Debug)]
pub struct Place {
    /// The address.
    pub url: String,
    credentials: Credentials,
}

impl Place {
    /// What `path` is at `url`, or without one at the node that the environment describes.
    ///
    /// # Errors
    /// The configuration that the environment names has faults.
    pub fn new(url: Option<&str>, path: &str, flags: &TlsFlags) -> Result<Self, ConfigErrors> {
        let mut place = match url {
            Some(url) => Self { url: format!("{url}{path}"), credentials: Credentials::default() },
            None => Self::of_environment(path)?,
        };
        if let Some(file) = &flags.cacert {
            place.credentials.ca_cert_files = vec![file.clone()];
        }
        if let (Some(certificate), Some(key)) = (&flags.cert, &flags.key) {
            place.credentials.identity = Some((certificate.clone(), key.clone()));
        }
        Ok(place)
    }

    /// The value of the `Host` header, and the path.
    ///
    /// # Errors
    /// The URL is invalid.
    pub fn host_and_path(&self) -> Result<(&str, &str), String> {
        Target::parse(&self.url).map(|target| (target.authority, target.path))
    }

    /// Opens a connection. For an `https://` URL, the caller performs the handshake with the returned settings.
    ///
    /// # Errors
    /// The node is unreachable, or a certificate file is invalid.
    pub fn connect(&self, timeout: Duration) -> Result<(TcpStream, Option<TlsSettings>), String> {
        let target = Target::parse(&self.url)?;
        let tls = tls_settings(&target, &self.credentials)?;
        Ok((connect(&target, Instant::now() + timeout)?, tls))
    }

    /// A node on this machine is asked by its address, for which its certificate need not be: that it has the one which the configuration
    /// names, or one of the same authority, is enough.
    fn of_environment(path: &str) -> Result<Self, ConfigErrors> {
        let config = Config::load(&Overrides::default(), environment::of_process())?.config;
        let tls = config.security.tls;
        let scheme = if tls.require.http() { "https" } else { "http" };
        let url = format!("{scheme}://{}{path}", reachable(config.network.http_addr));
        let ca_cert_files = tls.cert_file.iter().chain(&tls.ca_cert_file).cloned().collect();
        Ok(Self {
            url,
            credentials: Credentials {
                ca_cert_files,
                identity: tls.cert_file.zip(tls.key_file),
                any_name: true,
            },
        })
    }
}

/// The address to connect to for a listener at `address`: one that listens everywhere listens on the loopback too.
fn reachable(address: SocketAddr) -> SocketAddr {
    let ip = match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, address.port())
}

/// An `http://` or `https://` address in its parts.
#[derive(Debug, PartialEq, Eq)]
struct Target<'u> {
    is_encrypted: bool,
    /// Host and port as they were written, for the `Host` header.
    authority: &'u str,
    host: &'u str,
    port: u16,
    path: &'u str,
}

impl<'u> Target<'u> {
    fn parse(url: &'u str) -> Result<Self, String> {
        let expected = "expected http://host:port/path or https://host:port/path";
        let encrypted = url.strip_prefix("https://");
        let (rest, usual_port) = match encrypted {
            Some(rest) => (rest, 443),
            None => (url.strip_prefix("http://").ok_or(expected)?, 80),
        };
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => (host, port.parse().map_err(|_| expected)?),
            _ => (authority, usual_port),
        };
        let printable = |text: &str| text.chars().all(|c| c.is_ascii_graphic());
        if host.is_empty() || host.contains('@') || !printable(authority) || !printable(path) {
            return Err(expected.to_owned());
        }
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let path = if path.is_empty() { "/" } else { path };
        Ok(Self { is_encrypted: encrypted.is_some(), authority, host, port, path })
    }
}

/// A connection, encrypted or not.
trait Channel: Read + Write {}
impl<T: Read + Write> Channel for T {}

/// Sends a request without a body to a place and returns the answer as it came, up to `bytes_max` of it. `headers` are lines with their ends. It is read until it ends or
/// `is_enough`, and at most `timeout` is waited for all of it.
///
/// # Errors
/// In words: there is no answer, or not in time.
pub fn send(
    method: &str,
    place: &Place,
    headers: &str,
    timeout: Duration,
    bytes_max: usize,
    is_enough: impl Fn(&[u8]) -> bool,
) -> Result<Vec<u8>, String> {
    let deadline = Instant::now() + timeout;
    let target = Target::parse(&place.url)?;
    let socket = connect(&target, deadline)?;
    let request = format!(
        "{method} {} HTTP/1.1\r\nHost: {}\r\nUser-Agent: hypercache\r\nConnection: close\r\n{headers}\r\n",
        target.path, target.authority
    );
    let timed = socket.try_clone().map_err(|error| format!("cannot set a timeout: {error}"))?;
    let wait = || -> Result<(), String> {
        let left = time_left(deadline)?;
        timed
            .set_read_timeout(Some(left))
            .and_then(|()| timed.set_write_timeout(Some(left)))
            .map_err(|error| format!("cannot set a timeout: {error}"))
    };
    wait()?;
    let mut stream = channel(socket, &target, &place.credentials)?;
    stream.write_all(request.as_bytes()).map_err(|error| told(&error, "cannot send the request"))?;
    let mut answer = Vec::new();
    let mut chunk = [0; 1024];
    while answer.len() < bytes_max && !is_enough(&answer) {
        wait()?;
        match stream.read(&mut chunk) {
            Ok(0) => break,
            Ok(read) => answer.extend_from_slice(&chunk[..read]),
            // The status alone may decide; a body that does not end is no reason to wait.
            Err(error) if status(&answer).is_none() => return Err(told(&error, "cannot read the response")),
            Err(_) => break,
        }
    }
    Ok(answer)
}

fn channel(
    socket: TcpStream,
    target: &Target<'_>,
    credentials: &Credentials,
) -> Result<Box<dyn Channel>, String> {
    let Some((config, name)) = tls_settings(target, credentials)? else { return Ok(Box::new(socket)) };
    let connection = ClientConnection::new(config, name).map_err(|error| error.to_string())?;
    Ok(Box::new(StreamOwned::new(connection, socket)))
}

/// The client's configuration and the name that the server must prove.
pub type TlsSettings = (Arc<ClientConfig>, ServerName<'static>);

fn tls_settings(target: &Target<'_>, credentials: &Credentials) -> Result<Option<TlsSettings>, String> {
    if !target.is_encrypted {
        return Ok(None);
    }
    let config = credentials.client().map_err(|error| error.to_string())?;
    let name = ServerName::try_from(target.host.to_owned());
    let name = name.map_err(|_| format!("{} is not a valid TLS server name", target.host))?;
    Ok(Some((config, name)))
}

fn connect(target: &Target<'_>, deadline: Instant) -> Result<TcpStream, String> {
    let addresses = (target.host, target.port)
        .to_socket_addrs()
        .map_err(|error| format!("cannot resolve {}: {error}", target.host))?;
    let mut reason = format!("cannot resolve {}", target.host);
    for address in addresses {
        match TcpStream::connect_timeout(&address, time_left(deadline)?) {
            Ok(stream) => return Ok(stream),
            Err(error) => reason = told(&error, &format!("cannot connect to {address}")),
        }
    }
    Err(format!("{reason}; is the node running?"))
}

fn time_left(deadline: Instant) -> Result<Duration, String> {
    let left = deadline.saturating_duration_since(Instant::now());
    if left.is_zero() { Err("the request timed out".to_owned()) } else { Ok(left) }
}

fn told(error: &std::io::Error, what: &str) -> String {
    match error.kind() {
        std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut => "the request timed out".to_owned(),
        _ => format!("{what}: {error}"),
    }
}

/// The status code, once the status line is there as a whole.
pub fn status(answer: &[u8]) -> Option<u16> {
    let line = &answer[..answer.iter().position(|byte| *byte == b'\n')?];
    let line = std::str::from_utf8(line).ok()?;
    let mut words = line.split_ascii_whitespace();
    words.next().filter(|version| version.starts_with("HTTP/1."))?;
    words.next()?.parse().ok()
}

/// What follows the headers.
pub fn body(answer: &[u8]) -> &[u8] {
    let end = answer.windows(4).position(|window| window == b"\r\n\r\n");
    end.and_then(|end| answer.get(end + 4..)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_taken_apart() {
        let target = Target::parse("http://127.0.0.1:9080/health/ready").unwrap();
        assert_eq!((target.host, target.port, target.path), ("127.0.0.1", 9080, "/health/ready"));
        let target = Target::parse("http://[::1]:9080").unwrap();
        assert_eq!(
            (target.authority, target.host, target.port, target.path),
            ("[::1]:9080", "::1", 9080, "/")
        );
        assert_eq!(Target::parse("http://node/x").unwrap().port, 80);
        assert_eq!(Target::parse("http://[::1]/x").unwrap().port, 80);
        let target = Target::parse("https://node/x").unwrap();
        assert_eq!((target.is_encrypted, target.port), (true, 443));
        for url in [
            "ftp://a:1/",
            "127.0.0.1:9080",
            "http://",
            "http://:80/",
            "http://a:x/",
            "http://u@a/",
            "http://a/ b",
        ] {
            assert!(Target::parse(url).is_err(), "{url}");
        }
    }

    #[test]
    fn a_listener_on_every_address_is_reached_by_loopback() {
        for (listens, reached) in
            [("0.0.0.0:9", "127.0.0.1:9"), ("[::]:9", "[::1]:9"), ("10.0.0.1:9", "10.0.0.1:9")]
        {
            assert_eq!(reachable(listens.parse().unwrap()), reached.parse().unwrap());
        }
    }

    #[test]
    fn an_answer_has_a_status_and_a_body() {
        let answer = b"HTTP/1.1 503 Service Unavailable\r\nA: b\r\n\r\nbody\r\n\r\n";
        assert_eq!((status(answer), body(answer)), (Some(503), &b"body\r\n\r\n"[..]));
        assert_eq!((status(b"+PONG\r\n"), body(b"+PONG\r\n")), (None, &b""[..]));
    }
}
