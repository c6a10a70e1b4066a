use super::*;
use crate::value::limits::Limits;
use crate::value::list::End;
use crate::value::size_class::size_class;

const ACCESS: Access = Access { touched: 7, written: 3, hits: 9 };

/// The first and the last deadline that take five bytes.
const SHORT: [u64; 2] = [1_700_000_000_000, 1_700_000_000_000 + (1 << 40) - 1];

/// Sample values, including strings in each representation with lengths around the limits.
fn values() -> Vec<Value> {
    let limits = Limits::default();
    let mut list = List::new();
    list.push(End::Left, b"element", &limits);
    let mut strings: Vec<Str> = [0, 1, 7, 8, 9, 64, 447, 448, 449, 1000, 1001, 5000, 70_000]
        .into_iter()
        .flat_map(|len| [Str::Fixed(vec![b'f'; len].into()), Str::Growing(vec![b'g'; len])])
        .collect();
    strings.extend([0, 255, 256, 1 << 40, -1, i64::MIN, i64::MAX].map(Str::Int));
    let collections: [Value; 7] = [
        Bloom::usual().into(),
        Cuckoo::usual().into(),
        Hash::new().into(),
        list.into(),
        Set::new().into(),
        Stream::new().into(),
        ZSet::new().into(),
    ];
    strings.into_iter().map(Value::from).chain(collections).collect()
}

fn content(value: &Value) -> Content<'_> {
    match value {
        Value::Str(string @ (Str::Fixed(_) | Str::Int(_))) => Content::Short(string.view()),
        Value::Str(string) if string.len() <= 448 => Content::Short(string.view()),
        value => Content::Own(value.clone()),
    }
}

/// Asserts the piece's contents and allocation size.
fn check(piece: &Piece, deadline: Option<u64>, key: &[u8], value: &Value) {
    assert_eq!((piece.key(), piece.deadline(), piece.access()), (key, deadline, ACCESS));
    assert_eq!(piece.value(), value.view());
    let (slot, text) = match content(value) {
        Content::Short(StrRef::Fixed(text) | StrRef::Growing(text)) => (0, text.len()),
        Content::Own(Value::Hash(_) | Value::List(_) | Value::Set(_) | Value::ZSet(_)) => (2, 0),
        Content::Short(StrRef::Int(number)) => (0, (number as u64 | 1).ilog(256) as usize + 1),
        _ => (1, 0),
    };
    let deadline_bytes = deadline.map_or(0, |at| if (SHORT[0]..=SHORT[1]).contains(&at) { 5 } else { 8 });
    let rest = deadline_bytes + 8 * usize::from(key.len() >= 255 || text > 65_535) + key.len();
    let together = size_class(15 + usize::from(slot > 0) + 8 * slot + rest + text);
    let apart = size_class(24 + rest) + size_class(text);
    assert_eq!(piece.bytes(), if text < 96 { together } else { together.min(apart) });
    assert_eq!(piece.hash().is_some(), matches!(value, Value::Hash(_)));
}

#[test]
fn every_kind_round_trips() {
    for value in values() {
        for (deadline, key) in
            [(None, &b""[..]), (Some(u64::MAX), b"k"), (None, &[b'k'; 16]), (Some(1), &[b'k'; 3000])]
        {
            let mut piece = Piece::new(ACCESS, deadline, key, content(&value));
            check(&piece, deadline, key, &value);
            let boxed = matches!(content(&value), Content::Own(_));
            assert_eq!(piece.boxed_string().is_some(), boxed && value.as_str().is_some());
            let taken = piece.take_own();
            assert_eq!(taken.is_some(), boxed);
            if let Some(taken) = taken {
                assert_eq!((taken, piece.value()), (value.clone(), ValueRef::Str(StrRef::Int(0))));
                assert_eq!((piece.key(), piece.deadline()), (key, deadline));
            } else {
                check(&piece, deadline, key, &value);
            }
        }
    }
}

#[test]
fn any_value_can_replace_any_other() {
    let values = values();
    for key in [&b""[..], b"12345678", b"a key of 21 bytes    ", &[b'k'; 255]] {
        for old in &values {
            for new in &values {
                let kinds = [None, Some(5), Some(SHORT[0])];
                for (before, after) in
                    kinds.into_iter().flat_map(|before| kinds.map(|after| (before, after.map(|at| at + 1))))
                {
                    let mut piece = Piece::new(ACCESS, before, key, content(old));
                    piece.set_mark(2);
                    piece.put(after, content(new));
                    assert_eq!(piece.mark(), 2);
                    check(&piece, after, key, new);
                }
            }
        }
    }
}

#[test]
fn changing_the_deadline_preserves_the_other_fields() {
    for value in values() {
        for len in 0..20 {
            let key = vec![b'k'; len];
            let mut piece = Piece::new(ACCESS, None, &key, content(&value));
            for deadline in [1, u64::MAX, 0, 0, SHORT[0], SHORT[1], SHORT[1] + 1, SHORT[1], SHORT[0] - 1]
                .map(|at| (at > 0).then_some(at))
            {
                piece.set_deadline(deadline);
                piece.relocate();
                check(&piece, deadline, &key, &value);
            }
        }
    }
}

/// Valkey 9.1 has 8 bytes and the key before a value of up to 128 bytes in all, and otherwise 16. Its strings have a header
/// of 3 or 5 bytes and a terminator.
#[test]
fn no_string_takes_more_memory_than_in_valkey() {
    for len in 16..=16 << 10 {
        let (key, string) = (1 + 1 + 16 + 1, len + if len < 253 { 4 } else { 6 });
        let embedded = 8 + key + string;
        let valkey =
            if embedded <= 128 { size_class(embedded) } else { size_class(16 + key) + size_class(string) };
        assert!(bytes_with_text(16, len, None) <= valkey, "{len}");
    }
}

#[test]
fn a_string_of_the_same_size_class_reuses_the_allocation() {
    let old = [b'a'; 64];
    let mut piece = Piece::new(ACCESS, None, &[b'k'; 16], Content::Short(StrRef::Fixed(&old)));
    let start = piece.0;
    piece.put(None, Content::Short(StrRef::Growing(&old[1..])));
    assert_eq!((piece.0, piece.bytes()), (start, 96));
    check(&piece, None, &[b'k'; 16], &Str::Growing(vec![b'a'; 63]).into());
}

#[test]
fn setting_access_metadata_preserves_the_other_fields() {
    let mut piece = Piece::new(ACCESS, Some(1), b"key", Content::Short(StrRef::Int(5)));
    let access = Access { touched: u32::MAX, written: 0, hits: u16::MAX };
    piece.set_access(access);
    assert_eq!((piece.access(), piece.key(), piece.deadline()), (access, &b"key"[..], Some(1)));
    assert_eq!(piece.value(), Value::from(Str::Int(5)).view());
}

#[test]
fn a_piece_may_be_dropped_by_another_thread() {
    let pieces: Vec<Piece> =
        values().iter().map(|value| Piece::new(ACCESS, None, b"key", content(value))).collect();
    std::thread::spawn(move || drop(pieces)).join().unwrap();
}
