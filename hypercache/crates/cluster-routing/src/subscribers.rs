//! Counts the subscribers of the other nodes without waiting for them, as a transaction or a script must.
//!
//! Each node mirrors the counts of every live node (`reader`). Each answer from a mirrored node (`source`) grants a
//! lease: while the lease lasts, the source confirms no subscription that the mirror lacks. A mirror without a lease is
//! never treated as empty.

mod reader;
mod source;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_cluster::{NodeId, Peers, View};
use hypercache_command::spec::Group;
use hypercache_command::{Command, ReplyError};
use hypercache_session::pubsub::Broker;
use hypercache_session::pubsub::journal::{Cursor, Page};
use hypercache_session::pubsub::mirror::Table;
use hypercache_session::pubsub::missed::Missed;
use hypercache_session::topics::Topic;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::Router;
use crate::plan::is_publish;
use crate::relay::Relay;
use crate::subscribers::source::Reader;

/// How long a mirror is complete after its source has answered.
const LEASE: Duration = Duration::from_secs(2);
/// A source without changes answers after this long.
const HOLD: Duration = Duration::from_millis(500);

/// A request of `Kind::Subscribers`, as JSON.
#[derive(Debug, Serialize, Deserialize)]
enum Message {
    /// Asks for the page at `cursor`, which also acknowledges the earlier pages.
    Read {
        cursor: Cursor,
        /// The source may wait up to `HOLD` for a change.
        waits: bool,
        /// The messages that the sender could not relay to the source.
        missed: Missed,
    },
    /// The sender stops, and gives up its lease.
    Leave,
}

/// The answer to `Message::Read`.
#[derive(Debug, Serialize, Deserialize)]
struct Update {
    /// How long the source waited before it answered. The lease starts at the end of that wait.
    waited: Duration,
    page: Page,
}

/// This node's part in the exchange of subscriber counts.
#[derive(Debug)]
pub struct SubscriberCounts {
    view: Arc<View>,
    peers: Arc<dyn Peers>,
    broker: Arc<Broker>,
    relay: Arc<Relay>,
    runtime: Handle,
    /// The nodes that mirror this one.
    readers: watch::Sender<BTreeMap<NodeId, Reader>>,
    /// Cancelled when this node gives up its leases.
    left: CancellationToken,
}

/// Whether a command that runs on every node is a subcommand of `PUBSUB`.
pub fn is_query(command: &Command) -> bool {
    command.spec.group == Group::PubSub && !is_publish(command)
}

impl Router {
    /// Starts the exchange on `runtime`, which no command may block.
    pub(super) fn mirror_subscribers(
        &self,
        broker: &Arc<Broker>,
        relay: &Arc<Relay>,
        runtime: &Handle,
    ) -> Arc<SubscriberCounts> {
        Arc::clone(self.subscribers.get_or_init(|| {
            let counts = Arc::new(SubscriberCounts {
                view: Arc::clone(&self.view),
                peers: Arc::clone(&self.peers),
                broker: Arc::clone(broker),
                relay: Arc::clone(relay),
                runtime: runtime.clone(),
                readers: watch::Sender::default(),
                left: CancellationToken::new(),
            });
            runtime.spawn(Arc::clone(&counts).follow_members());
            counts
        }))
    }

    /// The number of receivers of a message that has reached `local` subscribers here and is relayed to the other
    /// nodes. The result is at least 1 while a live node's subscribers are unknown, because an error would stop a
    /// script halfway.
    pub fn count_receivers(&self, topic: Topic, channel: &[u8], local: usize) -> usize {
        let is_shard = topic == Topic::Shard;
        let topics: &[Topic] = if is_shard { &[Topic::Shard] } else { &[Topic::Channel, Topic::Pattern] };
        let mut receivers = local;
        let counted = self.each_table(topics, |table| {
            receivers +=
                table.subscribers(topic, channel) + if is_shard { 0 } else { table.matches(channel) };
        });
        receivers.max(counted.is_err().into())
    }

    /// Calls `see` with the subscriber counts of each other live node, if they are mirrored.
    ///
    /// # Errors
    /// A node may have further subscriptions of this topic.
    pub fn each_remote_table(&self, topic: Topic, see: impl FnMut(&Table)) -> Result<(), ReplyError> {
        self.each_table(&[topic], see).map_err(|node| {
            let name = self.view.map().name_of(node).into_owned();
            ReplyError::with_prefix("CLUSTERDOWN", format!("The subscribers of node {name} are unknown"))
        })
    }

    fn each_table(&self, topics: &[Topic], see: impl FnMut(&Table)) -> Result<(), NodeId> {
        let Some(counts) = self.subscribers.get() else {
            return Ok(());
        };
        let (map, me) = (self.view.map(), self.view.me());
        let others = map.live().filter(|node| Some(*node) != me).map(|node| node.0);
        counts.broker.mirror.each(others, topics, Instant::now(), see).map_err(NodeId)
    }
}
