//! A cursor over a command's arguments.

use crate::{Args, number};

/// Why a command's arguments cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BadArgument {
    /// An argument is missing, or is one too many.
    Syntax,
    NotAnInteger,
}

/// Reads arguments from left to right.
#[derive(Debug, Clone, Copy)]
pub struct Cursor<'a> {
    args: Args<'a>,
    at: usize,
}

impl<'a> Cursor<'a> {
    /// Starts at `index`.
    #[inline]
    pub fn at(args: Args<'a>, index: usize) -> Self {
        Self { args, at: index }
    }

    /// The next argument, or a syntax error if there is none.
    #[inline]
    pub fn required(&mut self) -> Result<&'a [u8], BadArgument> {
        self.next().ok_or(BadArgument::Syntax)
    }

    /// The next argument as an integer, or a syntax error if there is none.
    #[inline]
    pub fn integer(&mut self) -> Result<i64, BadArgument> {
        number::decimal(self.required()?).ok_or(BadArgument::NotAnInteger)
    }

    /// Consumes the next argument if it is this word, ignoring case. Returns whether it was.
    #[inline]
    pub fn word(&mut self, word: &str) -> bool {
        let found =
            self.args.get(self.at).is_some_and(|argument| argument.eq_ignore_ascii_case(word.as_bytes()));
        self.at += usize::from(found);
        found
    }

    /// Consumes the next argument if it is one of these words, and returns that word's value.
    #[inline]
    pub fn one_of<T, const N: usize>(&mut self, words: [(&str, T); N]) -> Option<T> {
        keyword(self.args.get(self.at)?, words).inspect(|_| self.at += 1)
    }

    /// Consumes the next `count` arguments, if there are that many.
    pub fn several(&mut self, count: usize) -> Option<Args<'a>> {
        let taken = (count <= self.remaining()).then(|| self.args.from(self.at).first(count))?;
        self.at += count;
        Some(taken)
    }

    /// The number of unread arguments.
    #[inline]
    pub fn remaining(&self) -> usize {
        self.args.len().saturating_sub(self.at)
    }

    /// Returns a syntax error if any argument is unread.
    #[inline]
    pub fn end(&self) -> Result<(), BadArgument> {
        if self.remaining() == 0 { Ok(()) } else { Err(BadArgument::Syntax) }
    }
}

impl<'a> Iterator for Cursor<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let argument = self.args.get(self.at)?;
        self.at += 1;
        Some(argument)
    }
}

/// The value of the word that an argument equals, ignoring case.
#[inline]
pub fn keyword<T, const N: usize>(argument: &[u8], words: [(&str, T); N]) -> Option<T> {
    words
        .into_iter()
        .find_map(|(word, value)| argument.eq_ignore_ascii_case(word.as_bytes()).then_some(value))
}
