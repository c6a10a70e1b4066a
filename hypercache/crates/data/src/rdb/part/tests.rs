//! Values of every type are frozen, written to, streamed and split.

use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::rdb::{Writer, read_value, write_frozen, write_value};
use crate::value::bloom::Bloom;
use crate::value::cuckoo::Cuckoo;
use crate::value::frozen::string::StringViews;
use crate::value::frozen::{Content, Frozen};
use crate::value::shareable::Merge;
use crate::value::stream::group::Pending;
use crate::value::string::long;

const LIMITS: Limits = Limits {
    hash_listpack_entries: 2,
    set_intset_entries: 2,
    set_listpack_entries: 2,
    zset_listpack_entries: 2,
    list_listpack_size: 3,
    stream_node_entries: 3,
    ..Limits::DEFAULT
};

/// An operation and its operand.
type Write = (u8, u8);

fn writes() -> impl Strategy<Value = Vec<Write>> {
    prop::collection::vec((0u8..6, 0u8..60), 0..150)
}

fn build(kind: usize, writes: &[Write]) -> Value {
    let mut value = match kind {
        STRING => Str::new(&vec![b's'; long::BYTES_MIN + 5]).into(),
        LIST => List::new().into(),
        SET => Set::new().into(),
        ZSET => ZSet::new().into(),
        HASH => Hash::new().into(),
        STREAM => Stream::new().into(),
        BLOOM => Bloom::usual().into(),
        _ => Cuckoo::usual().into(),
    };
    apply(&mut value, writes, &StringViews::default());
    value
}

/// Applies writes, and one more that leaves no collection empty.
fn apply(value: &mut Value, writes: &[Write], views: &StringViews) {
    for &(operation, number) in writes.iter().chain(&[(5, 0)]) {
        let (name, at) = (number.to_string().repeat(usize::from(number % 7) + 1), usize::from(number));
        let name = name.as_bytes();
        match (&mut *value, operation) {
            (Value::Str(string), _) => {
                let range = at * 1130..at * 1130 + name.len();
                views.patch(string, std::iter::once(range.clone()), |string| {
                    let bytes = string.make_room(range.end);
                    bytes.resize(bytes.len().max(range.end), 0);
                    bytes[range].fill(operation);
                });
            }
            (Value::List(list), 0) => list.cut([End::Left, End::Right][at % 2], at % 4),
            (Value::List(list), 1) => _ = list.remove_equal(name, 3, End::Left, &LIMITS),
            (Value::List(list), 2) if at < list.len() => list.insert(at, name, &LIMITS),
            (Value::List(list), 3) if at < list.len() => list.set(at, name, &LIMITS),
            (Value::List(list), _) => list.push([End::Left, End::Right][at % 2], name, &LIMITS),
            (Value::Set(set), 0..3) => _ = set.remove(Element::Bytes(name)),
            (Value::Set(set), _) => _ = set.insert(Element::Bytes(name), &LIMITS),
            (Value::ZSet(zset), 0..2) => _ = zset.remove(name),
            (Value::ZSet(zset), _) => _ = zset.set(name, operation.into(), &LIMITS),
            (Value::Hash(hash), 0..2) => _ = hash.remove(name),
            (Value::Hash(hash), 2) => _ = hash.set_deadline(name, Some(u64::from(number) + 1)),
            (Value::Hash(hash), _) => _ = hash.set(Pair::new(name, &[operation], None), &LIMITS),
            (Value::Stream(stream), _) => write_stream(stream, (operation, number), name),
            (Value::Bloom(filter), _) => _ = filter.insert(&[operation, number]),
            (Value::Cuckoo(filter), 0) => _ = filter.remove(name),
            (other, _) => _ = other.as_cuckoo_mut().unwrap().insert(name),
        }
    }
}

fn write_stream(stream: &mut Stream, (operation, number): Write, name: &[u8]) {
    let (id, group) = (Id { ms: number.into(), seq: 0 }, [number / 50]);
    match operation {
        0 => _ = stream.log_mut().remove(id),
        1 | 2 if stream.create_group(&group, id, Some(3)) => {}
        1 if number % 3 == 0 => _ = stream.change_group(&group, |group, _| group.release(id, 4)),
        2 if number % 3 == 0 => stream.idempotency_mut().record(&group, name, id),
        1 | 2 => {
            stream.change_group(&group, |group, _| {
                group.create_consumer(&[operation], 7);
                let consumer = group.find_consumer(&[operation]).unwrap();
                group.give(id, Pending { consumer, delivered: id.ms, deliveries: 2 }, 9);
            });
        }
        _ => {
            let id = Id { ms: stream.log().last_id().ms + 1, seq: 0 };
            stream.log_mut().append(id, std::iter::once((name, name)), &LIMITS);
        }
    }
}

/// Encodes and decodes through streams.
fn round_trip(write: impl FnOnce(&mut Writer)) -> Value {
    let mut bytes = Vec::new();
    let mut sink = |piece: &[u8]| {
        assert!(piece.len() <= 64 << 10);
        bytes.extend_from_slice(piece);
        Ok(())
    };
    Writer::new().stream(&mut sink, write).unwrap();
    let mut source = &bytes[1..];
    let value = Reader::stream(&mut source, |reader| read_value(bytes[0], reader, &LIMITS));
    assert!(source.is_empty());
    value.unwrap().unwrap()
}

fn split(frozen: &Frozen, part_bytes: usize) -> Vec<Vec<u8>> {
    let mut splitter = Splitter::new(part_bytes);
    std::iter::from_fn(|| splitter.next_frozen_part(frozen)).collect()
}

/// None if a part is refused.
fn join(payloads: &[Vec<u8>]) -> Option<Value> {
    let mut value = Part::read(&payloads[0]).ok()?.create(&LIMITS)?;
    for payload in &payloads[1..] {
        let part = Part::read(payload).ok().filter(|part| part.continues(Some(value.view())))?;
        part.extend(&mut value, &LIMITS);
    }
    Some(value)
}

fn is_same(one: &Value, other: &Value) -> bool {
    one.as_str().zip(other.as_str()).map_or_else(|| one == other, |(one, other)| one.bytes() == other.bytes())
}

proptest! {
    #[test]
    fn views_keep_their_content_while_the_value_changes(
        kind in 0..=CUCKOO,
        first in writes(),
        rounds in prop::collection::vec((writes(), any::<bool>()), 1..4),
        part_bytes in 100usize..2000,
    ) {
        let (mut value, mut model) = (build(kind, &first), build(kind, &first));
        let (mut views, mut strings) = (Vec::new(), StringViews::default());
        for (writes, releases) in rounds {
            let frozen = value.freeze();
            if let Content::String(string) = &frozen.0 {
                strings.0.push(Arc::clone(string));
            }
            views.push((frozen, model.clone()));
            for writes in writes.chunks(100) {
                apply(&mut value, writes, &strings);
                apply(&mut model, writes, &StringViews::default());
                prop_assert!(is_same(&value, &model) && is_same(&value.clone(), &model));
                for (frozen, expected) in &views {
                    prop_assert!(is_same(&round_trip(|writer| write_frozen(frozen, writer)), expected));
                    prop_assert!(is_same(&join(&split(frozen, part_bytes)).unwrap(), expected));
                }
                views.retain(|_| !releases);
            }
        }
        drop(views);
        while value.merge(3) != Merge::Done {
            prop_assert!(is_same(&value, &model));
        }
        prop_assert!(is_same(&value, &model));
    }

    #[test]
    fn a_changed_part_is_refused_or_gives_a_valid_value(
        kind in LIST..=CUCKOO,
        writes in writes(),
        (part, at, byte) in any::<(prop::sample::Index, prop::sample::Index, u8)>(),
    ) {
        let mut parts = split(&build(kind, &writes).freeze(), 1000);
        let part = part.get_mut(&mut parts);
        let mut content = payload::opened(part).unwrap().to_vec();
        *at.get_mut(&mut content) = byte;
        *part = payload::sealed(content, payload::VERSION);
        if let Some(value) = join(&parts).filter(|value| value.heap_bytes() < 1 << 20) {
            prop_assert!(is_same(&round_trip(|writer| write_value(value.view(), writer)), &value));
        }
    }
}

#[test]
fn a_missing_or_repeated_part_is_refused() {
    let writes: Vec<Write> = (0..60).map(|number| (5, number)).collect();
    for kind in STRING..=STREAM {
        let parts = split(&build(kind, &writes).freeze(), 300);
        assert_eq!(parts.iter().position(|part| Part::read(part).unwrap().is_last()), Some(parts.len() - 1));
        assert!(join(&[&parts[..1], &parts[2..]].concat()).is_none(), "{kind}");
        assert!(join(&[&parts[..2], &parts[1..]].concat()).is_none(), "{kind}");
    }
}

#[test]
fn a_string_that_is_copied_between_its_parts_has_no_spare_capacity() {
    let parts = split(&build(STRING, &[]).freeze(), 10_000);
    let length = build(STRING, &[]).as_str().unwrap().len();
    assert!(parts.len() > 2);
    for copied in 1..parts.len() {
        let mut string = Str::new(&join(&parts[..copied]).unwrap().as_str().unwrap().bytes());
        for payload in &parts[copied..] {
            Part::read(payload).unwrap().extend_string(&mut string);
        }
        assert_eq!((string.len(), string.heap_bytes()), (length, length));
    }
}

#[test]
fn a_long_string_is_compressed_and_decompressed_in_pieces() {
    let text: String = (0..150_000_u64).map(|number| format!("{}--------", number * number)).collect();
    let value = Value::from(Str::new(text.as_bytes()));
    assert!(round_trip(|writer| write_value(value.view(), writer)) == value);
}

#[test]
fn shareable_containers_are_no_larger_than_plain_ones() {
    assert_eq!(size_of::<ByteArray>(), size_of::<Vec<u8>>());
    assert_eq!(
        size_of::<crate::value::shareable::deque::Deque<u64>>(),
        size_of::<std::collections::VecDeque<u64>>()
    );
}
