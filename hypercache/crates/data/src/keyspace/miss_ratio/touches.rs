//! Buffers a shard's accesses to sampled keys until the shard is unlocked.

use crate::keyspace::entry::UnixMillis;

/// Bounds the buffer, because a script or transaction can access many keys under one lock.
const PENDING_MAX: usize = 4096;
/// Capacity retained after draining.
const RETAINED_CAPACITY: usize = 64;

/// An event on a sampled key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Touch {
    /// A lookup found the key.
    Hit { hash: u64, bytes: u64, deadline: Option<UnixMillis>, now: UnixMillis },
    /// A lookup did not find the key.
    Miss { hash: u64, now: UnixMillis },
    /// The key was created or changed.
    Written { hash: u64, bytes: u64, deadline: Option<UnixMillis> },
    /// The value was compressed or expanded.
    Resized { hash: u64, bytes: u64 },
    /// The key was deleted or expired.
    Removed { hash: u64 },
    /// The shard was flushed or swapped.
    Emptied,
}

/// A shard's sampling state.
#[derive(Debug, Default)]
pub struct Touches {
    /// A key is sampled if the low 32 bits of its hash are below this; 0 disables sampling. May lag behind
    /// the sampler's threshold.
    pub(super) threshold: u64,
    /// Lookups of all keys since the last collection.
    pub(super) lookups: u64,
    pub(super) pending: Vec<Touch>,
}

impl Touches {
    /// Whether there is anything for the sampler.
    #[inline]
    pub(super) fn any(&self) -> bool {
        !self.pending.is_empty()
    }

    #[inline]
    fn samples(&self, hash: u64) -> bool {
        u64::from(hash as u32) < self.threshold
    }

    /// Counts a lookup. Returns whether the key is sampled.
    #[inline]
    pub fn look_up(&mut self, hash: u64) -> bool {
        self.lookups += 1;
        self.samples(hash)
    }

    /// Records a lookup of a sampled key. On a hit, `found` is its size and deadline.
    pub fn looked_up(&mut self, hash: u64, found: Option<(usize, Option<UnixMillis>)>, now: UnixMillis) {
        self.push(match found {
            Some((bytes, deadline)) => Touch::Hit { hash, bytes: bytes as u64, deadline, now },
            None => Touch::Miss { hash, now },
        });
    }

    /// Records a write.
    #[inline]
    pub fn written(&mut self, hash: u64, bytes: usize, deadline: Option<UnixMillis>) {
        if self.samples(hash) {
            self.push(Touch::Written { hash, bytes: bytes as u64, deadline });
        }
    }

    /// Records a change of size that is not an access.
    pub fn resized(&mut self, hash: u64, bytes: usize) {
        if self.samples(hash) {
            self.push(Touch::Resized { hash, bytes: bytes as u64 });
        }
    }

    /// Records a deletion or expiration.
    #[inline]
    pub fn removed(&mut self, hash: u64) {
        if self.samples(hash) {
            self.push(Touch::Removed { hash });
        }
    }

    /// Records a flush or swap.
    pub fn emptied(&mut self) {
        self.pending.clear();
        if self.threshold > 0 {
            self.push(Touch::Emptied);
        }
    }

    #[cold]
    fn push(&mut self, touch: Touch) {
        if self.pending.len() < PENDING_MAX {
            self.pending.push(touch);
        }
    }

    /// Passes the pending events to `each`.
    pub(super) fn drain(&mut self, each: impl FnMut(Touch)) {
        self.pending.drain(..).for_each(each);
        self.pending.shrink_to(RETAINED_CAPACITY);
        self.lookups = 0;
    }
}
