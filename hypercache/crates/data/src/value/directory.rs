//! Maps hashes to segments by extendible hashing (Fagin, Nievergelt, Pippenger and Strong, "Extendible
//! hashing: a fast access method for dynamic files", ACM TODS 1979).
//!
//! The directory is indexed by as many leading hash bits as the depth of its deepest segment. A shallower
//! segment occupies several consecutive indexes. Segments therefore partition the hash space in order, and a
//! split or merge touches only two of them.

use std::ops::Range;

/// Segment numbers, indexed by the leading bits of a hash.
#[derive(Debug, Clone)]
pub struct Directory {
    /// Leading bits that all hashes share; those that follow are the index.
    pub prefix_bits: u32,
    depth: u32,
    segments: Vec<u32>,
}

impl Directory {
    /// Creates a directory of `2^depth` segments, numbered in order, for hashes that share `prefix_bits`
    /// leading bits.
    pub fn new(prefix_bits: u32, depth: u32) -> Self {
        Self { prefix_bits, depth, segments: (0..1 << depth).collect() }
    }

    /// The number of directory entries, at least one.
    pub fn places(&self) -> usize {
        self.segments.len()
    }

    /// The segment at an index.
    #[inline]
    pub fn at(&self, place: usize) -> usize {
        self.segments[place] as usize
    }

    /// The segment that a hash belongs to.
    #[inline]
    pub fn segment_of(&self, hash: u64) -> usize {
        self.at(self.place_of(hash))
    }

    /// As `segment_of`, for a hash of 32 bits without a shared prefix.
    #[inline]
    pub fn segment_of_short(&self, hash: u32) -> usize {
        self.at((u64::from(hash) >> (32 - self.depth)) as usize)
    }

    /// The lowest hash at an index, without the shared prefix.
    pub fn hash_of(&self, place: usize) -> u64 {
        if self.depth == 0 { 0 } else { (place as u64) << (64 - self.depth) >> self.prefix_bits }
    }

    /// Assigns the upper half of the segment of `hash`, whose depth is `depth`, to `twin`. Returns whether
    /// the directory doubled.
    pub fn split(&mut self, hash: u64, depth: u32, twin: u32) -> bool {
        let doubled = depth == self.depth;
        if doubled {
            self.segments = self.segments.iter().flat_map(|segment| [*segment, *segment]).collect();
            self.depth += 1;
        }
        let run = self.run(hash, depth);
        let middle = run.start + run.len() / 2;
        self.segments[middle..run.end].fill(twin);
        doubled
    }

    /// The first and last segments that share `depth` bits with `hash`. They are siblings if both have depth
    /// `depth + 1`.
    pub fn ends(&self, hash: u64, depth: u32) -> (usize, usize) {
        let run = self.run(hash, depth);
        (self.at(run.start), self.at(run.end - 1))
    }

    /// Assigns all hashes that share `depth` bits with `hash` to one segment. Returns how many times the
    /// directory was halved.
    pub fn join(&mut self, hash: u64, depth: u32, segment: u32) -> u32 {
        let run = self.run(hash, depth);
        self.segments[run].fill(segment);
        let before = self.depth;
        while self.depth > 0 && self.segments.as_chunks::<2>().0.iter().all(|pair| pair[0] == pair[1]) {
            self.segments = self.segments.iter().step_by(2).copied().collect();
            self.depth -= 1;
        }
        self.segments.shrink_to_fit();
        before - self.depth
    }

    /// Renumbers the segments, calling `number` for every directory entry.
    pub fn renumber(&mut self, mut number: impl FnMut(usize) -> u32) {
        self.segments.iter_mut().for_each(|segment| *segment = number(*segment as usize));
    }

    /// Heap bytes requested from the allocator.
    pub fn heap_bytes(&self) -> usize {
        self.segments.capacity() * size_of::<u32>()
    }

    #[inline]
    fn place_of(&self, hash: u64) -> usize {
        if self.depth == 0 { 0 } else { ((hash << self.prefix_bits) >> (64 - self.depth)) as usize }
    }

    /// The indexes of the hashes that share `depth` bits with `hash`.
    fn run(&self, hash: u64, depth: u32) -> Range<usize> {
        let width = 1 << (self.depth - depth);
        let first = self.place_of(hash) / width * width;
        first..first + width
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_split_and_merge() {
        let mut directory = Directory::new(4, 0);
        let hash = |bits: u64| bits << 52;
        assert!(directory.split(hash(0x00), 0, 1));
        assert!(directory.split(hash(0x80), 1, 2));
        let segments =
            |directory: &Directory| [0x00, 0x40, 0x80, 0xc0].map(|bits| directory.segment_of(hash(bits)));
        assert_eq!((segments(&directory), directory.places()), ([0, 0, 1, 2], 4));
        assert!(!directory.split(hash(0x00), 1, 3), "the directory need not grow");
        assert_eq!(segments(&directory), [0, 3, 1, 2]);
        assert_eq!(
            (0..4).map(|place| directory.hash_of(place) >> 52).collect::<Vec<_>>(),
            [0x00, 0x40, 0x80, 0xc0]
        );
        assert_eq!((directory.ends(hash(0x00), 1), directory.ends(hash(0xc0), 0)), ((0, 3), (0, 2)));
        assert_eq!(directory.join(hash(0x40), 1, 0), 0, "the other half is still split");
        assert_eq!(directory.join(hash(0x80), 1, 1), 1);
        assert_eq!((segments(&directory), directory.places()), ([0, 0, 1, 1], 2));
        directory.renumber(|segment| segment as u32 + 5);
        assert_eq!(segments(&directory), [5, 5, 6, 6]);
        assert_eq!((directory.join(hash(0), 0, 5), directory.places()), (1, 1));
    }
}
