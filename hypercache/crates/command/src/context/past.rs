//! Key history: why a key was removed, and which client changed it.

use hypercache_data::keyspace::departure::Departure;
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::keyspace::journal::{Flush, KeyEvent};
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::seen::Seen;

use crate::Context;
use crate::translate::Clock;

/// The maximum number of journal facts returned for a key.
const FACTS_MAX: usize = 64;

/// The recorded history of one key.
#[derive(Debug, Default)]
pub struct Past {
    /// Why it was removed, if it was.
    pub departure: Option<Departure>,
    /// Its recent changes, newest first.
    pub facts: Vec<KeyEvent>,
    /// The last flush of its store.
    pub flush: Option<Flush>,
}

impl Context<'_> {
    /// The history of `key`. Counts no hit or miss, and does not record the access.
    pub fn past(&mut self, key: &[u8]) -> Past {
        let (hashed, at) = self.locate(self.store.index(), key);
        let present = self.is_live(hashed, at);
        let (data, clock) = (&mut self.locks[at].data, Clock::at(self.stamp.now));
        let mut facts: Vec<KeyEvent> = data.journal().about(hashed.hash).take(FACTS_MAX).collect();
        // The commands of a Redis primary have run with a clock that is set back.
        facts.iter_mut().for_each(|fact| fact.at = clock.thaw(fact.at));
        let flush = data.journal().flush().map(|flush| Flush { at: clock.thaw(flush.at), ..flush });
        let departure = if present { None } else { data.departure(hashed.hash) };
        Past { departure: departure.or_else(|| (!present).then(|| recorded(&facts, flush))?), facts, flush }
    }

    /// Whether a key exists, or else why it was removed, if that is known. It has no effects, and needs no
    /// lock: a key whose shard is not locked counts as never seen.
    pub fn presence(&self, key: &[u8]) -> Result<(), Option<Departure>> {
        let keyspace = self.store.keyspace();
        let hashed = keyspace.hashed(key);
        let data = self.locked_shard(keyspace.shard_of(hashed.hash)).ok_or(None)?;
        data.get(hashed).map(drop).ok_or_else(|| data.departure(hashed.hash))
    }

    /// The entry of a key whose shard is locked, even if it has expired. It has no effects.
    pub fn stored(&self, key: &[u8]) -> Option<Seen<'_>> {
        let keyspace = self.store.keyspace();
        let hashed = keyspace.hashed(key);
        self.locked_shard(keyspace.shard_of(hashed.hash))?.see(hashed)
    }

    /// Counts a miss, by the reason for the key's removal. `lapsed` means that this read has just removed the
    /// expired key.
    #[inline(never)]
    pub(super) fn count_miss(&mut self, key: HashedKey<'_>, at: usize, lapsed: bool) {
        self.effects.misses += 1;
        let why = if lapsed { Some(Departure::Expired) } else { self.locks[at].data.departure(key.hash) };
        if let Some(why) = why {
            self.effects.departed[why as usize] += 1;
        }
    }

    /// Removes an entry and records that in the journal.
    pub(super) fn remove_at(&mut self, key: HashedKey<'_>, at: usize, why: Departure) -> Option<Entry> {
        let (now, author) = (self.stamp.now, self.author.as_ref().filter(|_| why == Departure::Deleted));
        let data = &mut self.locks[at].data;
        let entry = data.remove(key, why)?;
        let journal = data.journal();
        journal.left(key.hash, &entry, why, now);
        journal.sign(key.hash, author);
        Some(entry)
    }

    /// Records in the journal that an existing entry's deadline changed.
    pub(super) fn note_retimed(&mut self, key: HashedKey<'_>, at: usize) {
        let data = &mut self.locks[at].data;
        data.note_retimed(key, self.stamp.now);
        data.journal().sign(key.hash, self.author.as_ref());
    }

    /// Records the author of the change that was just made to a key.
    #[inline(always)]
    pub(super) fn sign(&mut self, key: HashedKey<'_>, at: usize) {
        self.locks[at].data.journal().sign(key.hash, self.author.as_ref());
    }
}

/// Why a missing key was removed, according to its latest journal facts.
fn recorded(facts: &[KeyEvent], flush: Option<Flush>) -> Option<Departure> {
    let newest = facts.first()?;
    match newest.departure() {
        Some(why) => Some(why),
        // Every other kind of removal is recorded as a fact.
        None => flush.filter(|flush| flush.at >= newest.at).map(|_| Departure::Deleted),
    }
}
