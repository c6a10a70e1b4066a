//! Listen addresses: IP addresses and host names with a port, and the permissions of the Unix socket.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _};

use super::read::{Names, Read, Reader};
use super::yaml::{Node, Value};

use crate::notice::in_quotes;

/// The DNS limit on the length of a host name.
const HOST_BYTES_MAX: usize = 253;

const EXPECTED: &str = "expected HOST:PORT, such as 127.0.0.1:8080, localhost:8080 or \"[::1]:8080\"";

/// The value that disables a listener.
pub(crate) const OFF: &str = "off";

/// An additional address of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListenAddress {
    /// Where to listen. Port 0 means the port that the listener's first address was given.
    pub address: SocketAddr,
    /// Whether the node starts when the machine lacks this address. Written as a leading `-`, as in Redis.
    pub optional: bool,
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.optional { "-" } else { "" }, self.address)
    }
}

/// All addresses of one listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addresses {
    /// The address that the node reports and announces.
    pub first: SocketAddr,
    /// The other addresses, without duplicates.
    pub extra: Vec<ListenAddress>,
}

impl Addresses {
    pub fn new(first: SocketAddr, extra: &[ListenAddress]) -> Self {
        Self { first, extra: extra.to_vec() }
    }

    pub fn iter(&self) -> impl Iterator<Item = SocketAddr> {
        std::iter::once(self.first).chain(self.extra.iter().map(|extra| extra.address))
    }

    fn parse(items: &[String]) -> Result<Self, String> {
        let mut all: Vec<ListenAddress> = Vec::new();
        for item in items {
            let (text, optional) = item.strip_prefix('-').map_or((item.as_str(), false), |rest| (rest, true));
            for (index, address) in resolve(text)?.into_iter().enumerate() {
                // A name may have records of an address family that this machine has disabled.
                let optional = optional || index > 0;
                match all.iter_mut().find(|known| known.address == address) {
                    Some(known) => known.optional &= optional,
                    None => all.push(ListenAddress { address, optional }),
                }
            }
        }
        match all.split_first() {
            Some((first, extra)) if !first.optional => Ok(Self::new(first.address, extra)),
            Some(_) => Err("the first address cannot be optional; remove its leading `-`".to_owned()),
            None => Err(format!("is empty: {EXPECTED}")),
        }
    }
}

impl fmt::Display for Addresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.first)?;
        self.extra.iter().try_for_each(|extra| write!(f, ",{extra}"))
    }
}

impl Read for Addresses {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        if !matches!(node.value, Value::Text(_) | Value::List(_)) {
            return reader.expected(node, path, EXPECTED);
        }
        let Names(items) = Names::read(node, path, reader)?;
        Self::parse(&items).map_err(|message| reader.refuse(node, path, message)).ok()
    }
}

/// The addresses of a listener, or none if it is disabled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listen(pub Option<Addresses>);

impl fmt::Display for Listen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(addresses) => write!(f, "{addresses}"),
            None => f.write_str(OFF),
        }
    }
}

impl Read for Listen {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        match &node.value {
            Value::Text(text) if text.trim().eq_ignore_ascii_case(OFF) => Some(Self(None)),
            _ => Addresses::read(node, path, reader).map(|addresses| Self(Some(addresses))),
        }
    }
}

impl Read for SocketAddr {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let Value::Text(text) = &node.value else {
            return reader.expected(node, path, EXPECTED);
        };
        let found = resolve(text.trim()).map_err(|message| reader.refuse(node, path, message)).ok()?;
        found.first().copied()
    }
}

/// Resolves `HOST:PORT` to at least one address, IPv4 before IPv6.
fn resolve(text: &str) -> Result<Vec<SocketAddr>, String> {
    if let Ok(address) = text.parse() {
        return Ok(vec![address]);
    }
    let invalid = || format!("{} is not a valid address: {EXPECTED}", in_quotes(text));
    let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
    let port: u16 = port.parse().map_err(|_| invalid())?;
    if host.is_empty() || host == "*" {
        return Ok(vec![(Ipv4Addr::UNSPECIFIED, port).into()]);
    }
    // Minimal images have no hosts file. `network.ipv6_loopback` adds `::1`.
    if host.eq_ignore_ascii_case("localhost") {
        return Ok(vec![(Ipv4Addr::LOCALHOST, port).into()]);
    }
    // The C library would read a mistyped address such as `10.0.1` as 10.0.0.1.
    let is_numeric = host.rsplit('.').next().is_some_and(|last| last.parse::<u64>().is_ok());
    if is_numeric || host.contains(':') || !is_host(host) {
        return Err(invalid());
    }
    let unresolved = |reason: String| {
        format!(
            "cannot resolve the host name {} ({reason}): use a name of this machine or an IP address",
            in_quotes(host)
        )
    };
    let mut found: Vec<SocketAddr> =
        (host, port).to_socket_addrs().map_err(|error| unresolved(error.to_string()))?.collect();
    found.sort_unstable();
    found.dedup();
    if found.is_empty() { Err(unresolved("no address".to_owned())) } else { Ok(found) }
}

/// Whether two listeners would compete for the same connections.
pub(super) fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let same_host = one.ip() == other.ip() || one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() == other.port() && one.port() != 0 && same_host
}

/// The mode bits of the Unix socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Permissions(pub u32);

impl Read for Permissions {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        const MODES: std::ops::RangeInclusive<u32> = 0o600..=0o777;
        let octal = |digits: &str| u32::from_str_radix(digits, 8).ok();
        let mode = match &node.value {
            // YAML has already converted `0o770` to 504, whereas `770` arrives as written. The two forms cannot be
            // confused, because the first gives 384 to 511 and the second 600 to 777.
            Value::Integer(number) => u32::try_from(*number)
                .ok()
                .filter(|mode| MODES.contains(mode))
                .or_else(|| octal(&number.to_string())),
            Value::Text(text) => octal(text.trim().trim_start_matches("0o")),
            _ => None,
        };
        let expected = "expected an octal mode from 600 to 777, such as 770";
        mode.filter(|mode| MODES.contains(mode)).map(Self).or_else(|| reader.expected(node, path, expected))
    }
}

pub(super) fn is_host(text: &str) -> bool {
    let of_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let is_name = (1..=HOST_BYTES_MAX).contains(&text.len()) && text.chars().all(of_name);
    is_name || text.parse::<std::net::IpAddr>().is_ok()
}
