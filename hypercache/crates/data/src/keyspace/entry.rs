//! The entry stored for each key.

mod compressed;
mod given;
mod layout;

use std::fmt;

pub use given::NewValue;
pub use layout::Access;

use crate::keyspace::entry::layout::{Content, Piece};
use crate::keyspace::key_stats;
use crate::keyspace::relocation::IsSparse;
use crate::value::hash::{Hash, Shapes};
use crate::value::relocation::MOVED_BYTES_MAX;
use crate::value::size_class::size_class;
use crate::value::string::{Str, StrRef};
use crate::value::view::ValueRef;
use crate::value::{DataType, Value};

/// Milliseconds since the Unix epoch.
pub type UnixMillis = u64;

/// Sixteenths of a second, to order accesses within one second. Wraps after 8.5 years.
pub type Ticks = u32;

pub(super) const TICKS_PER_SECOND: Ticks = 16;

/// The period of `Ticks`. Times that differ by a multiple of it give a key the same idle time and age.
pub const TICKS_PERIOD_MS: u64 = (1 << Ticks::BITS) / TICKS_PER_SECOND as u64 * 1000;

/// A key with its value, deadline and access metadata. An entry is one pointer to one allocation, which usually also
/// holds a string or a compressed value.
pub struct Entry(Piece);

impl Entry {
    pub(super) fn new(
        key: &[u8],
        value: NewValue<'_>,
        deadline: Option<UnixMillis>,
        now: UnixMillis,
    ) -> Self {
        let now = ticks(now);
        let access = Access { touched: now, written: now, hits: 0 };
        value.with_content(|content| Self(Piece::new(access, normalized(deadline), key, content)))
    }

    /// Restores an entry with its saved access metadata. The key must be shorter than 4 GiB.
    pub fn again(key: &[u8], value: NewValue<'_>, deadline: Option<UnixMillis>, access: Access) -> Self {
        value.with_content(|content| Self(Piece::new(access, normalized(deadline), key, content)))
    }

    /// A copy with a placeholder for the value.
    pub fn header(&self) -> Self {
        Self::again(self.key(), StrRef::Int(0).into(), self.deadline(), self.access())
    }

    /// Prefetches the start of the entry.
    pub(super) fn prefetch(&self) {
        self.0.prefetch();
    }

    /// Prefetches a string, or the start of another value. The call has to load the start of the entry.
    pub(super) fn prefetch_value(&self) {
        self.0.prefetch_own();
    }

    #[inline(always)]
    pub fn key(&self) -> &[u8] {
        self.0.key()
    }

    /// Panics if the value is compressed, which only an entry in a shard can be. See `Seen::value`.
    #[inline]
    pub fn value(&self) -> ValueRef<'_> {
        self.0.value()
    }

    /// The bytes of the value, if it is a string that was set in one write and is stored as it is.
    #[inline(always)]
    pub fn fixed_text(&self) -> Option<&[u8]> {
        self.0.fixed_text()
    }

    /// The expiration time, if any.
    #[inline]
    pub fn deadline(&self) -> Option<UnixMillis> {
        self.0.deadline()
    }

    /// Whether the key, or every field of its value, has expired at `now`.
    #[inline(always)]
    pub fn expired(&self, now: UnixMillis) -> bool {
        self.deadline().is_some_and(|deadline| deadline <= now)
            || self.0.hash().is_some_and(|hash| hash.lapsed(now))
    }

    /// Whether any field has expired at `now`.
    #[inline]
    pub fn part_expired(&self, now: UnixMillis) -> bool {
        self.earliest_part().is_some_and(|earliest| earliest <= now)
    }

    /// The earliest field deadline.
    #[inline]
    pub fn earliest_part(&self) -> Option<UnixMillis> {
        self.0.hash().and_then(Hash::earliest)
    }

    /// Seconds since the key was last read or written.
    pub fn idle_seconds(&self, now: UnixMillis) -> u64 {
        (self.idle_ticks(now) / TICKS_PER_SECOND).into()
    }

    /// Like `idle_seconds`, in ticks.
    pub fn idle_ticks(&self, now: UnixMillis) -> Ticks {
        since(self.0.access().touched, now)
    }

    /// When the key was last read or written, in seconds since the Unix epoch.
    pub fn last_access_second(&self, now: UnixMillis) -> u64 {
        unix_ticks(now).saturating_sub(self.idle_ticks(now).into()) / u64::from(TICKS_PER_SECOND)
    }

    /// Seconds since the key was created or last overwritten.
    pub fn age_seconds(&self, now: UnixMillis) -> u64 {
        (self.age_ticks(now) / TICKS_PER_SECOND).into()
    }

    /// Like `age_seconds`, in ticks.
    pub fn age_ticks(&self, now: UnixMillis) -> Ticks {
        since(self.0.access().written, now)
    }

    /// When and how often the key was used.
    pub fn access(&self) -> Access {
        self.0.access()
    }

    /// Reads since the key was created or last overwritten. Saturates at 65,535.
    pub fn hits(&self) -> u16 {
        self.0.access().hits
    }

    /// Bytes allocated for the entry, key and value, excluding table overhead.
    #[inline(always)]
    pub fn footprint(&self) -> usize {
        self.0.bytes() + if self.0.is_whole() { 0 } else { self.own_bytes() }
    }

    /// The bytes by which `footprint` grows if the entry gets this deadline.
    pub(super) fn growth_with(&self, deadline: UnixMillis) -> usize {
        self.0.bytes_with(deadline).saturating_sub(self.0.bytes())
    }

    /// The bytes that are allocated again when the entry's key or the size of its deadline changes.
    pub fn copied_bytes(&self) -> usize {
        self.0.bytes()
    }

    /// Returns the index of the value's type in `TYPE_NAMES`, the entry's bin in that type's size histogram, and the
    /// entry's `footprint`. The value must not be compressed.
    #[inline(always)]
    pub(super) fn measure(&self) -> (u8, u8, usize) {
        if self.0.is_whole()
            && let Some(value @ ValueRef::Str(string)) = self.plain()
        {
            return (value.type_index() as u8, key_stats::bin_of_string(string), self.0.bytes());
        }
        self.measure_own()
    }

    /// As `measure`, for a separately allocated value. One `match` computes all three results, so a write pays for one
    /// dispatch instead of three.
    #[inline(never)]
    fn measure_own(&self) -> (u8, u8, usize) {
        let ((kind, bin), own_bytes) = match self.value() {
            value @ ValueRef::Hash(hash) => (key_stats::type_and_bin(value), hash.heap_bytes()),
            value @ ValueRef::List(list) => (key_stats::type_and_bin(value), list.heap_bytes()),
            value @ ValueRef::Set(set) => (key_stats::type_and_bin(value), set.heap_bytes()),
            value @ ValueRef::ZSet(zset) => (key_stats::type_and_bin(value), zset.heap_bytes()),
            value => (key_stats::type_and_bin(value), self.own_bytes()),
        };
        (kind, bin, self.0.bytes() + own_bytes)
    }

    /// Bytes allocated separately for the value.
    fn own_bytes(&self) -> usize {
        match (self.0.boxed_string(), self.value()) {
            (Some(string), _) => size_class(size_of::<Str>()) + size_class(string.heap_bytes()),
            (None, ValueRef::Str(_)) => 0,
            (None, value) => value.heap_bytes(),
        }
    }

    /// Takes the value out. Panics if it is compressed.
    pub fn into_value(mut self) -> Value {
        self.take_or_copy()
    }

    /// Drops the entry, but returns its value if the value is large enough to be dropped in the background.
    #[inline]
    pub fn into_garbage(mut self) -> Option<Value> {
        (!self.0.is_whole() && self.value().takes_long_to_drop()).then(|| self.0.take_own()).flatten()
    }

    /// Takes a separately allocated value. Returns `None` for an inline value.
    pub(super) fn take_own(&mut self) -> Option<Value> {
        if self.0.is_whole() { None } else { self.0.take_own() }
    }

    #[inline]
    pub(super) fn touch(&mut self, now: UnixMillis) {
        self.0.set_access(Access { touched: ticks(now), ..self.0.access() });
    }

    /// Records a read.
    #[inline]
    pub(super) fn hit(&mut self, now: UnixMillis) {
        let access = self.0.access();
        self.0.set_access(Access { touched: ticks(now), hits: access.hits.saturating_add(1), ..access });
    }

    /// Overwrites the value and the deadline, and resets the access metadata. Returns true only if the type, the length
    /// and the footprint are unchanged.
    #[inline(always)]
    pub(super) fn rewrite(
        &mut self,
        value: NewValue<'_>,
        deadline: Option<UnixMillis>,
        now: UnixMillis,
    ) -> bool {
        let deadline = normalized(deadline);
        let keeps_size =
            matches!(value, NewValue::Str(StrRef::Fixed(text)) if self.0.overwrite_text(deadline, text));
        if !keeps_size {
            value.with_content(|content| self.0.put(deadline, content));
        }
        let now = ticks(now);
        self.0.set_access(Access { touched: now, written: now, hits: 0 });
        keeps_size
    }

    /// Applies `change` to the value. An inline string is copied out and back.
    pub(super) fn change<R>(&mut self, change: impl FnOnce(&mut Value) -> R) -> R {
        let value = self.take_or_copy();
        let mut changing = Changing { entry: self, value };
        change(&mut changing.value)
    }

    /// Lets a hash share its field names. `key` is the hash value of the key.
    #[inline(always)]
    pub(super) fn share_names(&mut self, shapes: &mut Shapes, key: u64) {
        if let Some(hash) = self.0.hash_mut() {
            shapes.offer(hash, key);
        }
    }

    /// Replaces the value with a string, preserving the deadline and access metadata.
    pub(super) fn replace(&mut self, string: StrRef<'_>) {
        let deadline = self.deadline();
        NewValue::Str(string).with_content(|content| self.0.put(deadline, content));
    }

    /// Moves the entry, and a small value as a whole, if `is_sparse` selects their addresses. Returns the bytes moved.
    pub(super) fn relocate(&mut self, is_sparse: IsSparse<'_>) -> usize {
        let mut moved = 0;
        let text = self.0.text_address().filter(|_| self.0.bytes() <= MOVED_BYTES_MAX);
        let is_cheap = text.is_some() || self.0.text_address().is_none();
        if is_cheap && (is_sparse(self.0.address()) || text.is_some_and(&mut *is_sparse)) {
            self.0.relocate();
            moved += self.0.bytes();
        }
        if let Some(address) = self.own_address()
            && self.value().heap_bytes() <= MOVED_BYTES_MAX
            && is_sparse(address)
        {
            let copy = self.value().to_value();
            moved += copy.heap_bytes();
            self.put_plain(copy);
        }
        moved
    }

    /// The address of a separately allocated value: a string's bytes, or another type's first allocation.
    fn own_address(&self) -> Option<*const u8> {
        match self.0.boxed_string() {
            Some(Str::Fixed(bytes)) => Some(bytes.as_ptr()),
            Some(Str::Growing(bytes)) => Some(bytes.as_ptr()),
            Some(Str::Int(_) | Str::Long(_)) => None,
            None => self.plain()?.address(),
        }
    }

    pub(super) fn set_deadline(&mut self, deadline: Option<UnixMillis>) {
        self.0.set_deadline(normalized(deadline));
    }

    fn take_or_copy(&mut self) -> Value {
        self.0.take_own().unwrap_or_else(|| self.value().to_value())
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entry")
            .field("key", &self.key())
            .field("value", &self.plain())
            .field("deadline", &self.deadline())
            .field("access", &self.0.access())
            .finish()
    }
}

/// A guard that returns a value to its entry, even if the change panics.
struct Changing<'a> {
    entry: &'a mut Entry,
    value: Value,
}

impl Drop for Changing<'_> {
    fn drop(&mut self) {
        let value = std::mem::replace(&mut self.value, Value::Str(Str::Int(0)));

        NewValue::Value(value).with_content(|content: Content<'_>| self.entry.0.put_back(content));
    }
}

/// Normalizes a deadline: 0 means no expiration.
fn normalized(deadline: Option<UnixMillis>) -> Option<UnixMillis> {
    deadline.filter(|deadline| *deadline != 0)
}

/// A time in ticks since the Unix epoch.
#[inline]
pub(super) fn unix_ticks(now: UnixMillis) -> u64 {
    // Both factors are divided by 8, so that the product does not overflow.
    now.wrapping_mul(u64::from(TICKS_PER_SECOND) / 8) / (1000 / 8)
}

/// A time in ticks, truncated to 32 bits. Only differences are meaningful.
#[inline]
pub(super) fn ticks(now: UnixMillis) -> Ticks {
    unix_ticks(now) as Ticks
}

/// Ticks from `then` to `now`, or 0 if `then` appears to be in the future.
fn since(then: Ticks, now: UnixMillis) -> Ticks {
    let since = ticks(now).wrapping_sub(then);
    if since > Ticks::MAX / 2 { 0 } else { since }
}

#[cfg(test)]
mod tests;
