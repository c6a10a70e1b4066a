//! Maps keys to patterns: pinned ones first, then discovered ones.
//!
//! Most keys differ from a recent one only in their numbers. A small cache, indexed by a hash that ignores numbers,
//! saves parsing those.

use std::sync::Arc;

use hypercache_data::value::glob;

use crate::prefixes::vocabulary::{Origin, Vocabulary};

const CACHED: usize = 32;
/// The vocabulary learns from this many keys of a cache entry, and then from one in `LEARN_EVERY`.
const LEARN_FIRST: u32 = 128;
const LEARN_EVERY: u32 = 32;
/// Longer keys are not cached.
const KEY_BYTES_MAX: usize = 128;

#[derive(Debug, Clone, Default)]
pub(super) struct Classifier {
    pub pinned: Arc<Vec<Box<str>>>,
    pub vocabulary: Vocabulary,
    cache: [Cached; CACHED],
    text: String,
}

#[derive(Debug, Clone, Default)]
struct Cached {
    shape: u64,
    /// The vocabulary's version.
    version: u64,
    /// 0 if the entry is empty.
    uses: u32,
    /// Whether the key passes a collapsed position, which needs every key of a survey.
    is_counted: bool,
    pattern: String,
}

impl Classifier {
    pub(super) fn pattern(&mut self, key: &[u8], origin: Origin) -> &str {
        if let Some(pinned) = self.pinned.iter().find(|pinned| glob::matches(pinned.as_bytes(), key)) {
            return pinned;
        }
        if key.len() > KEY_BYTES_MAX {
            self.vocabulary.classify(key, origin, &mut self.text);
            return &self.text;
        }
        let shape = shape(key);
        let cached = &mut self.cache[(shape >> 32) as usize % CACHED];
        let is_valid =
            cached.uses > 0 && cached.shape == shape && cached.version == self.vocabulary.version();
        cached.uses = if is_valid { cached.uses.wrapping_add(1) } else { 1 };
        let learns = cached.uses <= LEARN_FIRST
            || cached.uses.is_multiple_of(LEARN_EVERY)
            || cached.is_counted && origin == Origin::Survey;
        if learns {
            cached.is_counted = self.vocabulary.classify(key, origin, &mut cached.pattern);
            (cached.shape, cached.version) = (shape, self.vocabulary.version());
        }
        &cached.pattern
    }

    pub(super) fn is_pinned(&self, pattern: &str) -> bool {
        self.pinned.iter().any(|pinned| **pinned == *pattern)
    }

    /// What a pattern has become since it was found.
    pub(super) fn update(&mut self, pattern: &str) -> Box<str> {
        if self.is_pinned(pattern) {
            return pattern.into();
        }
        self.vocabulary.classify(pattern.as_bytes(), Origin::Lookup, &mut self.text);
        self.text.as_str().into()
    }
}

/// A hash of a key in which all numbers are equal, except short ones inside a word, like that of `v2`.
fn shape(key: &[u8]) -> u64 {
    /// Stands for a number; no byte has this value.
    const NUMBER: u64 = 0x100;
    let mix = |hash: u64, part: u64| (hash.rotate_left(23) ^ part).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let is_boundary = |byte: u8| matches!(byte, b':' | b'/' | b'.' | b'_' | b'-' | b'{' | b'}');
    let (mut hash, mut at) = (1, 0);
    while at < key.len() {
        let start = at;
        while at < key.len() && key[at].is_ascii_digit() {
            at += 1;
        }
        let is_alone =
            || (start == 0 || is_boundary(key[start - 1])) && (at == key.len() || is_boundary(key[at]));
        if at - start >= 3 || at > start && is_alone() {
            hash = mix(hash, NUMBER);
            continue;
        }
        at = at.max(start + 1);
        hash = mix(hash, key[start].into());
        if at - start == 2 {
            hash = mix(hash, key[start + 1].into());
        }
    }
    hash
}

#[cfg(test)]
mod tests {
    use hypercache_data::value::split_mix;

    use super::*;

    #[test]
    fn the_cache_changes_no_pattern() {
        let forms = ["user:#:cart", "api/v#/x", "key#", "#x:y", "a#b#", "ip:#.#", "f#", "{#}#"];
        let (mut cached, mut random, mut expected) = (Classifier::default(), 9, String::new());
        for form in forms.into_iter().flat_map(|form| [form; 2000]) {
            let mut number = |part: &str| {
                let digits = 1 + split_mix::next(&mut random) % 5;
                part.replace('#', &(split_mix::next(&mut random) % 10_u64.pow(digits as u32)).to_string())
            };
            let key: String = form.split_inclusive('#').map(&mut number).collect();
            let found = cached.pattern(key.as_bytes(), Origin::Traffic).to_owned();
            cached.vocabulary.classify(key.as_bytes(), Origin::Lookup, &mut expected);
            assert_eq!(found, expected, "{key}");
        }
    }
}
