//! Sends Pub/Sub messages, keyspace notifications and client-side caching events to the other nodes.
//!
//! Each destination node has its own queue with one request in flight, so messages keep their order and a slow node
//! delays only its own subscribers. A full queue drops messages. A node that misses a caching event loses its
//! subscription and flushes its clients' caches (`cluster_routing::tracking`). A node that misses a Pub/Sub message disconnects
//! that channel's subscribers (`cluster_routing::subscribers`).

mod receive;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_base::budget::tables::{Held, Table};
use hypercache_base::budget::{BUDGET, Purpose};
use hypercache_cluster::peers::{Kind, Request};
use hypercache_cluster::{NodeId, View};
use hypercache_resp::Args;
use hypercache_resp::request::{Limits, Parser};
use hypercache_session::pubsub::missed::Missed;
use hypercache_session::pubsub::relay;
use hypercache_session::pubsub::relay::KeyEvent;
use hypercache_session::topics::Topic;
use hypercache_store::Registry;
use hypercache_telemetry::catalogue;
use parking_lot::Mutex;
pub use receive::receive;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::Router;
use crate::forward::protocol;
use crate::forward::protocol::own_client_id;

/// The name of a forwarded request that asks its receiver to relay the `PUBLISH` or `SPUBLISH` in its arguments.
pub const RELAY: &[u8] = b"RELAY";

/// A queue of this size takes no more messages, whatever the memory limit is.
const QUEUE_BYTES_MAX: usize = 32 << 20;
/// The maximum number of keys in one caching event, so that the event stays within the limit on arguments.
const KEYS_PER_EVENT: usize = 4096;
/// How long a node may take to accept messages.
pub(super) const DEADLINE: Duration = Duration::from_secs(2);
/// A subscription to caching events ends if it is not renewed for this long.
const SUBSCRIPTION_TTL: Duration = Duration::from_secs(10);

/// The queues to the other nodes.
#[derive(Debug)]
pub struct Relay {
    this: Weak<Self>,
    router: Weak<Router>,
    view: Arc<View>,
    registry: Arc<Registry>,
    runtime: Handle,
    queues: Mutex<BTreeMap<NodeId, Queue>>,
    /// The number of queues with a subscription.
    subscriptions: AtomicUsize,
    queued: AtomicU64,
    lost: AtomicU64,
}

#[derive(Debug, Default)]
struct Queue {
    next: Option<Batch>,
    /// The answer to the newest batch. None while nothing is queued or in flight.
    newest: Option<watch::Receiver<Bytes>>,
    /// The id of the node's subscription to caching events, and when it was renewed.
    subscription: Option<(u64, Instant)>,
    missed: Missed,
}

impl Queue {
    /// Records that the node may not get a message.
    fn miss(&mut self, message: &[&[u8]]) {
        if let Some((topic, channel)) = channel_of(message) {
            self.missed.add(topic, channel);
        }
    }
}

/// The channel of a `PUBLISH` or `SPUBLISH`.
fn channel_of<'a>(message: &[&'a [u8]]) -> Option<(Topic, &'a [u8])> {
    match *message {
        [name, channel, _] if name.eq_ignore_ascii_case(b"PUBLISH") => Some((Topic::Channel, channel)),
        [name, channel, _] if name.eq_ignore_ascii_case(b"SPUBLISH") => Some((Topic::Shard, channel)),
        _ => None,
    }
}

/// The channels of the messages in a batch.
fn channels_in(body: &[u8]) -> Missed {
    let limits =
        Limits { bulk_bytes: body.len(), arguments: body.len(), inline_bytes: 0, authenticated: true };
    let (mut parser, mut missed) = (Parser::default(), Missed::default());
    while parser.advance(body, &limits) == Ok(true) {
        if let Some((topic, channel)) = channel_of(&Vec::from_iter(parser.args(body).iter())) {
            missed.add(topic, channel);
        }
    }
    missed
}

#[derive(Debug)]
struct Batch {
    body: Vec<u8>,
    messages: usize,
    answer: watch::Sender<Bytes>,
    held: Held,
}

impl Batch {
    fn new() -> Self {
        let held = Held::new(Table::RelayQueues);
        Self { body: Vec::new(), messages: 0, answer: watch::Sender::default(), held }
    }

    /// Appends a message, unless the batch has reached `bytes_max` or the process lacks the memory.
    fn push(&mut self, message: &[&[u8]], bytes_max: usize) -> bool {
        if self.body.len() >= bytes_max {
            return false;
        }
        let needed = self.body.len() + protocol::encoded_bytes_max(message.iter().copied());
        if needed > self.body.capacity() {
            let capacity = needed.max(bytes_max.min(2 * self.body.capacity()));
            if BUDGET.check(Purpose::Table, capacity).is_err() {
                return false;
            }
            self.body.reserve_exact(capacity - self.body.len());
            self.held.set(capacity);
        }
        protocol::push(&mut self.body, message.iter().copied());
        self.messages += 1;
        true
    }
}

/// A message on its way to one node.
#[derive(Debug)]
pub struct Receipt {
    answer: watch::Receiver<Bytes>,
    position: usize,
}

impl Receipt {
    /// Waits for the node's answer, and returns how many subscribers it delivered to. None if it did not answer.
    pub async fn receivers(mut self) -> Option<usize> {
        while self.answer.changed().await.is_ok() {}
        let answer = self.answer.borrow();
        let count = answer.get(4 * self.position..).and_then(|rest| rest.first_chunk());
        count.map(|count| u32::from_le_bytes(*count) as usize)
    }
}

/// A Pub/Sub message on its way to the other nodes.
#[derive(Debug)]
pub struct Publication {
    receipts: Vec<Receipt>,
    /// Whether the message fitted in every queue.
    is_complete: bool,
    /// The number of receivers according to the mirrored subscriber counts.
    expected: usize,
}

impl Publication {
    /// Waits for the nodes' answers, and returns the number of receivers. If an answer is missing, the result is at
    /// least `expected`.
    pub async fn receivers(self) -> usize {
        let (mut receivers, mut is_complete) = (0, self.is_complete);
        for receipt in self.receipts {
            let answer = receipt.receivers().await;
            receivers += answer.unwrap_or(0);
            is_complete &= answer.is_some();
        }
        if is_complete { receivers } else { receivers.max(self.expected) }
    }
}

impl Relay {
    /// A relay whose requests are sent from `runtime`.
    pub fn new(router: &Arc<Router>, runtime: Handle) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            router: Arc::downgrade(router),
            view: Arc::clone(&router.view),
            registry: Arc::clone(&router.registry),
            runtime,
            queues: Mutex::default(),
            subscriptions: AtomicUsize::new(0),
            queued: AtomicU64::new(0),
            lost: AtomicU64::new(0),
        })
    }

    /// The number of messages queued since the start.
    pub fn queued(&self) -> u64 {
        self.queued.load(Relaxed)
    }

    /// The messages that did not fit a queue, or that a node did not accept in time.
    pub fn lost(&self) -> u64 {
        self.lost.load(Relaxed)
    }

    /// Queues a message for every other node that is up, and passes each receipt to `sent`. Returns whether it fitted
    /// every queue.
    pub fn send_to_all(&self, message: &[&[u8]], mut sent: impl FnMut(Receipt)) -> bool {
        let (map, me) = (self.view.map(), self.view.me());
        let (mut queues, mut is_complete) = (self.queues.lock(), true);
        for &node in map.members.keys().filter(|node| Some(**node) != me) {
            let queue = queues.entry(node).or_default();
            if !map.is_live(node) {
                queue.miss(message);
            } else if let Some(receipt) = self.push(node, queue, message) {
                sent(receipt);
            } else {
                queue.miss(message);
                is_complete = false;
                catalogue::CLUSTER_MESSAGES_DROPPED.of(&[]).increment(1);
                self.lost.fetch_add(1, Relaxed);
            }
        }
        is_complete
    }

    /// Queues a `PUBLISH` or `SPUBLISH` whose client waits for the number of receivers.
    pub fn publish_and_count(&self, publish: Args<'_>) -> Publication {
        let (message, mut receipts) = (Vec::from_iter(publish.iter()), Vec::new());
        let is_complete = self.send_to_all(&message, |receipt| receipts.push(receipt));
        let counted = self.router.upgrade().zip(channel_of(&message));
        let expected =
            counted.map_or(0, |(router, (topic, channel))| router.count_receivers(topic, channel, 0));
        Publication { receipts, is_complete, expected }
    }

    /// Returns the channels on which a node has missed messages since the last call.
    pub(super) fn take_missed(&self, node: NodeId) -> Missed {
        self.queues.lock().get_mut(&node).map(|queue| std::mem::take(&mut queue.missed)).unwrap_or_default()
    }

    /// Queues a message for a node unless its queue is a quarter full. The remaining space is for more important
    /// messages.
    pub(super) fn send_if_uncongested(&self, node: NodeId, message: &[&[u8]]) {
        let mut queues = self.queues.lock();
        let queue = queues.entry(node).or_default();
        let is_congested =
            queue.next.as_ref().is_some_and(|batch| batch.body.len() >= self.queue_bytes_max() / 4);
        if is_congested || self.push(node, queue, message).is_none() {
            catalogue::CLUSTER_MESSAGES_DROPPED.of(&[]).increment(1);
        }
    }

    /// Waits until a node has answered all messages that are queued for it now.
    pub async fn delivered_to(&self, node: NodeId) {
        let newest = self.queues.lock().get(&node).and_then(|queue| queue.newest.clone());
        if let Some(answer) = newest {
            Receipt { answer, position: 0 }.receivers().await;
        }
    }

    /// Starts or renews a node's subscription to caching events, and returns its id. The id stays the same for as long as
    /// the node has missed no event.
    pub fn subscribe(&self, node: NodeId) -> u64 {
        let mut queues = self.queues.lock();
        let queue = queues.entry(node).or_default();
        let id = queue.subscription.map(|(id, _)| id).unwrap_or_else(|| {
            self.subscriptions.fetch_add(1, SeqCst);
            self.registry.interests.add_tracker();
            rand::random()
        });
        queue.subscription = Some((id, Instant::now()));
        id
    }

    /// The id of a node's subscription, if it has one.
    pub fn subscription_of(&self, node: NodeId) -> Option<u64> {
        Some(self.queues.lock().get(&node)?.subscription?.0)
    }

    /// Ends the subscriptions that have not been renewed.
    pub fn sweep(&self) {
        for queue in self.queues.lock().values_mut() {
            if queue.subscription.is_some_and(|(_, renewed)| renewed.elapsed() > SUBSCRIPTION_TTL) {
                self.unsubscribe(queue);
            }
        }
    }

    fn unsubscribe(&self, queue: &mut Queue) {
        if queue.subscription.take().is_some() {
            self.subscriptions.fetch_sub(1, SeqCst);
            self.registry.interests.remove_tracker();
        }
    }

    /// One queue's share of the memory for waiting messages. The shares are equal, so a slow node cannot make another
    /// node lose messages.
    fn queue_bytes_max(&self) -> usize {
        let others = self.view.map().members.len().saturating_sub(1).max(1);
        QUEUE_BYTES_MAX.min(BUDGET.share_bytes(Table::RelayQueues) / others)
    }

    /// Returns none if the queue is full.
    fn push(&self, node: NodeId, queue: &mut Queue, message: &[&[u8]]) -> Option<Receipt> {
        let batch = queue.next.get_or_insert_with(Batch::new);
        if !batch.push(message, self.queue_bytes_max()) {
            queue.next.take_if(|batch| batch.messages == 0);
            return None;
        }
        let receipt = Receipt { answer: batch.answer.subscribe(), position: batch.messages - 1 };
        self.queued.fetch_add(1, Relaxed);
        if receipt.position == 0
            && queue.newest.replace(receipt.answer.clone()).is_none()
            && let Some(relay) = self.this.upgrade()
        {
            self.runtime.spawn(relay.drain(node));
        }
        Some(receipt)
    }

    async fn drain(self: Arc<Self>, node: NodeId) {
        while let Some(Batch { body, answer, messages, held: _held }) = self.take_batch(node) {
            let Some(router) = self.router.upgrade() else { continue };
            let body = Bytes::from(body);
            let request = Request::new(Kind::Publish, body.clone(), DEADLINE);
            let began = Instant::now();
            match router.ask(node, request).await {
                Ok(counts) => drop(answer.send_replace(counts)),
                Err(_) => {
                    // An immediate failure means that the node has stopped, and has no subscribers.
                    if began.elapsed() >= DEADLINE {
                        self.lost.fetch_add(messages as u64, Relaxed);
                    }
                    let missed = channels_in(&body);
                    let mut queues = self.queues.lock();
                    let queue = queues.entry(node).or_default();
                    queue.missed.append(&missed);
                    self.unsubscribe(queue);
                }
            }
        }
    }

    fn take_batch(&self, node: NodeId) -> Option<Batch> {
        let mut queues = self.queues.lock();
        let queue = queues.get_mut(&node)?;
        if queue.next.is_none() {
            queue.newest = None;
        }
        queue.next.take()
    }
}

impl relay::Relay for Relay {
    fn publish(&self, topic: Topic, channel: &[u8], payload: &[u8]) {
        let name: &[u8] = if topic == Topic::Shard { b"SPUBLISH" } else { b"PUBLISH" };
        self.send_to_all(&[name, channel, payload], drop);
    }

    fn delivered(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let newest: Vec<_> = self.queues.lock().values().filter_map(|queue| queue.newest.clone()).collect();
        Box::pin(async move {
            for mut answer in newest {
                while answer.changed().await.is_ok() {}
            }
        })
    }

    fn has_trackers(&self) -> bool {
        self.subscriptions.load(SeqCst) > 0
    }

    fn report(&self, event: KeyEvent<'_>) {
        let mut queues = self.queues.lock();
        for (node, queue) in queues.iter_mut().filter(|(_, queue)| queue.subscription.is_some()) {
            let mut is_complete = true;
            encode(event, *node, |message| is_complete &= self.push(*node, queue, message).is_some());
            if !is_complete {
                self.unsubscribe(queue);
            }
        }
    }
}

/// Encodes an event for `node`, and passes each message to `send`. Client IDs are translated to that node's own IDs, or
/// to 0 for clients of other nodes.
fn encode(event: KeyEvent<'_>, node: NodeId, mut send: impl FnMut(&[&[u8]])) {
    let id_there = |client: u64| own_client_id(node, client).unwrap_or(0).to_le_bytes();
    match event {
        KeyEvent::Read { client, .. } if own_client_id(node, client).is_none() => {}
        KeyEvent::Read { tracker, keys, .. } => {
            let tracker = tracker.to_le_bytes();
            let head: [&[u8]; 2] = [receive::READ, &tracker];
            keys.chunks(KEYS_PER_EVENT).for_each(|keys| send(&[&head[..], keys].concat()));
        }
        KeyEvent::Changed { key, by } => send(&[receive::CHANGED, &id_there(by), key]),
        KeyEvent::Committed(changes) => {
            for changes in changes.chunks(KEYS_PER_EVENT) {
                let ids: Vec<[u8; 8]> = changes.iter().map(|(_, by)| id_there(*by)).collect();
                let pairs = changes.iter().zip(&ids).flat_map(|((key, _), by)| [&by[..], &key[..]]);
                send(&std::iter::once(receive::COMMITTED).chain(pairs).collect::<Vec<_>>());
            }
        }
        KeyEvent::Flushed { by } => send(&[receive::FLUSHED, &id_there(by)]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_counts_its_memory_and_exceeds_its_limit_by_at_most_one_message() {
        for payload in [10, 3000, 50_000] {
            let (mut batch, message) = (Batch::new(), [&b"PUBLISH"[..], b"news", &vec![0; payload]]);
            while batch.push(&message, 10_000) {}
            assert_eq!(batch.held.bytes(), batch.body.capacity());
            assert!(batch.body.len() >= 10_000 && batch.held.bytes() < 10_100 + payload, "{payload}");
        }
    }
}
