use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::value::element::tests::text;

const SMALL: Limits = Limits { hash_listpack_entries: 4, hash_listpack_value: 5, ..Limits::DEFAULT };

fn pair<'a>(field: &'a str, value: &'a str, deadline: Option<u64>) -> Pair<'a> {
    Pair::new(field.as_bytes(), value.as_bytes(), deadline)
}

#[test]
fn encodings_change_at_the_limits() {
    let mut hash = Hash::new();
    for field in ["a", "b", "c", "d"] {
        assert!(hash.set(pair(field, "value", None), &SMALL));
    }
    assert_eq!(hash.encoding(), "listpack");
    assert!(hash.set_deadline(b"c", Some(7)));
    assert_eq!(hash.encoding(), "listpackex");
    assert!(hash.set_deadline(b"c", None));
    assert_eq!(hash.encoding(), "listpack");
    let copy = hash.clone();
    assert!(!hash.set(pair("a", "longer", None), &SMALL));
    assert_eq!((hash.encoding(), hash.get(b"a")), ("hashtable", Some(Element::Bytes(b"longer"))));
    hash.set(pair("a", "value", None), &SMALL);
    assert_eq!(hash, copy, "equality ignores the encoding");
    let mut hash = copy;
    assert!(hash.set(pair("e", "", None), &SMALL));
    assert_eq!((hash.encoding(), hash.len()), ("hashtable", 5));
    let mut hash = Hash::new();
    hash.expect(5, &SMALL);
    assert_eq!(hash.encoding(), "hashtable");
}

#[test]
fn deadlines_survive_an_encoding_change() {
    let mut hash = Hash::new();
    hash.set(pair("a", "1", Some(30)), &SMALL);
    hash.set(pair("b", "2", None), &SMALL);
    hash.set(pair("c", "3", Some(20)), &SMALL);
    hash.set(pair("d", "too long", Some(10)), &SMALL);
    assert_eq!((hash.encoding(), hash.earliest()), ("hashtable", Some(10)));
    assert_eq!(hash.remove_due(20, 1, None), 1);
    assert_eq!((hash.earliest(), hash.pair(b"d")), (Some(20), None));
    assert!(!hash.lapsed(30), "one has no deadline");
    assert!(hash.remove(b"b"));
    assert_eq!((hash.lapsed(29), hash.lapsed(30)), (false, true));
    assert_eq!(hash.remove_due(u64::MAX, 9, None), 2);
    assert!(hash.is_empty() && hash.earliest().is_none());
}

#[test]
fn field_ttls_use_no_memory_once_removed() {
    let fields: Vec<String> = (0..1000).map(|number| format!("field{number}")).collect();
    let mut hash = Hash::new();
    for field in &fields {
        hash.set(pair(field, "value", None), &Limits::DEFAULT);
    }
    let plain = hash.heap_bytes();
    fields.iter().for_each(|field| assert!(hash.set_deadline(field.as_bytes(), Some(5))));
    let timed = hash.heap_bytes();
    assert!(timed >= plain + 1000 * 8, "{plain} {timed}");
    fields.iter().for_each(|field| assert!(hash.set_deadline(field.as_bytes(), None)));
    assert!(hash.heap_bytes() < plain * 5 / 4);
    assert!(hash.clone().heap_bytes() <= plain);
}

#[derive(Debug, Clone)]
enum Step {
    Set(String, String, Option<u64>),
    Remove(String),
    Deadline(String, Option<u64>),
    RemoveDue(u64, usize),
}

fn step() -> impl Strategy<Value = Step> {
    let field = || prop_oneof![5 => "[a-h]", 1 => "[a-h]{6}"];
    let deadline = || prop::option::of(1..50_u64);
    prop_oneof![
        4 => (field(), "[a-z]{0,7}", deadline()).prop_map(|(field, value, at)| Step::Set(field, value, at)),
        2 => field().prop_map(Step::Remove),
        2 => (field(), deadline()).prop_map(|(field, at)| Step::Deadline(field, at)),
        1 => (1..50_u64, 1..4_usize).prop_map(|(now, budget)| Step::RemoveDue(now, budget)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// Matches a map of values and deadlines in every encoding.
    #[test]
    fn a_hash_behaves_as_a_map(
        steps in prop::collection::vec(step(), 0..80),
        limits in prop_oneof![Just(SMALL), Just(Limits::DEFAULT)],
    ) {
        let (mut hash, mut model) = (Hash::new(), BTreeMap::<String, (String, Option<u64>)>::new());
        for step in steps {
            let result = match &step {
                Step::Set(field, value, at) => usize::from(hash.set(pair(field, value, *at), &limits)),
                Step::Remove(field) => usize::from(hash.remove(field.as_bytes())),
                Step::Deadline(field, at) => usize::from(hash.set_deadline(field.as_bytes(), *at)),
                Step::RemoveDue(now, budget) => hash.remove_due(*now, *budget, None),
            };
            let expected = match step {
                Step::Set(field, value, at) => usize::from(model.insert(field, (value, at)).is_none()),
                Step::Remove(field) => usize::from(model.remove(&field).is_some()),
                Step::Deadline(field, at) => {
                    usize::from(model.get_mut(&field).map(|(_, deadline)| *deadline = at).is_some())
                }
                Step::RemoveDue(now, budget) => {
                    let due = model.values().filter(|(_, at)| at.is_some_and(|at| at <= now)).count();
                    let mut gone = model.extract_if(.., |field, _| hash.pair(field.as_bytes()).is_none());
                    prop_assert!(gone.all(|(_, (_, at))| at.is_some_and(|at| at <= now)), "only those that are due");
                    due.min(budget)
                }
            };
            prop_assert_eq!(result, expected);
            let deadlines = || model.values().filter_map(|(_, at)| *at);
            prop_assert_eq!(hash.earliest(), deadlines().min());
            prop_assert_eq!(hash.lapsed(25), !model.is_empty() && model.values().all(|(_, at)| at.is_some_and(|at| at <= 25)));
        }
        prop_assert_eq!(hash.len(), model.len());
        for (field, (value, at)) in &model {
            prop_assert_eq!(hash.pair(field.as_bytes()), Some(pair(field, value, *at)));
        }
    }
}

#[test]
fn a_small_hash_is_compact() {
    let mut hash = Hash::new();
    for field in 0..10 {
        let field = format!("field{field}");
        hash.set(pair(&field, "ten bytes.", None), &Limits::default());
    }
    // Five bytes of lengths, and two header bytes per field.
    assert_eq!((size_of::<Hash>(), hash.heap_bytes()), (16, 192));
}

fn hash_of(fields: &[&str]) -> Hash {
    let mut hash = Hash::new();
    fields.iter().for_each(|field| assert!(hash.set(pair(field, "123456", None), &Limits::DEFAULT)));
    hash
}

fn offered(shapes: &mut Shapes, fields: &[&str], key: u64) -> Hash {
    let mut hash = hash_of(fields);
    shapes.offer(&mut hash, key);
    hash
}

#[test]
fn shared_names_outlive_their_shard() {
    let (mut shapes, fields) = (Shapes::default(), ["name", "email", "plan", "visits", "created_at"]);
    let hashes = [1, 1, 2, 1].map(|key| offered(&mut shapes, &fields, key));
    assert_eq!(hashes.each_ref().map(Hash::heap_bytes), [16; 4]);
    assert_eq!(hash_of(&fields).heap_bytes(), 56);
    drop(shapes);
    let copy = hashes[3].clone();
    drop(hashes);
    assert!(std::thread::spawn(move || copy == hash_of(&fields)).join().unwrap());
}

#[test]
fn shapes_are_bounded_and_unused_ones_make_room() {
    let mut shapes = Shapes::default();
    let mut load = |numbers: std::ops::Range<u32>, keys: [u64; 2]| -> Vec<Hash> {
        let hashes =
            numbers.map(|number| keys.map(|key| offered(&mut shapes, &[&format!("field{number}")], key)));
        hashes.map(|[_, second]| second).filter(|hash| hash.shared_name_bytes() > 0).collect()
    };
    let (unique, repeated) = (load(0..500, [1, 1]), load(500..1000, [1, 2]));
    assert_eq!((unique.len(), repeated.len()), (64, 192));
    drop((unique, repeated));
    assert_eq!(load(1000..1500, [1, 2]).len(), 256);
    assert!(shapes.heap_bytes() < 16 << 10);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// Two keys go through the same shapes. A listpack keeps its order, and a table fills a gap with its last field,
    /// whether it is packed or not.
    #[test]
    fn the_order_of_fields_depends_only_on_the_reported_encoding(
        names in prop::collection::vec(prop_oneof![3 => "[a-z]{2}", 1 => text()], 1..60),
        steps in prop::collection::vec(
            (any::<prop::sample::Index>(), prop::option::weighted(0.7, prop_oneof![30 => text(), 1 => Just("v".repeat(1500))]), prop::option::weighted(0.05, 1..50_u64)),
            0..200,
        ),
        longest in prop::sample::select(&[64, 300, 2000]),
    ) {
        let limits = Limits { hash_listpack_value: longest, ..Limits::DEFAULT };
        let (mut hashes, mut shapes) = ([Hash::new(), Hash::new()], Shapes::default());
        let (mut model, mut is_table) = (Vec::<Pair<'_>>::new(), false);
        for (name, value, deadline) in &steps {
            let name = name.get(&names);
            let new = value.as_ref().map(|value| pair(name, value, *deadline));
            is_table |= value.as_ref().is_some_and(|value| value.len().max(name.len()) > longest);
            match (model.iter().position(|pair| *pair.field.bytes() == *name.as_bytes()), new) {
                (Some(at), Some(new)) => model[at] = new,
                (Some(at), None) => _ = if is_table { model.swap_remove(at) } else { model.remove(at) },
                (None, new) => model.extend(new),
            }
            for (hash, key) in hashes.iter_mut().zip(1..) {
                if let Some(new) = new { hash.set(new, &limits) } else { hash.remove(name.as_bytes()) };
                shapes.offer(hash, key);
                prop_assert_eq!(&hash.iter().collect::<Vec<_>>(), &model);
                prop_assert_eq!((hash.pair(name.as_bytes()), hash.encoding() == "hashtable"), (new, is_table));
                prop_assert_eq!(hash.earliest(), model.iter().filter_map(|pair| pair.deadline).min());
                prop_assert!(hash.earliest().is_none() || hash.shared_name_bytes() == 0);
            }
        }
    }
}

#[test]
fn the_estimate_saves_what_a_shard_saves() {
    for different_names in [1, 100, 2000] {
        let (mut shapes, mut estimate, mut held) =
            (Shapes::default(), SharingEstimate::default(), Vec::new());
        for key in 1..2000 {
            let name = format!("{:_<40}", key % different_names);
            let (own, shared) = (hash_of(&[&name]), offered(&mut shapes, &[&name], key));
            let saved = estimate.saved_bytes(0, 0, crate::value::view::ValueRef::Hash(&own));
            assert_eq!(own.heap_bytes() - saved, shared.heap_bytes(), "{key} of {different_names}");
            held.push(shared);
        }
    }
}
