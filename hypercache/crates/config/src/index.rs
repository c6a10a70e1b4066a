//! The stored form of search index definitions, and the rules for changing those of a store.
//!
//! The arguments are not interpreted here, so a build keeps a definition that it cannot parse.

use std::fmt;

use serde::Deserialize;
use serde::Deserializer;
use serde::Serialize;
use serde::Serializer;
use serde::de::Error;

/// The most indexes of one store.
pub const INDEXES_MAX: usize = 128;
/// The largest stored definition, which must fit into one Raft entry.
pub const DEFINITION_BYTES_MAX: usize = 32 << 10;
/// The size limit of the stored definitions of all stores together.
pub const TOTAL_BYTES_MAX: usize = 2 << 20;

/// The definition of an index, as it is stored and replicated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredIndex {
    /// Differs when a name is dropped and created again.
    pub id: u64,
    /// The arguments of `FT.CREATE`, beginning with the name. They are stored as one percent-encoded line.
    #[serde(serialize_with = "serialize_args", deserialize_with = "deserialize_args")]
    pub args: Vec<Vec<u8>>,
}

impl StoredIndex {
    pub fn name(&self) -> &[u8] {
        self.args.first().map_or(&[], Vec::as_slice)
    }

    /// The name for messages and logs.
    pub fn label(&self) -> String {
        self.name().escape_ascii().to_string()
    }

    /// The arguments in the form that the parser takes.
    pub fn arg_slices(&self) -> Vec<&[u8]> {
        self.args.iter().map(Vec::as_slice).collect()
    }

    /// The length of the stored line.
    pub fn bytes(&self) -> usize {
        let encoded = self.args.iter().flatten().map(|byte| if is_plain(*byte) { 1 } else { 3 });
        encoded.sum::<usize>() + self.args.len().saturating_sub(1)
    }
}

fn is_plain(byte: u8) -> bool {
    byte.is_ascii_graphic() && !b"%\"\\".contains(&byte)
}

fn serialize_args<S: Serializer>(args: &[Vec<u8>], serializer: S) -> Result<S::Ok, S::Error> {
    let encode = |byte: &u8| if is_plain(*byte) { char::from(*byte).into() } else { format!("%{byte:02X}") };
    let words: Vec<String> = args.iter().map(|arg| arg.iter().map(encode).collect()).collect();
    serializer.serialize_str(&words.join(" "))
}

fn deserialize_args<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Vec<u8>>, D::Error> {
    let decode = |word: &str| {
        let mut parts = word.split('%');
        let mut arg = parts.next()?.as_bytes().to_vec();
        for part in parts {
            let (digits, rest) = part.split_at_checked(2)?;
            arg.push(u8::from_str_radix(digits, 16).ok()?);
            arg.extend(rest.as_bytes());
        }
        Some(arg)
    };
    let args: Option<_> = String::deserialize(deserializer)?.split(' ').map(decode).collect();
    args.ok_or_else(|| D::Error::custom("an index definition has an invalid escape sequence"))
}

/// A change to the indexes of one store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edit {
    Add(StoredIndex),
    /// Removes the indexes with these IDs, and so never a later one of the same name.
    Remove(Vec<u64>),
}

/// Why an edit changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rejected {
    Exists,
    /// The store has none of the IDs.
    Missing,
    TooMany,
    TooLarge,
    /// `TOTAL_BYTES_MAX` is reached.
    Full,
}

impl fmt::Display for Rejected {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // Libraries recognize this error by its text.
            Self::Exists => write!(out, "Index already exists"),
            Self::Missing => write!(out, "no such index"),
            Self::TooMany => write!(out, "the store has reached its limit of {INDEXES_MAX} indexes"),
            Self::TooLarge => {
                write!(out, "the index definition exceeds the limit of {} KiB", DEFINITION_BYTES_MAX >> 10)
            }
            Self::Full => {
                write!(out, "the index definitions of all stores would exceed {} MiB", TOTAL_BYTES_MAX >> 20)
            }
        }
    }
}

impl Edit {
    /// A store's indexes after this edit. `total_bytes` is the size of the definitions of all stores before it.
    pub fn apply(&self, indexes: &[StoredIndex], total_bytes: usize) -> Result<Vec<StoredIndex>, Rejected> {
        match self {
            Self::Add(new) if indexes.iter().any(|index| index.name() == new.name()) => Err(Rejected::Exists),
            Self::Add(new) if new.bytes() > DEFINITION_BYTES_MAX => Err(Rejected::TooLarge),
            Self::Add(_) if indexes.len() >= INDEXES_MAX => Err(Rejected::TooMany),
            Self::Add(new) if total_bytes + new.bytes() > TOTAL_BYTES_MAX => Err(Rejected::Full),
            Self::Add(new) => Ok(indexes.iter().chain([new]).cloned().collect()),
            Self::Remove(ids) => {
                let rest: Vec<_> = indexes.iter().filter(|index| !ids.contains(&index.id)).cloned().collect();
                if rest.len() < indexes.len() { Ok(rest) } else { Err(Rejected::Missing) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn index(id: u64, name: &str) -> StoredIndex {
        StoredIndex { id, args: vec![name.into(), b"SCHEMA".into()] }
    }

    proptest! {
        #[test]
        fn any_arguments_round_trip_within_their_counted_size(
            args in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..12), 1..6),
        ) {
            let index = StoredIndex { id: 0, args };
            let json = serde_json::to_string(&index).unwrap();
            prop_assert_eq!(json.len(), r#"{"id":0,"args":""}"#.len() + index.bytes());
            prop_assert_eq!(serde_json::from_str::<StoredIndex>(&json).unwrap(), index);
        }
    }

    #[test]
    fn the_stored_form_is_one_line() {
        let index = StoredIndex { id: 7, args: vec![b"a b".into(), vec![], b"$.x%\xff".into()] };
        assert_eq!(serde_json::to_string(&index).unwrap(), r#"{"id":7,"args":"a%20b  $.x%25%FF"}"#);
        for args in ["a%", "a%4", "a%zz"] {
            assert!(serde_json::from_str::<StoredIndex>(&format!(r#"{{"id":7,"args":"{args}"}}"#)).is_err());
        }
    }

    #[test]
    fn edits_respect_names_ids_and_limits() {
        let both = [index(1, "a"), index(2, "b")];
        assert_eq!(Edit::Add(index(2, "b")).apply(&both[..1], 0), Ok(both.to_vec()));
        assert_eq!(Edit::Remove(vec![2, 9]).apply(&both, 0), Ok(both[..1].to_vec()));
        let full: Vec<_> = (0..INDEXES_MAX as u64).map(|id| index(id, &id.to_string())).collect();
        for (edit, indexes, total_bytes, expected) in [
            (Edit::Add(index(3, "a")), &both[..], 0, Rejected::Exists),
            (Edit::Remove(vec![3]), &both, 0, Rejected::Missing),
            (Edit::Add(index(3, &"c".repeat(DEFINITION_BYTES_MAX))), &both, 0, Rejected::TooLarge),
            (Edit::Add(index(3, "c")), &full, 0, Rejected::TooMany),
            (Edit::Add(index(3, "c")), &both, TOTAL_BYTES_MAX - 1, Rejected::Full),
        ] {
            assert_eq!(edit.apply(indexes, total_bytes), Err(expected));
        }
    }
}
