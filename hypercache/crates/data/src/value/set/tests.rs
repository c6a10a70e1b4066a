use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::value::element::tests::{integer, text};

const SMALL: Limits =
    Limits { set_intset_entries: 8, set_listpack_entries: 6, set_listpack_value: 5, ..Limits::DEFAULT };

fn set(members: &[&str], limits: &Limits) -> Set {
    let mut set = Set::new();
    members.iter().for_each(|member| _ = set.insert(Element::Bytes(member.as_bytes()), limits));
    set
}

#[test]
fn encodings_change_at_the_limits() {
    for (members, encoding) in [
        (&["1", "-2", "9223372036854775807"][..], "intset"),
        (&["1", "2", "3", "4", "5", "6", "7", "8"], "intset"),
        (&["1", "2", "3", "4", "5", "6", "7", "8", "9"], "hashtable"),
        (&["1", "2", "01"], "listpack"),
        (&["1", "2", "3", "4", "5", "a"], "listpack"),
        (&["1", "2", "3", "4", "5", "6", "a"], "hashtable"),
        (&["a", "b", "12345", "a"], "listpack"),
        (&["a", "123456"], "hashtable"),
        (&["123456", "a"], "hashtable"),
        (&["-12345", "1", "a"], "hashtable"),
    ] {
        let set = set(members, &SMALL);
        assert_eq!(set.encoding(), encoding, "{members:?}");
        assert!(members.iter().all(|member| set.contains(Element::Bytes(member.as_bytes()))), "{members:?}");
    }
}

#[test]
fn expecting_many_members_converts_to_a_hash_table() {
    for (first, count, encoding) in [
        (None, 9, "hashtable"),
        (None, 8, "intset"),
        (Some("7"), 9, "hashtable"),
        (Some("a"), 7, "hashtable"),
        (Some("a"), 6, "listpack"),
    ] {
        let mut set = set(first.as_slice(), &SMALL);
        set.expect(count, &SMALL);
        assert_eq!(set.encoding(), encoding, "{first:?} {count}");
    }
}

#[test]
fn integers_are_sorted_and_narrow() {
    let set = set(&["300", "-5", "7", "70000", "-70000", "5000000000"], &Limits::DEFAULT);
    let members: Vec<_> = set.iter().collect();
    assert_eq!(members, [-70000, -5, 7, 300, 70000, 5_000_000_000].map(Element::Int));
    assert_eq!((size_of::<Set>(), set.heap_bytes()), (16, 40));
    assert!(!set.contains(Element::Bytes(b"007")));
}

#[test]
fn equality_ignores_the_encoding() {
    let (mut left, right) = (set(&["1", "2"], &SMALL), set(&["a", "2", "1"], &SMALL));
    assert_ne!(left, right);
    left.insert(Element::Bytes(b"a"), &Limits { set_listpack_entries: 1, ..SMALL });
    assert_eq!((left.encoding(), right.encoding()), ("hashtable", "listpack"));
    assert_eq!(left, right);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn an_intset_stays_sorted_in_every_width(
        centre in integer(),
        steps in prop::collection::vec((prop_oneof![9 => -300..300_i128, 1 => integer()], any::<bool>()), 0..60),
    ) {
        let (mut set, mut model) = (Set::new(), BTreeSet::new());
        for (offset, removes_first) in steps {
            let number = (centre + offset) as i64;
            prop_assert_eq!(set.insert(Element::Int(number), &Limits::DEFAULT), model.insert(number));
            if removes_first {
                prop_assert!(set.remove(Element::Int(model.pop_first().unwrap())));
            }
            prop_assert!(set.iter().eq(model.iter().map(|number| Element::Int(*number))));
        }
        prop_assert_eq!(set.encoding(), "intset");
    }

    /// Matches a set of byte strings in every encoding.
    #[test]
    fn a_set_behaves_as_a_set(
        steps in prop::collection::vec((0..3_u8, prop_oneof!["[a-c]{0,3}", "-?[0-9]{1,4}", "x{6}", text()], any::<u16>()), 0..60),
        limits in prop_oneof![Just(SMALL), Just(Limits::DEFAULT)],
    ) {
        let (mut set, mut model) = (Set::new(), BTreeSet::new());
        for (what, member, random) in steps {
            let element = Element::Bytes(member.as_bytes());
            match what {
                0 => prop_assert_eq!(set.insert(element, &limits), model.insert(member.clone())),
                1 => prop_assert_eq!(set.remove(element), model.remove(&member)),
                _ => prop_assert_eq!(set.contains(element), model.contains(&member)),
            }
            if !model.is_empty() && random % 7 == 0 {
                let number = usize::from(random) % model.len();
                let taken = set.nth(number).to_vec();
                model.remove(std::str::from_utf8(&taken).unwrap());
                set.remove_nth(number);
            }
            prop_assert_eq!(set.len(), model.len());
        }
        let members: BTreeSet<_> = set.iter().map(|member| member.to_vec()).collect();
        prop_assert!(members.iter().eq(model.iter().map(String::as_bytes)));
    }
}
