//! Prefetches entries into the CPU caches before commands look them up.

use hypercache_data::keyspace::table::ahead;
use hypercache_data::keyspace::table::ahead::Ahead;
pub use hypercache_data::keyspace::table::ahead::TOGETHER;
use hypercache_resp::request::{Limits, Parser};
use hypercache_store::Registry;
use smallvec::SmallVec;

use crate::Command;
use crate::context::locks::{Locks, Place};

/// Prefetches the entries at these locked places.
pub(super) fn prefetch_keys(locks: &Locks<'_>, places: &[Place]) {
    let mut keys = SmallVec::<Ahead<'_>, TOGETHER>::with_capacity(places.len());
    for place in places {
        if let Ok(at) = locks.position((place.store, place.shard)) {
            keys.push(locks[at].data.ahead(place.hash));
        }
    }
    ahead::prefetch_keys(&mut keys);
}

/// Parses the requests that follow the one that `parser` has just returned, and prefetches the entries of all of them.
/// Assumes that they have their keys at the same argument positions as `command`.
#[inline(never)]
pub fn parse_and_prefetch(
    command: &Command,
    (parser, input, limits): (&mut Parser, &[u8], &Limits),
    registry: &Registry,
    store: usize,
) {
    if let Some(places) = command.places_of_few_keys(parser.args(input))
        && parser.parse_ahead(input, limits, TOGETHER - 1)
        && let Some(store) = registry.get(store)
    {
        for place in places {
            let (mut keys, mut count) = ([&[][..]; TOGETHER], 0);
            parser.visit_ahead(
                input,
                #[inline(always)]
                |args| {
                    if let Some(key) = args.get(place) {
                        keys[count] = key;
                        count += 1;
                    }
                },
            );
            store.keyspace().prefetch_keys(&keys[..count]);
        }
    }
}

/// Prefetches the entries at the first `TOGETHER` places. Skips shards that another thread has locked.
pub fn expect(registry: &Registry, places: &[Place]) {
    for places in places[..places.len().min(TOGETHER)].chunk_by(|one, next| one.store == next.store) {
        let Some(store) = registry.get(places[0].store) else { continue };
        let hashes: [u64; TOGETHER] = std::array::from_fn(|at| places.get(at).map_or(0, |place| place.hash));
        store.keyspace().prefetch_entries(&hashes[..places.len()]);
    }
}
