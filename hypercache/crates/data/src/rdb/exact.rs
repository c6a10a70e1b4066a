//! Reads values with their exact representation, for files that only HyperCache reads.
//!
//! A collection keeps its element order and its encoding, even if a more compact one would fit. The results
//! of later commands, such as `SPOP`, depend on both.

use std::borrow::Cow;

use crate::rdb::load::read_value;
use crate::rdb::{Malformed, Reader, kind};
use crate::value::Value;
use crate::value::limits::Limits;

/// A value that was read.
#[derive(Debug)]
pub enum Exact<'a> {
    /// The bytes of a string.
    Str(Cow<'a, [u8]>),
    /// Any other value.
    Value(Value),
}

/// Reads the type byte and the value that `write_value` wrote to a `Writer::exact`. Otherwise like
/// `read_value`.
pub fn read_exact<'a>(reader: &mut Reader<'a>, limits: &Limits) -> Result<Exact<'a>, Malformed> {
    let kind = reader.byte()?;
    if kind == kind::STRING {
        return reader.string().map(Exact::Str);
    }
    // These types are written for collections in the hash table encoding.
    let is_large = matches!(kind, kind::SET | kind::HASH | kind::HASH_TIMED | kind::ZSET);
    let none_packed = Limits {
        hash_listpack_entries: 0,
        set_intset_entries: 0,
        set_listpack_entries: 0,
        zset_listpack_entries: 0,
        ..*limits
    };
    read_value(kind, reader, if is_large { &none_packed } else { limits }).map(Exact::Value)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::rdb::{Writer, write_value};
    use crate::value::element::Element;
    use crate::value::hash::{Hash, Pair};
    use crate::value::set::Set;
    use crate::value::zset::ZSet;

    const LIMITS: Limits = Limits {
        hash_listpack_entries: 6,
        set_intset_entries: 4,
        set_listpack_entries: 6,
        zset_listpack_entries: 6,
        ..Limits::DEFAULT
    };

    fn again(value: &Value) -> Value {
        let mut writer = Writer::exact(Vec::new());
        write_value(value.view(), &mut writer);
        let bytes = writer.into_bytes();
        let mut reader = Reader::new(&bytes);
        let Exact::Value(read) = read_exact(&mut reader, &LIMITS).unwrap() else {
            panic!("a collection became a string");
        };
        assert_eq!(reader.remaining(), 0);
        assert_eq!(read.view().encoding(), value.view().encoding());
        read
    }

    fn member(number: u8) -> String {
        if number.is_multiple_of(3) { number.to_string() } else { format!("m{number}") }
    }

    proptest! {
        /// Members keep their positions, so later commands behave the same on both sets.
        #[test]
        fn a_set_keeps_its_member_order(
            changes in prop::collection::vec((0u8..4, 0u8..20), 1..60),
            integers in any::<bool>(),
        ) {
            let mut set = Set::new();
            set.insert(Element::Int(0), &LIMITS);
            for (change, number) in changes {
                let member = if integers { number.to_string() } else { member(number) };
                match change {
                    0 if set.len() > 1 => set.remove_nth(usize::from(number) % set.len()),
                    _ => drop(set.insert(Element::Bytes(member.as_bytes()), &LIMITS)),
                }
            }
            let value = Value::from(set);
            let read = again(&value);
            let members = |value: &Value| -> Vec<Vec<u8>> {
                value.view().as_set().unwrap().iter().map(|member| member.to_vec()).collect()
            };
            prop_assert_eq!(members(&read), members(&value));
        }

        #[test]
        fn a_hash_keeps_its_field_order(
            changes in prop::collection::vec((0u8..4, 0u8..20, prop::option::of(1u64..99)), 1..60),
        ) {
            let mut hash = Hash::new();
            hash.set(Pair::new(b"f", b"v", None), &LIMITS);
            for (change, number, deadline) in changes {
                let (field, value) = (member(number), [change; 30]);
                if change == 0 && hash.len() > 1 {
                    hash.remove(field.as_bytes());
                } else {
                    hash.set(Pair::new(field.as_bytes(), &value, deadline), &LIMITS);
                }
            }
            let value = Value::from(hash);
            let read = again(&value);
            prop_assert!(value.view().as_hash().unwrap().iter().eq(read.view().as_hash().unwrap().iter()));
        }
    }

    #[test]
    fn a_shrunken_sorted_set_keeps_its_encoding() {
        let mut zset = ZSet::new();
        for number in 0..9 {
            zset.set(member(number).as_bytes(), number.into(), &LIMITS);
        }
        for number in 2..9 {
            zset.remove(member(number).as_bytes());
        }
        let value = Value::from(zset);
        assert_eq!(value.view().encoding(), "skiplist");
        assert_eq!(again(&value), value);
    }

    #[test]
    fn a_long_string_is_not_compressed() {
        let mut writer = Writer::exact(b"before".to_vec());
        writer.string(&[b'a'; 1000]);
        assert!(writer.into_bytes().len() > 1000);
    }
}
