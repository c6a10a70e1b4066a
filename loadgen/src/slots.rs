//! Maps hash slots to nodes, like a Redis Cluster client.

use std::sync::Arc;

use hypercache_resp::frame::Frame;
use hypercache_resp::slot::SLOTS;

/// A node's `host:port`. Cloned for every request.
pub type Address = Arc<str>;

#[derive(Debug, Default)]
pub struct SlotMap {
    /// The first slot, last slot and owner of each range, sorted.
    ranges: Vec<(u16, u16, Address)>,
}

impl SlotMap {
    /// Parses the `CLUSTER SLOTS` reply of the node at `source`. Returns `None` if it is invalid or empty.
    pub fn read(reply: &Frame, source: &str) -> Option<Self> {
        let Frame::Array(entries) = reply else { return None };
        let mut ranges =
            entries.iter().map(|entry| parse_range(entry, source)).collect::<Option<Vec<_>>>()?;
        ranges.sort_unstable();
        (!ranges.is_empty()).then_some(Self { ranges })
    }

    pub fn node(&self, slot: u16) -> Option<&Address> {
        let after = self.ranges.partition_point(|(first, ..)| *first <= slot);
        let (_, last, node) = self.ranges.get(after.checked_sub(1)?)?;
        (slot <= *last).then_some(node)
    }

    /// May return an address more than once.
    pub fn nodes(&self) -> impl Iterator<Item = &Address> {
        self.ranges.iter().map(|(_, _, node)| node)
    }
}

fn parse_range(entry: &Frame, source: &str) -> Option<(u16, u16, Address)> {
    let Frame::Array(parts) = entry else { return None };
    let [Frame::Integer(first), Frame::Integer(last), Frame::Array(leader), ..] = parts.as_slice() else {
        return None;
    };
    let [host, Frame::Integer(port), ..] = leader.as_slice() else { return None };
    let host = match host {
        Frame::Bulk(host) | Frame::Simple(host) => std::str::from_utf8(host).ok()?,
        _ => "",
    };
    let slot = |slot: i64| u16::try_from(slot).ok().filter(|slot| *slot < SLOTS);
    Some((slot(*first)?, slot(*last)?, address(host, &port.to_string(), source).into()))
}

/// Formats an address from a node's reply. An unknown host means the host of `source`, the node that replied.
pub fn address(host: &str, port: &str, source: &str) -> String {
    let host = match host {
        "" | "?" => source.rsplit_once(':').map_or(source, |(host, _)| host),
        known => known,
    };
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

#[cfg(test)]
mod tests {
    use hypercache_resp::frame::{FrameLimits, decode};

    use super::*;

    #[test]
    fn a_cluster_slots_reply_is_parsed() {
        let raw = b"*3\r\n*3\r\n:8192\r\n:16383\r\n*3\r\n$3\r\n::1\r\n:7001\r\n$1\r\nb\r\n\
            *3\r\n:0\r\n:100\r\n*2\r\n$-1\r\n:7000\r\n*3\r\n:101\r\n:8000\r\n*2\r\n$1\r\nh\r\n:7002\r\n";
        let (frame, _) = decode(raw, &FrameLimits::default()).unwrap().unwrap();
        let map = SlotMap::read(&frame, "seed:1").unwrap();
        let nodes = [0, 100, 101, 8001, 16_383].map(|slot| map.node(slot).map(|node| &**node));
        assert_eq!(nodes, [Some("seed:7000"), Some("seed:7000"), Some("h:7002"), None, Some("[::1]:7001")]);
        assert!(SlotMap::read(&Frame::Array(Vec::new()), "a:1").is_none());
        assert!(SlotMap::read(&Frame::Null, "a:1").is_none());
    }
}
