//! Reads keys whose names a command derives from its data, as `SORT` does with `BY` and `GET`.
//!
//! Such a command locks its whole store. On a worker, every shard then lends it the keys that it names, and other
//! commands run beside it. It reads each derived key under a brief lock, and finally checks that none has changed.

use std::sync::Arc;
use std::time::Duration;

use hashbrown::HashSet;
use hypercache_data::keyspace::LockedShard;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::keyspace::shard::changes::TrackerId;

use crate::context::held::Held;
use crate::{Context, Outcome, ReplyError, error};

/// Only commands beside the loan hold these locks, so this time passes only if one of them is stalled.
const LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// The derived keys that a command on a loan has read.
#[derive(Debug)]
pub(super) struct Visits {
    tracker: (TrackerId, Arc<()>),
    hashes: Vec<u64>,
}

impl<'a> Context<'a> {
    /// Like `read`, for a derived key. The command must call `confirm_derived` before it has any effect.
    pub fn read_derived<R>(
        &mut self,
        key: &[u8],
        take: impl FnOnce(Option<Seen<'_>>) -> R,
    ) -> Result<R, ReplyError> {
        let Some((key, mut data)) = self.lender_of(key)? else { return Ok(take(self.read(key))) };
        let new = || Visits { tracker: (TrackerId::unique(), Arc::new(())), hashes: Vec::new() };
        let Visits { tracker: (id, owner), hashes } = self.aside().visits.get_or_insert_with(new);
        if !data.is_tracked_by(*id) {
            data.track_listing(*id, owner);
        }
        hashes.push(key.hash);
        let now = self.stamp.now;
        let is_live = data.see(key).is_some_and(|entry| !entry.expired(now));
        data.looked_up(key, is_live, now);
        if !is_live {
            self.effects.misses += 1;
            self.note_miss(key.bytes);
            return Ok(take(None));
        }
        self.effects.hits += 1;
        Ok(take(if self.touches { data.read(key, now) } else { data.look(key) }))
    }

    /// Like `seen`, for a derived key. The result is only an estimate.
    pub fn see_derived<R>(&self, key: &[u8], take: impl FnOnce(Seen<'_>) -> R) -> Option<R> {
        match self.lender_of(key).ok()? {
            Some((key, data)) => data.see(key).map(take),
            None => self.seen(key).map(take),
        }
    }

    /// Fails with `error::LONG` if a derived key has changed since it was read. The command then runs again, under its locks.
    pub fn confirm_derived(&mut self) -> Outcome {
        let Some(visits) = self.aside.as_mut().and_then(|aside| aside.visits.take()) else { return Ok(()) };
        let (keyspace, mut changed) = (self.store.keyspace(), HashSet::new());
        for shard in 0..keyspace.shards() {
            let mut data = self.lock_beside(shard)?;
            let keys = std::iter::from_fn(|| data.take_change(visits.tracker.0)).flatten();
            changed.extend(keys.map(|key| keyspace.hashed(&key).hash));
            data.stop_tracking(visits.tracker.0);
        }
        if visits.hashes.iter().any(|hash| changed.contains(hash)) { Err(error::LONG) } else { Ok(()) }
    }

    /// The locked shard of a key that the command's own locks do not cover.
    #[inline]
    fn lender_of<'k>(&self, key: &'k [u8]) -> Result<Option<(HashedKey<'k>, LockedShard<'a>)>, ReplyError> {
        if !matches!(self.locks.held, Held::Lent(_)) {
            return Ok(None);
        }
        let key = self.store.keyspace().hashed(key);
        let data = self.lock_beside(self.store.keyspace().shard_of(key.hash))?;
        Ok((!data.has_lent(key.hash)).then_some((key, data)))
    }

    fn lock_beside(&self, shard: usize) -> Result<LockedShard<'a>, ReplyError> {
        self.store.keyspace().try_lock_beside(shard, std::iter::empty(), LOCK_TIMEOUT).ok_or(error::LONG)
    }
}

#[cfg(test)]
mod tests {
    use hypercache_data::keyspace::loan::Annex;
    use hypercache_data::value::string::StrRef;

    use super::*;
    use crate::context::{Locks, Stamp};
    use crate::test_bench::Bench;

    #[test]
    fn derived_keys_are_confirmed_unless_one_has_changed_since_it_was_read() {
        for (written, is_confirmed) in [("unread", true), ("present", false), ("absent", false)] {
            let (mut bench, annex) = (Bench::new(), Annex::default());
            bench.table(&[("MSET named 1 present 2", "+OK")]);
            let (registry, store) = (bench.registry(), bench.registry().get(0).unwrap());
            let locks = Locks::of_store(registry, 0).unwrap();
            let mut cx = Context::with_locks(Stamp { now: 1, seed: 0 }, registry, store, locks);
            cx.locks().lend((registry, store), [&b"named"[..]].into_iter(), (false, 1), &annex);
            let value = |entry: Option<Seen<'_>>| Some(entry?.value().ok()?.as_str()?.bytes()[0]);
            let values = ["named", "present", "absent"].map(|key| cx.read_derived(key.as_bytes(), value));
            assert_eq!(values, [Some(b'1'), Some(b'2'), None].map(Ok));
            let (key, mut data) = cx.lender_of(written.as_bytes()).unwrap().unwrap();
            data.set(key, StrRef::Int(3).into(), None, 1);
            drop(data);
            assert_eq!(cx.confirm_derived().is_ok(), is_confirmed, "{written}");
        }
    }
}
