//! The operators of `BITOP`.

use crate::command::ReplyError;
use crate::command::error;
use crate::value::bits::combine;

const NOT_UNARY: ReplyError = ReplyError::err("BITOP NOT must be called with a single source key.");

/// Decides which bits are set in the result.
#[derive(Debug, Clone, Copy)]
pub(super) enum Operator {
    And,
    Or,
    Xor,
    Not,
    /// Those set in the first source and in no other.
    Diff,
    /// Those set in another source but not in the first.
    Diff1,
    /// Those set in the first source and in another.
    AndOr,
    /// Those set in exactly one source.
    One,
}

const NAMES: [(&str, Operator); 8] = [
    ("AND", Operator::And),
    ("OR", Operator::Or),
    ("XOR", Operator::Xor),
    ("NOT", Operator::Not),
    ("DIFF", Operator::Diff),
    ("DIFF1", Operator::Diff1),
    ("ANDOR", Operator::AndOr),
    ("ONE", Operator::One),
];

impl Operator {
    /// Parses an operator, and checks that it takes this number of sources.
    pub(super) fn parse(word: &[u8], sources: usize) -> Result<Self, ReplyError> {
        let found = NAMES.into_iter().find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()));
        match found.ok_or(error::SYNTAX)? {
            (_, Self::Not) if sources != 1 => Err(NOT_UNARY),
            (name, Self::Diff | Self::Diff1 | Self::AndOr) if sources < 2 => {
                Err(ReplyError::text(format!("BITOP {name} must be called with at least two source keys.")))
            }
            (_, operator) => Ok(operator),
        }
    }

    pub(super) fn is_from_redis_8(self) -> bool {
        matches!(self, Self::Diff | Self::Diff1 | Self::AndOr | Self::One)
    }

    /// `len` is the length of the longest source. Shorter ones are padded with zeros.
    pub(super) fn apply(self, mut sources: impl Iterator<Item: AsRef<[u8]>>, len: usize) -> Vec<u8> {
        match self {
            Self::And => fold(sources, len, |a, b| a & b),
            Self::Or => fold(sources, len, |a, b| a | b),
            Self::Xor => fold(sources, len, |a, b| a ^ b),
            Self::Not => {
                sources.next().map_or_else(Vec::new, |only| only.as_ref().iter().map(|byte| !byte).collect())
            }
            Self::Diff => others_with_first(sources, len, |others, first| first & !others),
            Self::Diff1 => others_with_first(sources, len, |others, first| others & !first),
            Self::AndOr => others_with_first(sources, len, |others, first| first & others),
            Self::One => exactly_one(sources, len),
        }
    }
}

/// The bytes of a source. A missing one is empty.
fn bytes(source: Option<&impl AsRef<[u8]>>) -> &[u8] {
    source.map_or(&[], AsRef::as_ref)
}

/// Combines two sources into a new buffer, without copying either first.
fn pair(first: &[u8], second: &[u8], len: usize, with: impl Fn(u8, u8) -> u8) -> Vec<u8> {
    let mut result = Vec::with_capacity(len);
    result.extend(first.iter().zip(second).map(|(a, b)| with(*a, *b)));
    let common = result.len();
    result.extend(first[common..].iter().map(|a| with(*a, 0)));
    result.extend(second[common..].iter().map(|b| with(0, *b)));
    result.resize(len, 0);
    result
}

fn fold(mut sources: impl Iterator<Item: AsRef<[u8]>>, len: usize, with: impl Fn(u8, u8) -> u8) -> Vec<u8> {
    let first = sources.next();
    let first = bytes(first.as_ref());
    let Some(second) = sources.next() else { return pair(first, &[], len, |a, _| a) };
    let mut result = pair(first, second.as_ref(), len, &with);
    sources.for_each(|source| combine(&mut result, source.as_ref(), &with));
    result
}

/// Combines the union of the other sources with the first.
fn others_with_first(
    mut sources: impl Iterator<Item: AsRef<[u8]>>,
    len: usize,
    with: impl Fn(u8, u8) -> u8,
) -> Vec<u8> {
    let Some(first) = sources.next() else { return Vec::new() };
    let mut result = fold(sources, len, |a, b| a | b);
    combine(&mut result, first.as_ref(), with);
    result
}

fn exactly_one(mut sources: impl Iterator<Item: AsRef<[u8]>>, len: usize) -> Vec<u8> {
    let (first, second) = (sources.next(), sources.next());
    let (first, second) = (bytes(first.as_ref()), bytes(second.as_ref()));
    let mut once = pair(first, second, len, |a, b| a ^ b);
    let mut repeated = pair(first, second, len, |a, b| a & b);
    for source in sources {
        for ((once, repeated), byte) in once.iter_mut().zip(&mut repeated).zip(source.as_ref()) {
            *repeated |= *once & byte;
            *once = (*once | byte) & !*repeated;
        }
    }
    once
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::value::bits::get;

    proptest! {
        #[test]
        fn each_bit_follows_from_the_sources_that_have_it(sources in vec(vec(any::<u8>(), 0..5), 1..5)) {
            for (name, operator) in NAMES {
                let sources = if name == "NOT" { &sources[..1] } else { &sources[..] };
                let len = sources.iter().map(Vec::len).max().unwrap();
                let result = operator.apply(sources.iter(), len);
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
                    prop_assert_eq!(get(&result, bit), expected, "{} {}", name, bit);
                }
            }
        }
    }
}
