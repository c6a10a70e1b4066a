//! Finds the prefixes of a name among many, for broadcast tracking and for patterns.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

/// The entries whose keys are prefixes of `name`, longest first. Takes at most one lookup per byte of `name`, plus one.
pub(super) fn prefixes_of<'a, V>(
    map: &'a BTreeMap<Box<[u8]>, V>,
    name: &'a [u8],
) -> impl Iterator<Item = (&'a [u8], &'a V)> {
    let mut rest = Some(name);
    std::iter::from_fn(move || {
        loop {
            let (before, value) = map.range::<[u8], _>((Unbounded, Included(rest?))).next_back()?;
            let common = before.iter().zip(name).take_while(|(one, other)| one == other).count();
            if common == before.len() {
                rest = before.split_last().map(|(_, shorter)| shorter);
                return Some((&**before, value));
            }
            rest = Some(&name[..common]);
        }
    })
}

#[cfg(test)]
proptest::proptest! {
    #[test]
    fn exactly_the_prefixes_are_found(all in proptest::collection::vec("[a-c]{0,4}", 0..40), name in "[a-c]{0,5}") {
        let map: BTreeMap<Box<[u8]>, ()> = all.iter().map(|key| (key.as_bytes().into(), ())).collect();
        let expected = map.keys().rev().map(|key| &**key).filter(|key| name.as_bytes().starts_with(key));
        assert!(prefixes_of(&map, name.as_bytes()).map(|(key, ())| key).eq(expected));
    }
}
