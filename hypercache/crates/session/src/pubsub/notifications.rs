//! Turns changes to keys into keyspace notifications and client-side caching invalidations.

mod subkeys;

use std::sync::Arc;

use hypercache_store::Registry;
use hypercache_store::events::{Cause, Channel, EventClass, Listener, Notice, Notices};
use smallvec::SmallVec;

use crate::Clients;
use crate::pubsub::Broker;
use crate::pubsub::tracking::{Change, Tracking};
use crate::topics::Topic;

/// Which notifications of a store a subscriber gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    Denied,
    Allowed,
    /// The subscriber's user starts in this store, so it also gets them on the channels of database 0.
    Home,
}

/// The name of a notification's channel.
fn channel(kind: &str, notice: &Notice, parts: &[&[u8]]) -> Vec<u8> {
    let mut store = itoa::Buffer::new();
    let head = ["__", kind, "@", store.format(notice.store), "__:"].map(str::as_bytes);
    head.iter().chain(parts).copied().collect::<SmallVec<_, 8>>().concat()
}

/// If a channel carries notifications: their store, and the parts of the name before and after its index.
pub(super) fn split_channel(channel: &[u8]) -> Option<(usize, [&[u8]; 2])> {
    if !channel.starts_with(b"__key") && !channel.starts_with(b"__subkey") {
        return None;
    }
    let (before, rest) = channel.split_at(channel.iter().position(|byte| *byte == b'@')? + 1);
    let (digits, after) = rest.split_at(rest.iter().position(|byte| !byte.is_ascii_digit())?);
    Some((str::from_utf8(digits).ok()?.parse().ok()?, [before, after]))
}

/// Dispatches notices to subscribers and tracking clients. It is called while the keys' shards are locked, so each
/// key's events are delivered in order.
pub struct Notifier {
    registry: Arc<Registry>,
    broker: Arc<Broker>,
    pub tracking: Arc<Tracking>,
}

impl Notifier {
    pub fn new(registry: Arc<Registry>, broker: Arc<Broker>, clients: Arc<Clients>) -> Self {
        let tracking = Arc::new(Tracking::new(Arc::clone(&registry), clients));
        Self { registry, broker, tracking }
    }

    /// Sends the notifications and invalidations for a command of client `by` (0 for none). Changes that are to be
    /// broadcast by prefix when the command ends are added to `changes`.
    pub fn notify(&self, notices: Notices, by: u64, changes: &mut Vec<Change>) {
        if let Some(streams) = self.registry.streams().filter(|_| reveals_write(&notices)) {
            // Messages leave before the write is confirmed, and their receivers must be able to read it.
            streams.suspend_replica_reads();
        }
        for notice in notices.keys {
            // As in Redis, the keys of a full sync are no events.
            if let Some((_, event)) = notice.event.filter(|_| !self.registry.following.loads(notice.store)) {
                self.publish(&notice, event);
            }
            let Some(cause) = notice.modified else { continue };
            self.tracking.invalidate(&notice.key, by);
            if self.tracking.broadcasts() {
                changes.push((notice.key, if cause == Cause::Command { by } else { 0 }));
            }
        }
        if notices.emptied {
            self.tracking.invalidate_all(by);
        }
    }

    fn publish(&self, notice: &Notice, event: &str) {
        let selection = self.registry.interests.now().selection();
        if selection.has(Channel::Keyspace) {
            self.broker.announce(
                Topic::Channel,
                &channel("keyspace", notice, &[&notice.key]),
                event.as_bytes(),
            );
        }
        if selection.has(Channel::Keyevent) {
            self.broker.announce(
                Topic::Channel,
                &channel("keyevent", notice, &[event.as_bytes()]),
                &notice.key,
            );
        }
        if !notice.fields.is_empty() {
            subkeys::publish(selection, notice, event, |channel, message| {
                self.broker.announce(Topic::Channel, channel, message);
            });
        }
    }
}

/// A replica does not serve an expired key, so only other changes count.
fn reveals_write(notices: &Notices) -> bool {
    let is_write = |notice: &Notice| match (notice.modified, notice.event) {
        (Some(cause), _) => cause != Cause::Expiry,
        (None, event) => {
            event.is_some_and(|(class, _)| !matches!(class, EventClass::Expired | EventClass::KeyMiss))
        }
    };
    notices.emptied || notices.keys.iter().any(is_write)
}

impl Listener for Notifier {
    fn on_changes(&self, notices: Notices) {
        let mut changes = Vec::new();
        self.notify(notices, 0, &mut changes);
        if !changes.is_empty() {
            self.tracking.broadcast(&changes);
        }
    }
}
