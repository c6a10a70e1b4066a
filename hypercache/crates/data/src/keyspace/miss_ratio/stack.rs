//! The LRU stack of sampled keys (Mattson, Gecsei, Slutz and Traiger 1970). A key's depth in bytes is the
//! size of the smallest cache that would still hold it.

use hashbrown::HashTable;

use crate::keyspace::entry::UnixMillis;
use crate::keyspace::miss_ratio::order::{Order, Owner};
use crate::keyspace::removals::mix;

#[derive(Debug, Default)]
pub(super) struct Stack {
    /// The keys by number, without gaps.
    keys: Vec<Sampled>,
    numbers: HashTable<Owner>,
    order: Order,
}

#[derive(Debug, Clone, Copy)]
struct Sampled {
    hash: u64,
    place: usize,
    /// `UnixMillis::MAX`: none.
    deadline: UnixMillis,
}

/// Where a key was found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Depth {
    /// Bytes of the sampled keys above it.
    pub above: u64,
    /// The key's own size.
    pub own: u64,
}

impl Stack {
    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.keys.capacity() * size_of::<Sampled>() + self.numbers.allocation_size() + self.order.held_bytes()
    }

    fn number(&self, hash: u64) -> Option<Owner> {
        self.numbers.find(mix(hash), |number| self.keys[usize::from(*number)].hash == hash).copied()
    }

    /// Returns a key's depth and moves it to the top. `None` if it is missing or expired.
    pub(super) fn use_key(&mut self, hash: u64, now: UnixMillis) -> Option<Depth> {
        let number = self.number(hash)?;
        let Sampled { place, deadline, .. } = self.keys[usize::from(number)];
        if deadline <= now {
            self.remove(hash);
            return None;
        }
        let depth = Depth { above: self.order.after(place), own: self.order.size(place) };
        if depth.above > 0 {
            self.push_on_top(Some(number), hash, depth.own, deadline);
        }
        Some(depth)
    }

    /// Puts a key on top, with a new size and deadline.
    pub(super) fn put(&mut self, hash: u64, bytes: u64, deadline: Option<UnixMillis>) {
        let (known, deadline) = (self.number(hash), deadline.unwrap_or(UnixMillis::MAX));
        match known.map(|number| &mut self.keys[usize::from(number)]) {
            // A hot key is often on top already.
            Some(key) if self.order.is_newest(key.place) => {
                key.deadline = deadline;
                self.order.resize(key.place, bytes);
            }
            _ => self.push_on_top(known, hash, bytes, deadline),
        }
    }

    fn push_on_top(&mut self, known: Option<Owner>, hash: u64, bytes: u64, deadline: UnixMillis) {
        self.order.make_room(|number, place| self.keys[usize::from(number)].place = place);
        let number =
            known.unwrap_or_else(|| self.len().try_into().expect("the sample has a few thousand keys"));
        let sampled = Sampled { hash, place: self.order.push(number, bytes), deadline };
        if known.is_some() {
            let before = std::mem::replace(&mut self.keys[usize::from(number)], sampled);
            return self.order.remove(before.place);
        }
        if self.keys.len() == self.keys.capacity() {
            self.keys.reserve_exact(self.keys.len() / 4 + 4);
        }
        self.keys.push(sampled);
        self.numbers.insert_unique(mix(hash), number, |other| mix(self.keys[usize::from(*other)].hash));
    }

    /// Changes a key's size without moving it.
    pub(super) fn resize(&mut self, hash: u64, bytes: u64) {
        if let Some(number) = self.number(hash) {
            self.order.resize(self.keys[usize::from(number)].place, bytes);
        }
    }

    pub(super) fn remove(&mut self, hash: u64) {
        let Ok(entry) =
            self.numbers.find_entry(mix(hash), |number| self.keys[usize::from(*number)].hash == hash)
        else {
            return;
        };
        let (number, _) = entry.remove();
        self.order.remove(self.keys.swap_remove(number.into()).place);
        if let Some(moved) = self.keys.get(usize::from(number))
            && let Some(last) =
                self.numbers.find_mut(mix(moved.hash), |other| usize::from(*other) == self.keys.len())
        {
            *last = number;
            self.order.set_owner(moved.place, number);
        }
    }

    /// Removes keys from the bottom until at most `bytes_max` bytes remain.
    pub(super) fn trim(&mut self, bytes_max: u64) {
        let (mut left, mut surplus) = (self.order.total, Vec::new());
        for Sampled { hash, place, .. } in self.oldest_first() {
            if left <= bytes_max {
                break;
            }
            left -= self.order.size(place);
            surplus.push(hash);
        }
        surplus.into_iter().for_each(|hash| self.remove(hash));
    }

    /// Keeps the keys whose hashes `keep` accepts.
    pub(super) fn retain(&mut self, keep: impl Fn(u64) -> bool) {
        let surplus: Vec<u64> = self.hashes().filter(|hash| !keep(*hash)).collect();
        surplus.into_iter().for_each(|hash| self.remove(hash));
    }

    /// Frees the memory of the keys that were removed.
    pub(super) fn shrink(&mut self) {
        let before = std::mem::take(self);
        for Sampled { hash, place, deadline } in before.oldest_first() {
            self.push_on_top(None, hash, before.order.size(place), deadline);
        }
    }

    fn oldest_first(&self) -> impl Iterator<Item = Sampled> {
        self.order.oldest_first().map(|number| self.keys[usize::from(number)])
    }

    pub(super) fn hashes(&self) -> impl Iterator<Item = u64> {
        self.keys.iter().map(|sampled| sampled.hash)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The hash, size and deadline of each key, most recently used first.
    type Model = Vec<(u64, u64, Option<u64>)>;

    fn model_use(model: &mut Model, hash: u64, now: u64) -> Option<Depth> {
        let at = model.iter().position(|(known, ..)| *known == hash)?;
        let found = model.remove(at);
        if found.2.is_some_and(|deadline| deadline <= now) {
            return None;
        }
        let above = model[..at].iter().map(|(_, bytes, _)| bytes).sum();
        model.insert(0, found);
        Some(Depth { above, own: found.1 })
    }

    #[test]
    fn few_keys_move_at_a_time_while_the_stack_grows_and_shrinks() {
        let (mut stack, mut model) = (Stack::default(), Model::new());
        for (step, keys) in [700, 3, 300].into_iter().flat_map(|keys| [keys; 3000]).enumerate() {
            let step = step as u64;
            stack.retain(|hash| hash < keys);
            model.retain(|(hash, ..)| *hash < keys);
            let hash = (step.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) % keys;
            let places: Vec<_> = stack.keys.iter().map(|sampled| sampled.place).collect();
            let depth = stack.use_key(hash, 0);
            assert_eq!(depth, model_use(&mut model, hash, 0));
            if depth.is_none() {
                stack.put(hash, 1 + step % 100, None);
                model.insert(0, (hash, 1 + step % 100, None));
            }
            assert!(places.iter().zip(&stack.keys).filter(|(place, key)| key.place != **place).count() <= 17);
        }
    }

    proptest! {
        #[test]
        fn depths_match_a_list_model(
            steps in prop::collection::vec((0..6_u8, 0..40_u64, 1..1000_u64), 0..600),
        ) {
            let (mut stack, mut model) = (Stack::default(), Model::new());
            for (now, (step, hash, bytes)) in steps.into_iter().enumerate() {
                let now = now as u64;
                match step {
                    0 | 1 => prop_assert_eq!(stack.use_key(hash, now), model_use(&mut model, hash, now)),
                    2 | 3 => {
                        let deadline = bytes.is_multiple_of(3).then_some(now + bytes % 50);
                        stack.put(hash, bytes, deadline);
                        model.retain(|(known, ..)| *known != hash);
                        model.insert(0, (hash, bytes, deadline));
                    }
                    4 => {
                        stack.remove(hash);
                        model.retain(|(known, ..)| *known != hash);
                    }
                    _ => {
                        stack.trim(bytes * 20);
                        while model.iter().map(|(_, bytes, _)| bytes).sum::<u64>() > bytes * 20 {
                            model.pop();
                        }
                    }
                }
                prop_assert_eq!(stack.len(), model.len());
                prop_assert_eq!(stack.order.total, model.iter().map(|(_, bytes, _)| bytes).sum::<u64>());
            }
        }
    }
}
