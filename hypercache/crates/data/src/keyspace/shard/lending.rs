//! Moves entries to a private shard and back; see `keyspace::loan`. The lender goes on counting them meanwhile.

use hashbrown::HashSet;

use crate::keyspace::departure::Departure;
use crate::keyspace::entry::{Entry, UnixMillis};
use crate::keyspace::key::HashedKey;
use crate::keyspace::shard::changes::TrackerId;
use crate::keyspace::shard::noted::Noted;
use crate::keyspace::shard::{Shard, protection};

/// A key on loan.
pub(in crate::keyspace) struct LentKey {
    bytes: Box<[u8]>,
    hash: u64,
    /// What the lender has counted for its entry, if it had one.
    counted: Option<Noted>,
}

impl Shard {
    /// Whether a command that runs at `now` can have these keys on loan. It cannot if it would need more of the shard
    /// than their entries: sessions, dictionaries, a capture or blocked clients.
    pub fn can_lend(&self, keys: &[HashedKey<'_>], writes: bool, now: UnixMillis) -> bool {
        // Even a read removes what has expired.
        let is_plain =
            |entry: &Entry| !entry.is_compressed() && !entry.expired(now) && !entry.part_expired(now);
        let can_change = || {
            self.capture.is_none() && self.frozen.is_empty() && keys.iter().all(|key| self.is_free(key.hash))
        };
        self.sessions.is_none()
            && self.waits.changed.is_empty()
            && keys.iter().filter_map(|key| self.get(*key)).all(is_plain)
            && (!writes || can_change())
    }

    /// Whether the key with this hash is on loan.
    pub fn has_lent(&self, hash: u64) -> bool {
        self.lent.binary_search(&hash).is_ok()
    }

    /// Whether a key is not on loan, and has no blocked clients, whose commands could need a key that is.
    pub(in crate::keyspace) fn is_free(&self, hash: u64) -> bool {
        !self.has_lent(hash) && self.waits.heads(hash).next().is_none()
    }

    pub(in crate::keyspace) fn move_out(
        &mut self,
        keys: &[HashedKey<'_>],
        private: &mut Self,
    ) -> Vec<LentKey> {
        private.clock = self.clock;
        private.count_usage(self.usage.is_some());
        private.track_changes(TrackerId::LOAN);
        self.lent = keys.iter().map(|key| key.hash).collect();
        self.lent.sort_unstable();
        let move_out = |&HashedKey { bytes, hash }: &HashedKey<'_>| {
            private.watches.begin(hash);
            let counted = self.table.find_mut(hash, bytes).map(|place| {
                let entry = std::mem::replace(place, place.header());
                let counted = Noted::of(&entry);
                private.note(hash, Noted::NOTHING, counted);
                private.table.insert(hash, entry);
                counted
            });
            if let Some(why) = self.removals.reason(hash) {
                private.removals.insert(hash, why);
            }
            LentKey { bytes: bytes.into(), hash, counted }
        };
        keys.iter().map(move_out).collect()
    }

    pub(in crate::keyspace) fn move_in(&mut self, keys: Vec<LentKey>, private: &mut Self) {
        self.lent = Vec::new();
        let changed: HashSet<_> =
            std::iter::from_fn(|| private.take_change(TrackerId::LOAN)).flatten().collect();
        for LentKey { bytes, hash, counted } in keys {
            let (key, now) = (HashedKey { bytes: &bytes, hash }, private.clock);
            match (counted, private.table.remove_by(hash, |entry| *entry.key() == *bytes)) {
                (None, None) => {}
                (None, Some(mut entry)) => {
                    self.about_to_change(hash);
                    self.arrived(hash, &mut entry, now);
                    self.table.insert(hash, entry);
                }
                (Some(counted), Some(entry)) => {
                    self.replace_placeholder(key, entry, now);
                    if changed.contains(&bytes) {
                        self.recount(key, counted);
                    }
                }
                (Some(counted), None) => {
                    self.recount(key, counted);
                    self.remove(key, private.departure(hash).unwrap_or(Departure::Deleted));
                }
            }
            // `RESTORE` can set the frequency.
            self.raise_frequency(hash, private.frequency(hash).unwrap_or(0));
            (0..private.watches.changes(hash)).for_each(|_| self.watches.note(hash));
        }
        self.journal.append(&private.journal);
        debug_assert!(private.is_empty(), "a command writes only the keys that it names");
    }

    /// Replaces a placeholder, and counts the read that the entry has recorded, if any.
    fn replace_placeholder(&mut self, key: HashedKey<'_>, entry: Entry, now: UnixMillis) {
        let (hits, place) = (entry.hits(), self.table.find_mut(key.hash, key.bytes).expect(KEPT));
        if hits > std::mem::replace(place, entry).hits() || hits == u16::MAX {
            self.looked_up(key, true, now);
            self.note_access(key.hash);
        }
    }

    /// Accounts for the change of an entry that was counted as `before`.
    fn recount(&mut self, key: HashedKey<'_>, before: Noted) {
        self.about_to_change(key.hash);
        let entry = self.table.find_mut(key.hash, key.bytes).expect(KEPT);
        if let Some(compressing) = &mut self.compressing {
            compressing.written(key.hash, entry, false);
        }
        let after = Noted::of(entry);
        protection::note(&mut self.protection, (key.hash, entry), before, after);
        self.note_change(key.hash, before, after);
        self.note_access(key.hash);
    }
}

const KEPT: &str = "nothing removes a placeholder during a loan";
