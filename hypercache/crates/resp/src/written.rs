//! A client output buffer that shares long strings instead of copying them.

use std::io::IoSlice;

use bytes::{Buf, BufMut};

use crate::string::long::Long;

/// Encoded output, in send order.
#[derive(Debug, Default)]
pub struct Written {
    /// All output except the shared strings.
    pub(super) own: Vec<u8>,
    long: Vec<Insert>,
    /// Sum of the long strings' lengths.
    long_bytes: usize,
}

/// A shared string and its position in the output.
#[derive(Debug, Clone)]
struct Insert {
    /// The offset in `own` at which the string is inserted.
    at: usize,
    string: Long,
}

impl From<Vec<u8>> for Written {
    #[inline]
    fn from(own: Vec<u8>) -> Self {
        Self { own, ..Self::default() }
    }
}

impl Written {
    /// Returns the owned buffer for reuse, without the shared strings.
    pub fn into_buffer(self) -> Vec<u8> {
        self.own
    }

    /// The total length in bytes, including shared strings.
    #[inline]
    pub fn len(&self) -> usize {
        self.own.len() + self.long_bytes
    }

    /// Whether there is no output.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The output as one slice, or `None` if it contains shared strings.
    #[inline]
    pub fn plain(&self) -> Option<&[u8]> {
        self.long.is_empty().then_some(&self.own)
    }

    /// Adds bytes.
    #[inline]
    pub fn extend(&mut self, bytes: &[u8]) {
        self.own.extend_from_slice(bytes);
    }

    /// Appends a string without copying it.
    pub fn share(&mut self, string: Long) {
        self.long_bytes += string.len();
        self.long.push(Insert { at: self.own.len(), string });
    }

    /// Appends the contents of `other`.
    pub fn append(&mut self, other: &Self) {
        let before = self.own.len();
        self.long.extend(
            other.long.iter().map(|Insert { at, string }| Insert { at: before + at, string: string.clone() }),
        );
        self.long_bytes += other.long_bytes;
        self.own.extend_from_slice(&other.own);
    }

    /// As `append`, without a copy if there is no output yet.
    pub fn absorb(&mut self, other: Self) {
        if self.is_empty() { *self = other } else { self.append(&other) }
    }

    /// Truncates the output to `len` bytes. `len` must not fall inside a shared string.
    #[inline]
    pub fn truncate(&mut self, len: usize) {
        while let Some(last) = self.long.last()
            && last.at + self.long_bytes - last.string.len() >= len
        {
            self.long_bytes -= last.string.len();
            self.long.pop();
        }
        self.own.truncate(len - self.long_bytes.min(len));
    }

    /// Removes all output and frees any capacity above `kept_bytes`.
    pub fn clear(&mut self, kept_bytes: usize) {
        self.own.clear();
        self.own.shrink_to(kept_bytes);
        if self.long_bytes > 0 {
            self.long = Vec::new();
            self.long_bytes = 0;
        }
    }

    /// Copies the output into a contiguous buffer.
    pub fn to_vec(&self) -> Vec<u8> {
        let mut all = Vec::with_capacity(self.len());
        all.put(self.reader());
        all
    }

    /// Returns a cursor at the start of the output.
    pub fn reader(&self) -> Reader<'_> {
        Reader { own: &self.own, passed: 0, long: &self.long, passed_of_long: 0 }
    }
}

/// A read cursor over a `Written`.
#[derive(Debug, Clone)]
pub struct Reader<'a> {
    own: &'a [u8],
    /// Bytes consumed from `own`.
    passed: usize,
    long: &'a [Insert],
    /// Bytes consumed from the first string in `long`.
    passed_of_long: usize,
}

impl<'a> Reader<'a> {
    /// The next contiguous chunk. Empty only at the end of the output.
    fn next_piece(&self) -> &'a [u8] {
        match self.long.first() {
            Some(next) if next.at == self.passed => &next.string.bytes()[self.passed_of_long..],
            Some(next) => &self.own[self.passed..next.at],
            None => &self.own[self.passed..],
        }
    }
}

impl Buf for Reader<'_> {
    fn remaining(&self) -> usize {
        let long: usize = self.long.iter().map(|insert| insert.string.len()).sum();
        self.own.len() - self.passed + long - self.passed_of_long
    }

    fn chunk(&self) -> &[u8] {
        self.next_piece()
    }

    fn advance(&mut self, mut count: usize) {
        while count > 0 {
            let piece = self.next_piece().len();
            assert!(piece > 0, "nobody passes the end");
            let step = piece.min(count);
            count -= step;
            match self.long.first() {
                Some(next) if next.at == self.passed => {
                    self.passed_of_long += step;
                    if step == piece {
                        (self.long, self.passed_of_long) = (&self.long[1..], 0);
                    }
                }
                _ => self.passed += step,
            }
        }
    }

    fn chunks_vectored<'b>(&'b self, slices: &mut [IoSlice<'b>]) -> usize {
        let mut rest = self.clone();
        for (count, slice) in slices.iter_mut().enumerate() {
            let piece = rest.next_piece();
            if piece.is_empty() {
                return count;
            }
            *slice = IoSlice::new(piece);
            rest.advance(piece.len());
        }
        slices.len()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[derive(Debug, Clone)]
    enum Step {
        Extend(Vec<u8>),
        Share(Vec<u8>),
        /// Truncates to the length of this many steps ago.
        Truncate(usize),
        Append,
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let bytes = || prop::collection::vec(any::<u8>(), 1..5);
        prop::collection::vec(
            prop_oneof![
                bytes().prop_map(Step::Extend),
                bytes().prop_map(Step::Share),
                (0..4usize).prop_map(Step::Truncate),
                Just(Step::Append),
            ],
            0..12,
        )
    }

    proptest! {
        #[test]
        fn output_matches_a_flat_buffer(steps in steps(), reads in prop::collection::vec(1..6usize, 1..5)) {
            let (mut written, mut model, mut marks) = (Written::default(), Vec::new(), vec![0]);
            for step in steps {
                match step {
                    Step::Extend(bytes) => {
                        written.extend(&bytes);
                        model.extend(bytes);
                    }
                    Step::Share(bytes) => {
                        written.share(bytes.clone().into());
                        model.extend(bytes);
                    }
                    Step::Truncate(back) => {
                        marks.truncate((marks.len() - back.min(marks.len())).max(1));
                        let mark = marks[marks.len() - 1];
                        written.truncate(mark);
                        model.truncate(mark);
                    }
                    Step::Append => {
                        let mut other = Written::default();
                        other.append(&written);
                        written.append(&other);
                        model.extend_from_within(..);
                    }
                }
                marks.push(model.len());
                prop_assert_eq!(written.len(), model.len());
                prop_assert_eq!(&written.to_vec(), &model);
                prop_assert!(written.plain().is_none_or(|plain| plain == model));
            }
            // Simulate vectored socket writes, which can stop inside any chunk.
            let (mut rest, mut read, mut counts) = (written.reader(), Vec::<u8>::new(), reads.iter().cycle());
            while rest.has_remaining() {
                let mut slices = [IoSlice::new(&[]); 3];
                let count = rest.chunks_vectored(&mut slices);
                let offered: Vec<u8> = slices[..count].iter().flat_map(|slice| slice.to_vec()).collect();
                let taken = offered.len().min(*counts.next().unwrap());
                read.extend(&offered[..taken]);
                rest.advance(taken);
                prop_assert_eq!(rest.remaining(), model.len() - read.len());
            }
            prop_assert_eq!(read, model);
        }
    }
}
