//! Notices channels that still get messages after they have lost all subscribers.
//!
//! Only channels with a fixed name are followed. One with an identifier belongs to a user or a request, whose subscriber
//! is meant to leave.

use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

const SLOTS: usize = 128;
const NAME_BYTES_MAX: usize = 128;
/// A channel gives up its slot after this many seconds without a message.
const IDLE_SECONDS: u64 = 30;
/// A channel is reported once its messages have reached nobody for this many seconds.
const UNHEARD_SECONDS: u64 = 25;

/// The recent deliveries of the messages on one channel.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Channel {
    pub name: Box<[u8]>,
    /// The seconds in which a message reached a subscriber.
    pub heard_seconds: u64,
    /// The host of a subscriber that got the last of these messages.
    pub subscriber: Option<IpAddr>,
    /// The messages that have reached nobody since then, and for how many seconds that has lasted.
    pub unheard: u64,
    pub unheard_seconds: u64,
    /// The second of the last message.
    #[serde(skip)]
    published: u64,
}

#[derive(Debug)]
pub struct Audience {
    slots: Box<[Mutex<Channel>]>,
    second: AtomicU64,
}

impl Default for Audience {
    fn default() -> Self {
        Self { slots: (0..SLOTS).map(|_| Mutex::default()).collect(), second: AtomicU64::new(IDLE_SECONDS) }
    }
}

impl Audience {
    /// Call it once per second.
    pub fn tick(&self) {
        self.second.fetch_add(1, Relaxed);
    }

    /// Notes a message, and the host of one subscriber if it has reached any.
    pub(super) fn note(&self, name: &[u8], subscriber: Option<IpAddr>) {
        let is_variable = |byte: &u8| byte.is_ascii_digit() || *byte == b'@';
        if name.len() > NAME_BYTES_MAX || name.iter().any(is_variable) {
            return;
        }
        let Some(mut slot) = self.slots[xxh3_64(name) as usize % SLOTS].try_lock() else { return };
        let second = self.second.load(Relaxed);
        let elapsed = second.saturating_sub(slot.published);
        if elapsed >= IDLE_SECONDS {
            *slot = Channel { name: name.into(), ..Channel::default() };
        } else if *slot.name != *name {
            return;
        }
        if subscriber.is_some() {
            slot.heard_seconds += u64::from(elapsed > 0);
            (slot.subscriber, slot.unheard, slot.unheard_seconds) = (subscriber, 0, 0);
        } else {
            slot.unheard_seconds += if slot.unheard > 0 { elapsed } else { 0 };
            slot.unheard += 1;
        }
        slot.published = second;
    }

    /// The channels whose messages reach nobody on this node.
    pub fn unheard(&self) -> Vec<Channel> {
        let second = self.second.load(Relaxed);
        let is_unheard =
            |it: &Channel| it.unheard_seconds >= UNHEARD_SECONDS && it.published + IDLE_SECONDS > second;
        self.slots.iter().map(Mutex::lock).filter(|it| is_unheard(it)).map(|it| it.clone()).collect()
    }
}
