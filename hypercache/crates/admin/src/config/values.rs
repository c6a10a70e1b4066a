//! Parses the values of `CONFIG SET`, with Redis's error messages.

use std::path::PathBuf;

use hypercache_config::redis_conf::values::Kind;
use hypercache_config::{Store, Tls, Word};
use hypercache_data::value::number::decimal;

pub const IMMUTABLE: &str = "can't set immutable config";

/// The placeholder for a secret that is set.
pub const HIDDEN: &str = "(hidden)";

/// Applies a validated change. Cannot fail.
pub type Apply<'a> = Box<dyn FnOnce() + 'a>;

/// A change to the settings of a numbered database. Writing it to disk can fail.
pub type DatabaseChange = Box<dyn Fn(&mut Store)>;

/// A change to the TLS settings. Loading the files can fail.
pub type TlsChange = Box<dyn Fn(&mut Tls)>;

/// Redis's memory units. The one-letter units are powers of 1000.
const UNITS: [(&str, u64); 8] = [
    ("", 1),
    ("b", 1),
    ("k", 1000),
    ("kb", 1 << 10),
    ("m", 1_000_000),
    ("mb", 1 << 20),
    ("g", 1_000_000_000),
    ("gb", 1 << 30),
];

/// Parses an integer from `min` to `max`.
pub fn integer(text: &str, min: i64, max: i64) -> Result<i64, String> {
    let number = decimal(text.as_bytes()).ok_or("argument couldn't be parsed into an integer")?;
    if (min..=max).contains(&number) { Ok(number) } else { Err(out_of_range(min, max)) }
}

/// Parses a size from `min` to `max` bytes, with an optional unit.
pub fn memory(text: &str, min: i64, max: i64) -> Result<u64, String> {
    const NOT_MEMORY: &str = "argument must be a memory value";
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    let number: u64 = number.parse().map_err(|_| NOT_MEMORY)?;
    let unit = UNITS.iter().find(|(name, _)| unit.eq_ignore_ascii_case(name)).ok_or(NOT_MEMORY)?;
    let bytes = number.checked_mul(unit.1).and_then(|bytes| i64::try_from(bytes).ok()).ok_or(NOT_MEMORY)?;
    if (min..=max).contains(&bytes) { Ok(bytes.unsigned_abs()) } else { Err(out_of_range(min, max)) }
}

/// Parses a boolean as 0 or 1, an integer or a size.
pub fn number_of(kind: Kind, text: &str) -> Result<i64, String> {
    match kind {
        Kind::YesNo => Ok((yes_or_no(text)? == "yes").into()),
        Kind::Integer(min, max) => integer(text, min, max),
        Kind::Memory(min, max) => memory(text, min, max).map(u64::cast_signed),
        _ => Err(IMMUTABLE.to_owned()),
    }
}

/// The inverse of `number_of`.
pub fn format_number(kind: Kind, number: i64) -> String {
    if matches!(kind, Kind::YesNo) { format_bool(number != 0) } else { number.to_string() }
}

pub fn format_path(path: Option<&PathBuf>) -> String {
    path.map(|path| path.display().to_string()).unwrap_or_default()
}

pub fn format_secret(is_set: bool) -> String {
    if is_set { HIDDEN } else { "" }.to_owned()
}

pub fn format_bool(value: bool) -> String {
    if value { "yes" } else { "no" }.to_owned()
}

fn out_of_range(min: i64, max: i64) -> String {
    format!("argument must be between {min} and {max} inclusive")
}

/// Matches one of `words`, ignoring case.
pub fn word(text: &str, words: &[&'static str]) -> Result<&'static str, String> {
    let known = words.iter().find(|word| word.eq_ignore_ascii_case(text));
    known.copied().ok_or_else(|| format!("argument(s) must be one of the following: {}", words.join(", ")))
}

/// As `word`, but returns the value that the word stands for.
pub fn choice<T: Copy>(text: &str, choices: &[(&'static str, T)]) -> Result<T, String> {
    let name = word(text, &Vec::from_iter(choices.iter().map(|(name, _)| *name)))?;
    Ok(choices.iter().find(|(known, _)| *known == name).expect("`word` returns one of these names").1)
}

/// Parses one of the words of a setting's type.
pub fn word_of<W: Word>(text: &str) -> Result<W, String> {
    choice(text, W::WORDS)
}

/// Accepts any text.
pub fn owned(text: &str) -> Result<String, String> {
    Ok(text.to_owned())
}

pub fn yes_or_no(text: &str) -> Result<&'static str, String> {
    word(text, &["yes", "no"]).map_err(|_| "argument must be 'yes' or 'no'".to_owned())
}

/// Accepts only the current value. Any other is rejected as unsupported, with `reason`.
pub fn only<'a>(value: &str, present: &str, reason: &str) -> Result<Apply<'a>, String> {
    if value == present { Ok(Box::new(|| ())) } else { Err(format!("not supported: {reason}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_has_redis_units() {
        for (text, bytes) in [
            ("0", 0),
            ("100", 100),
            ("1k", 1000),
            ("1kb", 1024),
            ("100MB", 100 << 20),
            ("2g", 2_000_000_000),
            ("1gb", 1 << 30),
        ] {
            assert_eq!(memory(text, 0, i64::MAX), Ok(bytes), "{text}");
        }
        for text in ["", "mb", "-1", "1.5gb", "10 mb", "1tb", "99999999999gb", "9223372036854775808", "ä"] {
            assert_eq!(
                memory(text, 0, i64::MAX),
                Err("argument must be a memory value".to_owned()),
                "{text}"
            );
        }
        assert_eq!(memory("5", 10, 20), Err("argument must be between 10 and 20 inclusive".to_owned()));
    }

    #[test]
    fn parse_errors_name_the_valid_values() {
        assert_eq!(integer("7", 0, 7), Ok(7));
        assert_eq!(integer("8", 0, 7), Err("argument must be between 0 and 7 inclusive".to_owned()));
        assert_eq!(integer("seven", 0, 7), Err("argument couldn't be parsed into an integer".to_owned()));
        assert_eq!(word("B", &["a", "b"]), Ok("b"));
        assert_eq!(word("c", &["a", "b"]), Err("argument(s) must be one of the following: a, b".to_owned()));
        assert_eq!(yes_or_no("YES"), Ok("yes"));
        assert_eq!(yes_or_no("true"), Err("argument must be 'yes' or 'no'".to_owned()));
    }
}
