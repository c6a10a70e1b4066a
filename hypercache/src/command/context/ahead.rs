//! Entries are brought into the processor's caches before commands look for them.

use smallvec::SmallVec;

use crate::command::context::locks::Lock;
use crate::command::context::locks::Place;
use crate::keyspace::table::ahead;
use crate::keyspace::table::ahead::Ahead;
use crate::store::Registry;

/// Keys that are brought together.
pub const TOGETHER: usize = 16;

/// Brings the entries at these places, in the order of the locks on their shards.
pub(super) fn bring(held: &[Lock<'_>], places: &[Place]) {
    let mut locks = held.iter().peekable();
    let keys = places.iter().filter_map(|place| {
        while locks.next_if(|lock| (lock.store(), lock.shard()) < (place.store, place.shard)).is_some() {}
        locks.peek().map(|lock| lock.data.ahead(place.hash))
    });
    let mut keys: SmallVec<[Ahead<'_>; TOGETHER]> = keys.collect();
    ahead::bring(&mut keys);
}

/// Brings the entries at the first `TOGETHER` places, which somebody is about to ask for, as far as nobody else is at their shards.
pub fn expect(registry: &Registry, places: &[Place]) {
    let mut held = [const { None }; TOGETHER];
    for (held, place) in held.iter_mut().zip(places) {
        *held = registry.get(place.store).and_then(|store| store.keyspace().try_peek(place.shard));
    }
    let mut keys: SmallVec<[Ahead<'_>; TOGETHER]> = SmallVec::new();
    for (own, place) in held.iter().zip(places) {
        // Of several keys in one shard the first has the lock.
        let same = |other: &Place| (other.store, other.shard) == (place.store, place.shard);
        if let Some(shard) = own.as_ref().or_else(|| held[places.iter().position(same)?].as_ref()) {
            keys.push(shard.ahead(place.hash));
        }
    }
    ahead::bring(&mut keys);
}
