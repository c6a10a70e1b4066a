//! Patterns that expand to many terms: prefixes, suffixes, infixes, wildcards and fuzzy words.

use crate::error::Error;
use crate::meter::Meter;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Piece {
    Byte(u8),
    /// Any one character.
    One,
    /// Any number of characters.
    Any,
}

#[derive(Debug)]
pub enum Pattern {
    Nothing,
    Glob(Vec<Piece>),
    /// The terms within a Levenshtein distance of a word.
    Fuzzy(Vec<char>, usize),
}

impl Pattern {
    /// `text`, with anything before it, after it, or both. An empty text, as from a missing input, matches nothing.
    pub fn affix(any_before: bool, text: &[u8], any_after: bool) -> Self {
        if text.is_empty() {
            return Self::Nothing;
        }
        let any = |wanted: bool| wanted.then_some(Piece::Any).into_iter();
        Self::Glob(
            any(any_before).chain(text.iter().copied().map(Piece::Byte)).chain(any(any_after)).collect(),
        )
    }

    /// A pattern with `*`, `?` and backslash escapes.
    pub fn wildcard(text: &[u8]) -> Self {
        let mut bytes = text.iter().copied();
        let pieces = std::iter::from_fn(|| {
            Some(match bytes.next()? {
                b'*' => Piece::Any,
                b'?' => Piece::One,
                b'\\' => Piece::Byte(bytes.next()?),
                byte => Piece::Byte(byte),
            })
        });
        Self::Glob(pieces.collect())
    }

    /// The bytes that every matching term starts with.
    pub fn prefix(&self) -> Vec<u8> {
        let Self::Glob(pieces) = self else { return Vec::new() };
        pieces
            .iter()
            .map_while(|piece| if let Piece::Byte(byte) = piece { Some(*byte) } else { None })
            .collect()
    }

    pub fn matches(&self, term: &[u8], meter: &Meter<'_>) -> Result<bool, Error> {
        meter.spend(1)?;
        match self {
            Self::Nothing => Ok(false),
            Self::Glob(pieces) => glob_matches(pieces, term, meter),
            Self::Fuzzy(word, distance) => is_within(word, *distance, term, meter),
        }
    }
}

fn glob_matches(pieces: &[Piece], term: &[u8], meter: &Meter<'_>) -> Result<bool, Error> {
    let after_character =
        |at: usize| at + 1 + term[at + 1..].iter().take(3).take_while(|byte| **byte & 0xc0 == 0x80).count();
    let (mut piece, mut at) = (0, 0);
    // The piece after the last `Any`, and the position from which it was last tried.
    let mut retry = None;
    loop {
        match (pieces.get(piece), term.get(at)) {
            (None, None) => return Ok(true),
            (Some(Piece::Any), _) if piece + 1 == pieces.len() => return Ok(true),
            (Some(Piece::Any), _) => {
                meter.spend(1)?;
                retry = Some((piece + 1, at));
            }
            (Some(Piece::One), Some(_)) => at = after_character(at),
            (Some(Piece::Byte(wanted)), Some(byte)) if wanted == byte => at += 1,
            _ => {
                let Some((first, from)) = retry.filter(|(_, from)| *from < term.len()) else {
                    return meter.scan(at).map(|()| false);
                };
                meter.scan(at - from)?;
                (piece, at) = (first, after_character(from));
                retry = Some((piece, at));
                continue;
            }
        }
        piece += 1;
    }
}

fn is_within(word: &[char], distance: usize, term: &[u8], meter: &Meter<'_>) -> Result<bool, Error> {
    if term.len() + distance < word.len() || term.len() > 4 * (word.len() + distance) {
        return Ok(false);
    }
    let mut row: Vec<usize> = (0..=word.len()).collect();
    for character in String::from_utf8_lossy(term).chars() {
        meter.scan(word.len())?;
        let mut diagonal = row[0];
        row[0] += 1;
        for (at, wanted) in word.iter().enumerate() {
            let best = (diagonal + usize::from(*wanted != character)).min(row[at] + 1).min(row[at + 1] + 1);
            diagonal = std::mem::replace(&mut row[at + 1], best);
        }
        if row.iter().all(|edits| *edits > distance) {
            return Ok(false);
        }
    }
    Ok(row[word.len()] <= distance)
}
