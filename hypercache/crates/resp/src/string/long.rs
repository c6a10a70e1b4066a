//! Long strings, which are shared by reference counting instead of copied.

use std::sync::Arc;

use hypercache_base::size_class::size_class;

/// Minimum length of a shared string, in bytes. Copying a shorter string is as fast as sharing it.
pub const BYTES_MIN: usize = 64 * 1024;

/// The overhead of sharing: two reference counts and the `Vec` header.
const SHARING_BYTES: usize = 2 * size_of::<usize>() + size_of::<Vec<u8>>();

/// A reference-counted, copy-on-write string. A change by one owner is not visible to the others.
#[derive(Debug, Clone)]
pub struct Long {
    buffer: Arc<Vec<u8>>,
    from: u32,
    len: u32,
}

impl Long {
    /// Shares `bytes` as a slice of `buffer`. Returns `None` if they are outside the buffer, or if the allocation
    /// is larger than a copy's, and its rest exceeds one eighth of their length.
    pub fn within(buffer: &Arc<Vec<u8>>, bytes: &[u8]) -> Option<Self> {
        let from = bytes.as_ptr().addr().checked_sub(buffer.as_ptr().addr())?;
        let lies_within = from.checked_add(bytes.len())? <= buffer.len();
        let allocated = size_class(buffer.capacity());
        (lies_within && allocated <= size_class(bytes.len()).max(bytes.len() + bytes.len() / 8))
            .then(|| Self::part(buffer, from, bytes.len()))
    }

    fn part(buffer: &Arc<Vec<u8>>, from: usize, len: usize) -> Self {
        let narrow =
            |n: usize| u32::try_from(n).expect("strings and requests are limited to less than 4 GiB");
        Self { buffer: Arc::clone(buffer), from: narrow(from), len: narrow(len) }
    }

    /// The bytes of the string.
    pub fn bytes(&self) -> &[u8] {
        &self.buffer[self.from as usize..][..self.len as usize]
    }

    /// The length in bytes.
    pub fn len(&self) -> usize {
        self.len as usize
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Converts the string to a mutable buffer, copying it if it is shared.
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

    /// The heap size in bytes. Each owner is charged the full amount.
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
    fn a_slice_is_shared_only_if_it_fills_most_of_the_buffer() {
        let buffer = Arc::new((0..=255).cycle().take(8192).collect::<Vec<u8>>());
        let long = Long::within(&buffer, &buffer[500..8000]).unwrap();
        assert_eq!((long.bytes(), long.len()), (&buffer[500..8000], 7500));
        assert!(std::ptr::eq(long.bytes(), &buffer[500..8000]));
        assert_eq!(Long::within(&buffer, &buffer[..7000]), None);
        assert!(Long::within(&buffer, &buffer[..7200]).is_some(), "a copy would take as much");
        // One more byte moves the buffer to the next size class, a fifth of which is unused.
        let larger = Arc::new(vec![0; 8193]);
        assert_eq!(Long::within(&larger, &larger[..8192]), None);
        assert_eq!(Long::within(&buffer, &buffer.to_vec()), None);
        assert_eq!(Long::within(&buffer, &[]), None);
    }

    #[test]
    fn only_a_sole_owner_modifies_in_place() {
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
