//! Records which keys were removed and why, in bounded memory.
//!
//! Each removal is a cell with a 14-bit tag and a 2-bit reason, in a bucket of eight cells. The key's hash
//! selects the bucket and the tag. It is mixed first, so that shared bits such as the shard prefix cause no
//! bias. A full bucket drops its oldest cell.
//!
//! **False positives.** A key that never existed matches one of the eight tags with a probability of at most
//! 8 / 2¹⁴ = 0.049%. At most that fraction of the misses on such keys is reported with a reason.
//!
//! **Retention.** A removal is retained until eight more enter its bucket. With `C` cells, `n` later removals
//! add a Poisson-distributed number to each bucket, with mean 8n/C. A record survives C/4 later removals with
//! a probability of 99.9%, C/2 with 94.9%, and C with 45.3%. A dropped key counts as never seen.
//!
//! **Growth.** The table starts at 1 KiB and quadruples whenever an eighth of its cells has been filled, up
//! to its limit: 16 to 64 bytes per removal. Cells hold too few hash bits to rehash, so each quarter starts
//! as a copy of the old table. Every cell is valid in one quarter and soon ages out of the others. Growth
//! therefore loses nothing, but on average each growth counts as one more removal in a record's bucket.

use fearless_simd::prelude::*;
use fearless_simd::u16x8;

use crate::keyspace::departure::Departure;
use crate::prefetch::prefetch;
use crate::simd::baseline;

/// Cells of a bucket: 16 bytes, a part of one cache line.
const WAYS: usize = 8;
/// Initial bucket count, if the limit allows it.
const BUCKETS_FIRST: usize = 64;
/// The fewest buckets, which fill one cache line. A smaller limit disables the history.
const BUCKETS_MIN: usize = 4;
/// Growth factor.
const GROWTH: usize = 4;
const BUCKET_BYTES: usize = size_of::<Bucket>();
/// The reason bits of a cell; 0 marks an empty cell.
const REASON: u16 = 0b11;

/// The newest cell first, the empty ones last.
type Bucket = [u16; WAYS];

/// The removal history of one shard.
#[derive(Debug, Default)]
pub struct Removals {
    buckets: Vec<Bucket>,
    /// Removals recorded since the table last grew.
    since_growth: usize,
    /// A power of two, or 0 if disabled.
    buckets_max: usize,
}

impl Removals {
    /// Creates a history limited to `bytes`, rounded down to a power of two. Less than a cache line disables
    /// it.
    pub fn new(bytes: usize) -> Self {
        Self { buckets_max: buckets_in(bytes), ..Self::default() }
    }

    /// Memory usage in bytes.
    pub fn bytes(&self) -> usize {
        self.buckets.capacity() * BUCKET_BYTES
    }

    /// Why a missing key was removed. `None` if it never existed or its record was dropped.
    pub fn reason(&self, hash: u64) -> Option<Departure> {
        if self.buckets.is_empty() {
            return None;
        }
        let (index, tag) = self.place(hash);
        let bucket = &self.buckets[index];
        position(bucket, tag).and_then(|at| departure(bucket[at]))
    }

    /// Prefetches a key's bucket.
    pub fn prefetch(&self, hash: u64) {
        if !self.buckets.is_empty() {
            prefetch::<1>(self.buckets.as_ptr().wrapping_add(self.place(hash).0));
        }
    }

    /// Records a key's removal.
    pub fn insert(&mut self, hash: u64, why: Departure) {
        if self.buckets_max == 0 {
            return;
        }
        if self.buckets.is_empty() {
            self.buckets = vec![[0; WAYS]; BUCKETS_FIRST.min(self.buckets_max)];
        }
        let (index, tag) = self.place(hash);
        let bucket = &mut self.buckets[index];
        let known = position(bucket, tag);
        bucket.copy_within(..known.unwrap_or(WAYS - 1), 1);
        bucket[0] = tag | code(why);
        if known.is_none() {
            self.since_growth += 1;
            if self.since_growth > self.buckets.len() * WAYS / 8 && self.buckets.len() < self.buckets_max {
                self.grow();
            }
        }
    }

    /// Drops the record of a key that was created again.
    pub fn remove(&mut self, hash: u64) {
        if self.buckets.is_empty() {
            return;
        }
        let (index, tag) = self.place(hash);
        let bucket = &mut self.buckets[index];
        if let Some(at) = position(bucket, tag) {
            bucket.copy_within(at + 1.., at);
            bucket[WAYS - 1] = 0;
        }
    }

    /// Sets the memory limit, dropping the oldest records that no longer fit.
    pub fn limit(&mut self, bytes: usize) {
        self.set_buckets_max(buckets_in(bytes));
    }

    /// Drops all records.
    pub fn clear(&mut self) {
        *self = Self { buckets_max: self.buckets_max, ..Self::default() };
    }

    /// Swaps the limits back after two histories were swapped.
    pub fn exchange_limits(&mut self, other: &mut Self) {
        let (mine, others) = (self.buckets_max, other.buckets_max);
        self.set_buckets_max(others);
        other.set_buckets_max(mine);
    }

    fn set_buckets_max(&mut self, most: usize) {
        self.buckets_max = most;
        if most == 0 {
            self.buckets = Vec::new();
            self.since_growth = 0;
        }
        while self.buckets.len() > most {
            self.halve();
        }
    }

    #[cold]
    fn grow(&mut self) {
        let held = self.buckets.len();
        let wanted = (held * GROWTH).min(self.buckets_max);
        self.buckets.reserve_exact(wanted - held);
        while self.buckets.len() < wanted {
            self.buckets.extend_from_within(..held);
        }
        self.since_growth = 0;
    }

    /// Merges each bucket with its sibling, keeping the newest cells of both.
    fn halve(&mut self) {
        let twins = self.buckets.split_off(self.buckets.len() / 2);
        for (bucket, twin) in self.buckets.iter_mut().zip(twins) {
            let (mut joined, mut filled) = ([0; WAYS], 0);
            for cell in bucket.iter().zip(&twin).flat_map(|(one, other)| [*one, *other]) {
                // Cells copied during growth may be in both buckets.
                if cell != 0 && filled < WAYS && position(&joined, cell & !REASON).is_none() {
                    joined[filled] = cell;
                    filled += 1;
                }
            }
            *bucket = joined;
        }
        self.buckets.shrink_to_fit();
    }

    /// A key's bucket index and its tag, shifted to its position in a cell.
    fn place(&self, hash: u64) -> (usize, u16) {
        let mixed = mix(hash);
        (mixed as usize & (self.buckets.len() - 1), (mixed >> 48) as u16 & !REASON)
    }
}

/// The number of buckets that fit: a power of two, or 0.
fn buckets_in(bytes: usize) -> usize {
    let fit = bytes / BUCKET_BYTES;
    if fit < BUCKETS_MIN { 0 } else { 1 << fit.ilog2().min(31) }
}

/// Makes every output bit depend on every input bit, by folding the hash's product with 2⁶⁴/φ.
pub(super) fn mix(hash: u64) -> u64 {
    let product = u128::from(hash) * 0x9e37_79b9_7f4a_7c15;
    product as u64 ^ (product >> 64) as u64
}

fn position(bucket: &Bucket, tag: u16) -> Option<usize> {
    let cells = u16x8::load_array_ref(baseline(), bucket);
    let same = (cells & !REASON).simd_eq(tag) & !cells.simd_eq(0);
    Some(same.to_bitmask().trailing_zeros() as usize).filter(|at| *at < WAYS)
}

fn code(why: Departure) -> u16 {
    why as u16 + 1
}

fn departure(cell: u16) -> Option<Departure> {
    Departure::ALL.into_iter().find(|why| code(*why) == cell & REASON)
}

#[cfg(test)]
mod tests;
