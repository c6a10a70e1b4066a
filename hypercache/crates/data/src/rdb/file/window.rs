//! A buffered reader with lookahead.

use std::io;
use std::io::Read;

/// Minimum size of a read.
const READ_BYTES: usize = 64 << 10;
/// Buffer capacity retained after a large item is consumed.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// The upcoming bytes of a source. It buffers at most the requested lookahead plus one read.
#[derive(Debug)]
pub struct Window<R> {
    source: R,
    bytes: Vec<u8>,
    /// Bytes already consumed at the front of the buffer.
    taken: usize,
    /// The buffer's offset in the source.
    offset: u64,
    ended: bool,
}

impl<R: Read> Window<R> {
    /// Starts at the source's current position.
    pub fn new(source: R) -> Self {
        Self { source, bytes: Vec::new(), taken: 0, offset: 0, ended: false }
    }

    /// Peeks at least `count` bytes, or all remaining bytes if there are fewer.
    ///
    /// # Errors
    /// Reading from the source failed.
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
            // At most double the buffer per read, because `count` may come from an untrusted length.
            let more = self.bytes.len().max(READ_BYTES);
            self.bytes.reserve(more);
            self.ended = (&mut self.source).take(more as u64).read_to_end(&mut self.bytes)? < more;
        }
        Ok(())
    }

    /// Consumes bytes that `ahead` has returned.
    pub fn take(&mut self, count: usize) -> &[u8] {
        let from = self.taken;
        self.taken += count;
        &self.bytes[from..self.taken]
    }

    /// Bytes consumed so far.
    pub fn position(&self) -> u64 {
        self.offset + self.taken as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reader that returns a limited number of bytes per call.
    struct Drops<'a>(&'a [u8], usize);

    impl Read for Drops<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            let count = self.1.min(into.len());
            self.0.read(&mut into[..count])
        }
    }

    #[test]
    fn bytes_arrive_in_order_for_any_lookahead() {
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
    fn the_buffer_shrinks_after_a_large_item() {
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
