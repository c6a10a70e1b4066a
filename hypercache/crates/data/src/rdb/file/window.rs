//! Looks ahead in a source without taking what is seen.

use std::io;
use std::io::Read;

/// Bytes that are read at once at the least.
const READ_BYTES: usize = 64 << 10;
/// Room that is kept when something large has been taken, in bytes.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// The bytes of a source that come next. It holds no more than somebody has looked at, and what one read has brought.
#[derive(Debug)]
pub struct Window<R> {
    source: R,
    bytes: Vec<u8>,
    /// Bytes at the front that have been taken.
    taken: usize,
    /// Where the bytes lie in the source.
    offset: u64,
    ended: bool,
}

impl<R: Read> Window<R> {
    /// A source from where it stands.
    pub fn new(source: R) -> Self {
        Self { source, bytes: Vec::new(), taken: 0, offset: 0, ended: false }
    }

    /// What comes next: at least `count` bytes, or all there are until the source ends.
    ///
    /// # Errors
    /// What the source says.
    pub fn ahead(&mut self, count: usize) -> io::Result<&[u8]> {
        if self.bytes.len() - self.taken < count && !self.ended {
            self.fill(count)?;
        }
        Ok(&self.bytes[self.taken..])
    }

    fn fill(&mut self, count: usize) -> io::Result<()> {
        self.bytes.drain(..self.taken);
        self.offset += self.taken as u64;
        self.taken = 0;
        if self.bytes.len() <= READ_BYTES {
            self.bytes.shrink_to(KEPT_BYTES_MAX);
        }
        while self.bytes.len() < count && !self.ended {
            // As much again as there is, however much is asked for: a length may be a lie.
            let more = self.bytes.len().max(READ_BYTES);
            self.bytes.reserve(more);
            self.ended = (&mut self.source).take(more as u64).read_to_end(&mut self.bytes)? < more;
        }
        Ok(())
    }

    /// Takes the next bytes, which `ahead` has shown.
    pub fn take(&mut self, count: usize) -> &[u8] {
        let from = self.taken;
        self.taken += count;
        &self.bytes[from..self.taken]
    }

    /// Bytes taken since the beginning.
    pub fn position(&self) -> u64 {
        self.offset + self.taken as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives at most so many bytes at once.
    struct Drops<'a>(&'a [u8], usize);

    impl Read for Drops<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            let count = self.1.min(into.len());
            self.0.read(&mut into[..count])
        }
    }

    #[test]
    fn bytes_come_in_order_however_they_are_asked_for() {
        let bytes: Vec<u8> = (0..300_000_u32).map(|n| (n % 251) as u8).collect();
        let mut window = Window::new(Drops(&bytes, 1000));
        let mut at = 0;
        for count in [0, 1, 70_000, 3, 200_000, 5] {
            let ahead = window.ahead(count).unwrap();
            assert!(ahead.len() >= count && bytes[at..].starts_with(ahead), "{count}");
            assert_eq!(window.take(count), &bytes[at..at + count]);
            at += count;
            assert_eq!(window.position(), at as u64);
        }
        assert_eq!(window.ahead(usize::MAX).unwrap(), &bytes[at..], "the source has ended");
    }

    #[test]
    fn a_length_alone_takes_no_memory() {
        let mut window = Window::new(&b"short"[..]);
        assert_eq!(window.ahead(1 << 40).unwrap(), b"short");
        assert!(window.bytes.capacity() <= 2 * READ_BYTES);
    }

    #[test]
    fn room_for_something_large_is_given_back() {
        let bytes = vec![7; 20 << 20];
        let mut window = Window::new(&bytes[..]);
        window.ahead(9 << 20).unwrap();
        window.take(9 << 20);
        while !window.ahead(1 << 16).unwrap().is_empty() {
            let count = window.ahead(0).unwrap().len().min(1 << 16);
            window.take(count);
        }
        assert!(window.bytes.capacity() <= KEPT_BYTES_MAX, "{}", window.bytes.capacity());
    }
}
