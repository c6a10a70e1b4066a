//! Finds the leaders that have a full node's coldest keys, from the samples in their reports.

use hypercache_base::memory_policy::COLD_KEYS;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::eviction::Order;
use hypercache_data::value::split_mix;

use super::{Holder, Layout, Role, Sample, Size};
use crate::Registry;
use crate::clock::stopwatch;
use crate::streams::Partition;

/// The number of keys in a partition's sample. If all keys are alike, 99 % of the samples include one of the
/// `COLD_KEYS`.
const SAMPLE_KEYS: u64 = 32;

/// A sampled key, and what it represents.
struct Point {
    time: UnixMillis,
    bytes: f64,
    /// How many of this leader's keys the sampled key represents; 0 in a partition of another leader.
    own_keys: f64,
}

impl Registry {
    /// Samples a partition's evictable keys, from each shard in proportion to its size. Skips contended shards.
    pub fn sample_of(&self, partition: Partition, now: UnixMillis) -> Sample {
        let (mut sample, mut seed) = (Sample::default(), stopwatch());
        let step = self.size_of(partition).yielding().div_ceil(SAMPLE_KEYS);
        if step == 0 {
            return sample;
        }
        let mut passed = split_mix::next(&mut seed) % step;
        for store in self.all().filter(|store| store.group() == partition.group && self.yields(store)) {
            let (keyspace, policy) = (store.keyspace(), store.policy());
            let is_by_deadline = policy.is_some_and(|policy| policy.order == Order::Deadline);
            let times = if is_by_deadline { &mut sample.deadlines } else { &mut sample.accesses };
            for at in self.shards_of(partition) {
                let (keys, bytes) = store.evictable_in(at);
                // The shard may have grown since `step` was computed.
                let count = ((passed + bytes) / step).min(SAMPLE_KEYS);
                passed = (passed + bytes) % step;
                sample.keys += keys;
                if count > 0
                    && let Some(mut shard) = keyspace.try_lock_for(at, std::time::Duration::ZERO)
                {
                    let draw = |_| shard.sample_coldness(policy, now, split_mix::next(&mut seed));
                    times.extend((0..count).filter_map(draw));
                }
            }
        }
        sample
    }
}

impl Layout {
    /// See `Holder::cold_keys`.
    pub(super) fn cold_keys(&self, holder: &Holder, sizes: &[Size], now: UnixMillis) -> u64 {
        let (mut accesses, mut deadlines) = (Vec::new(), Vec::new());
        for &at in holder.partitions.iter().filter(|at| sizes[**at].yielding() > 0) {
            let (placed, sample) = (&self.partitions[at], &self.partitions[at].sample);
            let count = (sample.accesses.len() + sample.deadlines.len()) as f64;
            let bytes = sizes[at].yielding() as f64 / count;
            let own_keys = if placed.role == Role::Leader { sample.keys as f64 / count } else { 0.0 };
            let point = |&time: &UnixMillis| Point { time, bytes, own_keys };
            accesses.extend(sample.accesses.iter().map(point));
            deadlines.extend(sample.deadlines.iter().map(point));
        }
        let load = self.load(holder, sizes);
        let excess = holder.excess(&load, 0) as f64 / load.evictable.max(1) as f64;
        // Access times and deadlines cannot be compared, so each group loses the same fraction, as two stores do.
        let keys = own_cold_keys(accesses, excess, now) + own_cold_keys(deadlines, excess, now);
        // The estimate may be too high, so only half of the keys are evicted before the next sample.
        (keys / 2.0).ceil() as u64
    }
}

/// This leader's keys among the coldest, if the fraction `excess` of the bytes has to be evicted.
///
/// Keys that are nearly as cold count too. Leaders with similar keys then each evict for their own writes.
fn own_cold_keys(mut points: Vec<Point>, excess: f64, now: UnixMillis) -> f64 {
    points.sort_unstable_by_key(|point| point.time);
    let Some(warmest) = points.last() else { return 0.0 };
    let total: f64 = points.iter().map(|point| point.bytes).sum();
    let time_at = |fraction: f64| {
        let mut left = fraction * total;
        let reached = points.iter().find(|point| {
            left -= point.bytes;
            left <= 0.0
        });
        reached.unwrap_or(warmest).time
    };
    let needed = time_at(excess);
    let cutoff = time_at(excess + COLD_KEYS.ratio()).min(needed.saturating_add(needed.abs_diff(now) / 2));
    points.iter().take_while(|point| point.time <= cutoff).map(|point| point.own_keys).sum()
}
