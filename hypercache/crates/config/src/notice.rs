//! Configuration errors and warnings, with their source locations.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Where a value was given.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub enum Place {
    /// A line of a configuration file, counted from 1.
    #[display("{file}:{line}")]
    Line {
        /// The file path as given.
        file: Arc<str>,
        line: u64,
    },
    /// A file as a whole.
    File(Arc<str>),
    Variable(String),
    /// A flag of the command line, with its dashes.
    Flag(&'static str),
    /// A flag of `redis-server` with its dashes, or the text that names Redis's defaults.
    Argument(String),
}

/// Where each key was given, by its path (`network.resp_addr`, `stores[1].name`).
pub type Places = BTreeMap<String, Place>;

/// Collects errors and warnings, and attaches the location of each key.
#[derive(Debug, Default)]
pub struct Findings {
    pub places: Places,
    /// Errors, which prevent startup.
    pub faults: Vec<Notice>,
    pub warnings: Vec<Notice>,
}

impl Findings {
    /// Adds an error for `key`, unless the key or an enclosing section already has one.
    pub fn fault(&mut self, key: &str, message: impl Into<String>) {
        let known = |fault: &Notice| {
            let rest = if fault.key.is_empty() { None } else { key.strip_prefix(fault.key.as_str()) };
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
        };
        if !self.faults.iter().any(known) {
            self.faults.push(Notice::new(self.place_of(key), key, message));
        }
    }

    /// Adds a warning about `key`.
    pub fn warn(&mut self, key: &str, message: impl Into<String>) {
        self.warnings.push(Notice::new(self.place_of(key), key, message));
    }

    /// Where `key` was given, or the section it is missing from.
    fn place_of(&self, key: &str) -> Option<Place> {
        let section = || key.rsplit_once('.').and_then(|(section, _)| self.places.get(section));
        self.places.get(key).or_else(section).cloned()
    }
}

/// An error or warning, with its location and key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    /// Where the value was given; none for a default.
    pub place: Option<Place>,
    /// The path of the key. Empty if the notice is not about a single key.
    pub key: String,
    /// The problem and how to fix it.
    pub message: String,
}

impl Notice {
    pub fn new(place: Option<Place>, key: impl Into<String>, message: impl Into<String>) -> Self {
        Self { place, key: key.into(), message: message.into() }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(place) = &self.place {
            write!(f, "{place}: ")?;
        }
        if !self.key.is_empty() {
            write!(f, "{}: ", self.key)?;
        }
        f.write_str(&self.message)
    }
}

/// One or more configuration errors, displayed one per line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigErrors(pub Vec<Notice>);

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(Notice::to_string)).join("\n"))
    }
}

impl std::error::Error for ConfigErrors {}

impl From<Notice> for ConfigErrors {
    fn from(fault: Notice) -> Self {
        Self(vec![fault])
    }
}

/// Suggests the `known` word closest to `given`, or lists them all if none is close.
pub fn hint<'a>(given: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let known: Vec<&str> = known.into_iter().collect();
    let length = given.chars().count();
    let tolerance = (length / 3).clamp(1, 3);
    let nearest = known
        .iter()
        // Comparing a very long word would take long.
        .filter(|_| length <= 64)
        .map(|word| (strsim::osa_distance(&given.to_lowercase(), &word.to_lowercase()), word))
        .min_by_key(|(distance, _)| *distance)
        .filter(|(distance, _)| *distance <= tolerance);
    match nearest {
        Some((_, word)) => format!("did you mean {word}?"),
        None => format!("expected one of: {}", known.join(", ")),
    }
}

/// Escapes as `str::escape_debug` does, except for combining marks that follow another character.
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        if at > 0 && unicode_normalization::char::is_combining_mark(character) {
            escaped.push(character);
        } else {
            escaped.extend(character.escape_debug());
        }
    }
    escaped
}

/// A value for a message. Control and invisible characters are escaped, but combining marks are not, unlike with
/// `{:?}`.
pub(crate) fn in_quotes(text: &str) -> String {
    let parts: Vec<_> = text.split('\'').map(escape).collect();
    format!("\"{}\"", parts.join("'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_suggests_a_close_match_or_lists_all_words() {
        assert_eq!(hint("resp_adr", ["id", "resp_addr", "http_addr"]), "did you mean resp_addr?");
        assert_eq!(hint("Resp_Addr", ["resp_addr"]), "did you mean resp_addr?");
        assert_eq!(hint("colour", ["id", "data_dir"]), "expected one of: id, data_dir");
        assert_eq!(hint("", ["id"]), "expected one of: id");
    }

    /// Nodes of all releases must agree on these lengths, which count towards the limits of the shared tables.
    #[test]
    fn only_a_leading_combining_mark_is_escaped() {
        assert_eq!(escape("\u{308}u\u{308}\u{200b}'\"\n"), "\\u{308}u\u{308}\\u{200b}\\'\\\"\\n");
    }

    #[test]
    fn a_swap_is_one_edit() {
        assert_eq!(hint("nmae", ["name"]), "did you mean name?");
        assert_eq!(hint("nema", ["name"]), "expected one of: name");
    }

    #[test]
    fn a_notice_shows_location_key_and_message() {
        let line = Place::Line { file: "a.yaml".into(), line: 12 };
        assert_eq!(
            Notice::new(Some(line), "node.id", "is empty").to_string(),
            "a.yaml:12: node.id: is empty"
        );
        assert_eq!(Notice::new(None, "node.id", "is empty").to_string(), "node.id: is empty");
        let flag = Notice::new(Some(Place::Flag("--config")), "", "is empty");
        assert_eq!(flag.to_string(), "--config: is empty");
    }
}
