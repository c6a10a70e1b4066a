//! What Pub/Sub and client-side caching send to the other nodes of a cluster. `cluster_routing::relay` does the sending.

use std::fmt::Debug;
use std::pin::Pin;

use crate::pubsub::tracking::Change;
use crate::topics::Topic;

/// Something that happened to keys, which another node needs for its tracking clients.
#[derive(Debug, Clone, Copy)]
pub enum KeyEvent<'a> {
    /// A forwarded command has read keys.
    Read {
        /// The ID of the command's client on this node.
        client: u64,
        /// The ID of that client on the node that it is connected to.
        tracker: u64,
        keys: &'a [&'a [u8]],
    },
    /// A key has changed.
    Changed {
        key: &'a [u8],
        /// The id of the client that changed it, or 0.
        by: u64,
    },
    /// A command has ended with these changes, which clients in broadcast mode get in one message.
    Committed(&'a [Change]),
    /// Stores were emptied or swapped.
    Flushed {
        /// The ID of the client that emptied or swapped the stores, or 0.
        by: u64,
    },
}

/// Sends messages to the other nodes, in the order of the calls. No method waits.
pub trait Relay: Debug + Send + Sync {
    /// Has the other nodes deliver a message to their subscribers.
    fn publish(&self, topic: Topic, channel: &[u8], payload: &[u8]);

    /// Completes when the other nodes have answered, or failed to answer, all that has been sent so far.
    fn delivered(&self) -> Pin<Box<dyn Future<Output = ()> + Send>>;

    /// Whether another node has tracking clients.
    fn has_trackers(&self) -> bool;

    /// Reports an event to the nodes that have tracking clients.
    fn report(&self, event: KeyEvent<'_>);
}
