//! The stored form of search index definitions, and the rules for changing those of a store.
//!
//! The arguments are not interpreted here, so a build keeps a definition that it cannot parse.

use std::fmt;

use hypercache_resp::OwnedArgs;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The most indexes of one store, in builds that have no setting for it.
pub const FIXED_INDEXES_MAX: usize = 128;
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
    pub fn arguments(&self) -> OwnedArgs {
        OwnedArgs::new(&self.args)
    }

    /// The length of the stored line.
    pub fn bytes(&self) -> usize {
        line_bytes(self.args.iter().map(Vec::as_slice))
    }
}

fn line_bytes<'a>(args: impl Iterator<Item = &'a [u8]>) -> usize {
    let encoded = |arg: &[u8]| arg.iter().map(|byte| if is_plain(*byte) { 1 } else { 3 }).sum::<usize>();
    args.map(|arg| encoded(arg) + 1).sum::<usize>().saturating_sub(1)
}

/// Whether these arguments exceed the limit of a definition. Call it before they are copied or parsed.
pub fn is_too_large<'a>(args: impl Iterator<Item = &'a [u8]>) -> bool {
    line_bytes(args.map(|arg| &arg[..arg.len().min(DEFINITION_BYTES_MAX + 1)])) > DEFINITION_BYTES_MAX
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
    /// As `AddWithin` with `FIXED_INDEXES_MAX`, in the Raft logs of earlier releases.
    Add(StoredIndex),
    /// Adds an index, unless the store has this many.
    AddWithin(StoredIndex, usize),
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
            Self::Exists => write!(out, "Index already exists"),
            Self::Missing => write!(out, "no such index"),
            Self::TooMany => write!(out, "the store has reached its limit of indexes (search.max_indexes)"),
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
        let (new, indexes_max) = match self {
            Self::Add(new) => (new, FIXED_INDEXES_MAX),
            Self::AddWithin(new, indexes_max) => (new, *indexes_max),
            Self::Remove(ids) => {
                let rest: Vec<_> = indexes.iter().filter(|index| !ids.contains(&index.id)).cloned().collect();
                return if rest.len() < indexes.len() { Ok(rest) } else { Err(Rejected::Missing) };
            }
        };
        match new.bytes() {
            _ if indexes.iter().any(|index| index.name() == new.name()) => Err(Rejected::Exists),
            bytes if bytes > DEFINITION_BYTES_MAX => Err(Rejected::TooLarge),
            _ if indexes.len() >= indexes_max => Err(Rejected::TooMany),
            bytes if total_bytes + bytes > TOTAL_BYTES_MAX => Err(Rejected::Full),
            _ => Ok(indexes.iter().chain([new]).cloned().collect()),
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
        let full: Vec<_> = (0..FIXED_INDEXES_MAX as u64).map(|id| index(id, &id.to_string())).collect();
        for (edit, indexes, total_bytes, expected) in [
            (Edit::Add(index(3, "a")), &both[..], 0, Rejected::Exists),
            (Edit::Remove(vec![3]), &both, 0, Rejected::Missing),
            (Edit::Add(index(3, &"c".repeat(DEFINITION_BYTES_MAX))), &both, 0, Rejected::TooLarge),
            (Edit::AddWithin(index(3, "c"), 2), &both, 0, Rejected::TooMany),
            (Edit::Add(index(3, "c")), &full, 0, Rejected::TooMany),
            (Edit::Add(index(3, "c")), &both, TOTAL_BYTES_MAX - 1, Rejected::Full),
        ] {
            assert_eq!(edit.apply(indexes, total_bytes), Err(expected));
        }
    }
}
