//! Pub/Sub within one node.

use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::net::IpAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};

use hashbrown::{HashMap, HashSet};
use hypercache_base::budget::tables::{SMALL_BYTES_MAX, Table, is_sparse};
use hypercache_base::budget::{BUDGET, Refused};
use hypercache_data::value::glob;
use hypercache_resp::ReplyWriter;
use hypercache_resp::string::long::Long;
use parking_lot::RwLock;

use crate::pubsub::audience::Audience;
use crate::pubsub::journal::Journal;
use crate::pubsub::mirror::Mirror;
use crate::pubsub::missed::Missed;
use crate::pubsub::notifications::{Reach, split_channel};
use crate::pubsub::prefixes::prefixes_of;
use crate::pubsub::relay::Relay;
use crate::topics::{TOPICS, Topic};
use crate::{Client, CloseReason, Session};

type Subscribers = HashMap<u64, Arc<Client>>;
type FindReach = Box<dyn Fn(&Client, usize) -> Reach + Send + Sync>;
type Names = HashMap<Box<[u8]>, Subscribers>;
type Heads = BTreeMap<Box<[u8]>, BTreeSet<Box<[u8]>>>;

/// The subscriptions of all clients.
#[derive(derive_more::Debug, Default)]
pub struct Broker {
    names: [RwLock<Names>; TOPICS.len()],
    /// The patterns by their `head`. It is locked after their names.
    heads: RwLock<Heads>,
    published: AtomicU64,
    delivered: AtomicU64,
    held_bytes: AtomicUsize,
    pub audience: Audience,
    /// The limit of subscriptions per client, or 0 for none.
    subscriptions_max: AtomicUsize,
    /// Sends messages to the other nodes of a cluster.
    relay: OnceLock<Arc<dyn Relay>>,
    #[debug(skip)]
    reach: OnceLock<FindReach>,
    /// The subscriber counts for the other nodes. Empty without a relay.
    pub journal: Journal,
    pub mirror: Mirror,
}

/// One client's subscriptions. Dropping it unsubscribes from all.
#[derive(Debug)]
pub struct Subscriptions {
    broker: Arc<Broker>,
    client: Arc<Client>,
    names: [HashSet<Box<[u8]>>; 3],
    /// The subscriptions have changed, and the other nodes may not have counted the change yet.
    is_unshared: bool,
}

/// The overhead of a subscription: one entry in the client's set, and one in the name's subscriber set, whose smallest
/// allocation holds several.
const SUBSCRIPTION_BYTES: usize = 192;

/// A subscriber with this many waiting bytes is behind.
const BEHIND_BYTES: usize = 32 << 10;

/// The longest indexed part of a pattern.
const HEAD_BYTES_MAX: usize = 64;

/// The memory of a subscription. The broker and the client each store its name, and a pattern is also indexed.
fn weight(topic: Topic, name: &[u8]) -> usize {
    (2 * name.len() + SUBSCRIPTION_BYTES) * if topic == Topic::Pattern { 2 } else { 1 }
}

/// A prefix of every channel that a pattern matches.
fn head(pattern: &[u8]) -> &[u8] {
    let plain = pattern.iter().take(HEAD_BYTES_MAX).take_while(|byte| !b"*?[\\".contains(byte)).count();
    &pattern[..plain]
}

/// Sends a message, which is encoded at most once per protocol. Returns the number of receivers. A subscriber that
/// exceeds its output limit is disconnected.
fn send<'c>(parts: &[&[u8]], clients: impl Iterator<Item = &'c Arc<Client>>) -> usize {
    let mut encoded: [Option<Long>; 2] = [None, None];
    let deliver = |client: &&Arc<Client>| {
        let protocol = client.protocol();
        let message = encoded[protocol as usize].get_or_insert_with(|| {
            let mut message =
                ReplyWriter::with_capacity(protocol, parts.iter().map(|it| it.len() + 24).sum());
            message.push(parts.len());
            parts.iter().for_each(|part| message.bulk(part));
            message.take().into()
        });
        if client.mailbox.waiting_bytes() + message.len() >= BEHIND_BYTES {
            client.meter.note_channel(parts[parts.len() - 2], message.len());
        }
        client.deliver_shared(message);
    };
    clients.inspect(deliver).count()
}

/// Skips clients that are being closed. A killed client must disappear immediately, although its connection ends a
/// moment later.
fn connected(subscribers: &Subscribers) -> impl Iterator<Item = &Arc<Client>> {
    subscribers.values().filter(|client| client.close_reason().is_none())
}

fn any_host(subscribers: &Subscribers) -> Option<IpAddr> {
    connected(subscribers).next().map(|client| client.host())
}

impl Broker {
    fn names(&self, topic: Topic) -> &RwLock<Names> {
        &self.names[topic as usize]
    }

    /// 0 means no limit.
    pub fn set_subscriptions_max(&self, names: usize) {
        self.subscriptions_max.store(names, Relaxed);
    }

    /// Publishes to a channel and the patterns that match it. Returns the number of deliveries, one for each matching
    /// subscription.
    pub fn publish(&self, channel: &[u8], payload: &[u8]) -> usize {
        let notification = split_channel(channel).zip(self.reach.get());
        let reach = |client: &Client| notification.map(|((store, _), reach)| reach(client, store));
        let (mut receivers, host) = self.deliver(channel, payload, |_, it| reach(it) != Some(Reach::Denied));
        if let Some(((1.., parts), _)) = notification {
            // A pattern that matches both names gets the message once.
            let wants = |pattern: Option<&[u8]>, client: &Client| {
                !pattern.is_some_and(|it| glob::matches(it, channel)) && reach(client) == Some(Reach::Home)
            };
            receivers += self.deliver(&parts.join(&b'0'), payload, wants).0;
        }
        self.audience.note(channel, host);
        self.count(receivers)
    }

    /// Returns the number of deliveries, and the host of a subscriber. `wants` gets each subscription's pattern and client.
    fn deliver(
        &self,
        channel: &[u8],
        payload: &[u8],
        wants: impl Fn(Option<&[u8]>, &Client) -> bool,
    ) -> (usize, Option<IpAddr>) {
        let (mut receivers, mut host) = (0, None);
        if let Some(subscribers) = self.names(Topic::Channel).read().get(channel) {
            host = any_host(subscribers);
            let clients = connected(subscribers).filter(|client| wants(None, client));
            receivers += send(&[b"message", channel, payload], clients);
        }
        let (patterns, heads) = (self.names(Topic::Pattern).read(), self.heads.read());
        for pattern in prefixes_of(&heads, channel).flat_map(|(_, patterns)| patterns) {
            if glob::matches(pattern, channel) {
                let subscribers = &patterns[pattern];
                host = host.or_else(|| any_host(subscribers));
                let clients = connected(subscribers).filter(|client| wants(Some(pattern), client));
                receivers += send(&[b"pmessage", pattern, channel, payload], clients);
            }
        }
        (receivers, host)
    }

    fn remove_from_heads(&self, pattern: &[u8]) {
        if let Entry::Occupied(mut same) = self.heads.write().entry(head(pattern).into()) {
            same.get_mut().remove(pattern);
            if same.get().is_empty() {
                same.remove();
            }
        }
    }

    /// Limits keyspace notifications to the subscribers that may use their store. Only the first call counts.
    pub fn limit_notifications(&self, reach: impl Fn(&Client, usize) -> Reach + Send + Sync + 'static) {
        self.reach.get_or_init(|| Box::new(reach));
    }

    /// Returns the number of receivers.
    pub fn publish_to_shard(&self, channel: &[u8], payload: &[u8]) -> usize {
        let deliver = |all| send(&[b"smessage", channel, payload], connected(all));
        self.count(self.names(Topic::Shard).read().get(channel).map_or(0, deliver))
    }

    /// Publishes on this node and relays to the other nodes, if any. Returns the number of local receivers.
    pub fn announce(&self, topic: Topic, channel: &[u8], payload: &[u8]) -> usize {
        if let Some(relay) = self.relay.get() {
            relay.publish(topic, channel, payload);
        }
        match topic {
            Topic::Shard => self.publish_to_shard(channel, payload),
            Topic::Channel | Topic::Pattern => self.publish(channel, payload),
        }
    }

    /// Sends announced messages to the other nodes from now on. Only the first call counts.
    pub fn relay_to(&self, relay: Arc<dyn Relay>) {
        self.relay.get_or_init(|| relay);
    }

    /// Records a name's count for the other nodes, while its topic is locked. Returns false on a standalone node.
    fn share(&self, topic: Topic, name: &[u8], subscribers: usize) -> bool {
        let is_clustered = self.relay.get().is_some();
        if is_clustered {
            self.journal.record(topic, name, subscribers);
        }
        is_clustered
    }

    /// Disconnects the subscribers that may have missed a message, as Redis does when it cannot buffer one.
    pub fn disconnect_subscribers_of(&self, missed: &Missed) {
        for topic in TOPICS {
            let names = self.names(topic).read();
            let concerned = names.iter().filter(|(name, _)| missed.concerns(topic, name));
            let clients = concerned.flat_map(|(_, subscribers)| subscribers.values());
            clients.for_each(|client| client.disconnect(CloseReason::MissedMessage));
        }
    }

    fn count(&self, receivers: usize) -> usize {
        self.published.fetch_add(1, Relaxed);
        self.delivered.fetch_add(receivers as u64, Relaxed);
        receivers
    }

    /// The names that have subscribers, optionally filtered by `pattern`.
    pub fn active(&self, topic: Topic, pattern: Option<&[u8]>) -> Vec<Box<[u8]>> {
        let names = self.names(topic).read();
        names
            .iter()
            .filter(|(name, _)| pattern.is_none_or(|pattern| glob::matches(pattern, name)))
            .filter(|(_, subscribers)| connected(subscribers).next().is_some())
            .map(|(name, _)| name.clone())
            .collect()
    }

    pub fn subscribers(&self, topic: Topic, name: &[u8]) -> usize {
        self.names(topic).read().get(name).map_or(0, |subscribers| connected(subscribers).count())
    }

    /// Calls `see` with the name and client of each subscription of this kind.
    pub fn each(&self, topic: Topic, mut see: impl FnMut(&[u8], &Arc<Client>)) {
        for (name, subscribers) in &*self.names(topic).read() {
            subscribers.values().for_each(|client| see(name, client));
        }
    }

    /// The number of names that have subscribers.
    pub fn count_active(&self, topic: Topic) -> usize {
        self.names(topic).read().len()
    }

    /// The estimated memory of all subscriptions, and of the counts that the nodes share. It overestimates names with
    /// many subscribers.
    pub fn held_bytes(&self) -> usize {
        self.subscription_bytes() + self.mirror.held_bytes()
    }

    /// The part of `held_bytes` that this node's clients have caused.
    fn subscription_bytes(&self) -> usize {
        self.held_bytes.load(Relaxed) + self.journal.held_bytes()
    }

    /// Messages published and messages delivered since the start.
    pub fn totals(&self) -> (u64, u64) {
        (self.published.load(Relaxed), self.delivered.load(Relaxed))
    }
}

impl Subscriptions {
    /// Returns a session's subscriptions, which start empty.
    pub fn of<'a>(session: &'a mut Session, broker: &Arc<Broker>) -> &'a mut Self {
        // The confirmation of a change waits for the other nodes.
        session.defers |= broker.relay.get().is_some();
        let client = &session.client;
        session
            .pushes
            .subscriptions
            .get_or_insert_with(|| Box::new(Self::new(Arc::clone(broker), Arc::clone(client))))
    }

    pub fn new(broker: Arc<Broker>, client: Arc<Client>) -> Self {
        Self { broker, client, names: [HashSet::new(), HashSet::new(), HashSet::new()], is_unshared: false }
    }

    /// Whether a session's replies confirm a change that the other nodes may not have counted yet.
    #[inline]
    pub fn are_unshared(session: &Session) -> bool {
        session.pushes.subscriptions.as_ref().is_some_and(|subscriptions| subscriptions.is_unshared)
    }

    /// Records that the other nodes have counted a session's changes.
    pub fn note_shared(session: &mut Session) {
        if let Some(subscriptions) = &mut session.pushes.subscriptions {
            subscriptions.is_unshared = false;
        }
    }

    /// Whether `more` further subscriptions fit within the client's limit.
    pub fn can_add(&self, more: usize) -> bool {
        let max = self.broker.subscriptions_max.load(Relaxed);
        max == 0 || self.names.iter().map(HashSet::len).sum::<usize>().saturating_add(more) <= max
    }

    /// Checks that the node has the memory for these subscriptions.
    pub fn admit<'n>(&self, topic: Topic, names: impl Iterator<Item = &'n [u8]>) -> Result<(), Refused> {
        let weight = |name: &[u8]| weight(topic, name);
        let more = names.filter(|name| !self.names[topic as usize].contains(*name)).map(weight).sum();
        // The budget only checks whether the client holds more than `SMALL_BYTES_MAX`, so a partial sum is enough.
        let own = self.names.iter().flatten().take(SMALL_BYTES_MAX / SUBSCRIPTION_BYTES + 1);
        let own: usize = own.map(|name| weight(name)).sum();
        BUDGET.admit(Table::Subscriptions, self.broker.subscription_bytes(), more, own + more)
    }

    /// Subscribing twice has no effect.
    pub fn add(&mut self, topic: Topic, name: &[u8]) {
        if self.names[topic as usize].insert(name.into()) {
            let mut names = self.broker.names(topic).write();
            let subscribers = names.entry(name.into()).or_default();
            if topic == Topic::Pattern && subscribers.is_empty() {
                self.broker.heads.write().entry(head(name).into()).or_default().insert(name.into());
            }
            subscribers.insert(self.client.id, Arc::clone(&self.client));
            self.is_unshared = self.broker.share(topic, name, subscribers.len());
            self.broker.held_bytes.fetch_add(weight(topic, name), Relaxed);
        }
        self.note(topic);
    }

    pub fn remove(&mut self, topic: Topic, name: &[u8]) {
        let own = &mut self.names[topic as usize];
        if own.remove(name) {
            if is_sparse(own.len(), own.capacity()) {
                own.shrink_to_fit();
            }
            self.leave(topic, name);
        }
        self.note(topic);
    }

    /// The subscribed names, sorted.
    pub fn names(&self, topic: Topic) -> Vec<Box<[u8]>> {
        let mut names: Vec<_> = self.names[topic as usize].iter().cloned().collect();
        names.sort_unstable();
        names
    }

    /// The count in a `SUBSCRIBE` reply: channels and patterns together, and shard channels separately.
    pub fn count(&self, topic: Topic) -> usize {
        let of = |topic: Topic| self.names[topic as usize].len();
        if topic == Topic::Shard { of(Topic::Shard) } else { of(Topic::Channel) + of(Topic::Pattern) }
    }

    pub fn any(&self) -> bool {
        self.names.iter().any(|names| !names.is_empty())
    }

    pub fn clear(&mut self) {
        for topic in TOPICS {
            for name in std::mem::take(&mut self.names[topic as usize]) {
                self.leave(topic, &name);
            }
            self.note(topic);
        }
    }

    fn leave(&mut self, topic: Topic, name: &[u8]) {
        self.broker.held_bytes.fetch_sub(weight(topic, name), Relaxed);
        let mut names = self.broker.names(topic).write();
        if let Some(subscribers) = names.get_mut(name) {
            subscribers.remove(&self.client.id);
            self.is_unshared = self.broker.share(topic, name, subscribers.len());
            if subscribers.is_empty() {
                names.remove(name);
                if topic == Topic::Pattern {
                    self.broker.remove_from_heads(name);
                }
            }
        }
        if is_sparse(names.len(), names.capacity()) {
            names.shrink_to_fit();
        }
    }

    fn note(&self, topic: Topic) {
        self.client.note_subscriptions(topic, self.names[topic as usize].len());
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        // With an output limit below `BEHIND_BYTES`, the client is closed before a delivery records the channel.
        let mut names = self.names.iter().flatten();
        if let (Some(_), Some(only), None) = (self.client.close_reason(), names.next(), names.next()) {
            self.client.meter.note_channel(only, 0);
        }
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use hypercache_resp::Protocol;

    use super::*;

    fn subscriber(broker: &Arc<Broker>, id: u64, channels: &[&str]) -> (Arc<Client>, Subscriptions) {
        let here = std::net::SocketAddr::from(([127, 0, 0, 1], 1));
        let client = Arc::new(Client::new(id, here, here));
        let mut subscriptions = Subscriptions::new(Arc::clone(broker), Arc::clone(&client));
        channels.iter().for_each(|name| subscriptions.add(Topic::Channel, name.as_bytes()));
        (client, subscriptions)
    }

    #[test]
    fn a_message_reaches_each_subscription_in_its_clients_protocol() {
        let broker = Arc::new(Broker::default());
        let (old, _first) = subscriber(&broker, 1, &["news", "news"]);
        let (new, mut second) = subscriber(&broker, 2, &["news"]);
        new.set_protocol(Protocol::Resp3);
        ["n*", "ne?", "news.*"].iter().for_each(|pattern| second.add(Topic::Pattern, pattern.as_bytes()));
        assert_eq!(broker.publish(b"news", b"hi"), 3);
        assert_eq!(old.mailbox.take().to_vec(), b"*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$2\r\nhi\r\n");
        let both = new.mailbox.take().to_vec();
        assert!(both.starts_with(b">3\r\n") && both.windows(8).any(|part| part == b"pmessage"));
        assert_eq!(broker.publish(b"other", b"hi"), 0);
        assert_eq!(broker.publish_to_shard(b"news", b"hi"), 0);
        assert_eq!(broker.totals(), (3, 3));
    }

    #[test]
    fn dropping_subscriptions_removes_them_from_the_broker() {
        let broker = Arc::new(Broker::default());
        let (client, mut all) = subscriber(&broker, 1, &[]);
        for topic in TOPICS {
            all.add(topic, b"a");
            all.add(topic, b"b");
            all.remove(topic, b"b");
        }
        assert_eq!((all.count(Topic::Channel), all.count(Topic::Shard)), (2, 1));
        assert_eq!(broker.active(Topic::Channel, Some(b"?")), [Box::from(*b"a")]);
        assert!(client.subscriptions.any());
        assert_eq!(broker.held_bytes(), 4 * weight(Topic::Channel, b"a"));
        drop(all);
        assert_eq!(broker.held_bytes(), 0);
        assert!(!client.subscriptions.any());
        assert!(
            TOPICS.iter().all(|topic| broker.count_active(*topic) == 0) && broker.heads.read().is_empty()
        );
    }

    #[test]
    fn a_killed_client_receives_no_messages() {
        let broker = Arc::new(Broker::default());
        let (dead, _first) = subscriber(&broker, 1, &["news", "own"]);
        let (alive, _second) = subscriber(&broker, 2, &["news"]);
        dead.disconnect(CloseReason::Killed);
        assert_eq!(broker.publish(b"news", b"hi"), 1);
        assert_eq!((dead.mailbox.waiting_bytes(), alive.mailbox.waiting_bytes() > 0), (0, true));
        assert_eq!(broker.subscribers(Topic::Channel, b"news"), 1);
        assert_eq!(broker.active(Topic::Channel, None), [Box::from(*b"news")]);
    }

    #[test]
    fn a_subscriber_that_does_not_read_is_disconnected() {
        let broker = Arc::new(Broker::default());
        let [(client, _first), (other, _second)] = [1, 2].map(|id| subscriber(&broker, id, &["c"]));
        for _ in 0..40 {
            broker.publish(b"c", &vec![0; 1 << 20]);
            assert!(other.mailbox.take().plain().is_none(), "a large message is shared");
        }
        assert_eq!(client.close_reason(), Some(CloseReason::OutputLimit));
    }
}
