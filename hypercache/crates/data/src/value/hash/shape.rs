//! A shape: the encoded field names that several hashes share, behind a reference of two bytes.

#![expect(
    unsafe_code,
    reason = "an `Arc` would not fit beside the head of a hash, and would cost each 8 bytes"
)]

use std::num::NonZeroU16;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::value::size_class::size_class;

struct Shared {
    references: AtomicUsize,
    names: Box<[u8]>,
}

/// The shapes of the process, by ID. IDs are reused, so only the first pages become resident.
static SHAPES: [AtomicPtr<Shared>; 1 << u16::BITS] = [const { AtomicPtr::new(std::ptr::null_mut()) }; _];
static IDS: Mutex<Ids> = Mutex::new(Ids { highest: 0, free: Vec::new() });

struct Ids {
    highest: u16,
    free: Vec<NonZeroU16>,
}

/// A counted reference to a shape.
///
/// Invariant: `SHAPES` has a pointer from `Box::into_raw` under this ID, and its `references` counts this value.
#[derive(Debug)]
#[repr(C, packed)]
pub(super) struct Shape(NonZeroU16);

impl Shape {
    /// Returns `None` if all IDs are in use.
    pub(super) fn new(names: &[u8]) -> Option<Self> {
        let mut ids = IDS.lock();
        let id = ids.free.pop().or_else(|| NonZeroU16::MIN.checked_add(ids.highest))?;
        ids.highest = ids.highest.max(id.get());
        drop(ids);
        let shared = Box::new(Shared { references: AtomicUsize::new(1), names: names.into() });
        SHAPES[usize::from(id.get())].store(Box::into_raw(shared), Ordering::Release);
        Some(Self(id))
    }

    #[inline(always)]
    fn pointer(&self) -> *mut Shared {
        SHAPES[usize::from({ self.0 }.get())].load(Ordering::Acquire)
    }

    #[inline(always)]
    fn shared(&self) -> &Shared {
        // SAFETY: by the invariant, the box lives as long as `self`, and nobody has a mutable reference to it.
        unsafe { &*self.pointer() }
    }

    #[inline(always)]
    pub(super) fn names(&self) -> &[u8] {
        &self.shared().names
    }

    /// Whether there is another reference.
    pub(super) fn is_in_use(&self) -> bool {
        self.shared().references.load(Ordering::Relaxed) > 1
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of::<Shared>() + size_class(self.names().len())
    }
}

impl Clone for Shape {
    fn clone(&self) -> Self {
        self.shared().references.fetch_add(1, Ordering::Relaxed);
        Self(self.0)
    }
}

impl Drop for Shape {
    fn drop(&mut self) {
        if self.shared().references.fetch_sub(1, Ordering::AcqRel) == 1 {
            // SAFETY: this was the last reference, and the decrement has ordered all other uses before it.
            drop(unsafe { Box::from_raw(self.pointer()) });
            IDS.lock().free.push(self.0);
        }
    }
}
