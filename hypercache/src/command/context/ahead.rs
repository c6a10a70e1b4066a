//! Entries are brought into the processor's caches before commands look for them.

use smallvec::SmallVec;

use crate::command::Command;
use crate::command::context::locks::Lock;
use crate::command::context::locks::Place;
use crate::keyspace::table::ahead;
use crate::keyspace::table::ahead::Ahead;
use crate::resp::request::KeysAhead;
use crate::resp::request::Parser;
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

/// Has the entries brought that the requests of a pipeline are about, `TOGETHER` at a time.
#[derive(Debug, Default)]
pub struct Lookahead {
    /// How many of the next requests were looked at already.
    expected: usize,
}

impl Lookahead {
    /// To be called before each request runs in a store, which the parser has just found in `input`. Those behind it likely have their keys at the
    /// same place among the arguments.
    #[inline(always)]
    pub fn step(
        &mut self,
        command: &Command,
        (parser, input): (&Parser, &[u8]),
        registry: &Registry,
        store: usize,
    ) {
        if self.expected > 0 {
            self.expected -= 1;
        } else if let Some(places) = command.places_of_few_keys(parser.args(input))
            && parser.unread(input) > 0
        {
            self.expected = TOGETHER - 1;
            for place in places {
                expect_keys(
                    registry,
                    store,
                    KeysAhead::new(&input[input.len() - parser.in_hand(input)..], place),
                );
            }
        }
    }
}

#[inline(never)]
fn expect_keys(registry: &Registry, store: usize, keys: KeysAhead<'_>) {
    let Some(store) = registry.get(store) else { return };
    let (mut places, mut count) = ([Place::default(); TOGETHER], 0);
    for key in keys.take(TOGETHER).flatten() {
        places[count] = Place::within(store, key);
        count += 1;
    }
    expect(registry, &places[..count]);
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
