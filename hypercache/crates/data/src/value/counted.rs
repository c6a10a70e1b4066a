//! A compact buffer of small items, prefixed with their count.

#![expect(unsafe_code, reason = "no owner of bytes in the standard library knows their length by four bytes")]

use std::fmt;
use std::mem::ManuallyDrop;
use std::ops::Range;
use std::ptr::NonNull;

use crate::value::size_class::{reserve, size_class};
use crate::value::varint;

/// A sequence of items, less than 4 GiB in total, whose boundaries the owner defines. The allocation is
/// always a whole size class, so most insertions and removals only shift the following bytes.
///
/// The struct is 12 bytes, which leaves room for a tag and three more bytes in a 16-byte enum.
///
/// Invariant: `len` and `start` are those of a vector whose capacity is the size class of `len`.
#[repr(C, packed)]
pub struct Counted {
    len: u32,
    start: NonNull<u8>,
}

// SAFETY: it owns its bytes exclusively, like the vector they came from.
unsafe impl Send for Counted {}
// SAFETY: as above; nothing is changed through a shared reference.
unsafe impl Sync for Counted {}

impl Counted {
    #[inline]
    pub fn len(&self) -> usize {
        self.read().0
    }

    /// The bytes of all items.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        self.read().1
    }

    /// The item count and the items' bytes.
    #[inline]
    pub fn read(&self) -> (usize, &[u8]) {
        if self.len == 0 { (0, &[]) } else { varint::split(self.all()) }
    }

    pub fn bytes_mut(&mut self) -> &mut [u8] {
        let (len, start, from) = (self.len as usize, self.start, self.head());
        // SAFETY: the bytes are initialized, by the invariant, and `&mut self` gives exclusive access.
        let all = unsafe { std::slice::from_raw_parts_mut(start.as_ptr(), len) };
        &mut all[from..]
    }

    /// Replaces a byte range with the concatenation of `parts`. `len` is the new item count.
    pub fn splice(&mut self, range: Range<usize>, parts: &[&[u8]], len: usize) {
        self.splice_each([(range, parts)], len);
    }

    /// Like `splice` for several ranges, which must descend.
    #[inline]
    pub fn splice_each<const N: usize>(&mut self, changes: [(Range<usize>, &[&[u8]]); N], len: usize) {
        let mut before = self.head();
        let mut all = self.take();
        if len == 0 {
            return;
        }
        let (count, width) = varint::written(len);
        let removed: usize = changes.iter().map(|(range, _)| range.len()).sum();
        let added: usize = changes.iter().map(|(_, parts)| total(parts)).sum();
        reserve(&mut all, (width + added).saturating_sub(before + removed));
        if all.is_empty() {
            all.push(0);
            before = 1;
        }
        for (range, parts) in changes {
            replace(&mut all, range.start + before..range.end + before, parts);
        }
        if (width, before) == (1, 1) {
            all[0] = count[0];
        } else {
            replace(&mut all, 0..before, &[&count[..width]]);
        }
        *self = all.into();
    }

    /// `len` items, whose bytes are the concatenation of `parts`.
    pub fn of(parts: &[&[u8]], len: usize) -> Self {
        let mut all = Self::default();
        all.splice(0..0, parts, len);
        all
    }

    #[inline]
    pub fn heap_bytes(&self) -> usize {
        size_class(self.len as usize)
    }

    /// The address of the allocation, if any.
    pub fn address(&self) -> Option<*const u8> {
        let start = self.start;
        (self.len > 0).then_some(start.as_ptr().cast_const())
    }

    /// The size of the count prefix.
    fn head(&self) -> usize {
        self.len as usize - self.bytes().len()
    }

    /// The count prefix and the items.
    fn all(&self) -> &[u8] {
        let (len, start) = (self.len as usize, self.start);
        // SAFETY: the bytes are initialized, by the invariant, and cannot change while `self` is borrowed.
        unsafe { std::slice::from_raw_parts(start.as_ptr(), len) }
    }

    fn take(&mut self) -> Vec<u8> {
        let taken = ManuallyDrop::new(std::mem::take(self));
        let (len, start) = (taken.len as usize, taken.start);
        // SAFETY: by the invariant, these are a vector's raw parts. Nothing else frees them: `self` is now
        // empty.
        unsafe { Vec::from_raw_parts(start.as_ptr(), len, size_class(len)) }
    }
}

/// The length of the concatenation of `parts`.
#[inline(always)]
pub fn total(parts: &[&[u8]]) -> usize {
    parts.iter().map(|part| part.len()).sum()
}

/// Overwrites the start of `target` with the concatenation of `parts`.
#[inline(always)]
pub fn fill(mut target: &mut [u8], parts: &[&[u8]]) {
    for part in parts {
        match part {
            [] => continue,
            [byte] => target[0] = *byte,
            _ => target[..part.len()].copy_from_slice(part),
        }
        target = &mut target[part.len()..];
    }
}

/// Appends the first `count` bytes of `source`. Where possible it copies a fixed size, which avoids a call to `memcpy`.
#[inline(always)]
pub fn append(bytes: &mut Vec<u8>, source: &[u8], count: usize) {
    const FEW: usize = 16;
    let len = bytes.len();
    match source.first_chunk::<FEW>() {
        Some(few) if count <= FEW && bytes.capacity() - len >= FEW => {
            bytes.extend_from_slice(few);
            bytes.truncate(len + count);
        }
        _ => bytes.extend_from_slice(&source[..count]),
    }
}

/// Replaces a range with the concatenation of `parts`. The capacity grows by size classes.
#[inline]
pub fn replace(bytes: &mut Vec<u8>, range: Range<usize>, parts: &[&[u8]]) {
    let (new, before) = (total(parts), bytes.len());
    reserve(bytes, new.saturating_sub(range.len()));
    if range.end == before {
        bytes.truncate(range.start);
        return parts.iter().for_each(|part| match part {
            [] => {}
            [byte] => bytes.push(*byte),
            _ => bytes.extend_from_slice(part),
        });
    }
    if new != range.len() {
        bytes.resize(before + new.saturating_sub(range.len()), 0);
        bytes.copy_within(range.end..before, range.start + new);
        bytes.truncate(before + new - range.len());
    }
    fill(&mut bytes[range.start..], parts);
}

impl From<Vec<u8>> for Counted {
    /// Takes ownership of a buffer that holds the count prefix and the items.
    fn from(mut all: Vec<u8>) -> Self {
        let size = size_class(all.len());
        if all.capacity() < size {
            all.reserve_exact(size - all.len());
        } else if all.capacity() > size {
            all.shrink_to(size);
        }
        assert_eq!(all.capacity(), size, "a vector has the requested capacity");
        let len = u32::try_from(all.len()).expect("small things are few by the limits of their owner");
        let mut all = ManuallyDrop::new(all);
        Self { len, start: NonNull::new(all.as_mut_ptr()).expect("no vector begins at 0") }
    }
}

impl Default for Counted {
    fn default() -> Self {
        Self { len: 0, start: NonNull::dangling() }
    }
}

impl Clone for Counted {
    fn clone(&self) -> Self {
        let mut all = Vec::with_capacity(self.heap_bytes());
        all.extend_from_slice(self.all());
        all.into()
    }
}

impl fmt::Debug for Counted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in \"{}\"", self.len(), self.bytes().escape_ascii())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        drop(self.take());
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn leaves_room_for_an_enum_tag() {
        enum Kind {
            One(Counted),
            Two(Counted),
            Boxed(Box<u64>),
        }
        assert_eq!((size_of::<Counted>(), size_of::<Kind>()), (12, 16));
        for kind in [Kind::One(Counted::default()), Kind::Two(Counted::default()), Kind::Boxed(Box::new(1))] {
            assert!(match kind {
                Kind::One(none) | Kind::Two(none) => none.len() == 0,
                Kind::Boxed(one) => *one == 1,
            });
        }
    }

    proptest! {
        /// Also checks cloning and sending to another thread.
        #[test]
        fn splice_matches_a_vector(
            changes in prop::collection::vec((any::<u16>(), any::<u16>(), 0..200_usize, 0..300_usize), 0..40),
        ) {
            let (mut counted, mut model) = (Counted::default(), Vec::new());
            for (from, to, first, len) in changes {
                let (from, to) = (usize::from(from) % (model.len() + 1), usize::from(to) % (model.len() + 1));
                let range = from.min(to)..from.max(to);
                let parts = [&vec![len as u8; first][..], b"", b"second"];
                counted.splice(range.clone(), &parts, len);
                if len == 0 {
                    model.clear();
                } else {
                    model.splice(range, parts.concat());
                }
                prop_assert_eq!((counted.len(), counted.bytes()), (len, &model[..]));
                prop_assert_eq!(counted.heap_bytes() == 0, len == 0);
                prop_assert_eq!(counted.address().is_some(), len > 0);
                if let Some(first) = counted.bytes_mut().first_mut() {
                    *first = 7;
                    model[0] = 7;
                }
            }
            let copy = counted.clone();
            prop_assert_eq!(copy.bytes(), counted.bytes());
            let len = copy.len();
            prop_assert_eq!(std::thread::spawn(move || copy.len()).join().unwrap(), len);
        }
    }
}
