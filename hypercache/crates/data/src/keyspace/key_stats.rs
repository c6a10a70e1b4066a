//! The histograms of `INFO keysizes`, and the mean deadline of the keys with a TTL.
//!
//! A shard updates them with every write, and publishes what has changed when it is unlocked. Readers take no
//! lock.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};

use serde::{Deserialize, Serialize};

use crate::keyspace::Keyspace;
use crate::keyspace::entry::UnixMillis;
use crate::value::string::StrRef;
use crate::value::view::ValueRef;

/// The first types of `TYPE_NAMES` have a histogram: string, list, set, sorted set and hash.
pub const TYPES: usize = 5;
/// Bin 0 counts empty values, and bin `n` counts lengths from `2^(n-1)` to `2^n - 1`. The last bin has no
/// upper bound.
const BINS: usize = 34;
/// The bin of a missing key, and of a type that has no histogram.
pub(super) const NO_BIN: u8 = u8::MAX;

const ALL_BINS: u64 = (1 << BINS) - 1;
/// The bit in `KeyStats::changed` that follows those of the bins.
const DEADLINES: u64 = 1 << BINS;

#[inline]
pub(super) fn bin_of_length(length: usize) -> u8 {
    (usize::BITS - length.leading_zeros()).min(BINS as u32 - 1) as u8
}

/// The bin of a string. That of an integer follows from its number of characters, without formatting it.
#[inline(always)]
pub(super) fn bin_of_string(string: StrRef<'_>) -> u8 {
    match string {
        StrRef::Fixed(bytes) | StrRef::Growing(bytes) => bin_of_length(bytes.len()),
        StrRef::Long(long) => bin_of_length(long.len()),
        StrRef::Int(number) if (0..=9).contains(&number) => 1,
        StrRef::Int(number) if (-99..=999).contains(&number) => 2,
        StrRef::Int(number) if (-999_999..=9_999_999).contains(&number) => 3,
        StrRef::Int(-99_999_999_999_999..=999_999_999_999_999) => 4,
        StrRef::Int(_) => 5,
    }
}

/// The index of a value's type in `TYPE_NAMES`, and its bin.
#[inline(always)]
pub(super) fn type_and_bin(value: ValueRef<'_>) -> (u8, u8) {
    let bin = match value {
        ValueRef::Str(string) => bin_of_string(string),
        ValueRef::List(list) => bin_of_length(list.len()),
        ValueRef::Set(set) => bin_of_length(set.len()),
        ValueRef::ZSet(zset) => bin_of_length(zset.len()),
        ValueRef::Hash(hash) => bin_of_length(hash.len()),
        _ => NO_BIN,
    };
    (value.type_index() as u8, bin)
}

/// The bins whose bits are set, in ascending order.
fn bins_in(mask: u64) -> impl Iterator<Item = usize> {
    let mut rest = mask & ALL_BINS;
    std::iter::from_fn(move || {
        let bin = (rest != 0).then(|| rest.trailing_zeros() as usize)?;
        rest &= rest - 1;
        Some(bin)
    })
}

/// The statistics of one shard.
#[derive(Debug)]
#[repr(C)]
pub(super) struct KeyStats {
    /// A bit for each part that is not published yet. It is atomic only because `publish` has a shared
    /// reference.
    changed: AtomicU64,
    deadline_sum: u128,
    counts: [[u32; TYPES]; BINS],
}

impl KeyStats {
    pub(super) fn new() -> Self {
        Self { changed: AtomicU64::new(0), deadline_sum: 0, counts: [[0; TYPES]; BINS] }
    }

    /// Moves a key from one pair of type and bin to another.
    #[inline]
    pub(super) fn resize(&mut self, before: (u8, u8), after: (u8, u8)) {
        if before != after {
            self.add(before, -1);
            self.add(after, 1);
        }
    }

    #[inline]
    fn add(&mut self, (kind, bin): (u8, u8), keys: i32) {
        if let Some(counts) = self.counts.get_mut(usize::from(bin)) {
            counts[usize::from(kind)] = counts[usize::from(kind)].wrapping_add_signed(keys);
            *self.changed.get_mut() |= 1 << bin;
        }
    }

    /// Records a key's change of deadline.
    #[inline]
    pub(super) fn retime(&mut self, before: Option<UnixMillis>, after: Option<UnixMillis>) {
        if before != after {
            self.deadline_sum += u128::from(after.unwrap_or(0));
            self.deadline_sum -= u128::from(before.unwrap_or(0));
            *self.changed.get_mut() |= DEADLINES;
        }
    }

    /// Makes the next `publish` write all that differs, after two shards have changed places.
    pub(super) fn invalidate(&mut self, other: &mut Self) {
        let differing =
            (0..BINS).map(|bin| u64::from(self.counts[bin] != other.counts[bin]) << bin).sum::<u64>();
        let changed = differing | DEADLINES | *self.changed.get_mut() | *other.changed.get_mut();
        (*self.changed.get_mut(), *other.changed.get_mut()) = (changed, changed);
    }

    /// Publishes the changes. `expiring` is the number of entries with a deadline.
    #[inline]
    pub(super) fn publish(&self, expiring: usize, to: &PublishedKeyStats) {
        let changed = self.changed.load(Relaxed);
        if changed == 0 {
            return;
        }
        self.changed.store(0, Relaxed);
        for bin in bins_in(changed) {
            to.counts[bin].iter().zip(self.counts[bin]).for_each(|(cell, count)| cell.store(count, Relaxed));
            let is_occupied = u64::from(self.counts[bin] != [0; TYPES]);
            to.occupied.store(to.occupied.load(Relaxed) & !(1 << bin) | is_occupied << bin, Relaxed);
        }
        if changed & DEADLINES != 0 {
            let mean = self.deadline_sum.checked_div(expiring as u128).unwrap_or(0);
            to.mean_deadline.store(mean as u64, Relaxed);
        }
    }
}

/// A shard's statistics when it was last unlocked.
#[derive(Debug)]
pub(super) struct PublishedKeyStats {
    /// A bit for each bin that has keys.
    occupied: AtomicU64,
    mean_deadline: AtomicU64,
    counts: [[AtomicU32; TYPES]; BINS],
}

impl Default for PublishedKeyStats {
    fn default() -> Self {
        let counts = std::array::from_fn(|_| Default::default());
        Self { occupied: AtomicU64::new(0), mean_deadline: AtomicU64::new(0), counts }
    }
}

/// Numbers of keys by length and type. The length of a string is in bytes, and that of a collection in
/// elements.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub struct KeySizes(Vec<[u64; TYPES]>);

impl KeySizes {
    /// Adds the keys of `other`.
    pub fn add(&mut self, other: &Self) {
        self.0.resize(self.0.len().max(other.0.len().min(BINS)), [0; TYPES]);
        let counts = other.0.iter().take(BINS).flatten();
        self.0.iter_mut().flatten().zip(counts).for_each(|(sum, count)| *sum += count);
    }

    /// The lower bound and the number of keys of each occupied bin. `kind` is an index below `TYPES`.
    pub fn of_type(&self, kind: usize) -> impl Iterator<Item = (u64, u64)> {
        let bins = self.0.iter().take(BINS).enumerate();
        bins.map(move |(bin, counts)| ((1 << bin) / 2, counts[kind])).filter(|(_, keys)| *keys > 0)
    }
}

/// The keys in some shards of a store.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Count {
    pub keys: usize,
    /// Keys with a TTL.
    pub expiring: usize,
    #[serde(default)]
    pub sessions: usize,
    /// The partitions that no node has counted.
    #[serde(skip)]
    pub missing_partitions: usize,
    pub details: Details,
}

/// The TTLs and sizes of the keys.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Details {
    /// Hashes that have a field with a TTL.
    pub subexpiry: usize,
    pub ttl_sum_ms: u128,
    pub sizes: KeySizes,
}

impl Count {
    /// Reads the published counts of these shards, without locking them.
    pub fn of(keyspace: &Keyspace, shards: Range<usize>, now: UnixMillis) -> Self {
        let shards = shards.filter(|shard| keyspace.census_of(*shard).keys > 0);
        let (mut keys, mut expiring, mut sessions) = (0, 0, 0);
        let mut details = Details { sizes: keyspace.key_sizes(shards.clone()), ..Details::default() };
        for shard in shards {
            let (census, ttl) =
                (keyspace.census_of(shard), keyspace.mean_deadline(shard).saturating_sub(now));
            keys += census.keys;
            expiring += census.expiring;
            sessions += census.sessions;
            details.subexpiry += census.expiring_in_part;
            details.ttl_sum_ms += u128::from(ttl) * census.expiring as u128;
        }
        Self { keys, expiring, sessions, missing_partitions: 0, details }
    }

    /// Adds up the counts of disjoint shards.
    pub fn sum<'a>(parts: impl Iterator<Item = &'a Self>) -> Self {
        let mut sum = Self::default();
        for part in parts.filter(|part| part.keys > 0) {
            sum.keys += part.keys;
            sum.expiring += part.expiring;
            sum.sessions += part.sessions;
            sum.details.subexpiry += part.details.subexpiry;
            sum.details.ttl_sum_ms += part.details.ttl_sum_ms;
            sum.details.sizes.add(&part.details.sizes);
        }
        sum
    }
}

impl Keyspace {
    /// The sizes of the keys in these shards, including expired keys that are not removed yet.
    pub fn key_sizes(&self, shards: impl Iterator<Item = usize>) -> KeySizes {
        let (mut sums, mut all) = ([[0; TYPES]; BINS], 0);
        for stats in shards.map(|shard| &self.shards[shard].sizes.key_stats) {
            let occupied = stats.occupied.load(Relaxed);
            all |= occupied;
            for bin in bins_in(occupied) {
                sums[bin]
                    .iter_mut()
                    .zip(&stats.counts[bin])
                    .for_each(|(sum, count)| *sum += u64::from(count.load(Relaxed)));
            }
        }
        KeySizes(sums[..bins_in(all).last().map_or(0, |bin| bin + 1)].to_vec())
    }

    /// The mean deadline of a shard's keys that have a TTL of their own, or 0 if there are none.
    #[inline]
    pub fn mean_deadline(&self, shard: usize) -> UnixMillis {
        self.shards[shard].sizes.key_stats.mean_deadline.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_integer_is_in_the_bin_of_its_text() {
        let edges = (0..19)
            .map(|exponent| 10_i64.pow(exponent))
            .flat_map(|power| [power, power - 1, -power, 1 - power]);
        for number in edges.chain([i64::MIN, i64::MAX]) {
            assert_eq!(
                bin_of_string(StrRef::Int(number)),
                bin_of_length(number.to_string().len()),
                "{number}"
            );
        }
    }

    #[test]
    fn bins_begin_at_powers_of_two() {
        assert_eq!([0, 1, 2, 3, 4, 1023, 1024, usize::MAX].map(bin_of_length), [0, 1, 2, 2, 3, 10, 11, 33]);
    }
}
