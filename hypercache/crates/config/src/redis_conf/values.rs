//! The types of values that the configuration keys do not check themselves.

use crate::notice::in_quotes;
use crate::read::boolean;
use crate::units::Size;
use crate::yaml::Value;

/// What a directive accepts.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    YesNo,
    /// An integer from the first bound to the second.
    Integer(i64, i64),
    /// Bytes from the first bound to the second, with or without a unit.
    Memory(i64, i64),
    /// One of these words.
    Word(&'static [&'static str]),
    /// One or more of these words, separated by spaces.
    Words(&'static [&'static str]),
    /// Numbers from 0 to 100, separated by spaces.
    Percentiles,
    /// Glob patterns of keys, separated by spaces.
    Patterns,
    /// Entries of the form `pattern=role`, separated by spaces.
    Roles,
    /// A file name without a directory.
    FileName,
    /// Anything.
    Text,
}

/// Any size that Redis accepts.
pub const MEMORY: Kind = Kind::Memory(0, i64::MAX);

impl Kind {
    /// Checks a value, and returns it in its canonical form.
    pub fn check(self, text: &str) -> Result<String, String> {
        let invalid = |expected: &str| format!("{} is not valid: expected {expected}", in_quotes(text));
        match self {
            Self::YesNo => boolean(&Value::Text(text.to_owned()))
                .map(|is_on| if is_on { "yes" } else { "no" }.to_owned())
                .ok_or_else(|| invalid("yes or no")),
            Self::Integer(least, most) => integer(text, least, most).map(|number| number.to_string()),
            Self::Memory(least, most) => {
                let Size(bytes) = text.parse()?;
                let bytes = i64::try_from(bytes).map_err(|_| invalid("a smaller size"))?;
                integer(&bytes.to_string(), least, most).map(|bytes| bytes.to_string())
            }
            Self::Word(words) => {
                let found = words.iter().find(|word| word.eq_ignore_ascii_case(text));
                found.map(|word| (*word).to_owned()).ok_or_else(|| invalid(&words.join(" or ")))
            }
            Self::Words(words) => {
                let found: Result<Vec<_>, _> =
                    text.split(' ').map(|word| Self::Word(words).check(word)).collect();
                Ok(found?.join(" "))
            }
            Self::Percentiles => {
                let parse = |word: &str| word.parse().ok().filter(|it: &f64| (0.0..=100.0).contains(it));
                let numbers: Option<Vec<String>> =
                    text.split_ascii_whitespace().map(|word| parse(word).map(|it| it.to_string())).collect();
                let numbers = numbers.filter(|numbers| numbers.len() <= 64);
                numbers.map(|it| it.join(" ")).ok_or_else(|| invalid("up to 64 numbers from 0 to 100"))
            }
            Self::Patterns => key_patterns(text).map(|patterns| patterns.join(" ")),
            Self::Roles => crate::role::pattern_roles(text).map(|_| text.to_owned()),
            Self::FileName if text.is_empty() || text.contains('/') => {
                Err(invalid("a file name without a directory"))
            }
            Self::FileName | Self::Text => Ok(text.to_owned()),
        }
    }
}

/// An integer from `least` to `most`.
pub fn integer(text: &str, least: i64, most: i64) -> Result<i64, String> {
    let number = text.parse().ok().filter(|number| (least..=most).contains(number));
    number.ok_or_else(|| match most {
        i64::MAX => format!("{} is not valid: expected an integer of at least {least}", in_quotes(text)),
        _ => format!("{} is not valid: expected an integer from {least} to {most}", in_quotes(text)),
    })
}

/// Reads the value of `prefix-patterns`.
///
/// # Errors
/// There are too many patterns, or one is invalid.
pub fn key_patterns(text: &str) -> Result<Vec<Box<str>>, String> {
    let patterns: Vec<Box<str>> = text.split_whitespace().map(Box::from).collect();
    let is_valid = |it: &str| it.len() <= 128 && !it.contains(char::is_control) && it != "other";
    if patterns.len() <= 64 && patterns.iter().all(|pattern| is_valid(pattern)) {
        return Ok(patterns);
    }
    Err("expected up to 64 printable patterns of up to 128 bytes, none of them 'other'".to_owned())
}
