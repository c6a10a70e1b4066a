//! Decompresses one LZ4 block as a stream. `lz4_flex` needs a block's whole input and output in memory.
//!
//! A block is a series of sequences: a token with two 4-bit lengths, literals, and a 16-bit distance from which to
//! repeat earlier output. A length of 15 continues in further bytes. The last sequence ends after its literals.

use std::io;
use std::io::{BufRead, Read};

/// How far back a match can reach.
const HISTORY: usize = 64 << 10;
const MATCH_MIN: usize = 4;

pub(super) struct BlockReader<R> {
    source: R,
    /// The history, then the bytes that have not been returned yet.
    output: Vec<u8>,
    returned: usize,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Token,
    Literals { left: usize, token: u8 },
    Match { left: usize, distance: usize },
    End,
}

impl<R: BufRead> BlockReader<R> {
    pub(super) fn new(source: R) -> Self {
        Self { source, output: Vec::new(), returned: 0, state: State::Token }
    }

    fn byte(&mut self) -> io::Result<u8> {
        let mut byte = [0];
        self.source.read_exact(&mut byte)?;
        Ok(byte[0])
    }

    fn length(&mut self, nibble: u8) -> io::Result<usize> {
        let (mut length, mut continues) = (usize::from(nibble), nibble == 15);
        while continues {
            let byte = self.byte()?;
            (length, continues) = (length + usize::from(byte), byte == u8::MAX);
        }
        Ok(length)
    }

    /// Produces at most `HISTORY` bytes, and returns the next state.
    fn step(&mut self) -> io::Result<State> {
        let end = self.output.len();
        Ok(match self.state {
            State::Token | State::Match { left: 0, .. } => {
                let token = self.byte()?;
                State::Literals { left: self.length(token >> 4)?, token }
            }
            State::Literals { left: 0, .. } if self.source.fill_buf()?.is_empty() => State::End,
            State::Literals { left: 0, token } => {
                let distance = usize::from(u16::from_le_bytes([self.byte()?, self.byte()?]));
                if !(1..=end).contains(&distance) {
                    return Err(io::Error::new(io::ErrorKind::InvalidData, "invalid LZ4 match"));
                }
                State::Match { left: self.length(token & 15)? + MATCH_MIN, distance }
            }
            State::Literals { left, token } => {
                let count = left.min(HISTORY);
                self.output.resize(end + count, 0);
                self.source.read_exact(&mut self.output[end..])?;
                State::Literals { left: left - count, token }
            }
            State::Match { left, distance } => {
                let (start, count) = (end - distance, left.min(HISTORY));
                // A match may overlap its own output. Each copy doubles the repeated pattern.
                while self.output.len() < end + count {
                    let length = self.output.len();
                    self.output.extend_from_within(start..length.min(start + (end + count - length)));
                }
                State::Match { left: left - count, distance }
            }
            State::End => State::End,
        })
    }
}

impl<R: BufRead> Read for BlockReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.returned == self.output.len() {
            self.output.drain(..self.returned.saturating_sub(HISTORY));
            self.returned = self.output.len();
            while self.output.len() < 3 * HISTORY && self.state != State::End {
                self.state = self.step()?;
            }
        }
        let count = (&self.output[self.returned..]).read(buffer)?;
        self.returned += count;
        Ok(count)
    }
}
