//! The kinds of Pub/Sub subscription, and how many of each a client has.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// What can be subscribed to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Topic {
    /// A channel by its name.
    Channel,
    /// All channels whose names match a pattern.
    Pattern,
    /// A channel of one shard of a cluster; a world of its own.
    Shard,
}

/// All topics.
pub const TOPICS: [Topic; 3] = [Topic::Channel, Topic::Pattern, Topic::Shard];

/// How many names a client has subscribed to, for others to see.
#[derive(Debug, Default)]
pub struct SubscriptionCounts([AtomicUsize; 3]);

impl SubscriptionCounts {
    /// Names of this topic.
    pub fn of(&self, topic: Topic) -> usize {
        self.0[topic as usize].load(Relaxed)
    }

    /// Sets the number of names of this topic.
    pub fn set(&self, topic: Topic, count: usize) {
        self.0[topic as usize].store(count, Relaxed);
    }

    /// Whether there are any.
    pub fn any(&self) -> bool {
        TOPICS.iter().any(|topic| self.of(*topic) > 0)
    }
}
