use std::collections::HashSet;

use proptest::prelude::*;

use super::*;
use crate::value::bloom::Bloom;
use crate::value::cuckoo::Cuckoo;
use crate::value::element::Element;
use crate::value::frozen::Content;
use crate::value::hash::{Hash, Pair};
use crate::value::json::tests::document;
use crate::value::json::{Budget, Edit, Path, Plan, parse};
use crate::value::limits::Limits;
use crate::value::list::{End, List};
use crate::value::set::Set;
use crate::value::sketch::Sketch;
use crate::value::sketch::top_k::{Shape, TopK};
use crate::value::stream::Stream;
use crate::value::stream::group::Pending;
use crate::value::stream::id::Id;
use crate::value::zset::ZSet;
use crate::value::{DataType, Value, split_mix};

const LIMITS: &Limits = &Limits::DEFAULT;
const ELEMENTS: usize = 1500;
const TYPES: usize = 9;

fn empty(kind: usize) -> Value {
    let values: [Value; TYPES] = [
        Hash::new().into(),
        Set::new().into(),
        ZSet::new().into(),
        List::new().into(),
        Stream::new().into(),
        document("{}").into(),
        TopK::new(400, Shape::new(500, 2).unwrap(), 0.9).into(),
        Bloom::usual().into(),
        Cuckoo::usual().into(),
    ];
    values.into_iter().nth(kind).unwrap()
}

/// Short and long texts, which end with their number.
fn text(number: usize) -> String {
    format!("{}:{number}", "t".repeat(number * 37 % 500))
}

fn add(value: &mut Value, number: usize) {
    let text = text(number);
    let bytes = text.as_bytes();
    match value {
        Value::Hash(hash) => {
            _ = hash.set(Pair::new(bytes, b"v", Some(number as u64 % 90).filter(|it| *it > 9)), LIMITS)
        }
        Value::Set(set) => _ = set.insert(Element::Bytes(bytes), LIMITS),
        Value::ZSet(zset) => _ = zset.set(bytes, (number % 70) as f64, LIMITS),
        Value::List(list) => {
            list.push(if number.is_multiple_of(3) { End::Left } else { End::Right }, bytes, LIMITS)
        }
        Value::Stream(stream) => add_entry(stream, number, bytes),
        Value::Json(_) => {
            let member =
                parse(format!(r#"["{text}",{{"{text}":[1.5,"{text}"]}},7]"#).as_bytes(), None).unwrap();
            edit(value, "$", &Edit::Add(format!("a long name {number}").as_str().into(), member));
        }
        Value::Sketch(sketch) => {
            let Sketch::TopK(top) = &mut **sketch else { unreachable!() };
            top.add(bytes, 1 + number as u32 % 5);
        }
        Value::Bloom(bloom) => _ = bloom.insert(bytes),
        Value::Cuckoo(cuckoo) => _ = cuckoo.insert(bytes),
        Value::Str(_) => unreachable!(),
    }
}

fn add_entry(stream: &mut Stream, number: usize, bytes: &[u8]) {
    let id = Id { ms: stream.log().last_id().ms + 1, seq: 0 };
    stream.log_mut().append(id, [(&b"field"[..], bytes)].into_iter(), LIMITS);
    stream.idempotency_mut().record(&[number as u8 % 13], bytes, id);
    let (group, consumer) = ([number as u8 % 2], [number as u8 % 3]);
    stream.create_group(&group, Id::ZERO, None);
    stream.change_group(&group, |group, _| {
        let consumer =
            group.find_consumer(&consumer).or_else(|| group.create_consumer(&consumer, 1)).unwrap();
        group.give(id, Pending { consumer, delivered: number as u64 % 50, deliveries: 1 }, 1);
        if number.is_multiple_of(5) {
            group.release(id, 1);
        }
    });
}

fn remove(value: &mut Value, number: usize) {
    let (text, id) = (text(number), Id { ms: number as u64, seq: 0 });
    match value {
        Value::Hash(hash) => _ = hash.remove(text.as_bytes()),
        Value::Set(set) => _ = set.remove(Element::Bytes(text.as_bytes())),
        Value::ZSet(zset) => _ = zset.remove(text.as_bytes()),
        Value::List(list) => _ = list.pop(End::Left),
        Value::Stream(stream) => _ = (stream.log_mut().remove(id), stream.remove_references(id)),
        Value::Json(_) => edit(value, &format!("$['a long name {number}']"), &Edit::Remove),
        Value::Cuckoo(cuckoo) => _ = cuckoo.remove(text.as_bytes()),
        Value::Sketch(_) | Value::Bloom(_) | Value::Str(_) => {}
    }
}

fn edit(value: &mut Value, path: &str, edit: &Edit) {
    let json = value.as_json_mut().unwrap();
    let found = Path::parse(path.as_bytes()).unwrap().select(json, &mut Budget::new(|_| true)).unwrap();
    let plan = Plan::new(json, found.into_iter().map(|found| (found, edit.clone()))).unwrap();
    json.apply(plan);
}

fn filled(kind: usize) -> Value {
    let mut value = empty(kind);
    (0..ELEMENTS).for_each(|number| add(&mut value, number));
    value
}

/// The properties that equality ignores: the order of a scan and of random picks, and the indexes.
fn orders(value: &Value) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    match value {
        Value::Hash(hash) => {
            all.extend(hash.iter().map(|pair| pair.field.to_vec()));
            hash.scan(0, usize::MAX, |pair| all.push(pair.field.to_vec()));
            hash.clone().remove_due(u64::MAX, usize::MAX, Some(&mut all));
        }
        Value::Set(set) => {
            all.extend(set.iter().map(|member| member.to_vec()));
            set.scan(0, usize::MAX, |member| all.push(member.to_vec()));
        }
        Value::ZSet(zset) => _ = zset.scan(0, usize::MAX, |pair| all.push(pair.member.to_vec())),
        Value::Stream(stream) => {
            all.extend(
                stream.groups().flat_map(|(_, group)| group.claim_order()).map(|(_, id)| id.text().to_vec()),
            );
        }
        _ => {}
    }
    all
}

/// A view has no indexes.
fn are_same_views(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::Hash(left), Value::Hash(right)) => left.iter().eq(right.iter()),
        (Value::Set(left), Value::Set(right)) => left.iter().eq(right.iter()),
        (Value::ZSet(left), Value::ZSet(right)) => {
            (0..left.len()).map(|at| left.stored(at)).eq((0..right.len()).map(|at| right.stored(at)))
        }
        _ => left == right,
    }
}

/// Checks the running total of the first value's bytes. Tables and sorted sets have tests of their own.
fn check_size(mut both: [Value; 2]) {
    match &both[0] {
        Value::List(list) => assert_eq!(list.heap_bytes(), list.counted_heap_bytes()),
        Value::Stream(stream) => assert_eq!(stream.heap_bytes(), stream.counted_heap_bytes()),
        Value::Json(_) => {
            both.iter_mut().for_each(|value| edit(value, "$.*", &Edit::Remove));
            assert_eq!(both[0].heap_bytes(), both[1].heap_bytes());
        }
        _ => {}
    }
}

/// Defragments a whole value. Returns the number of steps and the bytes moved.
pub(in crate::value) fn walk(value: &mut Value, is_sparse: IsSparse<'_>) -> (usize, usize) {
    let (mut cursor, mut total) = (Cursor::default(), (0, 0));
    loop {
        let mut relocation = Relocation::new(&mut cursor, is_sparse);
        let progress = value.relocate(&mut relocation);
        assert!(relocation.work < 3 * STEP_WORK, "{} in a {}", relocation.work, value.type_name());
        total = (total.0 + 1, total.1 + relocation.bytes);
        if progress.is_ok() {
            return total;
        }
    }
}

#[test]
fn a_walk_reaches_nearly_all_bytes_of_every_type_in_bounded_steps() {
    for kind in 0..TYPES {
        let (mut value, name) = (filled(kind), empty(kind).type_name());
        let (steps, moved) = walk(&mut value, &mut |_| true);
        let bytes = value.heap_bytes();
        assert!(moved > bytes / 10 * 7, "{name}: {moved} of {bytes}");
        assert!(steps > bytes / (200 << 10), "{name}: {steps} steps for {bytes}");
        assert!(value == filled(kind), "{name}");
        assert_eq!(walk(&mut value, &mut |_| false).1, 0, "{name}: nothing is left to shrink");
    }
}

#[test]
fn a_shared_value_stays_where_it_is_until_its_view_is_gone() {
    for kind in 0..TYPES {
        let (mut value, mut cursor) = (filled(kind), Cursor::default());
        let (view, bytes) = (value.freeze(), value.heap_bytes());
        let mut always = |_| true;
        let mut relocation = Relocation::new(&mut cursor, &mut always);
        while value.relocate(&mut relocation).is_err() {}
        assert!(relocation.has_skipped && relocation.bytes < bytes / 5, "{}", value.type_name());
        (0..ELEMENTS / 2).for_each(|number| remove(&mut value, number));
        drop(view);
        assert!(walk(&mut value, &mut |_| true).1 > value.heap_bytes() / 2, "{}", value.type_name());
    }
}

#[test]
fn the_nodes_of_a_tree_are_replaced_by_fuller_ones() {
    let mut tree = BTreeSet::new();
    (0..20_000_u64).for_each(|number| _ = tree.insert(number));
    let (mut cursor, mut nodes) = (Cursor::default(), [HashSet::new(), HashSet::new()]);
    for (round, seen) in nodes.iter_mut().enumerate() {
        let mut note = |address| !seen.insert(address);
        while Relocation::new(&mut cursor, &mut note).tree(&mut tree).is_err() {}
        while round == 0 && Relocation::new(&mut cursor, &mut |_| true).tree(&mut tree).is_err() {}
    }
    assert!(nodes[1].len() < nodes[0].len() / 5 * 4, "{} and {}", nodes[0].len(), nodes[1].len());
    assert!(tree.into_iter().eq(0..20_000));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3))]

    /// A twin value gets the same changes and views, and is never defragmented.
    #[test]
    fn steps_between_changes_leave_a_value_as_it_is(seed: u64) {
        let mut state = seed;
        let mut below = |bound: usize| split_mix::next(&mut state) as usize % bound;
        for kind in 0..TYPES {
            let (mut both, mut cursor, mut views) = ([filled(kind), filled(kind)], Cursor::default(), None);
            for _ in 0..200 {
                let (first, count) = (below(ELEMENTS), below(60));
                match below(20) {
                    0 => views = Some(both.each_mut().map(Value::freeze)),
                    1..4 => {
                        for [ours, twin] in views.take().iter().map(|views| views.each_ref().map(|it| &it.0)) {
                            let (Content::Other(ours), Content::Other(twin)) = (ours, twin) else { unreachable!() };
                            prop_assert!(are_same_views(ours, twin), "the view of a {}", ours.type_name());
                        }
                    }
                    4..7 => both.iter_mut().for_each(|it| (first..first + count).for_each(|at| add(it, at))),
                    _ => both.iter_mut().for_each(|it| (first..first + count).for_each(|at| remove(it, at))),
                }
                let mut is_sparse = |_| below(3) > 0;
                if both[0].relocate(&mut Relocation::new(&mut cursor, &mut is_sparse)).is_ok() {
                    cursor = Cursor::default();
                }
            }
            drop(views);
            prop_assert!(both[0] == both[1] && orders(&both[0]) == orders(&both[1]), "{}", both[0].type_name());
            walk(&mut both[0], &mut |_| true);
            prop_assert!(both[0] == both[1], "{}", both[0].type_name());
            check_size(both);
        }
    }
}
