//! The stream features of Redis 8: replies, persistence, replication and blocking.

pub mod load;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, text};

pub const SMALL_BLOCKS: &str = "CONFIG SET stream-node-max-entries 4";
pub const VARYING: [&str; 6] =
    ["radix-tree-keys", "radix-tree-nodes", "idle", "inactive", "seen-time", "active-time"];

/// The fields of `XINFO STREAM` that a node omits while their feature is unused.
pub const UNUSED: [&str; 2] = [
    " idmp-duration 100 idmp-maxsize 100 pids-tracked 0 iids-tracked 0 iids-added 0 iids-duplicates 0",
    " nacked-count 0",
];

/// The key and the commands of each stream. `STREAM_SEEDS` asks for more streams.
pub fn loads() -> impl Iterator<Item = (String, Vec<String>)> {
    let seeds = std::env::var("STREAM_SEEDS").map_or(25, |text| text.parse().unwrap());
    (0..seeds).map(|seed| (format!("seed{seed}"), load::commands(&format!("seed{seed}"), seed)))
}

/// A reply as text, without times and without the values of the `ignored` fields.
pub fn masked(frame: Frame, ignored: &[&str]) -> String {
    let mut items = match frame {
        Frame::Array(items) => items,
        Frame::Map(pairs) => pairs.into_iter().flat_map(<[Frame; 2]>::from).collect(),
        other => return text(&other),
    };
    if let [Frame::Bulk(_), .., Frame::Integer(time), Frame::Integer(_)] = &mut items[..] {
        *time = (*time).min(0);
    }
    let mut texts: Vec<_> = items.into_iter().map(|item| masked(item, ignored)).collect();
    for at in 1..texts.len() {
        if VARYING.iter().chain(ignored).any(|name| *name == texts[at - 1]) {
            texts[at].clear();
        }
    }
    UNUSED.iter().fold(format!("[{}]", texts.join(" ")), |text, unused| text.replace(unused, ""))
}

pub fn state(client: &mut Client, key: &str) -> String {
    masked(client.run(&format!("XINFO STREAM {key} FULL COUNT 0")), &[])
}
