//! Long strings, which are shared where others are copied.

use std::sync::Arc;

use crate::size_class::size_class;

/// From this length on, in bytes, strings are kept so: a shorter one is copied in the time that sharing it takes.
pub const BYTES_MIN: usize = 64 * 1024;

/// Bytes that sharing takes beside the buffer: two counters, and where the buffer is.
const SHARING_BYTES: usize = 2 * size_of::<usize>() + size_of::<Vec<u8>>();

/// A string that several hold, as it was when each of them got it: who changes it while others hold it works on a copy.
#[derive(Debug, Clone)]
pub struct Long {
    buffer: Arc<Vec<u8>>,
    from: u32,
    len: u32,
}

impl Long {
    /// The part of a buffer that `bytes` are, if they lie in it and what is kept with them is no more than an eighth of them.
    pub fn within(buffer: &Arc<Vec<u8>>, bytes: &[u8]) -> Option<Self> {
        let from = bytes.as_ptr().addr().checked_sub(buffer.as_ptr().addr())?;
        let lies_within = from.checked_add(bytes.len())? <= buffer.len();
        let unused = size_class(buffer.capacity()).saturating_sub(bytes.len());
        (lies_within && unused <= bytes.len() / 8).then(|| Self::part(buffer, from, bytes.len()))
    }

    fn part(buffer: &Arc<Vec<u8>>, from: usize, len: usize) -> Self {
        let narrow =
            |n: usize| u32::try_from(n).expect("strings and requests are limited to less than 4 GiB");
        Self { buffer: Arc::clone(buffer), from: narrow(from), len: narrow(len) }
    }

    /// Its bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.buffer[self.from as usize..][..self.len as usize]
    }

    /// Its length in bytes.
    pub fn len(&self) -> usize {
        self.len as usize
    }

    /// Whether it has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Its bytes for changing them; a copy where others hold them, too.
    pub fn into_vec(self) -> Vec<u8> {
        let (from, end) = (self.from as usize, self.from as usize + self.len as usize);
        match Arc::try_unwrap(self.buffer) {
            Ok(mut buffer) => {
                buffer.truncate(end);
                buffer.drain(..from);
                buffer
            }
            Err(shared) => shared[from..end].to_vec(),
        }
    }

    /// Whether it can be changed and grown to `len` bytes without a copy.
    pub fn has_room(&self, len: usize) -> bool {
        Arc::strong_count(&self.buffer) == 1 && len <= self.buffer.capacity()
    }

    /// Bytes on the heap, all of which count for each who holds it.
    pub fn heap_bytes(&self) -> usize {
        self.buffer.capacity() + SHARING_BYTES
    }
}

impl From<Vec<u8>> for Long {
    fn from(bytes: Vec<u8>) -> Self {
        let len = bytes.len();
        Self::part(&Arc::new(bytes), 0, len)
    }
}

impl PartialEq for Long {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_of_a_buffer_is_shared_where_it_is_most_of_it() {
        let buffer = Arc::new((0..=255).cycle().take(8192).collect::<Vec<u8>>());
        let long = Long::within(&buffer, &buffer[500..8000]).unwrap();
        assert_eq!((long.bytes(), long.len()), (&buffer[500..8000], 7500));
        assert!(std::ptr::eq(long.bytes(), &buffer[500..8000]));
        assert_eq!(Long::within(&buffer, &buffer[..7000]), None);
        // The allocator would give a fifth more than that for one byte more.
        let larger = Arc::new(vec![0; 8193]);
        assert_eq!(Long::within(&larger, &larger[..8192]), None);
        assert_eq!(Long::within(&buffer, &buffer.to_vec()), None);
        assert_eq!(Long::within(&buffer, &[]), None);
    }

    #[test]
    fn only_who_holds_it_alone_changes_it_in_place() {
        let buffer = Arc::new(vec![b'x'; 1024]);
        let (long, other) = (Long::within(&buffer, &buffer[100..]), Long::within(&buffer, &buffer[50..1000]));
        drop(buffer);
        let (long, other) = (long.unwrap(), other.unwrap());
        let at = other.bytes().as_ptr();
        let mut copy = long.into_vec();
        copy[0] = b'y';
        assert_eq!((copy.len(), other.bytes()), (924, &[b'x'; 950][..]));
        let own = other.into_vec();
        assert_eq!((own.len(), own.as_ptr().addr()), (950, at.addr() - 50));
    }
}
