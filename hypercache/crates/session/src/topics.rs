//! The kinds of Pub/Sub subscription, and how many of each a client has.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Topic {
    Channel,
    /// A glob pattern over channel names.
    Pattern,
    /// A shard channel. These have their own namespace.
    Shard,
}

pub const TOPICS: [Topic; 3] = [Topic::Channel, Topic::Pattern, Topic::Shard];

/// A client's number of subscriptions of each kind, readable by other threads.
#[derive(Debug, Default)]
pub struct SubscriptionCounts([AtomicUsize; 3]);

impl SubscriptionCounts {
    pub fn of(&self, topic: Topic) -> usize {
        self.0[topic as usize].load(Relaxed)
    }

    pub fn set(&self, topic: Topic, count: usize) {
        self.0[topic as usize].store(count, Relaxed);
    }

    pub fn any(&self) -> bool {
        TOPICS.iter().any(|topic| self.of(*topic) > 0)
    }
}
