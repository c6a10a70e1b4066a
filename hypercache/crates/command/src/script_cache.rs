//! A cache of scripts by digest and by source, within the memory budget. The interpreter and routing each have a cache.
//!
//! As in Redis, a script that only `EVAL` has sent is evicted, least recently used first. `SCRIPT LOAD` pins it.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use hashbrown::HashMap;
use hypercache_base::budget::Refused;
use hypercache_base::budget::tables::{Held, Table};
use hypercache_base::size_class::size_class;

/// The most scripts that are not pinned, as in Redis.
const EVICTABLE_MAX: usize = 500;
/// The two reference counts of an `Arc`.
const ARC_BYTES: usize = 2 * size_of::<usize>();
/// The bytes of a digest and of a script's slots in both maps.
const INDEX_BYTES: usize = 144;

/// A cached script.
#[derive(Debug)]
pub struct Cached<T> {
    /// The SHA-1 digest of its source, in lower-case hexadecimal digits.
    pub digest: Arc<str>,
    /// The script's source, including any shebang line.
    pub source: Arc<[u8]>,
    pub value: T,
    /// The memory that `value` uses outside this struct.
    pub value_bytes: usize,
    /// `ScriptCache::clock` at its last use.
    used: AtomicU64,
    is_pinned: AtomicBool,
}

impl<T> Cached<T> {
    pub fn is_pinned(&self) -> bool {
        self.is_pinned.load(Relaxed)
    }

    fn own_bytes(&self) -> usize {
        size_class(ARC_BYTES + self.source.len()) + size_class(ARC_BYTES + size_of::<Self>()) + INDEX_BYTES
    }

    fn bytes(&self) -> usize {
        self.own_bytes() + self.value_bytes
    }
}

#[derive(Debug)]
pub struct ScriptCache<T> {
    by_digest: HashMap<Arc<str>, Arc<Cached<T>>>,
    /// The scripts by source. A lookup here is faster than computing the digest.
    by_source: HashMap<Arc<[u8]>, Arc<Cached<T>>>,
    /// The scripts that are not pinned, in the order of their insertion.
    evictable: Vec<Arc<Cached<T>>>,
    /// The number of insertions.
    clock: u64,
    own_bytes: usize,
    evictable_held: Held,
    pinned_held: Held,
}

impl<T> Default for ScriptCache<T> {
    fn default() -> Self {
        Self {
            by_digest: HashMap::new(),
            by_source: HashMap::new(),
            evictable: Vec::new(),
            clock: 0,
            own_bytes: 0,
            evictable_held: Held::new(Table::EvalScripts),
            pinned_held: Held::new(Table::LoadedScripts),
        }
    }
}

impl<T> ScriptCache<T> {
    /// Finds a script, and counts that as a use.
    pub fn with_digest(&self, digest: &str) -> Option<&Arc<Cached<T>>> {
        self.by_digest.get(digest).inspect(|script| script.used.store(self.clock, Relaxed))
    }

    /// As `with_digest`.
    pub fn with_source(&self, source: &[u8]) -> Option<&Arc<Cached<T>>> {
        self.by_source.get(source).inspect(|script| script.used.store(self.clock, Relaxed))
    }

    /// Adds a source that is not cached. The caller then calls `evict`.
    pub fn insert(&mut self, digest: &str, source: &[u8], value: T, value_bytes: usize) -> Arc<Cached<T>> {
        let (digest, source, used) = (digest.into(), source.into(), self.clock.into());
        let script = Arc::new(Cached { digest, source, value, value_bytes, used, is_pinned: false.into() });
        self.clock += 1;
        self.own_bytes += script.own_bytes();
        self.evictable_held.set(self.evictable_held.bytes() + script.bytes());
        // SHA-1 collisions can be constructed. The first source keeps the digest.
        self.by_digest.entry(Arc::clone(&script.digest)).or_insert_with(|| Arc::clone(&script));
        self.by_source.insert(Arc::clone(&script.source), Arc::clone(&script));
        self.evictable.push(Arc::clone(&script));
        script
    }

    /// Exempts a cached script from eviction.
    pub fn pin(&mut self, script: &Arc<Cached<T>>) -> Result<(), Refused> {
        if !script.is_pinned() {
            self.pinned_held.resize(self.pinned_held.bytes() + script.bytes())?;
            self.unlist(script);
            script.is_pinned.store(true, Relaxed);
        }
        Ok(())
    }

    /// Removes a cached script that is not pinned.
    pub fn remove(&mut self, script: &Arc<Cached<T>>) {
        self.unlist(script);
        self.own_bytes -= script.own_bytes();
        self.by_source.remove(&script.source);
        if self.by_digest.get(&script.digest).is_some_and(|known| Arc::ptr_eq(known, script)) {
            self.by_digest.remove(&script.digest);
        }
    }

    fn unlist(&mut self, script: &Arc<Cached<T>>) {
        self.evictable.retain(|other| !Arc::ptr_eq(other, script));
        self.evictable_held.set(self.evictable_held.bytes() - script.bytes());
    }

    /// Evicts scripts until the cache is within its limits, and returns the evicted scripts. The newest script stays.
    pub fn evict(&mut self) -> Vec<Arc<Cached<T>>> {
        let (target, mut evicted) = (self.evictable_held.target_bytes(), Vec::new());
        while (self.evictable.len() > EVICTABLE_MAX || self.evictable_held.bytes() > target)
            && let Some((_, older)) = self.evictable.split_last()
            && let Some(script) = older.iter().min_by_key(|script| script.used.load(Relaxed)).cloned()
        {
            self.remove(&script);
            evicted.push(script);
        }
        evicted
    }

    /// The number of cached scripts.
    pub fn count(&self) -> usize {
        self.by_source.len()
    }

    /// The memory of the sources and their entries, without `Cached::value_bytes`.
    pub fn own_bytes(&self) -> usize {
        self.own_bytes
    }
}
