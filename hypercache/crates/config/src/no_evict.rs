//! The prefixes of the keys that a store never evicts.

use std::fmt::{self, Write as _};
use std::str::FromStr;

use crate::read::{Read, Reader};
use crate::setting::form::{Print, Printed};
use crate::yaml::{Node, Value};

/// The most prefixes of one store.
const PREFIXES_MAX: usize = 16;
/// The longest text of all prefixes, which is the most that a cluster accepts for a parameter.
const TEXT_BYTES_MAX: usize = 1024;
/// Characters that are written as `\xNN`, because a value that contains one is probably a mistake.
const SUSPECT: [char; 4] = ['*', '"', '\'', '\\'];

/// Literal key prefixes. In text, spaces or commas separate them, and `\xNN` is any byte.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct NoEvictPrefixes(Vec<Box<[u8]>>);

impl NoEvictPrefixes {
    pub fn all(&self) -> &[Box<[u8]>] {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `key` starts with one of the prefixes.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.0.iter().any(|prefix| key.starts_with(prefix))
    }

    fn of<'a>(words: impl Iterator<Item = &'a str>) -> Result<Self, String> {
        let mut prefixes = Vec::new();
        for word in words {
            let prefix = decode(word)?;
            if !prefixes.contains(&prefix) {
                prefixes.push(prefix);
            }
            if prefixes.len() > PREFIXES_MAX {
                return Err(format!("at most {PREFIXES_MAX} prefixes are allowed"));
            }
        }
        let all = Self(prefixes);
        if all.to_string().len() > TEXT_BYTES_MAX {
            return Err(format!("the prefixes must not be longer than {TEXT_BYTES_MAX} bytes together"));
        }
        Ok(all)
    }
}

fn decode(word: &str) -> Result<Box<[u8]>, String> {
    let (mut prefix, mut rest) = (Vec::new(), word);
    while let Some(c) = rest.chars().next() {
        let digits = rest.strip_prefix("\\x").and_then(|after| after.get(..2));
        let digits = digits.filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
        if let Some(byte) = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            prefix.push(byte);
            rest = &rest[4..];
        } else if SUSPECT.contains(&c) {
            let code = u32::from(c);
            return Err(format!(
                "a prefix is literal, without wildcards or quotes; if the keys contain {c}, write \\x{code:02x}"
            ));
        } else {
            prefix.extend(&rest.as_bytes()[..c.len_utf8()]);
            rest = &rest[c.len_utf8()..];
        }
    }
    if prefix.is_empty() {
        return Err("an empty prefix would protect every key; use the policy noeviction instead".to_owned());
    }
    Ok(prefix.into())
}

impl FromStr for NoEvictPrefixes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        let words = text.split(',').flat_map(|part| {
            let empty = part.trim().is_empty().then_some("");
            part.split_whitespace().chain(empty)
        });
        Self::of(words)
    }
}

impl fmt::Display for NoEvictPrefixes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, prefix) in self.0.iter().enumerate() {
            if index > 0 {
                f.write_char(' ')?;
            }
            for &byte in prefix {
                if byte.is_ascii_graphic() && byte != b',' && !SUSPECT.contains(&char::from(byte)) {
                    f.write_char(char::from(byte))?;
                } else {
                    write!(f, "\\x{byte:02x}")?;
                }
            }
        }
        Ok(())
    }
}

/// Each item of a list is one prefix, which may contain spaces and commas.
impl Read for NoEvictPrefixes {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let parsed = match &node.value {
            Value::List(_) => Self::of(Vec::<String>::read(node, path, reader)?.iter().map(String::as_str)),
            _ => String::read(node, path, reader)?.parse(),
        };
        parsed.map_err(|message| reader.refuse(node, path, message)).ok()
    }
}

impl Print for NoEvictPrefixes {
    fn printed(&self) -> Printed {
        Printed::string(self)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Store, StoreChange};

    #[test]
    fn text_is_normalized_or_refused() {
        for (text, expected) in [
            ("", Ok("")),
            (" job:  bull:{a}:, job: ", Ok("job: bull:{a}:")),
            (r"my\x20key \x2A\xff é", Ok(r"my\x20key \x2a\xff \xc3\xa9")),
            ("a,,b", Err("an empty prefix")),
            ("a,", Err("an empty prefix")),
            ("job:*", Err("a prefix is literal")),
            ("\"\"", Err("a prefix is literal")),
            ("'a b'", Err("a prefix is literal")),
            (r"a\x+1", Err("a prefix is literal")),
            (r"a\x2", Err("a prefix is literal")),
            ("a b c d e f g h i j k l m n o p q", Err("at most 16")),
            (&"a".repeat(1025), Err("the prefixes must not be longer")),
        ] {
            match (text.parse::<NoEvictPrefixes>(), expected) {
                (Ok(prefixes), Ok(shown)) => assert_eq!(prefixes.to_string(), shown),
                (Err(message), Err(start)) => assert!(message.starts_with(start), "{text}: {message}"),
                (other, _) => panic!("{text}: {other:?}"),
            }
        }
    }

    #[test]
    fn each_item_of_a_list_is_one_prefix() {
        let change = StoreChange::from_json(r#"{"no_evict_prefixes": ["a b", "c,"]}"#).unwrap();
        assert_eq!(change.options(), [("NOEVICTPREFIXES", r"a\x20b c\x2c".to_owned())]);
        let message = StoreChange::from_json(r#"{"no_evict_prefixes": ["a", ""]}"#).unwrap_err();
        assert!(message.starts_with("no_evict_prefixes: an empty prefix"), "{message}");
    }

    proptest! {
        #[test]
        fn any_bytes_survive_the_stored_form(
            prefixes in proptest::collection::btree_set(proptest::collection::vec(any::<u8>(), 1..9), 0..=16),
        ) {
            let no_evict_prefixes = NoEvictPrefixes(prefixes.into_iter().map(Box::from).collect());
            let (store, mut same) = (Store { no_evict_prefixes, ..Store::default() }, Store::default());
            for (key, text) in store.rules() {
                StoreChange::from_rule(key, &text).unwrap().apply(&mut same);
            }
            prop_assert_eq!(same, store);
        }
    }
}
