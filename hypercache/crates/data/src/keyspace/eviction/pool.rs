//! The eviction pool, which carries the best candidates from one sample to the next.

use smallvec::SmallVec;

use crate::keyspace::eviction::Rank;

/// Pool size. Redis found that this size approximates the exact order well with samples of five.
const CANDIDATES_MAX: usize = 16;

/// An eviction candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Candidate {
    /// Its rank when it was sampled.
    pub rank: Rank,
    pub shard: usize,
    /// The hash of its key.
    pub hash: u64,
}

/// Eviction candidates, best last. They may be stale by the time they are used.
#[derive(Debug, Default)]
pub struct Pool {
    ascending: SmallVec<Candidate, CANDIDATES_MAX>,
}

impl Pool {
    /// Adds a candidate, unless the pool is full of candidates that rank at least as high.
    pub fn offer(&mut self, candidate: Candidate) {
        // Most candidates end here. An older, higher rank of the same key is corrected when that is taken.
        if self.ascending.len() == CANDIDATES_MAX && self.ascending[0].rank >= candidate.rank {
            return;
        }
        let same = |known: &Candidate| (known.shard, known.hash) == (candidate.shard, candidate.hash);
        if let Some(known) = self.ascending.iter().position(same) {
            self.ascending.remove(known);
        } else if self.ascending.len() == CANDIDATES_MAX {
            self.ascending.remove(0);
        }
        let at = self.ascending.partition_point(|known| known.rank <= candidate.rank);
        self.ascending.insert(at, candidate);
    }

    /// Removes and returns the best candidate.
    pub fn take_best(&mut self) -> Option<Candidate> {
        self.ascending.pop()
    }

    /// The rank of the best candidate.
    pub fn best_rank(&self) -> Option<Rank> {
        self.ascending.last().map(|best| best.rank)
    }

    /// Discards all candidates, after a policy change.
    pub fn clear(&mut self) {
        self.ascending.clear();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_best_sixteen_come_out_in_order(ranks in proptest::collection::vec(0u64..50, 0..60)) {
            let mut pool = Pool::default();
            for (hash, rank) in ranks.iter().enumerate() {
                pool.offer(Candidate { rank: *rank, shard: 0, hash: hash as u64 });
            }
            let mut expected = ranks;
            expected.sort_unstable_by(|left, right| right.cmp(left));
            expected.truncate(CANDIDATES_MAX);
            prop_assert_eq!(pool.best_rank(), expected.first().copied());
            let taken: Vec<Rank> =
                std::iter::from_fn(|| pool.take_best()).map(|candidate| candidate.rank).collect();
            prop_assert_eq!(taken, expected);
        }
    }

    #[test]
    fn offering_an_entry_again_updates_its_rank() {
        let mut pool = Pool::default();
        for rank in [7, 3] {
            pool.offer(Candidate { rank, shard: 1, hash: 9 });
        }
        assert_eq!(pool.take_best(), Some(Candidate { rank: 3, shard: 1, hash: 9 }));
        assert_eq!(pool.take_best(), None);
    }
}
