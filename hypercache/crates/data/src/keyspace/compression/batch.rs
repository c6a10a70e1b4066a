//! The values that one step compresses. The background copies them, and compresses the copies without the shard's lock.

use std::sync::Arc;

use crate::keyspace::compression::codec::Encoder;
use crate::keyspace::compression::encoded::Serialized;
use crate::keyspace::entry::Entry;

/// A batch is full with this many values or bytes, which take about 50 µs.
const VALUES_MAX: usize = 8;
const BYTES_MAX: usize = 16 << 10;

/// This many random bytes have 101 distinct values on average, with a deviation of 4. Text has fewer than 70.
const PROBED_BYTES: usize = 128;
const RANDOM_DISTINCT_MIN: u32 = 88;

/// One value of a batch.
#[derive(Debug)]
pub(in crate::keyspace) struct Job {
    pub hash: u64,
    /// `None` if the shard stays locked, so that the value cannot change.
    pub copy: Option<Serialized<'static>>,
    pub plain_bytes: usize,
    /// The stored form, if the value was compressed already.
    pub before: Option<Vec<u8>>,
    pub encoded: Option<Vec<u8>>,
}

/// The result of one step in a shard.
#[derive(Debug)]
pub struct Batch {
    pub(in crate::keyspace) jobs: Vec<Job>,
    pub(in crate::keyspace) encoder: Option<Arc<Encoder>>,
    pub(in crate::keyspace) is_dense: bool,
    /// Whether the shard may have more work for the pass now.
    pub has_more: bool,
}

impl Batch {
    /// The number of values.
    pub fn len(&self) -> usize {
        self.jobs.len()
    }

    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    /// The stored size of the values that were compressed already.
    pub fn recompressed_bytes(&self) -> u64 {
        self.jobs.iter().filter_map(|job| job.before.as_ref()).map(|before| before.len() as u64).sum()
    }

    /// Compresses the copies.
    pub fn compress(&mut self) {
        let Some(encoder) = &self.encoder else { return };
        for Job { copy, encoded, .. } in &mut self.jobs {
            copy.iter().for_each(|copy| *encoded = copy.encode(encoder, self.is_dense));
        }
    }

    pub(in crate::keyspace) fn is_full(&self) -> bool {
        Self::is_enough(self.jobs.len(), self.jobs.iter().map(|job| job.plain_bytes).sum())
    }

    pub(in crate::keyspace) fn is_enough(values: usize, bytes: usize) -> bool {
        values >= VALUES_MAX || bytes >= BYTES_MAX
    }

    /// Whether a string seems to be random, encrypted or compressed already, by bytes from all over it.
    pub(in crate::keyspace) fn looks_random(entry: &Entry) -> bool {
        let bytes = entry.plain().and_then(|value| value.as_str()).map(|it| it.bytes()).unwrap_or_default();
        let Some(stride @ 1..) = Some(bytes.len() / PROBED_BYTES) else { return false };
        let mut seen = [false; 256];
        bytes.iter().step_by(stride).take(PROBED_BYTES).for_each(|byte| seen[usize::from(*byte)] = true);
        seen.iter().map(|is_seen| u32::from(*is_seen)).sum::<u32>() >= RANDOM_DISTINCT_MIN
    }
}
