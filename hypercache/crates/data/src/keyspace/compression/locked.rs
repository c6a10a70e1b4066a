//! The steps of compression that need both a locked shard and its keyspace.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed};

use hypercache_base::memory_policy;

use crate::keyspace::compression::{Batch, Encoder, Goal, Pass, saves_enough};
use crate::keyspace::entry::UnixMillis;
use crate::keyspace::key::HashedKey;
use crate::keyspace::locked::UNPUBLISHED_BYTES;
use crate::keyspace::shard::compressing::Orders;
use crate::keyspace::{Keyspace, LockedShard};

impl Keyspace {
    /// Whether values may grow by `bytes`. They must leave `FREE_FOR_EXPANSION` of each limit free. If `may_displace`
    /// and the store is evicting, they may instead exceed a limit by `HOT_EXCESS`.
    pub fn has_room(&self, bytes: usize, may_displace: bool) -> bool {
        let may_displace = may_displace && self.compression.is_evicting.load(Relaxed);
        let unpublished = (self.shards() * UNPUBLISHED_BYTES) as u64;
        let sizes = [&self.total.bytes, &self.total.joint].map(|sum| (sum.get() + bytes) as u64);
        sizes.into_iter().zip(&self.compression.limits).all(|(size, limit)| match limit.load(Relaxed) {
            limit if may_displace => size <= limit.saturating_add(memory_policy::HOT_EXCESS.of(limit)),
            limit => size + unpublished <= limit - memory_policy::FREE_FOR_EXPANSION.of(limit),
        })
    }
}

impl LockedShard<'_> {
    /// Does a short step of a pass, and returns its values for `put_batch`. For `Pass::Background`, the caller compresses
    /// them first. Other passes have done that, and the caller must hold the lock until `put_batch`.
    pub fn take_batch(&mut self, pass: Pass, now: UnixMillis) -> Batch {
        let (keyspace, control) = (self.keyspace, &self.keyspace.compression);
        let epochs = [&control.epoch, &control.dense_epoch].map(|epoch| epoch.load(Acquire));
        let (goal, is_evicting) = (control.goal(), control.is_evicting.load(Relaxed));
        let mut encoder = control.encoder();
        if goal == Goal::Force && encoder.is_none() {
            control.adopt(Encoder::new(Vec::new(), control.generation(), || 0));
            encoder = control.encoder();
        }
        let mut batch = Batch { jobs: Vec::new(), encoder, is_dense: pass == Pass::Dense, has_more: false };
        let has_room = &|bytes| keyspace.has_room(bytes, false);
        self.select(&Orders { goal, pass, epochs, is_evicting, now, has_room }, &mut batch);
        batch
    }

    /// Stores the compressed values of a batch, unless they have changed or save too little. Returns the bytes freed.
    pub fn put_batch(&mut self, batch: Batch) -> usize {
        let keyspace = self.keyspace;
        let (goal, before) = (keyspace.compression.goal(), self.entry_bytes());
        let is_current = |encoder: &Arc<Encoder>| encoder.generation == keyspace.compression.generation();
        let Some(encoder) = batch.encoder.filter(|it| is_current(it) && goal.compresses()) else { return 0 };
        let share = encoder.dictionary.bytes() / keyspace.shards();
        for job in batch.jobs {
            let Some((stored, plain, compressed)) = self.sizes_of(&job) else { continue };
            // A value may grow when it leaves an older dictionary, so that the dictionary can be freed.
            let share_left = if batch.is_dense { self.share_of_older(&job, &encoder.dictionary) } else { 0 };
            let fits = |bytes: usize| {
                bytes <= stored + share_left || !batch.is_dense && keyspace.has_room(bytes - stored, false)
            };
            if goal == Goal::Force || saves_enough(plain, compressed) && fits(compressed) {
                self.put_compressed(job, (&encoder.dictionary, share));
            } else if job.before.is_some() && !saves_enough(plain, compressed) && fits(plain) {
                self.expand(job.hash, |_| true);
            }
        }
        before.saturating_sub(self.entry_bytes())
    }

    /// Expands a value that has become hot, if there is room for its `growth`.
    #[cold]
    pub(in crate::keyspace) fn expand_if_room(&mut self, key: HashedKey<'_>, growth: usize) {
        let keyspace = self.keyspace;
        if keyspace.compression.goal() != Goal::Force && keyspace.has_room(growth, self.may_keep_hot()) {
            self.expand_hot(key);
            // Publish immediately, so that `has_room` sees this growth when the same command reads further keys.
            self.publish_sizes();
        }
    }

    /// Publishes the figures before the shard is unlocked.
    #[inline(never)]
    pub(in crate::keyspace) fn settle_compression(&mut self) {
        let (control, published) = (&self.keyspace.compression, &self.sizes.compression);
        let Some(state) = self.compressing() else { return };
        if std::mem::take(&mut state.is_replaced) {
            control.discard_dictionary();
        }
        if std::mem::take(&mut state.is_resynced) {
            control.is_resynced.store(true, Relaxed);
        }
        if control.goal() == Goal::Force {
            self.force();
        }
        let Some(state) = self.compressing() else { return };
        state.damaged_key.take().into_iter().for_each(|key| control.note_damaged(key));
        published.publish(&state.take_figures());
        let [walked, walked_dense] = state.walked();
        published.walked.store(walked, Relaxed);
        published.walked_dense.store(walked_dense, Relaxed);
        published.hot.store(state.hot_values() as u64, Relaxed);
        control.set_queued(published.shard, state.has_queued());
        if state.is_unused() {
            self.compressing = None;
        }
    }

    #[cold]
    fn force(&mut self) {
        for pass in [Pass::Existing, Pass::Queued] {
            let mut has_more = true;
            while has_more {
                let batch = self.take_batch(pass, 0);
                has_more = batch.has_more;
                self.put_batch(batch);
            }
        }
    }
}
