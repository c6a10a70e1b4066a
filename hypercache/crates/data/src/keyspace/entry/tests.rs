use super::*;
use crate::value::hash::{Hash, Pair};
use crate::value::limits::Limits;
use crate::value::string::StrRef;

fn text(len: usize) -> Vec<u8> {
    vec![b'x'; len]
}

fn entry(value: &[u8], deadline: Option<UnixMillis>) -> Entry {
    Entry::new(&[b'k'; 16], StrRef::new(value).into(), deadline, 5000)
}

#[test]
fn a_string_uses_one_allocation_unless_two_are_smaller() {
    assert_eq!(entry(&text(64), None).footprint(), 96);
    assert_eq!(entry(&text(64), Some(9)).footprint(), 112);
    assert_eq!(entry(&text(64), Some(0)).footprint(), 96, "0 is no deadline");
    assert_eq!(entry(b"12345", None).footprint(), 40);
    assert_eq!(entry(&text(990), None).footprint(), 1024);
    assert_eq!(entry(&text(1000), None).footprint(), 40 + 1024);
    let mut hash = Hash::new();
    hash.set(Pair::new(b"f", b"v", None), &Limits::default());
    let inside = hash.heap_bytes();
    let hash = Entry::new(&[b'k'; 16], Value::from(hash).into(), None, 0);
    assert_eq!(hash.footprint(), 48 + inside);
}

#[test]
fn a_change_in_place_moves_a_string_in_and_out() {
    let mut entry = entry(b"1", Some(9));
    assert_eq!(entry.value().encoding(), "int");
    let mut expected = b"1".to_vec();
    for more in [1, 10, 100, 300, 100, 4000] {
        entry.change(|value| value.as_str_mut().unwrap().make_growing().extend(text(more)));
        expected.extend(text(more));
        assert_eq!(entry.value().as_str().unwrap().bytes(), expected);
        assert_eq!((entry.value().encoding(), entry.deadline()), ("raw", Some(9)));
    }
    entry.change(|value| value.as_str_mut().unwrap().make_growing().truncate(2));
    assert_eq!((entry.value().as_str().unwrap().bytes().as_ref(), entry.footprint()), (&b"1x"[..], 48));
}

#[test]
fn a_value_is_put_back_if_its_change_panics() {
    for value in [text(3), text(1000)] {
        let mut entry = entry(&value, None);
        let change = || entry.change(|_| panic!("on purpose"));
        assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(change)).is_err());
        assert_eq!(entry.value().as_str().unwrap().bytes(), value);
        assert_eq!(entry.into_value(), Str::new(&value).into());
    }
}

#[test]
fn take_own_returns_only_separately_allocated_values() {
    assert_eq!(entry(&text(1000), None).take_own(), None);
    assert_eq!(entry(&text(70_000), None).take_own(), Some(Str::new(&text(70_000)).settled().into()));
}

#[test]
fn overwriting_resets_access_metadata() {
    let mut entry = entry(&text(64), None);
    entry.hit(7000);
    entry.hit(8000);
    assert_eq!((entry.hits(), entry.idle_seconds(10_000), entry.age_seconds(10_000)), (2, 2, 5));
    entry.rewrite(StrRef::new(b"7").into(), Some(20_000), 9000);
    assert_eq!((entry.hits(), entry.idle_seconds(10_000), entry.age_seconds(10_000)), (0, 1, 1));
    assert_eq!((entry.deadline(), entry.expired(19_999), entry.expired(20_000)), (Some(20_000), false, true));
    assert_eq!(entry.value().encoding(), "int");
    assert!(format!("{entry:?}").contains("20000"));
}

#[test]
fn the_second_of_the_last_access_does_not_depend_on_when_it_is_read() {
    let mut entry = entry(b"v", None);
    entry.touch(7900);
    assert!((7900..11_000).all(|now| entry.last_access_second(now) == 7));
}
