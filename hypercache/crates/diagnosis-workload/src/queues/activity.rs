//! The counters of one tracked key.

use std::sync::Arc;

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::journal::Author;

use crate::queues::Name;

/// The consumer groups of a stream that are tracked.
pub const GROUPS_MAX: usize = 32;
const CLIENTS_MAX: usize = 64;
/// A client counts as a consumer for this long after its last attempt.
const CLIENT_MS: u64 = 15_000;

/// What a command did with a key. Numbers count entries.
#[derive(Debug, Clone, Copy)]
pub enum Event<'a> {
    Added(usize),
    /// An entry was moved here from another list.
    Received,
    /// Entries were taken from one end. 0 is an attempt on an empty key.
    Popped(usize),
    /// A blocking pop names the key.
    Awaited,
    /// Entries were removed by value.
    Removed(usize),
    /// The key was limited to a length or an age.
    Trimmed(usize),
    /// The lowest scores were read.
    Peeked,
    /// Another range was read, or a score was incremented.
    Browsed,
    /// `XREAD`.
    Followed(usize),
    /// `XREADGROUP` of new entries. `skipped` entries were trimmed before the group got to them.
    Delivered {
        group: &'a [u8],
        count: usize,
        skipped: u64,
    },
    /// A client got a lock.
    Acquired,
    /// A client did not get a lock.
    Refused,
}

impl Event<'_> {
    /// Whether the event can start the tracking of its key.
    pub(super) fn discovers(self) -> bool {
        !matches!(self, Self::Trimmed(_) | Self::Peeked | Self::Browsed | Self::Followed(_))
    }

    /// Whether the event suggests a queue or a lock, whatever the key's name.
    pub(super) fn consumes(self) -> bool {
        matches!(self, Self::Popped(_) | Self::Awaited | Self::Delivered { .. } | Self::Received)
    }

    pub(super) fn name_of(self, key: &[u8]) -> Name {
        if matches!(self, Self::Acquired | Self::Refused) { Name::of_lock(key) } else { Name::of(key) }
    }
}

/// What clients have done with a key since its tracking began.
#[derive(Debug, Clone, Default)]
pub struct Activity {
    pub key: Arc<[u8]>,
    pub name: Name,
    /// The type that its commands are for.
    pub kind: &'static str,
    /// Prevents its replacement.
    pub is_pinned: bool,
    pub last_event: UnixMillis,
    /// The number of different seconds in which entries arrived or left.
    pub active_seconds: u32,
    last_active_second: u64,
    pub added: u64,
    /// Entries that were popped or read from a stream, or acquisitions of a lock.
    pub taken: u64,
    pub removed: u64,
    pub trimmed: u64,
    /// Pops and stream reads, also without a result, or failed attempts to get a lock.
    pub attempts: u64,
    pub is_destination: bool,
    pub is_awaited: bool,
    pub is_capped: bool,
    pub is_peeked: bool,
    pub is_browsed: bool,
    /// The last client that took entries or the lock, and when.
    pub consumer: Option<(Author, UnixMillis)>,
    /// The IDs of recent consumers or contenders, each with the time of its last attempt.
    clients: Vec<(u64, UnixMillis)>,
    pub groups: Vec<GroupActivity>,
}

/// The reads of one consumer group.
#[derive(Debug, Clone, Default)]
pub struct GroupActivity {
    pub name: Arc<[u8]>,
    pub delivered: u64,
    pub skipped: u64,
    /// The last client that got entries, and when.
    pub consumer: Option<(Author, UnixMillis)>,
}

impl Activity {
    pub fn new(key: &[u8], name: Name, now: UnixMillis) -> Self {
        Self { key: key.into(), name, last_event: now, ..Self::default() }
    }

    pub fn note(&mut self, event: Event<'_>, client: Option<&Author>, now: UnixMillis) {
        let mut moved = 0;
        match event {
            Event::Added(count) => (self.added, moved) = (self.added + count as u64, count),
            Event::Received => (self.added, moved, self.is_destination) = (self.added + 1, 1, true),
            Event::Popped(count) | Event::Followed(count) | Event::Delivered { count, .. } => {
                (self.taken, self.attempts, moved) = (self.taken + count as u64, self.attempts + 1, count);
                self.note_client(client, count > 0, now);
            }
            Event::Awaited | Event::Refused => {
                (self.attempts, self.is_awaited) = (self.attempts + 1, true);
                self.note_client(client, false, now);
            }
            Event::Removed(count) => {
                (self.removed, moved) = (self.removed + count as u64, count);
                // On a queue that is popped, this is a cancellation.
                if self.attempts == 0 {
                    self.note_client(client, count > 0, now);
                }
            }
            Event::Trimmed(count) => (self.trimmed, self.is_capped) = (self.trimmed + count as u64, true),
            Event::Peeked => self.is_peeked = true,
            Event::Browsed => self.is_browsed = true,
            Event::Acquired => {
                (self.taken, moved, self.consumer) = (self.taken + 1, 1, client.map(|it| (*it, now)));
                self.clients.retain(|(id, _)| client.is_none_or(|holder| { holder.client } != *id));
            }
        }
        if let Event::Delivered { group, count, skipped } = event
            && let Some(group) = self.group(group)
        {
            (group.delivered, group.skipped) = (group.delivered + count as u64, group.skipped + skipped);
            group.consumer = client.filter(|_| count > 0).map(|it| (*it, now)).or(group.consumer);
        }
        self.last_event = now;
        if moved > 0 && self.last_active_second != now / 1000 {
            self.last_active_second = now / 1000;
            self.active_seconds = self.active_seconds.saturating_add(1);
        }
    }

    /// The number of clients that have recently tried to consume or to get the lock, up to 64.
    pub fn clients(&self, now: UnixMillis) -> usize {
        self.clients.iter().filter(|(_, at)| now.abs_diff(*at) < CLIENT_MS).count()
    }

    /// How likely the key is to matter. 0 for one that is neither a queue nor a lock so far.
    pub fn rank(&self) -> u32 {
        let is_read = self.is_capped || self.is_browsed;
        let is_consumed = self.attempts > 0 || self.is_destination || (self.is_peeked && self.removed > 0);
        match self.name.interest(is_consumed) {
            interest if !self.groups.is_empty() => interest.max(2) + self.active_seconds.min(3),
            _ if is_read && !is_consumed && !self.name.hint.is_strong() => 0,
            0 => 0,
            interest => interest + self.active_seconds.min(3),
        }
    }

    fn note_client(&mut self, client: Option<&Author>, has_taken: bool, now: UnixMillis) {
        let Some(client) = client else { return };
        if has_taken {
            self.consumer = Some((*client, now));
        }
        let id = client.client;
        let known = self.clients.iter().position(|(known, _)| *known == id);
        match known.or_else(|| self.clients.iter().position(|(_, at)| now.abs_diff(*at) >= CLIENT_MS)) {
            Some(at) => self.clients[at] = (id, now),
            None if self.clients.len() < CLIENTS_MAX => self.clients.push((id, now)),
            None => {}
        }
    }

    fn group(&mut self, name: &[u8]) -> Option<&mut GroupActivity> {
        let known = self.groups.iter().position(|group| *group.name == *name);
        if known.is_none() && self.groups.len() < GROUPS_MAX && name.len() <= super::KEY_BYTES_MAX {
            self.groups.push(GroupActivity { name: name.into(), ..GroupActivity::default() });
            return self.groups.last_mut();
        }
        self.groups.get_mut(known?)
    }
}
