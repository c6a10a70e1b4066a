//! Estimates how much memory value compression saves on the target of a restore.

use std::cell::OnceCell;

use hypercache_data::keyspace::compression::{LEVEL, dictionary_size, saves_enough};
use hypercache_data::rdb::payload;
use hypercache_persistence_files::backup::Key;
use zstd::bulk::Compressor;

use crate::backup_restore::estimate::Bound;
use crate::backup_restore::survey::{KeySize, Usage};

/// The memory of a key, besides its name, that compression cannot save.
const FIXED_BYTES: u64 = 24;

const BLOCK_BYTES: u64 = 64 << 10;
const BLOCKS_MAX: usize = 32;
const ZSTD_LEVEL: i32 = 9;
/// Allows for the sampling error, so that the estimate stays a lower bound.
const MARGIN: f64 = 0.85;
/// One value in this many is left out of the training, and compressed to measure the ratio.
const TRIED_STEP: usize = 3;
/// The average overhead of the allocator's size classes, as a factor, with a margin.
const ROUNDING: f64 = 1.125;

/// The values of one store that the target could compress.
///
/// Their memory is treated as one sequence of blocks, and evenly spaced blocks are kept. Each value is therefore
/// represented in proportion to its size.
#[derive(Debug, Default)]
pub struct Candidates {
    usage: Usage,
    total_bytes: u64,
    /// One in `2^halvings` blocks is kept.
    halvings: u32,
    blocks: Vec<Block>,
    /// The cached results of `lower_ratio` and `upper_ratio`.
    ratios: (OnceCell<f64>, OnceCell<f64>),
}

#[derive(Debug, Default)]
struct Block {
    /// The memory and the serialized length of each value, or of the part of a value that is in the block.
    sizes: Vec<(u64, usize)>,
    serialized: Vec<u8>,
}

impl Block {
    fn pieces(&self) -> impl Iterator<Item = (u64, &[u8])> {
        self.sizes.iter().scan(0, |end, &(memory, length)| {
            *end += length;
            Some((memory, &self.serialized[*end - length..*end]))
        })
    }
}

impl Candidates {
    /// Ignores a key that the target would not compress.
    pub fn add(&mut self, key: &Key<'_>) {
        let bytes = key.bytes.saturating_sub(key.name.len() as u64 + FIXED_BYTES);
        if key.is_compressible && bytes > 0 {
            self.usage.add(KeySize { bytes, ..KeySize::of(key) });
            self.sample(bytes, || payload::uncompressed(key.value));
        }
    }

    fn sample(&mut self, bytes: u64, serialize: impl Fn() -> Vec<u8>) {
        let (start, end) = (self.total_bytes, self.total_bytes + bytes);
        self.total_bytes = end;
        for number in start / BLOCK_BYTES..end.div_ceil(BLOCK_BYTES) {
            if number >> self.halvings == BLOCKS_MAX as u64 {
                self.blocks = std::mem::take(&mut self.blocks).into_iter().step_by(2).collect();
                self.halvings += 1;
            }
            if !number.is_multiple_of(1 << self.halvings) {
                continue;
            }
            let (from, to) = (start.max(number * BLOCK_BYTES), end.min((number + 1) * BLOCK_BYTES));
            let (serialized, index) = (serialize(), (number >> self.halvings) as usize);
            let offset = |position: u64| ((position - start) * serialized.len() as u64 / bytes) as usize;
            self.blocks.resize_with(index + 1, Block::default);
            self.blocks[index].sizes.push((to - from, offset(to) - offset(from)));
            self.blocks[index].serialized.extend_from_slice(&serialized[offset(from)..offset(to)]);
        }
    }

    /// A lower bound on the ratio of compressed to uncompressed memory. Compressing the sample as a whole finds more
    /// repetition than a node's dictionary does.
    fn lower_ratio(&self) -> f64 {
        let memory: u64 = self.blocks.iter().flat_map(Block::pieces).map(|(memory, _)| memory).sum();
        let sample: Vec<u8> = self.blocks.iter().flat_map(|block| &block.serialized).copied().collect();
        let compressed = zstd::bulk::compress(&sample, ZSTD_LEVEL).map_or(usize::MAX, |it| it.len());
        if saves_enough(memory as usize, compressed) {
            compressed as f64 / memory as f64 * MARGIN
        } else {
            1.0
        }
    }

    /// An upper bound on the ratio of compressed to uncompressed memory. As on a node, the values are compressed one by
    /// one, with a dictionary that was trained on other values.
    fn upper_ratio(&self) -> f64 {
        let pieces: Vec<_> = self.blocks.iter().flat_map(Block::pieces).collect();
        let trained = pieces.iter().enumerate().filter(|(at, _)| !at.is_multiple_of(TRIED_STEP));
        let trained: Vec<&[u8]> = trained.map(|(_, (_, bytes))| *bytes).collect();
        let size =
            dictionary_size(self.usage.total_bytes() as usize, trained.iter().map(|it| it.len()).sum());
        // Training fails if there are few samples. All values are then compressed without a dictionary.
        let dictionary = zstd::dict::from_samples(&trained, size).unwrap_or_default();
        let Ok(mut compressor) = Compressor::with_dictionary(LEVEL, &dictionary) else {
            return 1.0;
        };
        let (mut before, mut after) = (0.0, 0.0);
        for (memory, bytes) in pieces.into_iter().step_by(if dictionary.is_empty() { 1 } else { TRIED_STEP })
        {
            let memory = memory as f64;
            let compressed = compressor.compress(bytes).map_or(memory, |it| it.len() as f64 * ROUNDING);
            before += memory;
            after += if saves_enough(memory as usize, compressed as usize) { compressed } else { memory };
        }
        if before > 0.0 { after / before } else { 1.0 }
    }

    /// Treats the values as a sample of `keys`. `sampled_bytes` is the size of the sampled keys.
    pub fn extrapolate(&mut self, keys: &Usage, sampled_bytes: u64) {
        self.usage = Usage::default();
        self.usage.add_scaled(keys, self.total_bytes as f64 / sampled_bytes.max(1) as f64);
    }

    /// Reduces the store's `usage` by what compression saves, which is known to be at least `saved_bytes`.
    pub fn subtract_saving(&self, usage: &mut Usage, bound: Bound, saved_bytes: u64) {
        let ratio = match bound {
            Bound::Lower => self.ratios.0.get_or_init(|| self.lower_ratio()),
            Bound::Upper => self.ratios.1.get_or_init(|| self.upper_ratio()),
        };
        let saved = (saved_bytes as f64 / self.usage.total_bytes().max(1) as f64).clamp(1.0 - ratio, 1.0);
        let totals = usage.bytes.iter_mut().chain(&mut usage.session_bytes);
        for (total, bytes) in totals.zip(self.usage.bytes.iter().chain(&self.usage.session_bytes)) {
            *total = total.saturating_sub((*bytes as f64 * saved) as u64);
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn the_sample_is_bounded_and_weighs_values_by_size() {
        let (mut candidates, mut random) = (Candidates::default(), StdRng::seed_from_u64(1));
        assert!(candidates.lower_ratio() >= 1.0);
        for _ in 0..4096 {
            let noise: Vec<u8> = (0..1024).map(|_| random.random()).collect();
            candidates.sample(1024, || noise.clone());
        }
        assert!(candidates.lower_ratio() >= 1.0);
        for _ in 0..40 {
            candidates.sample(300 << 10, || vec![0; 300 << 10]);
            assert!(candidates.blocks.len() <= BLOCKS_MAX);
        }
        let ratio = candidates.lower_ratio();
        assert!((0.18..0.26).contains(&ratio), "a quarter of the bytes are random: {ratio}");
    }

    #[test]
    fn the_upper_bound_ignores_repetition_that_a_node_cannot_use() {
        let (mut candidates, mut random) = (Candidates::default(), StdRng::seed_from_u64(1));
        let noise: Vec<u8> = (0..200 << 10).map(|_| random.random()).collect();
        (0..10).for_each(|_| candidates.sample(200 << 10, || noise.clone()));
        assert!(candidates.lower_ratio() < 0.2 && candidates.upper_ratio() > 0.9);
    }
}
