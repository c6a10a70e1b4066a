//! Splits text into words, and folds and stems them.

use std::borrow::Cow;

use frostem::{Algorithm, Stemmer};
use hypercache_resp::Args;

use crate::error::{Error, excerpt};

/// Redis's default stop words, sorted.
const STOP_WORDS: [&str; 33] = [
    "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it", "no",
    "not", "of", "on", "or", "such", "that", "the", "their", "then", "there", "these", "they", "this", "to",
    "was", "will", "with",
];
/// Shorter words are indexed without a stem, as with Redis's default `MINSTEMLEN`.
const STEMMED_BYTES_MIN: usize = 4;
/// Bounds the time for stemming one word.
const STEMMED_BYTES_MAX: usize = 128;

#[derive(Debug, Clone, Copy)]
pub struct Language(Algorithm);

impl Language {
    pub const ENGLISH: Self = Self(Algorithm::English);

    pub fn parse(name: &[u8]) -> Result<Self, Error> {
        let found = Algorithm::all().iter().find(|known| name.eq_ignore_ascii_case(known.name().as_bytes()));
        found
            .map(|found| Self(*found))
            .ok_or_else(|| Error::Unsupported(format!("LANGUAGE {}", excerpt(name))))
    }

    pub fn name(self) -> &'static str {
        self.0.name()
    }

    /// The stem of a folded word.
    pub fn stem(self, word: &[u8]) -> Cow<'_, [u8]> {
        match str::from_utf8(word) {
            Ok(text) if word.len() <= STEMMED_BYTES_MAX => match Stemmer::new(self.0).stem(text) {
                Cow::Borrowed(stem) => stem.as_bytes().into(),
                Cow::Owned(stem) => stem.into_bytes().into(),
            },
            _ => word.into(),
        }
    }

    /// The stem under which a document's word is also found.
    pub fn indexed_stem(self, word: &[u8]) -> Option<Cow<'_, [u8]>> {
        (word.len() >= STEMMED_BYTES_MIN).then(|| self.stem(word)).filter(|stem| **stem != *word)
    }
}

/// The words that are neither indexed nor searched.
#[derive(Debug)]
pub enum StopWords {
    Default,
    /// Folded and sorted.
    Custom(Vec<Vec<u8>>),
}

impl StopWords {
    pub fn custom(words: Args<'_>) -> Self {
        let mut words: Vec<_> = words.iter().map(|word| fold(word).into_owned()).collect();
        words.sort_unstable();
        words.dedup();
        Self::Custom(words)
    }

    pub fn contains(&self, word: &[u8]) -> bool {
        match self {
            Self::Default => STOP_WORDS.binary_search_by(|stop| stop.as_bytes().cmp(word)).is_ok(),
            Self::Custom(words) => words.binary_search_by(|stop| stop[..].cmp(word)).is_ok(),
        }
    }
}

/// Converts to lower case, character by character, so that a prefix stays a prefix.
pub fn fold(text: &[u8]) -> Cow<'_, [u8]> {
    if text.is_ascii() {
        return if text.iter().any(u8::is_ascii_uppercase) {
            text.to_ascii_lowercase().into()
        } else {
            text.into()
        };
    }
    let mut folded = Vec::with_capacity(text.len());
    for chunk in text.utf8_chunks() {
        for lower in chunk.valid().chars().flat_map(char::to_lowercase) {
            folded.extend_from_slice(lower.encode_utf8(&mut [0; 4]).as_bytes());
        }
        folded.extend_from_slice(chunk.invalid());
    }
    folded.into()
}

pub fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Whether `text` starts with a backslash that makes the next byte part of a word.
pub fn starts_with_escape(text: &[u8]) -> bool {
    matches!(text, [b'\\', next, ..] if next.is_ascii_punctuation() || next.is_ascii_whitespace())
}

pub fn unescape(mut text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    while !text.is_empty() {
        let at = usize::from(starts_with_escape(text));
        plain.push(text[at]);
        text = &text[at + 1..];
    }
    plain
}

/// The folded words of a text. A backslash is dropped, and keeps the next byte from ending the word.
pub fn words(mut text: &[u8]) -> impl Iterator<Item = Cow<'_, [u8]>> {
    std::iter::from_fn(move || {
        text = &text[text.iter().position(|byte| is_word_byte(*byte) || *byte == b'\\')?..];
        let plain = text.split_off(..text.iter().take_while(|byte| is_word_byte(**byte)).count())?;
        if !text.starts_with(b"\\") {
            return Some(fold(plain));
        }
        let mut word = plain.to_vec();
        while let Some(&byte) = text.first().filter(|byte| is_word_byte(**byte) || **byte == b'\\') {
            text = &text[1..];
            word.extend(if byte == b'\\' { text.split_off_first().copied() } else { Some(byte) });
        }
        Some(fold(&word).into_owned().into())
    })
    .filter(|word| !word.is_empty())
}
