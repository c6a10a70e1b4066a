//! Converts a document tree to typed settings, collecting all errors instead of stopping at the first.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use super::notice::{Notice, Place, Places, hint, in_quotes};
use super::units::{DURATION_EXPECTED, HumanDuration, SIZE_EXPECTED, Size, SizeOrShare};
use super::words::Word;
use super::yaml::{Entry, Node, Value};
use super::{MemoryLimit, RecoverTo, Secret};
use crate::setting::Setting;

/// The errors and key locations collected while reading.
#[derive(Debug, Default)]
pub struct Reader {
    pub faults: Vec<Notice>,
    pub places: Places,
}

impl Reader {
    /// Returns the entries of a section. A null value counts as an empty section.
    pub fn entries<'n>(&mut self, node: &'n Node, path: &str) -> Option<&'n [Entry]> {
        match &node.value {
            Value::Section(entries) => Some(entries),
            Value::Nothing => Some(&[]),
            other => {
                self.refuse(node, path, format!("expected a section of keys, found {}", other.kind()));
                None
            }
        }
    }

    /// Reads a section into `fields`, which correspond to `settings`.
    pub fn section(
        &mut self,
        node: &Node,
        path: &str,
        settings: &'static [Setting],
        fields: &mut [&mut dyn Field],
    ) -> Option<()> {
        let keys = |setting: &'static Setting| {
            if setting.is_inline { setting.children } else { std::slice::from_ref(setting) }
                .iter()
                .map(|it| it.name)
        };
        for entry in self.entries(node, path)? {
            match settings.iter().position(|setting| keys(setting).any(|key| key == entry.key)) {
                Some(index) if settings[index].is_inline => {
                    let part = Node { place: node.place.clone(), value: Value::Section(vec![entry.clone()]) };
                    fields[index].fill(&part, path, self);
                }
                Some(index) => {
                    self.places.insert(join(path, &entry.key), entry.place.clone());
                    fields[index].fill(&entry.node, &join(path, &entry.key), self);
                }
                None => self.unknown(entry, path, &Vec::from_iter(settings.iter().flat_map(keys))),
            }
        }
        Some(())
    }

    fn parse<T: FromStr<Err = String>>(&mut self, node: &Node, path: &str, text: &str) -> Option<T> {
        text.parse().map_err(|message| self.refuse(node, path, message)).ok()
    }

    /// Reports an unknown key in the section at `path`.
    pub fn unknown(&mut self, entry: &Entry, path: &str, known: &[&'static str]) {
        let message = format!("unknown key; {}", hint(&entry.key, known.iter().copied()));
        self.faults.push(Notice::new(Some(entry.place.clone()), join(path, &entry.key), message));
    }

    /// Reports that `key` is invalid, at the place where it was given.
    pub fn refuse_key(&mut self, key: &str, message: String) {
        self.faults.push(Notice::new(self.places.get(key).cloned(), key, message));
    }

    /// Reports that an alias and its canonical key have different values.
    pub fn conflict(&mut self, (alias, value): (&str, &str), (key, other): (&str, &str)) {
        self.refuse_key(
            alias,
            format!("is {value}, which conflicts with {key} ({other}); remove one of them"),
        );
    }

    /// Reports the value of `node` as invalid.
    pub fn refuse(&mut self, node: &Node, path: &str, message: impl Into<String>) {
        self.faults.push(Notice::new(Some(node.place.clone()), path, message));
    }

    /// Reports the value of `node` as invalid, stating what was expected.
    pub fn expected<T>(&mut self, node: &Node, path: &str, expected: &str) -> Option<T> {
        let message = match &node.value {
            Value::Nothing => format!("has no value: {expected}, or remove the key"),
            Value::Text(text) => format!("{} is not valid: {expected}", in_quotes(text)),
            other => format!("{expected}, found {}", other.kind()),
        };
        self.refuse(node, path, message);
        None
    }
}

/// The path of `key` in the section at `path`.
pub fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}

/// A type that can be parsed from a document node.
pub trait Read: Sized {
    /// The keys, if this is a section.
    const SETTINGS: &'static [Setting] = &[];

    /// Parses `node`, recording any errors in `reader`.
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self>;

    /// Merges this value over one from a layer with lower precedence.
    #[must_use]
    fn over(self, _lower: Self) -> Self {
        self
    }

    /// Removes the value at this path, if this is a section.
    fn remove(&mut self, _path: &str) {}
}

/// Declares the values that a source gives for a section. Every key is optional, and unknown keys are rejected.
macro_rules! section {
    ($(#[$meta:meta])* $name:ident { $($key:ident: $kind:ty [$doc:expr $(, $option:ident $arguments:tt)*],)* }) => {
        $(#[$meta])*
        #[derive(Debug, Default)]
        pub struct $name {
            $(pub $key: Option<$kind>,)*
        }

        impl $crate::read::Read for $name {
            const SETTINGS: &'static [$crate::setting::Setting] = &[$(
                $crate::setting::Setting::new(stringify!($key), $doc, <$kind as $crate::read::Read>::SETTINGS)
                    $(.$option $arguments)*,
            )*];

            fn read(node: &$crate::yaml::Node, path: &str, reader: &mut $crate::read::Reader) -> Option<Self> {
                let mut section = Self::default();
                reader.section(node, path, Self::SETTINGS, &mut [$(&mut section.$key),*])?;
                Some(section)
            }

            fn remove(&mut self, path: &str) {
                $($crate::read::Field::clear(&mut self.$key, path.strip_prefix(stringify!($key)));)*
            }

            fn over(self, lower: Self) -> Self {
                Self { $($key: $crate::read::merge(self.$key, lower.$key),)* }
            }
        }
    };
}
pub(super) use section;

pub fn merge<T: Read>(higher: Option<T>, lower: Option<T>) -> Option<T> {
    match (higher, lower) {
        (Some(higher), Some(lower)) => Some(higher.over(lower)),
        (higher, lower) => higher.or(lower),
    }
}

/// The value of one key in a section, whatever its type.
pub trait Field {
    fn fill(&mut self, node: &Node, path: &str, reader: &mut Reader);
    /// Removes the value at a path. `rest` is what follows this key in the path, if the path starts with it.
    fn clear(&mut self, rest: Option<&str>);
}

impl<T: Read> Field for Option<T> {
    fn fill(&mut self, node: &Node, path: &str, reader: &mut Reader) {
        *self = merge(T::read(node, path, reader), self.take());
    }

    fn clear(&mut self, rest: Option<&str>) {
        if rest == Some("") {
            *self = None;
        } else if let (Some(section), Some(path)) = (self, rest.and_then(|rest| rest.strip_prefix('.'))) {
            section.remove(path);
        }
    }
}

/// Empty text means none.
impl<T: Read> Read for Option<T> {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        match &node.value {
            Value::Text(text) if text.is_empty() => Some(None),
            _ => T::read(node, path, reader).map(Some),
        }
    }
}

/// Parses a boolean in YAML, Redis or shell spelling, ignoring case.
pub fn boolean(value: &Value) -> Option<bool> {
    match value {
        Value::Bool(value) => Some(*value),
        Value::Integer(number @ (0 | 1)) => Some(*number == 1),
        Value::Text(text) => match text.trim().to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Some(true),
            "false" | "no" | "off" | "0" => Some(false),
            _ => None,
        },
        _ => None,
    }
}

impl Read for bool {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let expected = "expected true or false (also yes or no, on or off, 1 or 0)";
        boolean(&node.value).or_else(|| reader.expected(node, path, expected))
    }
}

macro_rules! read_whole_number {
    ($($number:ty),*) => {$(
        impl Read for $number {
            fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
                let expected = format!("expected a whole number from 0 up, of at most {} bits", Self::BITS);
                let number = match &node.value {
                    Value::Integer(number) => Self::try_from(*number).ok(),
                    Value::Text(text) => text.trim().replace('_', "").parse().ok(),
                    _ => None,
                };
                number.or_else(|| reader.expected(node, path, &expected))
            }
        }
    )*};
}
read_whole_number!(u16, u32, usize);

impl Read for f64 {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let number = match &node.value {
            Value::Float(number) => Some(*number),
            Value::Integer(number) => Some(*number as Self),
            Value::Text(text) => text.trim().parse().ok(),
            _ => None,
        };
        number.or_else(|| reader.expected(node, path, "expected a number, such as 0.5"))
    }
}

impl Read for String {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        match &node.value {
            Value::Text(text) => Some(text.clone()),
            Value::Bool(_) | Value::Integer(_) | Value::Float(_) => {
                reader.expected(node, path, "expected text (write it in quotes)")
            }
            _ => reader.expected(node, path, "expected text"),
        }
    }
}

impl Read for PathBuf {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        String::read(node, path, reader).map(Self::from)
    }
}

impl Read for Secret {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        String::read(node, path, reader).map(Self)
    }
}

impl Read for Size {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        match &node.value {
            Value::Integer(number) if u64::try_from(*number).is_ok() => u64::try_from(*number).ok().map(Self),
            // Kubernetes allows `129e6`, which YAML reads as a float.
            Value::Float(number) => reader.parse(node, path, &number.to_string()),
            Value::Text(text) => reader.parse(node, path, text),
            _ => reader.expected(node, path, SIZE_EXPECTED),
        }
    }
}

impl Read for SizeOrShare {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        match &node.value {
            Value::Text(text) => reader.parse(node, path, text),
            _ => Size::read(node, path, reader).map(|Size(bytes)| Self::Size(bytes)),
        }
    }
}

impl Read for MemoryLimit {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        match &node.value {
            Value::Text(text) => reader.parse(node, path, text),
            _ => Size::read(node, path, reader).map(|Size(bytes)| Self::Bytes(bytes)),
        }
    }
}

impl Read for Duration {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        match &node.value {
            Value::Integer(0) => Some(Self::ZERO),
            Value::Text(text) => {
                let parsed = HumanDuration::of_setting(text).map(|HumanDuration(time)| time);
                parsed.map_err(|message| reader.refuse(node, path, message)).ok()
            }
            _ => reader.expected(node, path, DURATION_EXPECTED),
        }
    }
}

impl Read for RecoverTo {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        // A value in the file would apply at every restart and discard all later writes each time.
        if matches!(node.place, Place::Line { .. }) {
            reader.refuse(node, path, "applies to one start only: use --recover-to or HYPERCACHE_RECOVER_TO");
            return None;
        }
        let text = String::read(node, path, reader)?;
        reader.parse(node, path, &text)
    }
}

impl<W: Word> Read for W {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let words: Vec<&str> = W::WORDS.iter().map(|(word, _)| *word).collect();
        let named = match &node.value {
            Value::Text(text) => W::from_word(text.trim()),
            _ => None,
        };
        named
            .or_else(|| boolean(&node.value).and_then(|on| W::from_word(if on { "true" } else { "false" })))
            .or_else(|| reader.expected(node, path, &format!("expected one of {}", words.join(", "))))
    }
}

impl<T: Read> Read for Vec<T> {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let Value::List(items) = &node.value else {
            return reader.expected(node, path, "expected a list (items that start with a dash)");
        };
        let mut list = Self::with_capacity(items.len());
        for (index, item) in items.iter().enumerate() {
            let path_of_item = format!("{path}[{index}]");
            reader.places.insert(path_of_item.clone(), item.place.clone());
            list.extend(T::read(item, &path_of_item, reader));
        }
        Some(list)
    }
}

/// Hosts or addresses, given as a list or as a comma- or space-separated string.
#[derive(Debug)]
pub struct Names(pub Vec<String>);

impl Read for Names {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        match &node.value {
            Value::Text(text) => {
                let parts =
                    text.split(|c: char| c == ',' || c.is_whitespace()).filter(|part| !part.is_empty());
                Some(Self(parts.map(str::to_owned).collect()))
            }
            _ => Vec::read(node, path, reader).map(Self),
        }
    }
}
