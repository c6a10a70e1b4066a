//! Which node of a cluster has which keys, as clients of Redis Cluster know it.

use std::sync::Arc;

use hypercache_protocol::resp::frame::Frame;

/// How many slots there are.
const SLOTS: u16 = 16_384;

/// The slot of a key: of what stands between its first `{` and the next `}`, unless that is nothing, else of all of it.
pub fn slot_of(key: &[u8]) -> u16 {
    let tag = || {
        let begin = key.iter().position(|byte| *byte == b'{')? + 1;
        let length = key[begin..].iter().position(|byte| *byte == b'}')?;
        (length > 0).then(|| &key[begin..begin + length])
    };
    crc16(tag().unwrap_or(key)) % SLOTS
}

/// CRC-16/XMODEM, a byte at a time: the remainder of x^16 + x^12 + x^5 + 1 needs no table.
fn crc16(bytes: &[u8]) -> u16 {
    bytes.iter().fold(0, |crc, byte| {
        let top = crc >> 8 ^ u16::from(*byte);
        let quotient = top ^ top >> 4;
        crc << 8 ^ quotient << 12 ^ quotient << 5 ^ quotient
    })
}

/// Where a node is reached, as `host:port`; each request has a copy.
pub type Address = Arc<str>;

/// Runs of slots, and the address of whoever answers for each.
#[derive(Debug, Default)]
pub struct SlotMap {
    /// First and last slot, in ascending order.
    runs: Vec<(u16, u16, Address)>,
}

impl SlotMap {
    /// Reads the answer to `CLUSTER SLOTS` of the node at `asked`; `None` when it is none or knows of no slot.
    pub fn read(answer: &Frame, asked: &str) -> Option<Self> {
        let Frame::Array(entries) = answer else { return None };
        let mut runs = entries.iter().map(|entry| run(entry, asked)).collect::<Option<Vec<_>>>()?;
        runs.sort_unstable();
        (!runs.is_empty()).then_some(Self { runs })
    }

    /// The address of the node that answers for a slot, as far as is known.
    pub fn node(&self, slot: u16) -> Option<&Address> {
        let after = self.runs.partition_point(|(first, ..)| *first <= slot);
        let (_, last, node) = self.runs.get(after.checked_sub(1)?)?;
        (slot <= *last).then_some(node)
    }

    /// The addresses of all nodes; some may come more than once.
    pub fn nodes(&self) -> impl Iterator<Item = &Address> {
        self.runs.iter().map(|(_, _, node)| node)
    }
}

fn run(entry: &Frame, asked: &str) -> Option<(u16, u16, Address)> {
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
    Some((slot(*first)?, slot(*last)?, address(host, &port.to_string(), asked).into()))
}

/// An address as nodes tell it; one that does not know its own host is where it was asked.
pub fn address(host: &str, port: &str, asked: &str) -> String {
    let host = match host {
        "" | "?" => asked.rsplit_once(':').map_or(asked, |(host, _)| host),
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
    use hypercache_protocol::resp::frame::FrameLimits;
    use hypercache_protocol::resp::frame::decode;

    use super::*;

    #[test]
    fn keys_have_the_slots_of_the_specification() {
        for (key, slot) in [("123456789", 12_739), ("", 0), ("foo", 12_182), ("{user1000}.following", 3443)] {
            assert_eq!(slot_of(key.as_bytes()), slot, "{key}");
        }
        assert_eq!(slot_of(b"a{foo}b{bar}"), slot_of(b"foo"));
        assert_ne!(slot_of(b"a{}foo"), slot_of(b"b{}foo"));
    }

    #[test]
    fn a_map_is_read_as_nodes_tell_it() {
        let told = b"*3\r\n*3\r\n:8192\r\n:16383\r\n*3\r\n$3\r\n::1\r\n:7001\r\n$1\r\nb\r\n\
            *3\r\n:0\r\n:100\r\n*2\r\n$-1\r\n:7000\r\n*3\r\n:101\r\n:8000\r\n*2\r\n$1\r\nh\r\n:7002\r\n";
        let (frame, _) = decode(told, &FrameLimits::default()).unwrap().unwrap();
        let map = SlotMap::read(&frame, "seed:1").unwrap();
        let nodes = [0, 100, 101, 8001, 16_383].map(|slot| map.node(slot).map(|node| &**node));
        assert_eq!(nodes, [Some("seed:7000"), Some("seed:7000"), Some("h:7002"), None, Some("[::1]:7001")]);
        assert!(SlotMap::read(&Frame::Array(Vec::new()), "a:1").is_none());
        assert!(SlotMap::read(&Frame::Null, "a:1").is_none());
    }
}
