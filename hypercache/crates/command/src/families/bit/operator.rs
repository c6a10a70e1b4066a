//! The operators of `BITOP`.

use hypercache_base::named_enum;
use hypercache_data::value::bits::combine;

use crate::{ReplyError, error};

const NOT_UNARY: ReplyError = ReplyError::err("BITOP NOT must be called with a single source key.");

named_enum! {
    /// Decides which bits are set in the result.
    pub(super) enum Operator as name {
        And = "AND",
        Or = "OR",
        Xor = "XOR",
        Not = "NOT",
        /// Those set in the first source and in no other.
        Diff = "DIFF",
        /// Those set in another source but not in the first.
        Diff1 = "DIFF1",
        /// Those set in the first source and in another.
        AndOr = "ANDOR",
        /// Those set in exactly one source.
        One = "ONE",
    }
}

impl Operator {
    /// Parses an operator, and checks that it takes this number of sources.
    pub(super) fn parse(word: &[u8], sources: usize) -> Result<Self, ReplyError> {
        let found = Self::ALL
            .map(|it| (it.name(), it))
            .into_iter()
            .find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()));
        match found.ok_or(error::SYNTAX)? {
            (_, Self::Not) if sources != 1 => Err(NOT_UNARY),
            (name, Self::Diff | Self::Diff1 | Self::AndOr) if sources < 2 => {
                Err(ReplyError::text(format!("BITOP {name} must be called with at least two source keys.")))
            }
            (_, operator) => Ok(operator),
        }
    }

    /// `len` is the length of the longest source. Shorter ones are padded with zeros.
    pub(super) fn apply(self, sources: &[impl AsRef<[u8]>], len: usize) -> Vec<u8> {
        match self {
            Self::And => fold(sources, len, |a, b| a & b),
            Self::Or => fold(sources, len, |a, b| a | b),
            Self::Xor => fold(sources, len, |a, b| a ^ b),
            Self::Not => merge(first_three(sources), len, |only, _, _| !only),
            Self::Diff => first_with_others(sources, len, |first, others| first & !others),
            Self::Diff1 => first_with_others(sources, len, |first, others| others & !first),
            Self::AndOr => first_with_others(sources, len, |first, others| first & others),
            Self::One => exactly_one(sources, len),
        }
    }
}

/// Missing sources are empty.
fn first_three(sources: &[impl AsRef<[u8]>]) -> [&[u8]; 3] {
    std::array::from_fn(|at| sources.get(at).map_or(&[][..], AsRef::as_ref))
}

/// Combines three sources in one pass. Their number is fixed so that the compiler vectorizes the loop.
fn merge(sources: [&[u8]; 3], len: usize, with: impl Fn(u8, u8, u8) -> u8) -> Vec<u8> {
    static ZEROS: [u8; 4096] = [0; 4096];
    let mut result = Vec::with_capacity(len);
    while result.len() < len {
        let at = result.len();
        let padding = &ZEROS[..ZEROS.len().min(len - at)];
        let [a, b, c] = sources.map(|source| if at < source.len() { &source[at..] } else { padding });
        result.extend(a.iter().zip(b).zip(c).map(|((a, b), c)| with(*a, *b, *c)));
    }
    result
}

fn fold(sources: &[impl AsRef<[u8]>], len: usize, with: impl Fn(u8, u8) -> u8) -> Vec<u8> {
    let head = first_three(sources);
    let mut result = match sources.len() {
        1 => merge(head, len, |a, _, _| a),
        2 => merge(head, len, |a, b, _| with(a, b)),
        _ => merge(head, len, |a, b, c| with(with(a, b), c)),
    };
    sources.iter().skip(3).for_each(|source| combine(&mut result, source.as_ref(), &with));
    result
}

/// Combines the first source with the union of the others.
fn first_with_others(sources: &[impl AsRef<[u8]>], len: usize, with: impl Fn(u8, u8) -> u8) -> Vec<u8> {
    if sources.len() <= 3 {
        return merge(first_three(sources), len, |a, b, c| with(a, b | c));
    }
    let mut result = fold(&sources[1..], len, |a, b| a | b);
    combine(&mut result, sources[0].as_ref(), |others, first| with(first, others));
    result
}

fn exactly_one(sources: &[impl AsRef<[u8]>], len: usize) -> Vec<u8> {
    let mut once = merge(first_three(sources), len, |a, b, c| (a ^ b ^ c) & !(a & b));
    if sources.len() > 3 {
        let mut seen = merge(first_three(sources), len, |a, b, c| a | b | c);
        for source in &sources[3..] {
            for ((once, seen), byte) in once.iter_mut().zip(&mut seen).zip(source.as_ref()) {
                *once = (*once & !byte) | (byte & !*seen);
                *seen |= byte;
            }
        }
    }
    once
}

#[cfg(test)]
mod tests {
    use hypercache_data::value::bits::get;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_short_source_is_padded_to_any_length() {
        let mut expected = vec![0xff; 10_000];
        let result = Operator::Xor.apply(&[&[0x0f], &expected[..]], expected.len());
        expected[0] = 0xf0;
        assert_eq!(result, expected);
    }

    proptest! {
        #[test]
        fn each_bit_follows_from_the_sources_that_have_it(sources in vec(vec(any::<u8>(), 0..5), 1..7)) {
            for operator in Operator::ALL {
                let sources = if operator == Operator::Not { &sources[..1] } else { &sources[..] };
                let len = sources.iter().map(Vec::len).max().unwrap();
                let result = operator.apply(sources, len);
                prop_assert_eq!(result.len(), len);
                for bit in 0..8 * len as u64 {
                    let first = get(&sources[0], bit);
                    let count = sources.iter().filter(|source| get(source, bit)).count();
                    let expected = match operator {
                        Operator::And => count == sources.len(),
                        Operator::Or => count > 0,
                        Operator::Xor => count % 2 == 1,
                        Operator::Not => !first,
                        Operator::Diff => first && count == 1,
                        Operator::Diff1 => !first && count > 0,
                        Operator::AndOr => first && count > 1,
                        Operator::One => count == 1,
                    };
                    prop_assert_eq!(get(&result, bit), expected, "{:?} {}", operator, bit);
                }
            }
        }
    }
}
