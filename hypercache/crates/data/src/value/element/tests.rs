use std::hash::{BuildHasher, RandomState};

use proptest::prelude::*;

use super::compact::Encoded;
use super::*;

/// Integers on both sides of every power of two and of ten.
pub(crate) fn integer() -> impl Strategy<Value = i128> {
    let power = prop_oneof![
        (0..65_u32).prop_map(|bits| 1_i128 << bits),
        (0..20_u32).prop_map(|digits| 10_i128.pow(digits))
    ];
    (power, -1..2_i128, prop::sample::select(&[1, 1, -1]))
        .prop_map(|(power, step, sign)| sign * (power + step))
}

/// Texts on both sides of every boundary of the compact encoding, up to a few hundred bytes.
pub(crate) fn text() -> impl Strategy<Value = String> {
    let uuid = prop::string::string_regex("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}").unwrap();
    let hex = prop_oneof![uuid, prop::string::string_regex("[0-9a-f]{14,66}").unwrap()].boxed();
    let nearly_hex = (hex.clone(), any::<prop::sample::Index>(), prop::sample::select(b"/:`gAF-")).prop_map(
        |(mut text, at, other)| {
            let at = at.index(text.len());
            text.replace_range(at..=at, &char::from(other).to_string());
            text
        },
    );
    prop_oneof![
        4 => integer().prop_map(|number| number.to_string()),
        2 => prop::sample::select(&["", "007", "-0", "+1", "1e3", " 1", "1.0", "-", "0000000000000001"]).prop_map(String::from),
        2 => hex,
        1 => nearly_hex,
        1 => prop_oneof![0..4_usize, 62..66_usize, 78..82_usize, 252..258_usize].prop_map(|len| "x".repeat(len)),
    ]
}

fn encoded(element: Element<'_>) -> Vec<u8> {
    Encoded::new(element).parts().concat()
}

#[test]
fn ids_take_less_than_their_text() {
    for (text, bytes) in [
        ("7", 1),
        ("999999", 3),
        ("1790000000000", 6),
        ("-1", 2),
        ("007", 4),
        ("c2094cac629f6fbed82c07cd", 13),
        ("e3e706c2-094c-4ac6-929f-6fbed82c07cd", 17),
        ("E3E706C2-094C-4AC6-929F-6FBED82C07CD", 37),
    ] {
        assert_eq!(Encoded::of(text.as_bytes()).size(), bytes, "{text}");
    }
}

#[test]
fn only_lowercase_digits_are_packed() {
    for (at, byte) in (0..36).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
        for mut text in [*b"e3e706c2-094c-4ac6-929f-6fbed82c07cd", *b"0123456789abcdef0123456789abcdef0123"] {
            text[at] = byte;
            assert_eq!(Encoded::of(&text).raw().element().to_vec(), text);
        }
    }
}

#[test]
fn integers_are_written_as_their_digits() {
    // Each half of eight digits is converted on its own.
    for number in (0..10_000).flat_map(|half| [half, half * 10_001]) {
        let (mut fast, mut plain) = (ReplyWriter::default(), ReplyWriter::default());
        write_element(&mut fast, Element::Int(number));
        plain.bulk(number.to_string());
        assert_eq!(fast.bytes(), plain.bytes());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn an_element_comes_back_as_it_was_written(text in prop_oneof![50 => text(), 1 => (65_534..65_538_usize).prop_map(|len| "y".repeat(len))]) {
        let bytes = encoded(Element::Bytes(text.as_bytes()));
        let mut rest = &bytes[..];
        let element = compact::take(&mut rest).element();
        prop_assert_eq!((element.to_vec(), element.text_len(), rest.len()), (text.clone().into_bytes(), text.len(), 0));
        prop_assert_eq!(&encoded(element), &bytes);

        let mut reply = ReplyWriter::default();
        write_element(&mut reply, element);
        prop_assert_eq!(reply.bytes(), format!("${}\r\n{text}\r\n", text.len()).into_bytes());

        let (mut ours, mut expected) = (Vec::new(), Vec::new());
        element.write(&mut ours);
        Element::new(text.as_bytes()).write(&mut expected);
        prop_assert_eq!((element.listpack_bytes(), ours), (expected.len(), expected));
    }

    #[test]
    fn elements_compare_as_their_bytes(left in text(), right in prop::option::weighted(0.8, text())) {
        let (right, hasher) = (right.unwrap_or_else(|| left.clone()), RandomState::new());
        let held = [&left, &right].map(|text| Encoded::of(text.as_bytes()));
        prop_assert_eq!(held[0].raw() == held[1].raw(), left == right);
        for one in [held[0].raw().element(), Element::Bytes(left.as_bytes())] {
            for other in [held[1].raw().element(), Element::Bytes(right.as_bytes())] {
                prop_assert_eq!((one.cmp(&other), one == other), (left.cmp(&right), left == right));
                prop_assert!(left != right || hasher.hash_one(one) == hasher.hash_one(other));
            }
        }
    }
}
