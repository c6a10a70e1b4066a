//! Converts values between JSON and stored bytes.
//!
//! A JSON value is stored as its text, so that a RESP client reads what was written. A JSON string is stored without
//! quotes, unless its content is itself JSON (`12`, `true`, `{"a":1}`, `"x"`); then it keeps them, so that it is read
//! back as a string. On reading, valid JSON is returned as JSON, other text as a string, and anything that is not UTF-8
//! as base64. Every JSON value therefore round-trips exactly over HTTP.

use serde_json::value::{RawValue, to_raw_value};

/// The bytes to store for a JSON value.
pub fn stored(value: &RawValue) -> Vec<u8> {
    let text = value.get();
    match serde_json::from_str::<String>(text) {
        Ok(string) if !is_json(string.as_bytes()) => string.into_bytes(),
        _ => text.as_bytes().to_vec(),
    }
}

/// Like `stored`, but a string always loses its quotes, even if its text is JSON.
pub fn unquoted(value: &RawValue) -> Vec<u8> {
    let text = value.get();
    serde_json::from_str::<String>(text).map_or_else(|_| text.as_bytes().to_vec(), String::into_bytes)
}

/// Converts stored bytes to JSON, unless they are not UTF-8.
pub fn to_json(bytes: &[u8]) -> Option<Box<RawValue>> {
    let text = std::str::from_utf8(bytes).ok()?;
    Some(serde_json::from_str(text).or_else(|_| to_raw_value(text)).expect("any text is a JSON string"))
}

fn is_json(bytes: &[u8]) -> bool {
    serde_json::from_slice::<&RawValue>(bytes).is_ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;
    use crate::item::ValueItem;

    fn round_trip(json: &str) -> String {
        to_json(&stored(&RawValue::from_string(json.to_owned()).unwrap())).unwrap().get().to_owned()
    }

    #[test]
    fn strings_are_stored_unquoted_unless_they_look_like_json() {
        let bytes =
            |json: &str| String::from_utf8(stored(&RawValue::from_string(json.to_owned()).unwrap())).unwrap();
        assert_eq!(bytes(r#""hello""#), "hello");
        assert_eq!(bytes(r#""12""#), r#""12""#);
        assert_eq!(bytes("12"), "12");
        assert_eq!(bytes(r#"{"a": [1, 2.50]}"#), r#"{"a": [1, 2.50]}"#);
        assert_eq!(bytes(r#""""#), "");
    }

    #[test]
    fn every_json_value_round_trips() {
        for json in [
            "null",
            "true",
            "0.10",
            "1e400",
            "18446744073709551616",
            r#""null""#,
            r#""\"x\"""#,
            r#"" 12 ""#,
            "[]",
        ] {
            let back: Result<Value, _> = serde_json::from_str(&round_trip(json));
            match serde_json::from_str::<Value>(json) {
                Ok(value) => assert_eq!(back.unwrap(), value, "{json}"),
                // The number is out of range for `Value`, but its text is preserved.
                Err(_) => assert_eq!(round_trip(json), json),
            }
        }
    }

    #[test]
    fn binary_values_are_returned_as_base64() {
        assert_eq!(serde_json::to_string(&ValueItem::new(&[0xff, 0])).unwrap(), r#"{"value_base64":"/wA="}"#);
    }

    proptest! {
        #[test]
        fn any_string_round_trips(text in any::<String>()) {
            let json = Value::from(text.as_str()).to_string();
            prop_assert_eq!(serde_json::from_str::<String>(&round_trip(&json)).unwrap(), text);
        }

        #[test]
        fn any_bytes_can_be_shown(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let item = serde_json::to_string(&ValueItem::new(&bytes)).unwrap();
            prop_assert!(serde_json::from_str::<Value>(&item).is_ok() || is_json(&bytes));
        }
    }
}
