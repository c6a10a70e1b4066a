//! The memory layout of an entry: one allocation behind a thin pointer.
//!
//! The allocation holds, in order, the header, the slot (if any), the lengths that do not fit in the header, the
//! deadline (if any), the key, and the text. The text is a string's bytes, an integer's significant bytes or a
//! compressed value. The text gets its own allocation if two allocations need smaller size classes than one. The slot
//! holds the address of such a text, a box, or the two-word head of a collection type that is usually small. The header
//! records which parts are present. The parts determine the allocation size, which is always a whole allocator size
//! class.

#![expect(
    unsafe_code,
    reason = "neither an enum nor a slice can be of the size that its content needs and have a thin pointer"
)]

mod shape;

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::hint::cold_path;
use std::ptr::NonNull;

use crate::keyspace::entry::layout::shape::{
    ALIGN, HEADER_BYTES, KIND_MAX, Plan, SHORT_DEADLINE_BASE, SHORT_DEADLINE_BYTES, SLOT_AT, Shape, WORD,
};
use crate::prefetch::{prefetch, prefetch_start};
use crate::value::Value;
use crate::value::data_type::data_types;
use crate::value::string::{Str, StrRef};
use crate::value::varint::{read_le, width_le};
use crate::value::view::ValueRef;

/// When and how often an entry was used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Access {
    /// Time of the last read or write, in sixteenths of a second since the Unix epoch, truncated to 32 bits.
    pub touched: u32,
    /// Time of creation or of the last overwrite, in the same unit.
    pub written: u32,
    /// Reads since `written`. Saturates at 65,535.
    pub hits: u16,
}

/// The start of every entry. If `key_len` has its maximum value, the key length and the text length are stored in a
/// separate word.
#[repr(C, packed)]
struct Header {
    touched: u32,
    written: u32,
    hits: u16,
    shape: Shape,
    text_len: u16,
    key_len: u8,
}

/// Value kinds. The first four kinds have a text. The kinds of the other data types follow: first the boxed kinds, then
/// the kinds with a wide slot. The numbers are not persisted.
const COMPRESSED: u16 = 0;
const TEXT: u16 = 1;
const GROWN: u16 = 2;
const INTEGER: u16 = 3;
const STRING: u16 = 4;
/// An empty slot of either width, left after its value was taken. Reads as the integer 0.
const VACANT: u16 = Kind::Vacant as u16;

const _: () = assert!(VACANT <= KIND_MAX, "out of kinds: let related types share a row, as the sketches do");

/// A value to store in an entry.
#[derive(Debug)]
pub(super) enum Content<'a> {
    /// A string that is copied into the entry, or an integer.
    Short(StrRef<'a>),
    /// See `compression::encoded`.
    Compressed(&'a [u8]),
    /// Any other value. It is allocated separately.
    Own(Value),
}

impl Content<'_> {
    #[inline(always)]
    fn plan(&self, key_len: usize, deadline: Option<u64>) -> Plan {
        let (kind, text) = self.kind_and_text();
        let text_len =
            if let Self::Short(StrRef::Int(number)) = self { integer_bytes(*number) } else { text.len() };
        plan(kind, key_len, text_len, deadline)
    }
}

#[inline(always)]
fn plan(kind: u16, key_len: usize, text_len: usize, deadline: Option<u64>) -> Plan {
    let slot_words = usize::from(kind >= STRING) + usize::from(kind >= FIRST_WIDE);
    Plan::new(kind, slot_words, key_len, text_len, deadline)
}

#[inline(always)]
fn integer_bytes(number: i64) -> usize {
    width_le(number.cast_unsigned() | 1)
}

/// The bytes that an entry with a text needs.
pub(super) fn bytes_with_text(key_len: usize, text_len: usize, deadline: Option<u64>) -> usize {
    plan(TEXT, key_len, text_len, deadline).bytes()
}

/// The bytes that an entry with a slot needs, excluding what the slot points to.
pub(super) fn bytes_with_slot(key_len: usize, is_wide: bool, deadline: Option<u64>) -> usize {
    plan(if is_wide { FIRST_WIDE } else { STRING }, key_len, 0, deadline).bytes()
}

fn allocate(layout: Layout) -> NonNull<u8> {
    debug_assert!(layout.size() > 0);
    // SAFETY: the layout's size is not zero, because neither a header nor a separately allocated text is empty.
    NonNull::new(unsafe { alloc(layout) }).unwrap_or_else(|| handle_alloc_error(layout))
}

/// An entry's owned allocation.
///
/// Invariants: the pointer comes from `alloc`, with the layout of the entry's plan. The header, key and text are
/// initialized. So are the deadline, the slot and the long lengths if the shape has them, and the slot's type matches
/// the shape's kind. If the text is apart, the slot owns an allocation with the plan's `text_layout`.
pub(super) struct Piece(NonNull<Header>);

// SAFETY: a piece owns its allocation exclusively and exposes it only through borrows of itself. It is
// therefore as thread-safe as its contents, and `Value` is `Send` and `Sync` (checked below).
unsafe impl Send for Piece {}
// SAFETY: as above; nothing is changed through a shared reference.
unsafe impl Sync for Piece {}

const _: () = {
    const fn is_send_and_sync<T: Send + Sync>() {}
    is_send_and_sync::<Value>();
    assert!(size_of::<Header>() == HEADER_BYTES);
    assert!(size_of::<Box<Str>>() == WORD && align_of::<Box<Str>>() <= ALIGN);
};

impl Piece {
    pub(super) fn new(access: Access, deadline: Option<u64>, key: &[u8], content: Content<'_>) -> Self {
        let plan = content.plan(key.len(), deadline);
        let start = allocate(plan.layout());
        let Access { touched, written, hits } = access;
        let mut piece = Self(start.cast());
        // SAFETY: the allocation is ours. Its layout has space for the header, for the slot of a text that is apart,
        // and for the key at the shape's offset. `key` does not overlap the allocation.
        unsafe {
            piece.0.write(Header { touched, written, hits, shape: plan.shape, text_len: 0, key_len: 0 });
            piece.write_plan(plan);
            start.add(plan.shape.key_at()).copy_from_nonoverlapping(NonNull::from(key).cast(), key.len());
            if plan.shape.is_apart() {
                start.add(SLOT_AT).cast().write(allocate(plan.text_layout()));
            }
        }
        piece.write_deadline(deadline);
        piece.write_content(content);
        piece
    }

    /// Prefetches the start of the allocation, which includes a short key.
    pub(super) fn prefetch(&self) {
        prefetch::<2>(self.0.as_ptr());
    }

    /// Prefetches a string, or the start of another value. The call has to load the value's address from the piece.
    pub(super) fn prefetch_own(&self) {
        if let Some(text) = self.fixed_text() {
            return prefetch_start(text);
        }
        if let Some(encoded) = self.compressed() {
            // zstd reads its streams backwards, which the CPU does not predict.
            return prefetch::<6>(encoded.as_ptr());
        }
        let address = if self.is_whole() {
            self.text_address()
        } else {
            let string = self.boxed_string().map(|string| std::ptr::from_ref(string).cast());
            string.or_else(|| self.value().address())
        };
        if let Some(address) = address {
            prefetch::<2>(address);
        }
    }

    #[inline]
    pub(super) fn access(&self) -> Access {
        let Header { touched, written, hits, .. } = *self.header();
        Access { touched, written, hits }
    }

    #[inline]
    pub(super) fn set_access(&mut self, access: Access) {
        let header = self.header_mut();
        (header.touched, header.written, header.hits) = (access.touched, access.written, access.hits);
    }

    /// Two bits for the shard's use. They start as 0, and outlast changes of the value.
    #[inline]
    pub(super) fn mark(&self) -> u8 {
        self.shape().mark()
    }

    #[inline]
    pub(super) fn set_mark(&mut self, mark: u8) {
        self.header_mut().shape = self.shape().with_mark(mark);
    }

    #[inline(always)]
    pub(super) fn key(&self) -> &[u8] {
        let Plan { shape, key_len, .. } = self.plan();
        // SAFETY: a key of this length was written there.
        unsafe { std::slice::from_raw_parts(self.at(shape.key_at()).as_ptr(), key_len) }
    }

    #[inline]
    pub(super) fn deadline(&self) -> Option<u64> {
        let shape = self.shape();
        shape.has_deadline().then(|| {
            // SAFETY: the deadline was written just before the key, in the width that the shape gives.
            unsafe {
                if shape.has_long_deadline() {
                    cold_path();
                    return self.at(shape.key_at() - WORD).cast().read_unaligned();
                }
                SHORT_DEADLINE_BASE
                    + read_le(
                        &self
                            .at(shape.key_at() - SHORT_DEADLINE_BYTES)
                            .cast::<[u8; SHORT_DEADLINE_BYTES]>()
                            .read(),
                    )
            }
        })
    }

    /// The address, the box or the head in the slot.
    ///
    /// # Safety
    /// The shape must be one that keeps a `T` in the slot.
    #[inline]
    unsafe fn slot<T>(&self) -> &T {
        debug_assert!(size_of::<T>() <= self.shape().key_at() - SLOT_AT);
        // SAFETY: the caller guarantees that a `T` was written there; all words are aligned.
        unsafe { self.at(SLOT_AT).cast::<T>().as_ref() }
    }

    /// Whether the value is a text or an integer, so that there is no `Value` to take.
    #[inline]
    pub(super) fn is_whole(&self) -> bool {
        self.shape().kind() <= INTEGER
    }

    /// The bytes of a string that was set in one write, which is the most common kind of value.
    #[inline(always)]
    pub(super) fn fixed_text(&self) -> Option<&[u8]> {
        if self.shape().kind() == TEXT { Some(self.text()) } else { None }
    }

    #[inline(always)]
    pub(super) fn is_compressed(&self) -> bool {
        self.shape().kind() == COMPRESSED
    }

    /// The text of a compressed value.
    #[inline]
    pub(super) fn compressed(&self) -> Option<&[u8]> {
        self.is_compressed().then(|| self.text())
    }

    /// The value if it is a hash: the only kind with parts that expire.
    #[inline]
    pub(super) fn hash(&self) -> Option<&Hash> {
        // SAFETY: the head of a hash is in the slot.
        (self.shape().kind() == Hash::KIND).then(|| unsafe { self.slot() })
    }

    #[inline]
    pub(super) fn hash_mut(&mut self) -> Option<&mut Hash> {
        // SAFETY: the head of a hash is in the slot, and `&mut self` gives exclusive access.
        (self.shape().kind() == Hash::KIND).then(|| unsafe { self.at(SLOT_AT).cast().as_mut() })
    }

    /// Like `put` for a value that `take_own` has returned, whose slot usually still fits it.
    #[inline]
    pub(super) fn put_back(&mut self, content: Content<'_>) {
        let (kind, _) = content.kind_and_text();
        if kind >= FIRST_WIDE && self.shape().kind() == VACANT && self.plan().slot_bytes() == 2 * WORD {
            self.header_mut().shape = self.shape().with_kind(kind);
            self.write_content(content);
        } else {
            self.put(self.deadline(), content);
        }
    }

    pub(super) fn boxed_string(&self) -> Option<&Str> {
        // SAFETY: a string that is not a text is in a box in the slot.
        (self.shape().kind() == STRING).then(|| unsafe { &**self.slot::<Box<Str>>() })
    }

    /// Replaces the value and the deadline, dropping the old value. `content` must not point into this piece.
    #[inline(always)]
    pub(super) fn put(&mut self, deadline: Option<u64>, content: Content<'_>) {
        match content {
            // The layout stays the same.
            Content::Short(StrRef::Fixed(text)) if self.overwrite_text(deadline, text) => {}
            Content::Short(StrRef::Int(number))
                if self.shape().kind() == INTEGER
                    && self.plan().text_len == integer_bytes(number)
                    && self.shape().suits(deadline) =>
            {
                self.write_deadline(deadline);
                self.write_content(Content::Short(StrRef::Int(number)));
            }
            content => self.reshape(deadline, content),
        }
    }

    /// As `put`, if the layout stays the same. Otherwise changes nothing and returns false.
    #[inline(always)]
    pub(super) fn overwrite_text(&mut self, deadline: Option<u64>, text: &[u8]) -> bool {
        let fits =
            self.fixed_text().is_some_and(|old| old.len() == text.len()) && self.shape().suits(deadline);
        if fits {
            self.write_deadline(deadline);
            self.write_content(Content::Short(StrRef::Fixed(text)));
        }
        fits
    }

    fn reshape(&mut self, deadline: Option<u64>, content: Content<'_>) {
        if !self.is_whole() && self.shape().kind() != VACANT {
            drop(self.take_own());
        }
        let old = self.plan();
        let new = content.plan(old.key_len, deadline);
        if !old.has_room_for(new) {
            return self.replace_with(Self::new(self.access(), deadline, self.key(), content));
        }
        // SAFETY: the piece has room for the key at both places, and `copy_to` lets them overlap. The slot holds
        // nothing to drop, or the address of a text that stays where it is. The other parts are written next.
        unsafe {
            if old.shape.key_at() != new.shape.key_at() {
                self.at(old.shape.key_at()).copy_to(self.at(new.shape.key_at()), old.key_len);
            }
            self.write_plan(Plan { shape: new.shape.with_mark(old.shape.mark()), ..new });
        }
        self.write_deadline(deadline);
        self.write_content(content);
    }

    pub(super) fn set_deadline(&mut self, deadline: Option<u64>) {
        if self.shape().suits(deadline) {
            self.write_deadline(deadline);
        } else if let Some(value) = self.take_own() {
            self.put(deadline, Content::Own(value));
        } else {
            self.copy_whole(deadline);
        }
    }

    /// What `bytes` would be with this deadline.
    pub(super) fn bytes_with(&self, deadline: u64) -> usize {
        let Plan { shape, key_len, text_len } = self.plan();
        plan(shape.kind(), key_len, text_len, Some(deadline)).bytes()
    }

    pub(super) fn address(&self) -> *const u8 {
        self.0.as_ptr().cast()
    }

    /// The address of a text that has an allocation of its own.
    pub(super) fn text_address(&self) -> Option<*const u8> {
        self.shape().is_apart().then(|| self.text().as_ptr())
    }

    /// Moves the piece and its text to new allocations.
    pub(super) fn relocate(&mut self) {
        if self.shape().is_apart() {
            return self.copy_whole(self.deadline());
        }
        let layout = self.plan().layout();
        let start = allocate(layout);
        let old = std::mem::replace(&mut self.0, start.cast());
        // SAFETY: both allocations have this layout and are ours. The copy transfers ownership of the
        // contents, since moving a box only moves its pointer. Nothing remains to drop in the old allocation,
        // which came from `alloc`.
        unsafe {
            start.copy_from_nonoverlapping(old.cast(), layout.size());
            dealloc(old.as_ptr().cast(), layout);
        }
    }

    /// Bytes allocated for the piece and its text, excluding any other separately allocated value.
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.plan().bytes()
    }

    /// Replaces a piece that has a text or an integer with a copy.
    fn copy_whole(&mut self, deadline: Option<u64>) {
        let content = match self.compressed().map_or_else(|| Ok(self.value()), Err) {
            Ok(ValueRef::Str(string)) => Content::Short(string),
            Err(compressed) => Content::Compressed(compressed),
            Ok(_) => unreachable!("the caller has taken out what has memory of its own"),
        };
        self.replace_with(Self::new(self.access(), deadline, self.key(), content));
    }

    fn replace_with(&mut self, mut other: Self) {
        other.set_mark(self.mark());
        *self = other;
    }

    /// Writes the shape and the lengths.
    ///
    /// # Safety
    /// The allocation must have the plan's layout, and the caller must make the other parts match the plan.
    #[inline(always)]
    unsafe fn write_plan(&mut self, plan: Plan) {
        let header = self.header_mut();
        (header.shape, header.key_len, header.text_len) =
            (plan.shape, plan.key_len as u8, plan.text_len as u16);
        if plan.has_long_lengths() {
            cold_path();
            header.key_len = u8::MAX;
            let lengths = [plan.key_len, plan.text_len]
                .map(|len| u32::try_from(len).expect("requests are limited to less than 4 GiB"));
            // SAFETY: such a plan has a word for the lengths there.
            unsafe { self.0.cast::<u8>().add(plan.shape.lengths_at()).cast().write_unaligned(lengths) };
        }
    }

    #[inline(always)]
    fn plan(&self) -> Plan {
        let Header { shape, key_len, text_len, .. } = *self.header();
        if key_len != u8::MAX {
            return Plan { shape, key_len: key_len.into(), text_len: text_len.into() };
        }
        cold_path();
        // SAFETY: `write_plan` has written the lengths there.
        let [key_len, text_len] =
            unsafe { self.0.cast::<u8>().add(shape.lengths_at()).cast::<[u32; 2]>().read_unaligned() };
        Plan { shape, key_len: key_len as usize, text_len: text_len as usize }
    }

    #[inline]
    fn write_deadline(&mut self, deadline: Option<u64>) {
        let shape = self.shape();
        debug_assert!(shape.suits(deadline));
        let Some(deadline) = deadline else { return };
        let [a, b, c, d, e, ..] = deadline.wrapping_sub(SHORT_DEADLINE_BASE).to_le_bytes();
        // SAFETY: the shape suits the deadline, so there is room for it just before the key.
        unsafe {
            if shape.has_long_deadline() {
                self.at(shape.key_at() - WORD).cast().write_unaligned(deadline);
            } else {
                self.at(shape.key_at() - SHORT_DEADLINE_BYTES)
                    .cast::<[u8; SHORT_DEADLINE_BYTES]>()
                    .write([a, b, c, d, e]);
            }
        }
    }

    /// Where the text is, and its length, which is 0 if there is none.
    #[inline(always)]
    fn text_place(&self) -> (NonNull<u8>, usize) {
        let Plan { shape, key_len, text_len } = self.plan();
        // SAFETY: the slot has the address of a text that is apart, and any other text follows the key.
        (unsafe { if shape.is_apart() { *self.slot() } else { self.at(shape.key_at() + key_len) } }, text_len)
    }

    #[inline(always)]
    fn text(&self) -> &[u8] {
        let (at, len) = self.text_place();
        // SAFETY: a text of this length was written there.
        unsafe { std::slice::from_raw_parts(at.as_ptr(), len) }
    }

    #[inline]
    fn header(&self) -> &Header {
        // SAFETY: the header is initialized and cannot change while `self` is borrowed.
        unsafe { self.0.as_ref() }
    }

    #[inline]
    fn header_mut(&mut self) -> &mut Header {
        // SAFETY: the header is initialized, and `&mut self` gives exclusive access.
        unsafe { self.0.as_mut() }
    }

    #[inline]
    fn shape(&self) -> Shape {
        self.header().shape
    }

    /// The byte at this offset.
    ///
    /// # Safety
    /// The offset must be within the piece or at its end.
    #[inline]
    unsafe fn at(&self, offset: usize) -> NonNull<u8> {
        debug_assert!(offset <= self.plan().layout().size());
        // SAFETY: the caller guarantees that the offset is in bounds.
        unsafe { self.0.cast::<u8>().add(offset) }
    }
}

/// Defines the kinds, and the functions that must agree on the type that each kind has in its slot.
macro_rules! define_kinds {
    (
        inline { $($inline_module:ident::$inline:ident $inline_accessors:tt,)* }
        boxed { $($boxed_module:ident::$boxed:ident $boxed_accessors:tt,)* }
    ) => {
        $(use crate::value::$inline_module::$inline;)*
        $(use crate::value::$boxed_module::$boxed;)*

        enum Kind {
            _String = STRING as isize,
            $($boxed,)*
            $($inline,)*
            Vacant,
        }

        const FIRST_WIDE: u16 = [$($inline::KIND),*][0];
        $(impl $boxed { const KIND: u16 = Kind::$boxed as u16; })*
        $(impl $inline { const KIND: u16 = Kind::$inline as u16; })*
        $(const _: () = assert!(size_of::<$inline>() == 2 * WORD && align_of::<$inline>() <= ALIGN);)*

        impl Content<'_> {
            #[inline(always)]
            fn kind_and_text(&self) -> (u16, &[u8]) {
                match self {
                    Self::Short(StrRef::Fixed(text)) => (TEXT, text),
                    Self::Short(StrRef::Growing(text)) => (GROWN, text),
                    Self::Short(StrRef::Long(long)) => (GROWN, long.bytes()),
                    Self::Short(StrRef::Int(_)) => (INTEGER, &[]),
                    Self::Compressed(text) => (COMPRESSED, text),
                    Self::Own(Value::Str(_)) => (STRING, &[]),
                    $(Self::Own(Value::$boxed(_)) => ($boxed::KIND, &[]),)*
                    $(Self::Own(Value::$inline(_)) => ($inline::KIND, &[]),)*
                }
            }
        }

        impl Piece {
            /// Panics if the value is compressed.
            #[inline]
            pub(super) fn value(&self) -> ValueRef<'_> {
                // SAFETY: the slot holds the type that `write_content` writes for this kind.
                unsafe {
                    match self.shape().kind() {
                        TEXT => ValueRef::Str(StrRef::Fixed(self.text())),
                        GROWN => ValueRef::Str(StrRef::Growing(self.text())),
                        INTEGER => ValueRef::Str(StrRef::Int(read_le(self.text()).cast_signed())),
                        STRING => ValueRef::Str(self.slot::<Box<Str>>().view()),
                        $($boxed::KIND => ValueRef::$boxed(self.slot::<Box<$boxed>>()),)*
                        $($inline::KIND => ValueRef::$inline(self.slot()),)*
                        VACANT => ValueRef::Str(StrRef::Int(0)),
                        _ => panic!("a compressed value must be read through its shard"),
                    }
                }
            }

            /// Takes a separately allocated value; the piece then reads as the integer 0. Returns `None` for
            /// a text or an integer.
            pub(super) fn take_own(&mut self) -> Option<Value> {
                let shape = self.shape();
                // SAFETY: the slot holds the type that `write_content` writes for this kind. After the value
                // is moved out, the shape becomes `VACANT`, so the piece no longer owns the value. The slot keeps
                // its width. Every piece has 16 bytes.
                unsafe {
                    let slot = self.at(SLOT_AT);
                    let value = match shape.kind() {
                        STRING => Value::Str(*slot.cast::<Box<Str>>().read()),
                        $($boxed::KIND => Value::$boxed(slot.cast().read()),)*
                        $($inline::KIND => Value::$inline(slot.cast().read()),)*
                        _ => return None,
                    };
                    self.header_mut().shape = shape.with_kind(VACANT);
                    Some(value)
                }
            }

            /// Writes the slot or the text, dropping nothing. The shape must already have the content's kind
            /// and length.
            #[inline(always)]
            fn write_content(&mut self, content: Content<'_>) {
                let (kind, text) = content.kind_and_text();
                debug_assert_eq!(self.shape().kind(), kind);
                // SAFETY: the shape has a slot for this content, or room for this text. Every piece has 16 bytes.
                unsafe {
                    let slot = self.at(SLOT_AT);
                    match content {
                        Content::Short(StrRef::Int(number)) => {
                            let (at, len) = self.text_place();
                            (0..len.min(WORD)).for_each(|byte| at.add(byte).write((number >> (8 * byte)) as u8));
                        }
                        Content::Short(_) | Content::Compressed(_) => {
                            let (at, len) = self.text_place();
                            debug_assert_eq!(len, text.len());
                            at.copy_from_nonoverlapping(NonNull::from(text).cast(), text.len());
                        }
                        Content::Own(Value::Str(string)) => slot.cast().write(Box::new(string)),
                        $(Content::Own(Value::$boxed(value)) => slot.cast().write(value),)*
                        $(Content::Own(Value::$inline(value)) => slot.cast().write(value),)*
                    }
                }
            }
        }
    };
}
data_types!(by_storage => define_kinds);

impl Drop for Piece {
    fn drop(&mut self) {
        drop(self.take_own());
        let plan = self.plan();
        // SAFETY: the memory came from `alloc` with these layouts, and nothing within is left to be dropped.
        unsafe {
            if plan.shape.is_apart() {
                dealloc(self.text_place().0.as_ptr(), plan.text_layout());
            }
            dealloc(self.0.as_ptr().cast(), plan.layout());
        }
    }
}

#[cfg(test)]
mod tests;
