//! The sessions of a shard, with their keys, last access times and deadlines.
//!
//! In session mode the TTL belongs to the session, and entries have no deadline of their own. All keys of a
//! session therefore expire atomically, and an access updates one deadline regardless of the number of keys.

mod index;
mod members;

use std::collections::BTreeSet;

use hashbrown::HashSet;

use crate::keyspace::entry::UnixMillis;
use crate::keyspace::key::KeyHasher;
use crate::keyspace::sessions::index::Index;
use crate::keyspace::sessions::members::Members;

/// Up to this many sessions, eviction examines all of them.
const LOOKED_AT_MAX: usize = 16;
/// The number of sessions that eviction samples if there are more than `LOOKED_AT_MAX`. The number matches Redis's more
/// accurate setting, `maxmemory-samples 10`.
const DRAWN: usize = 10;
/// Bytes per two-word `BTreeSet` element, including node overhead.
pub(super) const NOTE_BYTES: usize = 24;

/// The sessions of a shard. Names with the same 64-bit hash are treated as one session.
#[derive(Debug)]
pub struct Sessions {
    /// How keys and their sessions are hashed.
    pub(super) hasher: KeyHasher,
    index: Index,
    /// The sessions with a TTL. Each is scheduled at or before its deadline, so that an access need not reschedule the
    /// session.
    due: BTreeSet<(UnixMillis, u64)>,
    /// The number of keys in sessions with a TTL.
    pub(super) expiring: usize,
    /// Heap bytes of the member lists, excluding the index.
    members_bytes: usize,
    /// The sessions whose deadline has changed since `take_retimed`, if that method is in use.
    retimed: Option<HashSet<u64>>,
}

/// How long a session lives.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lifetime {
    /// When it was last touched.
    pub touched: UnixMillis,
    /// The sliding TTL in milliseconds, or 0 for none.
    pub ttl: u64,
    /// The expiration time, or 0 for none.
    pub deadline: UnixMillis,
}

impl Lifetime {
    /// The lifetime of a session that is accessed at `now` and expires at `deadline`.
    pub fn until(deadline: Option<UnixMillis>, now: UnixMillis) -> Self {
        let deadline = deadline.unwrap_or(0);
        let ttl = if deadline == 0 { 0 } else { deadline.saturating_sub(now).max(1) };
        Self { touched: now, ttl, deadline }
    }
}

#[derive(Debug)]
struct Session {
    hash: u64,
    members: Members,
    life: Lifetime,
    /// The session's scheduled time in `due`, or 0 if it is not scheduled.
    noted: UnixMillis,
}

impl Session {
    fn touch(&mut self, now: UnixMillis) {
        self.life.touched = self.life.touched.max(now);
        if self.life.ttl != 0 {
            // Time can appear to go backwards across threads. That must not shorten the session.
            self.life.deadline = self.life.deadline.max(now.saturating_add(self.life.ttl));
        }
    }

    /// Reschedules the session at its current deadline.
    fn note(&mut self, due: &mut BTreeSet<(UnixMillis, u64)>) {
        if self.noted != 0 {
            due.remove(&(self.noted, self.hash));
        }
        self.noted = self.life.deadline;
        if self.noted != 0 {
            due.insert((self.noted, self.hash));
        }
    }
}

impl Sessions {
    pub fn new(hasher: KeyHasher) -> Self {
        Self {
            hasher,
            index: Index::new(),
            due: BTreeSet::new(),
            expiring: 0,
            members_bytes: 0,
            retimed: None,
        }
    }

    /// The number of sessions.
    pub fn count(&self) -> usize {
        self.index.len
    }

    /// Memory usage in bytes.
    pub fn bytes(&self) -> usize {
        self.index.bytes() + self.due.len() * NOTE_BYTES + self.members_bytes
    }

    /// The hash of the session that a key belongs to.
    pub fn of_key(&self, key: &[u8]) -> u64 {
        self.hasher.session(key)
    }

    /// Whether there is such a session.
    pub fn holds(&self, session: u64) -> bool {
        self.index.get(session).is_some()
    }

    /// A session's expiration time. `None` if it has no TTL or does not exist.
    pub fn deadline(&self, session: u64) -> Option<UnixMillis> {
        self.index.get(session).map(|found| found.life.deadline).filter(|deadline| *deadline != 0)
    }

    /// A session's idle time in milliseconds, if it exists.
    pub fn idle(&self, session: u64, now: UnixMillis) -> Option<u64> {
        self.index.get(session).map(|found| now.saturating_sub(found.life.touched))
    }

    /// Creates a session, or touches an existing one. The caller must add a key to a new session, because
    /// sessions are never empty.
    pub fn begin(&mut self, session: u64, now: UnixMillis) {
        if self.touch(session, now) {
            return;
        }
        let members = Members::default();
        self.index.insert(Session { hash: session, members, life: Lifetime::until(None, now), noted: 0 });
    }

    /// The hashes of a session's keys.
    pub fn keys(&self, session: u64) -> Vec<u64> {
        self.index.get(session).map(|found| found.members.hashes()).unwrap_or_default()
    }

    /// A session's lifetime, if it exists.
    pub fn lifetime(&self, session: u64) -> Option<Lifetime> {
        self.index.get(session).map(|found| found.life)
    }

    /// Restores a session with a saved lifetime. Never shortens an existing session.
    pub fn begin_again(&mut self, session: u64, life: Lifetime) {
        let Lifetime { touched, ttl, deadline } = life;
        if let Some(found) = self.index.get_mut(session) {
            found.life.touched = found.life.touched.max(touched);
            if found.life.ttl != 0 {
                found.life.deadline = found.life.deadline.max(deadline);
            }
            return;
        }
        let ttl = if deadline == 0 { 0 } else { ttl.max(1) };
        let members = Members::default();
        let mut begun = Session { hash: session, members, life: Lifetime { ttl, ..life }, noted: 0 };
        begun.note(&mut self.due);
        self.index.insert(begun);
    }

    /// Resets a session's idle time and restarts its TTL. Returns whether it exists.
    pub fn touch(&mut self, session: u64, now: UnixMillis) -> bool {
        let Some(found) = self.index.get_mut(session) else { return false };
        found.touch(now);
        if let Some(retimed) = self.retimed.as_mut().filter(|_| found.life.ttl != 0) {
            retimed.insert(session);
        }
        true
    }

    /// Touches every session.
    pub fn touch_all(&mut self, now: UnixMillis) {
        self.index.iter_mut().for_each(|session| session.touch(now));
        self.retimed = None;
    }

    /// The sessions whose deadline has changed since the last call. The first call starts the tracking, and returns all
    /// that were touched at or after `since`.
    pub fn take_retimed(&mut self, since: UnixMillis) -> HashSet<u64> {
        let touched = || self.index.iter().filter(|it| it.life.touched >= since).map(|it| it.hash).collect();
        self.retimed.replace(HashSet::new()).unwrap_or_else(touched)
    }

    /// Stops the tracking that `take_retimed` has started.
    pub fn forget_retimed(&mut self) {
        self.retimed = None;
    }

    /// Sets a session's sliding TTL to `deadline - now`, or removes it.
    pub fn set_deadline(&mut self, session: u64, deadline: Option<UnixMillis>, now: UnixMillis) {
        let Some(found) = self.index.get_mut(session) else { return };
        let members = found.members.count();
        self.expiring -= if found.life.ttl == 0 { 0 } else { members };
        // A deadline in the past gives the minimum TTL.
        found.life.ttl = deadline.map_or(0, |deadline| deadline.saturating_sub(now).max(1));
        found.life.deadline = deadline.unwrap_or(0);
        found.life.touched = found.life.touched.max(now);
        self.expiring += if found.life.ttl == 0 { 0 } else { members };
        if found.life.deadline == 0 || found.noted == 0 || found.life.deadline < found.noted {
            found.note(&mut self.due);
        }
        if let Some(retimed) = &mut self.retimed {
            retimed.insert(session);
        }
    }

    /// Adds a key hash to an existing session.
    pub fn join(&mut self, session: u64, key: u64) {
        let Some(found) = self.index.get_mut(session) else { return };
        let before = found.members.bytes();
        found.members.add(key);
        self.members_bytes = self.members_bytes - before + found.members.bytes();
        self.expiring += usize::from(found.life.ttl != 0);
    }

    /// Removes a key from its session, and the session with its last key. Does nothing after `take` has
    /// removed the session.
    pub fn leave(&mut self, session: u64, key: u64) {
        let Some(found) = self.index.get_mut(session) else { return };
        let before = found.members.bytes();
        if !found.members.remove(key) {
            return;
        }
        self.members_bytes = self.members_bytes - before + found.members.bytes();
        self.expiring -= usize::from(found.life.ttl != 0);
        if found.members.count() == 0 {
            self.take(session);
        }
    }

    /// Removes a session. Returns the hashes of its keys, which the caller must remove.
    pub fn take(&mut self, session: u64) -> Vec<u64> {
        let Some(taken) = self.index.remove(session) else { return Vec::new() };
        if let Some(retimed) = &mut self.retimed {
            retimed.remove(&session);
        }
        if taken.noted != 0 {
            self.due.remove(&(taken.noted, taken.hash));
        }
        if taken.life.ttl != 0 {
            self.expiring -= taken.members.count();
        }
        self.members_bytes -= taken.members.bytes();
        taken.members.hashes()
    }

    /// The deadline and hash of the session that expired first, if any has expired at `now`.
    pub fn first_expired(&mut self, now: UnixMillis) -> Option<(UnixMillis, u64)> {
        loop {
            let (noted, session) = *self.due.first()?;
            if noted > now {
                return None;
            }
            let found = self
                .index
                .get_mut(session)
                .expect("a session that is noted is there: `take` keeps both in step");
            if found.life.deadline == noted {
                return Some((noted, session));
            }
            // The session was accessed after it was scheduled.
            found.note(&mut self.due);
        }
    }

    /// The least recently used session. It is exact for few sessions, and sampled with `random` otherwise.
    pub fn longest_idle(&self, random: &mut dyn FnMut() -> u64) -> Option<u64> {
        let oldest = if self.count() <= LOOKED_AT_MAX {
            self.index.iter().min_by_key(|session| session.life.touched)
        } else {
            (0..DRAWN).filter_map(|_| self.index.draw(random())).min_by_key(|session| session.life.touched)
        };
        oldest.map(|session| session.hash)
    }
}

#[cfg(test)]
mod tests;
