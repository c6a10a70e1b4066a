//! Which parts an entry has, where they are, and how much memory they need.

use std::alloc::Layout;

use crate::value::size_class::size_class;

/// Alignment of the words.
pub(super) const ALIGN: usize = 8;
/// Bytes of a long deadline, a slot or the long lengths; a wide slot has twice as many.
pub(super) const WORD: usize = 8;
pub(super) const HEADER_BYTES: usize = 15;
/// The offset of the slot. Without a slot, the next part follows the header directly.
pub(super) const SLOT_AT: usize = 16;
pub(super) const KIND_MAX: u16 = 0x1f;

/// A deadline within 2^40 ms after this time, which is from 2023 to 2058, is stored as the difference.
pub(super) const SHORT_DEADLINE_BASE: u64 = 1_700_000_000_000;
pub(super) const SHORT_DEADLINE_BYTES: usize = 5;

/// A shorter text stays in the entry, where it costs at most a few bytes more.
const APART_BYTES_MIN: usize = 96;

/// Bits 0 to 5 are the key's offset. Bit 6: has a deadline. Bit 7: the text is apart. Bits 8 to 12 are the value
/// kind, and bits 13 and 14 the mark. Bit 15: the deadline is long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(transparent)]
pub(super) struct Shape(u16);

const KEY_AT: u16 = 0x3f;
const DEADLINE: u16 = 0x40;
const APART: u16 = 0x80;
const LONG_DEADLINE: u16 = 0x8000;
const KIND_SHIFT: u32 = 8;
const MARK_SHIFT: u32 = 13;
const MARK_MAX: u16 = 3;

#[inline(always)]
fn deadline_flags(deadline: Option<u64>) -> u16 {
    match deadline.map(|deadline| deadline.wrapping_sub(SHORT_DEADLINE_BASE) >> (8 * SHORT_DEADLINE_BYTES)) {
        None => 0,
        Some(0) => DEADLINE,
        Some(_) => DEADLINE | LONG_DEADLINE,
    }
}

impl Shape {
    #[inline]
    pub(super) fn kind(self) -> u16 {
        self.0 >> KIND_SHIFT & KIND_MAX
    }

    #[inline]
    pub(super) fn with_kind(self, kind: u16) -> Self {
        Self(self.0 & !(KIND_MAX << KIND_SHIFT) | kind << KIND_SHIFT)
    }

    #[inline]
    pub(super) fn mark(self) -> u8 {
        (self.0 >> MARK_SHIFT & MARK_MAX) as u8
    }

    #[inline]
    pub(super) fn with_mark(self, mark: u8) -> Self {
        Self(self.0 & !(MARK_MAX << MARK_SHIFT) | (u16::from(mark) & MARK_MAX) << MARK_SHIFT)
    }

    #[inline]
    pub(super) fn has_deadline(self) -> bool {
        self.0 & DEADLINE != 0
    }

    /// Whether the text has an allocation of its own.
    #[inline]
    pub(super) fn is_apart(self) -> bool {
        self.0 & APART != 0
    }

    #[inline]
    pub(super) fn has_long_deadline(self) -> bool {
        self.0 & LONG_DEADLINE != 0
    }

    /// Whether `deadline` can replace the present one in place.
    #[inline(always)]
    pub(super) fn suits(self, deadline: Option<u64>) -> bool {
        self.0 & (DEADLINE | LONG_DEADLINE) == deadline_flags(deadline)
    }

    #[inline(always)]
    fn deadline_bytes(self) -> usize {
        if self.has_long_deadline() { WORD } else { SHORT_DEADLINE_BYTES * usize::from(self.has_deadline()) }
    }

    /// The offset of the long lengths, if the entry has them.
    #[inline]
    pub(super) fn lengths_at(self) -> usize {
        self.key_at() - self.deadline_bytes() - WORD
    }

    #[inline]
    pub(super) fn key_at(self) -> usize {
        usize::from(self.0 & KEY_AT)
    }

    /// The bits that determine where the parts are.
    #[inline]
    fn parts(self) -> u16 {
        self.0 & (KEY_AT | DEADLINE | LONG_DEADLINE | APART)
    }
}

/// A shape with its lengths.
#[derive(Debug, Clone, Copy)]
pub(super) struct Plan {
    pub(super) shape: Shape,
    pub(super) key_len: usize,
    pub(super) text_len: usize,
}

impl Plan {
    /// The smallest layout for these parts. A kind has either slot words or a text.
    #[inline(always)]
    pub(super) fn new(
        kind: u16,
        slot_words: usize,
        key_len: usize,
        text_len: usize,
        deadline: Option<u64>,
    ) -> Self {
        let flags = kind << KIND_SHIFT | deadline_flags(deadline);
        let bare = Self { shape: Shape(flags), key_len, text_len };
        let after_slot = WORD * usize::from(bare.has_long_lengths()) + bare.shape.deadline_bytes();
        let with = |flags: u16, words: usize| {
            let key_at = after_slot + if words == 0 { HEADER_BYTES } else { SLOT_AT + WORD * words };
            Self { shape: Shape(flags | key_at as u16), ..bare }
        };
        let together = with(flags, slot_words);
        if text_len < APART_BYTES_MIN {
            return together;
        }
        let apart = with(flags | APART, 1);
        if apart.bytes() < together.bytes() { apart } else { together }
    }

    /// Whether a length does not fit in the header.
    #[inline(always)]
    pub(super) fn has_long_lengths(self) -> bool {
        self.key_len >= usize::from(u8::MAX) || self.text_len > usize::from(u16::MAX)
    }

    /// The width of the slot, which must exist.
    #[inline(always)]
    pub(super) fn slot_bytes(self) -> usize {
        self.shape.key_at()
            - self.shape.deadline_bytes()
            - WORD * usize::from(self.has_long_lengths())
            - SLOT_AT
    }

    /// The bytes of both allocations.
    #[inline(always)]
    pub(super) fn bytes(self) -> usize {
        let before_text = self.shape.key_at() + self.key_len;
        if self.shape.is_apart() {
            size_class(before_text) + size_class(self.text_len)
        } else {
            size_class(before_text + self.text_len)
        }
    }

    /// The layout of the entry's own allocation.
    #[inline(always)]
    pub(super) fn layout(self) -> Layout {
        let text_len = if self.shape.is_apart() { 0 } else { self.text_len };
        layout_of(self.shape.key_at() + self.key_len + text_len)
    }

    /// The layout of a text that is apart.
    pub(super) fn text_layout(self) -> Layout {
        layout_of(self.text_len)
    }

    /// Whether `other`, which has the same key, can reuse the allocations.
    #[inline(always)]
    pub(super) fn has_room_for(self, other: Self) -> bool {
        let is_alike = self.shape.parts() == other.shape.parts();
        if is_alike && self.text_len == other.text_len {
            true
        } else if self.shape.is_apart() || other.shape.is_apart() {
            is_alike && self.text_layout() == other.text_layout()
        } else {
            self.layout() == other.layout()
        }
    }
}

#[inline(always)]
fn layout_of(bytes: usize) -> Layout {
    Layout::from_size_align(size_class(bytes), ALIGN).expect("a key has less than 4 GiB")
}
