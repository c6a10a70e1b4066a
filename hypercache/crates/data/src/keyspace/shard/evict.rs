//! Eviction within a shard.

use std::collections::VecDeque;

use crate::keyspace::departure::Departure;
use crate::keyspace::entry::{Entry, TICKS_PER_SECOND, Ticks, UnixMillis, ticks, unix_ticks};
use crate::keyspace::eviction::{OVERDUE, Order, Policy, Popularity, Rank};
use crate::keyspace::shard::Shard;

/// The table slots that every sample may examine.
const SLOTS: usize = 256;
/// The further slots that a sample may examine for each requested candidate.
const SLOTS_PER_CANDIDATE: usize = 8;
/// Under LFU, the newest `1 / GRACE_SHARE` of the keys have a grace period.
const GRACE_SHARE: usize = 100;
/// Maximum number of keys queued for admission after their grace period.
const NEWEST_SPARE: usize = 64;
/// Idle time multiplier for entries not accessed since they were written.
const UNPROVEN_WEIGHT: Rank = 8;
/// The size weight of an entry whose footprint is the mean of its shard.
const MEAN_WEIGHT: Rank = 16;
/// The lowest size weight. A wider range of weights would barely improve the hit ratio, and would lower the byte hit
/// ratio.
const WEIGHT_MIN: Rank = MEAN_WEIGHT / 2;
/// The highest size weight.
const WEIGHT_MAX: Rank = MEAN_WEIGHT * 8;
/// The LFU class of entries with a frequency of zero. It is the highest class, so these entries are evicted first.
const UNUSED_CLASS: Rank = 64;
/// Bits of a rank that encode the last access time.
const SINCE_BITS: u32 = 48;

/// A shard's LFU state.
#[derive(Debug, Default)]
pub struct Usage {
    pub(super) popularity: Popularity,
    /// Keys that have arrived since `grace_from` was last moved.
    arrived: usize,
    /// Keys written after this time are in their grace period.
    grace_from: Ticks,
    grace_next: Ticks,
    /// Hashes of new keys that await an admission decision, oldest first.
    newest: VecDeque<u64>,
}

impl Shard {
    /// Enables or disables access frequency tracking, which includes missing keys.
    pub fn count_usage(&mut self, on: bool) {
        if !on {
            self.usage = None;
        } else if self.usage.is_none() {
            let mut usage = Box::<Usage>::default();
            usage.popularity.fit(self.len());
            self.usage = Some(usage);
        }
    }

    /// A key's recent access frequency, from 0 to 15, if tracked.
    pub fn frequency(&self, hash: u64) -> Option<u8> {
        self.usage.as_ref().map(|usage| usage.popularity.estimate(hash))
    }

    /// Raises a key's frequency to at least `count`.
    pub fn raise_frequency(&mut self, hash: u64, count: u8) {
        if let Some(usage) = &mut self.usage {
            usage.popularity.raise(hash, count);
        }
    }

    /// Records an access to a key, whether or not it exists.
    #[inline]
    pub fn note_access(&mut self, hash: u64) {
        if let Some(usage) = &mut self.usage {
            usage.popularity.note(hash);
        }
    }

    /// Bytes used for frequency tracking.
    pub(super) fn usage_bytes(&self) -> usize {
        self.usage.as_ref().map_or(0, |usage| {
            size_of::<Usage>() + usage.popularity.heap_bytes() + usage.newest.capacity() * size_of::<u64>()
        })
    }

    /// Bytes used for frequency tracking in an empty shard.
    pub fn least_usage_bytes(&self) -> usize {
        self.usage.as_ref().map_or(0, |_| size_of::<Usage>() + Popularity::LEAST_BYTES)
    }

    /// Records a new key.
    pub(super) fn note_arrival(&mut self, hash: u64, now: UnixMillis) {
        let keys = self.len() + 1;
        let Some(usage) = &mut self.usage else { return };
        usage.popularity.fit(keys);
        usage.newest.push_back(hash);
        if usage.newest.len() > keys / GRACE_SHARE + NEWEST_SPARE {
            usage.newest.pop_front();
        }
        usage.arrived += 1;
        if usage.arrived > keys / GRACE_SHARE {
            usage.arrived = 0;
            usage.grace_from = usage.grace_next;
            usage.grace_next = ticks(now);
        }
    }

    /// Samples up to `count` eviction candidates from a random position and passes each hash and rank to `found`.
    /// Returns the number of candidates, excluding keys that are also reported because their grace period ended. The
    /// search is bounded: if a volatile policy finds no eligible entry, the search reports the entry that expires
    /// first. Only a shard with protected prefixes searches further, until it finds an eligible entry.
    pub fn candidates(
        &mut self,
        policy: Policy,
        now: UnixMillis,
        random: u64,
        count: usize,
        mut found: impl FnMut(u64, Rank),
    ) -> usize {
        if policy.expiring_only && self.expiring() == 0 {
            return 0;
        }
        if policy.order == Order::Deadline {
            let seen = self.offer_soonest(policy, now, &mut found);
            // If the first key to expire is protected, a sample approximates the expiry order of the other keys.
            if seen > 0 || self.protection.is_none() {
                return seen;
            }
        }
        // Offer as many new keys as sampled keys. Shards are picked at random, so one new key per call would drain the
        // queue too slowly.
        for _ in 0..count {
            let Some(hash) = self.next_of_the_newest() else { break };
            if let Some(rank) = self.rank_at(hash, policy, now) {
                found(hash, rank);
            }
        }
        let mut seen = 0;
        let slots = count.saturating_mul(SLOTS_PER_CANDIDATE).saturating_add(SLOTS);
        self.table.visit_from(random, slots, |entry| {
            let hash = self.table.hash_of(entry);
            if let Some(rank) = self.rank(entry, hash, policy, now) {
                found(hash, rank);
                seen += 1;
            }
            seen < count
        });
        if seen == 0 && policy.expiring_only {
            seen = self.offer_soonest(policy, now, &mut found);
        }
        if seen == 0 && self.protection.is_some() {
            for hash in self.search_unprotected(policy.expiring_only, count) {
                if let Some(rank) = self.rank_at(hash, policy, now) {
                    found(hash, rank);
                    seen += 1;
                }
            }
        }
        seen
    }

    /// How cold a random evictable key is, as a time: earlier is colder. Unlike a rank, this time can be compared
    /// across nodes and moments. No `policy` means that whole sessions are evicted.
    pub fn sample_coldness(
        &mut self,
        policy: Option<Policy>,
        now: UnixMillis,
        random: u64,
    ) -> Option<UnixMillis> {
        let mut time = None;
        self.table.visit_from(random, SLOTS, |entry| {
            time = self.coldness(entry, policy, now);
            time.is_none()
        });
        time.or_else(|| {
            let (_, hash) = self.table.first_due(UnixMillis::MAX)?;
            self.coldness(self.table.find_by(hash, |entry| entry.deadline().is_some())?, policy, now)
        })
        .or_else(|| {
            let hash = *self.search_unprotected(policy?.expiring_only, 1).first()?;
            self.coldness(self.table.find_by(hash, |_| true)?, policy, now)
        })
    }

    fn coldness(&self, entry: &Entry, policy: Option<Policy>, now: UnixMillis) -> Option<UnixMillis> {
        let Some(policy) = policy else {
            let sessions = self.sessions.as_ref()?;
            return Some(now.saturating_sub(sessions.idle(sessions.of_key(entry.key()), now)?));
        };
        if !self.is_eligible(entry, policy) {
            return None;
        }
        let idle = u64::from(entry.idle_ticks(now)) * 1000 / u64::from(TICKS_PER_SECOND);
        match policy.order {
            Order::Recency | Order::Random => Some(now.saturating_sub(idle)),
            // Frequencies decay only in a shard that is in use, so they must not protect a key forever.
            Order::Frequency => {
                let count = self.frequency(self.table.hash_of(entry)).unwrap_or(0);
                let count = u64::from(count.saturating_sub(u8::from(!is_proven(entry, now))));
                Some(now.saturating_sub(idle / (1 + count).pow(2)))
            }
            Order::Deadline => entry.deadline(),
        }
    }

    /// Passes the entry that expires first to `found`. Returns 1, or 0 if there is none.
    fn offer_soonest(&self, policy: Policy, now: UnixMillis, found: impl FnOnce(u64, Rank)) -> usize {
        let Some((_, hash)) = self.table.first_due(UnixMillis::MAX) else { return 0 };
        let Some(rank) = self.rank_at(hash, policy, now) else { return 0 };
        found(hash, rank);
        1
    }

    /// The hash of the next key whose grace period has ended. Each such key gets one admission decision, as in TinyLFU.
    /// The keys are queued, because random sampling would find few of them.
    fn next_of_the_newest(&mut self) -> Option<u64> {
        let grace = self.len() / GRACE_SHARE;
        let usage = self.usage.as_mut()?;
        if usage.newest.len() > grace { usage.newest.pop_front() } else { None }
    }

    /// The eviction rank of the entry with this hash. `None` if it is missing or ineligible.
    pub fn rank_at(&self, hash: u64, policy: Policy, now: UnixMillis) -> Option<Rank> {
        let entry = self.table.find_by(hash, |entry| self.is_eligible(entry, policy))?;
        self.rank(entry, hash, policy, now)
    }

    /// Evicts the entry with this hash. Also returns whether it had already expired.
    pub fn evict(&mut self, hash: u64, policy: Policy, now: UnixMillis) -> Option<(Entry, bool)> {
        let victim = self.table.find_by(hash, |entry| self.is_eligible(entry, policy))?;
        // A protected key may have the same hash.
        let (key, overdue) = (self.protection.is_some().then(|| victim.key().to_vec()), victim.expired(now));
        let may_go = |entry: &Entry| {
            (!policy.expiring_only || entry.deadline().is_some())
                && key.as_ref().is_none_or(|key| entry.key() == key)
        };
        let why = if overdue { Departure::Expired } else { Departure::Evicted };
        Some((self.let_go(hash, why, now, may_go)?, overdue))
    }

    /// Whether `policy` may evict an entry. A protected key that has expired is left to the sweep.
    #[inline]
    fn is_eligible(&self, entry: &Entry, policy: Policy) -> bool {
        (!policy.expiring_only || entry.deadline().is_some())
            && (self.protection.is_none() || !self.protects(entry.key()))
    }

    fn rank(&self, entry: &Entry, hash: u64, policy: Policy, now: UnixMillis) -> Option<Rank> {
        if !self.is_eligible(entry, policy) {
            return None;
        }
        if entry.expired(now) {
            return Some(OVERDUE);
        }
        Some(match policy.order {
            Order::Recency => weighted_idle(entry, self.size_weight(entry), now),
            Order::Frequency => self.disuse(entry, hash, now),
            Order::Random => 0,
            Order::Deadline => OVERDUE - entry.deadline()?,
        })
    }

    /// An entry's footprint relative to the shard's mean. Size has no effect if all entries are equally large.
    fn size_weight(&self, entry: &Entry) -> Rank {
        let scaled = (entry.footprint() as Rank).saturating_mul(self.len() as Rank * MEAN_WEIGHT);
        (scaled / (self.entry_bytes as Rank).max(1)).clamp(WEIGHT_MIN, WEIGHT_MAX)
    }

    /// The LFU rank. Orders by frequency, then by whether the entry was accessed since it was written, then
    /// by idle time. Each doubling of the size cancels one access.
    fn disuse(&self, entry: &Entry, hash: u64, now: UnixMillis) -> Rank {
        let idle = disuse_since(entry, now);
        let Some(usage) = &self.usage else { return idle };
        // Compare relative to `now`, so that wraparound does not matter.
        let age = ticks(now).wrapping_sub(usage.grace_from);
        let is_new = entry.age_ticks(now) < age.min(Ticks::MAX / 2) && usage.grace_from != 0;
        if is_new {
            return idle;
        }
        let proven = is_proven(entry, now);
        // Discount the miss that preceded the write: it is no reason to keep the key.
        let frequency = 2 * Rank::from(usage.popularity.estimate(hash).saturating_sub(u8::from(!proven)));
        let size_weight = self.size_weight(entry);
        if frequency == 0 {
            // For an unused key, size weights only the idle time, not the class. Otherwise small unused keys would
            // never be evicted.
            return (UNUSED_CLASS - Rank::from(proven)) << SINCE_BITS
                | weighted_idle(entry, size_weight, now);
        }
        (32 + half_doublings(size_weight) - frequency - Rank::from(proven)) << SINCE_BITS | idle
    }
}

/// Whether an entry was accessed since it was created or last overwritten.
fn is_proven(entry: &Entry, now: UnixMillis) -> bool {
    entry.hits() > 0 || entry.idle_ticks(now) < entry.age_ticks(now)
}

/// The idle time, weighted more heavily if the entry was never accessed. Keys used only once are evicted early, and a
/// cyclic scan larger than memory does not thrash the cache.
///
/// The idle time is also weighted by size. Accesses reduce the weight of a large entry, down to the weight of an
/// average entry.
fn weighted_idle(entry: &Entry, size_weight: Rank, now: UnixMillis) -> Rank {
    let proven = is_proven(entry, now);
    let weight = match entry.hits() {
        0 if !proven => size_weight,
        // Changes in place are not counted, so the entry may be in frequent use.
        0 => size_weight.min(MEAN_WEIGHT),
        hits => size_weight.min(MEAN_WEIGHT.max(size_weight / Rank::from(hits))),
    };
    // Size does not apply to the first tick, which can pass immediately after an access.
    let ticks = Rank::from(entry.idle_ticks(now));
    let idle = ticks.min(1) * MEAN_WEIGHT + ticks.saturating_sub(1) * weight;
    if proven { idle } else { UNPROVEN_WEIGHT * (idle + MEAN_WEIGHT / 2) }
}

/// The number of factors of √2 between `WEIGHT_MIN` and a size weight. Rounds toward the mean, so that entries of
/// similar size rank equally.
fn half_doublings(size_weight: Rank) -> Rank {
    let squared = size_weight * size_weight;
    let log = if size_weight < MEAN_WEIGHT { squared.next_power_of_two().ilog2() } else { squared.ilog2() };
    Rank::from(log - 2 * WEIGHT_MIN.ilog2())
}

/// A rank that is higher for an older last access and does not change as time passes.
fn disuse_since(entry: &Entry, now: UnixMillis) -> Rank {
    let used = unix_ticks(now).saturating_sub(entry.idle_ticks(now).into());
    (1 << SINCE_BITS) - 1 - used.min((1 << SINCE_BITS) - 1)
}

#[cfg(test)]
mod tests;
