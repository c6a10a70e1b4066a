//! Caches a key's hash and the index of its shard lock, which a command needs several times.

use std::num::NonZeroU64;

use hypercache_data::keyspace::key::HashedKey;

use crate::Context;
use crate::context::Hashes;
use crate::context::held::Held;

/// The cached locations of the command's keys in the selected store.
#[derive(Clone, Copy)]
pub(super) enum Known {
    Nothing,
    /// The command has one key.
    Only(Argument),
    /// The command has two keys, each with the index of its lock.
    Pair([(Argument, usize); 2]),
}

/// A key, identified by the address of its bytes, and its hash. The arguments do not move while the command
/// runs, so the address is unique.
#[derive(Clone, Copy)]
pub(super) struct Argument {
    address: usize,
    length: usize,
    hash: u64,
}

impl Argument {
    fn new(key: &[u8], hash: u64) -> Self {
        Self { address: key.as_ptr().addr(), length: key.len(), hash }
    }

    fn is(&self, key: &[u8]) -> bool {
        self.address == key.as_ptr().addr() && self.length == key.len()
    }
}

impl Context<'_> {
    /// Tries to lock the shard of the command's only key without waiting, and caches the key's hash. Returns whether it
    /// succeeded.
    #[inline(always)]
    pub fn try_lock_only(&mut self, key: &[u8]) -> bool {
        let Some(hash) = self.locks.try_only(self.store, key) else { return false };
        self.known = Known::Only(Argument::new(key, hash));
        true
    }

    /// The cached hash of the command's only key.
    #[inline]
    pub fn only_hash(&self) -> Option<u64> {
        if let Known::Only(known) = &self.known { Some(known.hash) } else { None }
    }

    /// Like `try_lock_only`, for two keys. After a failure, one of the shards may be locked.
    #[inline(never)]
    pub fn try_lock_pair(&mut self, keys: [&[u8]; 2]) -> bool {
        self.locks.try_pair(self.store, keys).map(|hashes| self.know_pair(keys, hashes)).is_some()
    }

    /// Caches the hash of the command's only key in the selected store. `key` must be one of the arguments.
    #[inline]
    pub fn know(&mut self, key: &[u8], hash: Option<NonZeroU64>) {
        self.known = Known::Only(Argument::new(key, self.hash_unless_known(key, hash)));
    }

    #[inline(always)]
    fn hash_unless_known(&self, key: &[u8], hash: Option<NonZeroU64>) -> u64 {
        hash.map_or_else(|| self.store.keyspace().hashed(key).hash, NonZeroU64::get)
    }

    /// Caches the hashes and lock indexes of two key arguments in the selected store. The locks must not
    /// change until the command ends.
    pub fn know_pair(&mut self, keys: [&[u8]; 2], hashes: Hashes) {
        let keyspace = self.store.keyspace();
        let [one, other] = [0, 1].map(|which| {
            let key = keys[which];
            let hash = self.hash_unless_known(key, hashes[which]);
            let at = self.locks.position((self.store.index(), keyspace.shard_of(hash))).ok()?;
            Some((Argument::new(key, hash), at))
        });
        self.known = one.zip(other).map_or(Known::Nothing, |pair| Known::Pair(pair.into()));
    }

    /// Returns the hashed key and the index of its shard's lock.
    #[inline(always)]
    pub(super) fn locate<'k>(&self, store: usize, key: &'k [u8]) -> (HashedKey<'k>, usize) {
        match &self.known {
            Known::Only(known)
                if known.is(key)
                    && store == self.store.index()
                    && matches!(self.locks.held, Held::One(_)) =>
            {
                debug_assert_eq!(self.search_locks(store, key, Some(known.hash)).1, 0);
                (HashedKey { bytes: key, hash: known.hash }, 0)
            }
            _ => self.locate_among_several(store, key),
        }
    }

    #[inline(never)]
    fn locate_among_several<'k>(&self, store: usize, key: &'k [u8]) -> (HashedKey<'k>, usize) {
        let own = store == self.store.index();
        match &self.known {
            Known::Pair([(known, at), _] | [_, (known, at)]) if own && known.is(key) => {
                debug_assert_eq!(self.search_locks(store, key, None).1, *at);
                (HashedKey { bytes: key, hash: known.hash }, *at)
            }
            Known::Only(known) if own && known.is(key) => self.search_locks(store, key, Some(known.hash)),
            _ => self.search_locks(store, key, None),
        }
    }

    #[inline(never)]
    fn search_locks<'k>(&self, store: usize, key: &'k [u8], hash: Option<u64>) -> (HashedKey<'k>, usize) {
        let keyspace = if store == self.store.index() {
            self.store.keyspace()
        } else {
            self.registry.get(store).expect("a locked store exists").keyspace()
        };
        let hashed = hash.map_or_else(|| keyspace.hashed(key), |hash| HashedKey { bytes: key, hash });
        let found = self.locks.position((store, keyspace.shard_of(hashed.hash)));
        (hashed, found.expect("a handler touches only the keys that its spec names"))
    }
}
