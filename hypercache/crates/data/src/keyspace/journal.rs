//! A bounded ring buffer of recent key events and the clients that caused them.
//!
//! An event (`KeyEvent`) identifies its key only by hash. A query must therefore name the key, and keys with the
//! same 64-bit hash are indistinguishable. User and client names are interned (`diagnosis_workload::names`), so an event
//! is a plain `Copy` record.

mod ring;
use core::net::{IpAddr, Ipv6Addr, SocketAddr};

use hypercache_base::named_enum;

use crate::keyspace::departure::Departure;
use crate::keyspace::entry::{Entry, UnixMillis};
use crate::keyspace::journal::ring::Ring;

/// The kind of key event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    /// The key was created.
    Created,
    /// An existing key was overwritten.
    Overwritten,
    /// Its value was changed in place.
    Changed,
    /// Its TTL was changed or removed.
    Retimed,
    /// The key was removed.
    Left(Departure),
}

impl EventKind {
    /// The event's name.
    pub fn word(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Overwritten => "overwritten",
            Self::Changed => "changed",
            Self::Retimed => "ttl_changed",
            Self::Left(why) => why.word(),
        }
    }

    /// Whether the value was written.
    pub fn is_write(self) -> bool {
        matches!(self, Self::Created | Self::Overwritten | Self::Changed)
    }
}

named_enum! {
    /// The interface through which a command arrived.
    pub enum Via as word {
        /// The Redis protocol.
        Resp = "resp",
        Http = "http",
        /// A script, on behalf of the client that has called it.
        Script = "script",
    }
}

/// The client that caused an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(Rust, packed(4))]
pub struct Author {
    /// The connection ID.
    pub client: u64,
    /// The interned user name, or 0 for none.
    pub user: u32,
    /// The interned client name, or 0 for none.
    pub name: u32,
    /// The interface used.
    pub via: Via,
    trace: [u8; 16],
    address: Ipv6Addr,
    port: u16,
}

impl Author {
    /// Creates an unnamed author. `trace` is the request's trace ID, or 0 for none.
    #[inline]
    pub fn new(client: u64, address: SocketAddr, via: Via, trace: u128) -> Self {
        let ip = match address.ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        Self { client, user: 0, name: 0, via, trace: trace.to_ne_bytes(), address: ip, port: address.port() }
    }

    /// The request's trace ID.
    pub fn trace(&self) -> Option<u128> {
        Some(u128::from_ne_bytes(self.trace)).filter(|trace| *trace != 0)
    }

    /// The client's address.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::new(self.address.to_canonical(), self.port)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyEvent {
    hash: u64,
    /// The kind of event.
    pub what: EventKind,
    /// The time of the event.
    pub at: UnixMillis,
    /// The client responsible. `None` for expiry, for eviction, or if unknown.
    pub author: Option<Author>,
    /// The entry's size after the event, or before it for a removal.
    pub bytes: u64,
    /// 0: none.
    deadline: UnixMillis,
    life: AccessSummary,
}

/// An entry's access statistics at the time of its removal.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
#[repr(Rust, packed(2))]
pub struct AccessSummary {
    /// Seconds since it was created or last overwritten.
    pub age: u32,
    /// Seconds since it was last read or written.
    pub idle: u32,
    /// Reads since it was created or last overwritten.
    pub hits: u16,
}

impl KeyEvent {
    fn new(hash: u64, what: EventKind, at: UnixMillis, bytes: usize, deadline: Option<UnixMillis>) -> Self {
        let (bytes, deadline) = (bytes as u64, deadline.unwrap_or(0));
        Self { hash, what, at, author: None, bytes, deadline, life: AccessSummary::default() }
    }

    /// The key's deadline, if any, after the event, or before it for a removal.
    pub fn deadline(&self) -> Option<UnixMillis> {
        (self.deadline != 0).then_some(self.deadline)
    }

    /// The reason, if the event is a removal.
    pub fn departure(&self) -> Option<Departure> {
        match self.what {
            EventKind::Left(why) => Some(why),
            _ => None,
        }
    }

    /// The entry's access statistics, if the event is a removal.
    pub fn life(&self) -> Option<AccessSummary> {
        self.departure().map(|_| self.life)
    }
}

/// A flush of all keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Flush {
    /// The time of the flush.
    pub at: UnixMillis,
    /// The client responsible.
    pub author: Option<Author>,
}

/// The journal of one shard. It grows on demand, up to its limit.
#[derive(Debug, Default)]
pub struct Journal {
    ring: Ring,
    flush: Option<Flush>,
}

impl Journal {
    /// Creates a journal that retains `facts` events; 0 disables it.
    pub fn new(facts: usize) -> Self {
        Self { ring: Ring::new(facts), flush: None }
    }

    /// Memory usage in bytes.
    pub fn bytes(&self) -> usize {
        self.ring.bytes()
    }

    /// The events for a key hash, newest first.
    pub fn about(&self, hash: u64) -> impl Iterator<Item = KeyEvent> {
        self.ring.events(move |other| other == hash)
    }

    /// The most recent flush.
    pub fn flush(&self) -> Option<Flush> {
        self.flush
    }

    /// Records that an entry was created or overwritten.
    #[inline(always)]
    pub fn written(
        &mut self,
        hash: u64,
        bytes: usize,
        deadline: Option<UnixMillis>,
        is_new: bool,
        at: UnixMillis,
    ) {
        let what = if is_new { EventKind::Created } else { EventKind::Overwritten };
        self.ring.add(KeyEvent::new(hash, what, at, bytes, deadline));
    }

    /// Records an in-place change. It is merged into an immediately preceding change of the same key, or into
    /// a write of that key by the same command.
    pub fn changed(&mut self, hash: u64, bytes: usize, deadline: Option<UnixMillis>, at: UnixMillis) {
        if let Some((what, is_signed)) = self.ring.newest_about(hash)
            && (what == EventKind::Changed || what.is_write() && !is_signed)
        {
            return self.ring.replace_newest(KeyEvent::new(hash, what, at, bytes, deadline));
        }
        self.ring.add(KeyEvent::new(hash, EventKind::Changed, at, bytes, deadline));
    }

    /// Records a TTL change.
    pub fn retimed(&mut self, hash: u64, bytes: usize, deadline: Option<UnixMillis>, at: UnixMillis) {
        self.ring.add(KeyEvent::new(hash, EventKind::Retimed, at, bytes, deadline));
    }

    /// Records a removal.
    pub fn left(&mut self, hash: u64, entry: &Entry, why: Departure, at: UnixMillis) {
        if self.ring.events_max == 0 {
            return;
        }
        let life = AccessSummary {
            age: u32::try_from(entry.age_seconds(at)).unwrap_or(u32::MAX),
            idle: u32::try_from(entry.idle_seconds(at)).unwrap_or(u32::MAX),
            hits: entry.hits(),
        };
        let fact = KeyEvent::new(hash, EventKind::Left(why), at, entry.footprint(), entry.deadline());
        self.ring.add(KeyEvent { life, ..fact });
    }

    /// Records a flush.
    pub fn flushed(&mut self, at: UnixMillis, author: Option<Author>) {
        if self.ring.events_max != 0 {
            self.flush = Some(Flush { at, author });
        }
    }

    /// Sets the author of the newest event, if that event is for this key hash.
    #[inline]
    pub fn sign(&mut self, hash: u64, author: Option<&Author>) {
        if let Some(author) = author
            && self.ring.newest_about(hash).is_some()
        {
            self.ring.sign_newest(author);
        }
    }

    /// Sets the number of events to retain, dropping the oldest if necessary.
    pub fn limit(&mut self, facts: usize) {
        if facts != self.ring.events_max {
            let kept: Vec<_> = self.ring.events(|_| true).take(facts).collect();
            self.ring = Ring::new(facts);
            kept.into_iter().rev().for_each(|event| self.ring.add(event));
        }
    }

    /// Adds the events of `later`.
    pub fn append(&mut self, later: &Self) {
        let events: Vec<_> = later.ring.events(|_| true).collect();
        events.into_iter().rev().for_each(|event| self.ring.add(event));
    }

    /// Drops all events.
    pub fn clear(&mut self) {
        *self = Self::new(self.ring.events_max);
    }

    /// Swaps the limits back after two journals were swapped.
    pub fn exchange_limits(&mut self, other: &mut Self) {
        let (mine, others) = (self.ring.events_max, other.ring.events_max);
        self.limit(others);
        other.limit(mine);
    }
}

#[cfg(test)]
mod tests;
