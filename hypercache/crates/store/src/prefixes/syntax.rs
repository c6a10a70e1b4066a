//! Splits a key into words, and replaces the identifiers among them with `*`.
//!
//! Hard separators such as `:` divide a key into segments, and soft ones such as `_` divide a segment into words. The
//! pattern of a pattern is the same pattern.

/// Only this many bytes of a key are examined.
const KEY_BYTES_MAX: usize = 256;
/// The rest of a key becomes one `*` once its pattern has this many bytes or parts.
const PATTERN_BYTES_MAX: usize = 96;
const PARTS_MAX: usize = 12;
/// A longer word is an identifier.
const WORD_BYTES_MAX: usize = 32;

/// What becomes of a word that does not look like an identifier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It stays.
    Keep,
    /// Its trailing digits become `*`.
    Stem,
    /// It becomes `*`, together with the rest of its segment.
    Collapse,
}

#[inline]
fn is_hard(byte: u8) -> bool {
    matches!(byte, b':' | b'/' | b'|' | b'#' | b'{' | b'}' | b'=' | b',' | b';' | b'&' | b'?' | b' ')
        || matches!(byte, b'[' | b']' | b'(' | b')')
}

#[inline]
fn is_soft(byte: u8) -> bool {
    matches!(byte, b'.' | b'_' | b'-' | b'@' | b'+')
}

/// Writes the pattern of `key` to `out`. `judge` gets the pattern so far and the next word.
pub(super) fn write_pattern(key: &[u8], out: &mut String, mut judge: impl FnMut(&str, &str) -> Verdict) {
    out.clear();
    let mut rest = &key[..key.len().min(KEY_BYTES_MAX)];
    let mut parts = 0;
    while let Some(&first) = rest.first() {
        if parts == PARTS_MAX || out.len() >= PATTERN_BYTES_MAX {
            return push_wildcard(out);
        }
        let length = if is_hard(first) {
            out.push(char::from(first));
            1
        } else {
            let segment = &rest[..rest.iter().position(|byte| is_hard(*byte)).unwrap_or(rest.len())];
            parts += usize::from(!is_soft(first));
            write_part(segment, out, &mut judge)
        };
        rest = &rest[length..];
    }
    if key.len() > KEY_BYTES_MAX || key.is_empty() {
        push_wildcard(out);
    }
}

/// Writes the first word or soft separator of what is left of a segment, and returns its length.
fn write_part(segment: &[u8], out: &mut String, judge: &mut impl FnMut(&str, &str) -> Verdict) -> usize {
    let word = &segment[..segment.iter().position(|byte| is_soft(*byte)).unwrap_or(segment.len())];
    let starts_segment = out.bytes().next_back().is_none_or(is_hard);
    let is_plain = word.len() >= 3 && word.iter().all(u8::is_ascii_lowercase);
    let is_token = !is_plain && (starts_segment || !word.is_empty()) && is_random(segment);
    if is_token || starts_segment && is_email(segment) {
        push_wildcard(out);
        return segment.len();
    }
    if word.is_empty() {
        out.push(char::from(segment[0]));
        return 1;
    }
    if starts_with_uuid(segment) {
        push_wildcard(out);
        return UUID_BYTES;
    }
    let Some(text) = str::from_utf8(word).ok().filter(|text| is_plain_enough(text)) else {
        push_wildcard(out);
        return word.len();
    };
    match judge(out, text) {
        Verdict::Keep => out.push_str(text),
        Verdict::Stem => {
            out.push_str(stem(text).unwrap_or_default());
            out.push('*');
        }
        Verdict::Collapse => {
            push_wildcard(out);
            return segment.len();
        }
    }
    word.len()
}

/// Identifiers that only soft separators divide, like the parts of a date, share one `*`.
fn push_wildcard(out: &mut String) {
    let trimmed = out.trim_end_matches(|last| u8::try_from(last).is_ok_and(is_soft));
    if trimmed.ends_with('*') {
        out.truncate(trimmed.len());
    } else {
        out.push('*');
    }
}

/// The letters of a word that has the form `user17` or `user*`.
pub(super) fn stem(word: &str) -> Option<&str> {
    let letters = word.bytes().take_while(u8::is_ascii_alphabetic).count();
    let (stem, number) = word.split_at(letters);
    let is_number = number == "*" || !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    (letters > 0 && is_number).then_some(stem)
}

/// Whether a word could be a name. Names may have a few digits, like `v2` and `i18n`.
fn is_plain_enough(word: &str) -> bool {
    let digits = word.bytes().filter(u8::is_ascii_digit).count();
    let is_hex = word.bytes().all(|byte| byte.is_ascii_hexdigit());
    if word.len() > WORD_BYTES_MAX || is_hex && (word.len() >= 8 || digits > 0 && word.len() >= 4) {
        return false;
    }
    stem(word).is_some()
        || !word.chars().any(|letter| letter == '*' || letter.is_control())
            && (digits == 0 || digits <= 2 && digits < word.len() && word.len() < 8)
}

const UUID_BYTES: usize = 36;

fn starts_with_uuid(text: &[u8]) -> bool {
    let fits = |(at, byte): (usize, &u8)| match at {
        8 | 13 | 18 | 23 => *byte == b'-',
        _ => byte.is_ascii_hexdigit(),
    };
    text.get(..UUID_BYTES).is_some_and(|uuid| uuid.iter().enumerate().all(fits))
}

fn is_email(text: &[u8]) -> bool {
    text.iter().position(|byte| *byte == b'@').is_some_and(|at| at > 0 && text[at..].contains(&b'.'))
}

/// Whether text changes between digits, upper case and lower case as often as Base64 does.
fn is_random(text: &[u8]) -> bool {
    if text.len() < 16 || !text.iter().any(u8::is_ascii_uppercase) {
        return false;
    }
    let class = |byte: u8| (byte.is_ascii_digit(), byte.is_ascii_uppercase());
    let changes = text.windows(2).filter(|pair| class(pair[0]) != class(pair[1])).count();
    changes * 5 >= text.len() * 2
}
