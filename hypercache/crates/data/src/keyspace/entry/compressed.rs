//! What an entry can tell about its value without decompressing it.

use crate::keyspace::compression::encoded::{BYTES_MIN, Form, Summary};
use crate::keyspace::entry::layout::Content;
use crate::keyspace::entry::{Entry, NewValue, layout};
use crate::value::Value;
use crate::value::string::StrRef;
use crate::value::view::{TYPE_NAMES, ValueRef};

impl Entry {
    #[inline]
    pub fn is_compressed(&self) -> bool {
        self.0.is_compressed()
    }

    /// The value, unless it is compressed.
    #[inline(always)]
    pub fn plain(&self) -> Option<ValueRef<'_>> {
        if let Some(text) = self.0.fixed_text() {
            return Some(ValueRef::Str(StrRef::Fixed(text)));
        }
        (!self.is_compressed()).then(|| self.value())
    }

    /// Whether its value is compressed, or has a type and a size that may be.
    pub fn is_compressible(&self) -> bool {
        self.plain().is_none_or(|value| Form::of(value, BYTES_MIN).is_some())
    }

    /// The index of its type in `TYPE_NAMES`.
    #[inline]
    pub fn type_index(&self) -> usize {
        self.summary().map_or_else(|| self.value().type_index(), |summary| summary.form.type_index())
    }

    pub fn is_string(&self) -> bool {
        self.type_index() == 0
    }

    /// The name that `TYPE` returns.
    pub fn type_name(&self) -> &'static str {
        TYPE_NAMES[self.type_index()]
    }

    /// The name that `OBJECT ENCODING` returns, which compression does not change.
    pub fn encoding(&self) -> &'static str {
        self.summary().map_or_else(|| self.value().encoding(), Summary::encoding)
    }

    /// The value's heap bytes when it is not compressed.
    pub fn plain_bytes(&self) -> usize {
        self.summary().map_or_else(|| self.value().heap_bytes(), |summary| summary.heap_bytes)
    }

    /// See `ValueRef::unpacked_bytes`.
    pub fn unpacked_bytes(&self) -> usize {
        self.plain().map_or_else(|| self.plain_bytes(), ValueRef::unpacked_bytes)
    }

    /// The length of a string, or `None` for another type.
    #[inline]
    pub fn string_len(&self) -> Option<usize> {
        match self.plain() {
            Some(value) => value.as_str().map(StrRef::len),
            None => self.summary().filter(|summary| summary.form == Form::String).map(|it| it.length),
        }
    }

    /// The number of elements of a hash, list, set or sorted set, and otherwise 0.
    pub fn elements(&self) -> usize {
        match self.plain() {
            Some(ValueRef::Hash(hash)) => hash.len(),
            Some(ValueRef::List(list)) => list.len(),
            Some(ValueRef::Set(set)) => set.len(),
            Some(ValueRef::ZSet(zset)) => zset.len(),
            Some(_) => 0,
            None => self.summary().filter(|summary| summary.form != Form::String).map_or(0, |it| it.length),
        }
    }

    /// The `footprint` when the value is not compressed.
    pub fn plain_footprint(&self) -> usize {
        let Some(Summary { form, heap_bytes, .. }) = self.summary() else { return self.footprint() };
        if form == Form::String {
            return self.footprint_with_text(heap_bytes);
        }
        layout::bytes_with_slot(self.key().len(), form != Form::Json, self.deadline()) + heap_bytes
    }

    /// The `footprint` if the value were compressed to this many bytes.
    pub(in crate::keyspace) fn footprint_with_text(&self, bytes: usize) -> usize {
        layout::bytes_with_text(self.key().len(), bytes, self.deadline())
    }

    #[inline]
    pub(in crate::keyspace) fn summary(&self) -> Option<Summary> {
        self.0.compressed().map(|encoded| Summary::read(encoded).0)
    }

    /// The compressed value.
    pub(in crate::keyspace) fn encoded(&self) -> Option<&[u8]> {
        self.0.compressed()
    }

    /// Replaces the value with its compressed form.
    pub(in crate::keyspace) fn put_encoded(&mut self, encoded: &[u8]) {
        self.0.put(self.deadline(), Content::Compressed(encoded));
    }

    /// Replaces the value with an uncompressed one.
    pub(in crate::keyspace) fn put_plain(&mut self, value: Value) {
        let deadline = self.deadline();
        NewValue::Value(value).with_content(|content| self.0.put(deadline, content));
    }

    /// Two bits of state for compression.
    #[inline]
    pub(in crate::keyspace) fn mark(&self) -> u8 {
        self.0.mark()
    }

    #[inline]
    pub(in crate::keyspace) fn set_mark(&mut self, mark: u8) {
        self.0.set_mark(mark);
    }
}
