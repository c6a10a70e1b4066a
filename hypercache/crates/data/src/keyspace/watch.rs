//! Detects changes to watched keys.

use hashbrown::HashMap;
use hypercache_base::budget::tables::is_sparse;

/// A shard's watched keys, by hash. A collision can report a spurious change, but never hides a real one.
#[derive(Debug, Default)]
pub struct Watches {
    by_hash: HashMap<u64, Watched>,
}

#[derive(Debug, Default)]
struct Watched {
    watchers: usize,
    changes: u64,
}

impl Watches {
    /// Starts watching a key. Returns the current value of `changes`, for later comparison.
    pub fn begin(&mut self, hash: u64) -> u64 {
        let watched = self.by_hash.entry(hash).or_default();
        watched.watchers += 1;
        watched.changes
    }

    /// Undoes one call to `begin`.
    pub fn end(&mut self, hash: u64) {
        if let Some(watched) = self.by_hash.get_mut(&hash) {
            watched.watchers -= 1;
            if watched.watchers == 0 {
                self.by_hash.remove(&hash);
                if is_sparse(self.by_hash.len(), self.by_hash.capacity()) {
                    self.by_hash.shrink_to_fit();
                }
            }
        }
    }

    /// The number of changes since the key was first watched.
    pub fn changes(&self, hash: u64) -> u64 {
        self.by_hash.get(&hash).map_or(0, |watched| watched.changes)
    }

    /// Records a change. Nearly free if no key is watched.
    pub fn note(&mut self, hash: u64) {
        if !self.by_hash.is_empty()
            && let Some(watched) = self.by_hash.get_mut(&hash)
        {
            watched.changes += 1;
        }
    }

    /// Records a change to every watched key that `affected` selects.
    pub fn note_all(&mut self, affected: impl Fn(u64) -> bool) {
        for (hash, watched) in &mut self.by_hash {
            watched.changes += u64::from(affected(*hash));
        }
    }
}
