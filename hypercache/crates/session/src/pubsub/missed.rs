//! The channels on which a node has missed messages of another node.

use std::collections::BTreeSet;

use hypercache_data::value::glob;
use serde::{Deserialize, Serialize};

use crate::pubsub::notifications::split_channel;
use crate::topics::Topic;

/// If the names take more memory than this, every channel counts as missed.
const BYTES_MAX: usize = 64 << 10;
/// The overhead of a name.
const NAME_BYTES: usize = 64;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Missed {
    channels: BTreeSet<Box<[u8]>>,
    shard_channels: BTreeSet<Box<[u8]>>,
    bytes: usize,
}

impl Missed {
    pub fn add(&mut self, topic: Topic, channel: &[u8]) {
        if let Some((1.., parts)) = split_channel(channel) {
            self.add(topic, &parts.join(&b'0'));
        }
        let names = if topic == Topic::Shard { &mut self.shard_channels } else { &mut self.channels };
        if self.bytes <= BYTES_MAX && !names.contains(channel) {
            self.bytes += channel.len() + NAME_BYTES;
            if self.bytes <= BYTES_MAX {
                names.insert(channel.into());
            }
        }
    }

    pub fn append(&mut self, other: &Self) {
        other.channels.iter().for_each(|name| self.add(Topic::Channel, name));
        other.shard_channels.iter().for_each(|name| self.add(Topic::Shard, name));
        self.bytes = self.bytes.max(other.bytes);
    }

    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Whether a subscription may have missed a message.
    pub(super) fn concerns(&self, topic: Topic, name: &[u8]) -> bool {
        self.bytes > BYTES_MAX
            || match topic {
                Topic::Channel => self.channels.contains(name),
                Topic::Pattern => self.channels.iter().any(|channel| glob::matches(name, channel)),
                Topic::Shard => self.shard_channels.contains(name),
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topics::TOPICS;

    #[test]
    fn only_matching_subscriptions_are_concerned_until_the_limit() {
        let (mut missed, mut many) = (Missed::default(), Missed::default());
        missed.add(Topic::Channel, b"news");
        assert_eq!(TOPICS.map(|topic| missed.concerns(topic, b"news")), [true, true, false]);
        assert_eq!(TOPICS.map(|topic| missed.concerns(topic, b"n*")), [false, true, false]);
        (0..BYTES_MAX).for_each(|number| many.add(Topic::Shard, &number.to_le_bytes()));
        assert!(many.shard_channels.len() < BYTES_MAX / NAME_BYTES);
        missed.append(&many);
        assert_eq!(TOPICS.map(|topic| missed.concerns(topic, b"other")), [true; 3]);
    }
}
