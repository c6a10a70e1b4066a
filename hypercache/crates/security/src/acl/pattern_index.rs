//! Finds the patterns that may match a key or a channel, without visiting the others.

use std::collections::BTreeMap;

/// The positions of glob patterns in a list: by the length of their literal prefix, and then by that prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct PatternIndex(BTreeMap<usize, BTreeMap<Box<[u8]>, Vec<usize>>>);

impl PatternIndex {
    pub fn insert(&mut self, pattern: &[u8], position: usize) {
        let length = pattern.iter().take_while(|byte| !b"*?[\\".contains(byte)).count();
        self.0.entry(length).or_default().entry(pattern[..length].into()).or_default().push(position);
    }

    /// The first position that `accepts`, among the patterns that may match or equal `text`.
    pub fn find(&self, text: &[u8], accepts: impl Fn(usize) -> bool) -> Option<usize> {
        let lists = self.0.iter().filter_map(|(length, prefixes)| prefixes.get(text.get(..*length)?));
        lists.flatten().copied().find(|position| accepts(*position))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use hypercache_data::value::glob::matches;

    use super::*;

    proptest::proptest! {
        #[test]
        fn only_patterns_that_cannot_match_are_skipped(pattern in r"[ab*?\[\]\\]{0,4}", text in r"[ab*\[\\]{0,4}", others in 0..1000_usize) {
            let (mut index, visits) = (PatternIndex::default(), Cell::new(0));
            (1..others).for_each(|at| index.insert(format!("c{at}:*").as_bytes(), at));
            index.insert(pattern.as_bytes(), 0);
            let is_match = matches(pattern.as_bytes(), text.as_bytes()) || pattern == text;
            let found = index.find(text.as_bytes(), |_| visits.replace(visits.get() + 1) == 0 && is_match);
            assert_eq!((found.is_some(), visits.get() <= 1), (is_match, true));
        }
    }
}
