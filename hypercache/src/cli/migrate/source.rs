//! The source: one server, or the primaries of a Redis Cluster.

use std::collections::BTreeSet;
use std::io;
use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::cli::migrate::REQUEST_TIMEOUT;
use crate::config::ServerAddress;
use crate::keyspace::slot::SLOTS;
use crate::keyspace::slot::slot_of;
use crate::resp::frame::Frame;
use crate::resp_client::Connection;
use crate::resp_client::Info;
use crate::resp_client::Server;

/// The keys that one `SCAN` asks for.
const PAGE_KEYS: &str = "256";

pub(super) struct Source {
    pub nodes: Vec<Connection>,
    /// The slots of each node; empty unless it is a cluster.
    slots: Vec<(RangeInclusive<i64>, usize)>,
    /// The default sections of the first node.
    pub info: Info,
    /// Whether it has `PEXPIRETIME`, which came with Redis 7.0.
    pub has_exact_ttls: bool,
}

impl Source {
    pub(super) fn connect(server: &Server) -> io::Result<Self> {
        let mut first = server.connect(REQUEST_TIMEOUT)?;
        let info = first.info("")?;
        let major =
            info.text("redis_version").and_then(|version| version.split('.').next()?.parse::<u32>().ok());
        let mut source =
            Self { nodes: Vec::new(), slots: Vec::new(), has_exact_ttls: major >= Some(7), info };
        if source.info.number("cluster_enabled") != Some(1) {
            source.nodes.push(first);
            return Ok(source);
        }
        let mut addresses: Vec<ServerAddress> = Vec::new();
        for range in items(first.call(["CLUSTER", "SLOTS"])?)? {
            let [Frame::Integer(first), Frame::Integer(last), Frame::Array(primary), ..] = &items(range)?[..]
            else {
                return Err(unexpected());
            };
            let [host, Frame::Integer(port), ..] = &primary[..] else { return Err(unexpected()) };
            // A node that does not know its own address reports none.
            let host = match host {
                Frame::Bulk(host) if !host.is_empty() => String::from_utf8_lossy(host).into_owned(),
                _ => server.address.host.clone(),
            };
            let address = ServerAddress { host, port: u16::try_from(*port).map_err(|_| unexpected())? };
            if !addresses.contains(&address) {
                let connected =
                    Server { address: address.clone(), ..server.clone() }.connect(REQUEST_TIMEOUT);
                source.nodes.push(connected.map_err(super::about(&format!("node {address}")))?);
                addresses.push(address.clone());
            }
            source.slots.extend(
                addresses.iter().position(|known| *known == address).map(|node| (*first..=*last, node)),
            );
        }
        if !(0..SLOTS as i64).all(|slot| source.slots.iter().any(|(range, _)| range.contains(&slot))) {
            return Err(io::Error::other("some hash slots have no primary"));
        }
        Ok(source)
    }

    pub(super) fn is_cluster(&self) -> bool {
        !self.slots.is_empty()
    }

    /// The index of the node that has a key.
    pub(super) fn node_of(&self, key: &[u8]) -> usize {
        let slot = i64::from(slot_of(key));
        self.slots.iter().find(|(range, _)| range.contains(&slot)).map_or(0, |(_, node)| *node)
    }

    pub(super) fn select(&mut self, database: u64) -> io::Result<()> {
        self.nodes.iter_mut().try_for_each(|node| select(node, database))
    }

    /// The databases that have keys on any node.
    pub(super) fn databases(&mut self) -> io::Result<BTreeSet<u64>> {
        let mut all = BTreeSet::new();
        for node in &mut self.nodes {
            all.extend(databases(node)?);
        }
        Ok(all)
    }

    /// The sum of a field of `INFO` over all nodes; none if one does not report it.
    pub(super) fn total(&mut self, section: &str, field: &str) -> io::Result<Option<u64>> {
        self.nodes.iter_mut().map(|node| Ok(node.info(section)?.number(field))).sum()
    }

    /// A number that changes with each write by a client.
    pub(super) fn changes(&mut self) -> io::Result<Option<u64>> {
        self.total("persistence", "rdb_changes_since_last_save")
    }
}

pub(super) fn select(server: &mut Connection, database: u64) -> io::Result<()> {
    server.call(["SELECT", &database.to_string()]).map(drop)
}

/// The databases of a server that have keys.
pub(super) fn databases(server: &mut Connection) -> io::Result<BTreeSet<u64>> {
    Ok(server
        .info("keyspace")?
        .fields()
        .filter_map(|(name, _)| name.strip_prefix("db")?.parse().ok())
        .collect())
}

/// The pages of a `SCAN`.
#[derive(Default)]
pub(super) struct Scan {
    cursor: Option<Bytes>,
}

impl Scan {
    pub(super) fn next_page(&mut self, server: &mut Connection) -> io::Result<Option<Vec<Bytes>>> {
        if self.cursor.as_deref() == Some(b"0") {
            return Ok(None);
        }
        let reply =
            server.call([b"SCAN", self.cursor.as_deref().unwrap_or(b"0"), b"COUNT", PAGE_KEYS.as_bytes()])?;
        let [cursor, keys] = <[Frame; 2]>::try_from(items(reply)?).map_err(|_| unexpected())?;
        self.cursor = Some(bytes(cursor)?);
        items(keys)?.into_iter().map(bytes).collect::<io::Result<_>>().map(Some)
    }
}

pub(super) fn items(frame: Frame) -> io::Result<Vec<Frame>> {
    if let Frame::Array(items) = frame { Ok(items) } else { Err(unexpected()) }
}

pub(super) fn bytes(frame: Frame) -> io::Result<Bytes> {
    if let Frame::Bulk(bytes) | Frame::Simple(bytes) = frame { Ok(bytes) } else { Err(unexpected()) }
}

pub(super) fn unexpected() -> io::Error {
    io::Error::other("the server sent an unexpected reply")
}
