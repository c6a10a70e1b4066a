//! Commands that name many fields of a listpack. A search of a listpack takes linear time, so these commands use a
//! temporary table.

use std::borrow::Cow;

use crate::value::element::compact::Encoded;
use crate::value::hash::fields::Fields;
use crate::value::hash::packed::Packed;
use crate::value::hash::pair::{NAME_PARTS, with_parts};
use crate::value::hash::times::Times;
use crate::value::hash::{Form, Hash};
use crate::value::records::Records;

/// With fewer named fields, or fewer fields in the hash, searching is faster than building a table.
const FIELDS_MIN: usize = 64;

impl Hash {
    /// A hash with the same fields, for `count` lookups.
    #[inline]
    pub fn for_lookups(&self, count: usize) -> Cow<'_, Self> {
        if self.needs_table(count) { Cow::Owned(self.to_table()) } else { Cow::Borrowed(self) }
    }

    /// Runs `edit`, which removes up to `count` fields or changes their deadlines. `edit` returns the number of
    /// changes, and must not add a field.
    #[inline]
    pub fn edit_fields(&mut self, count: usize, edit: impl FnOnce(&mut Self) -> usize) -> usize {
        let mut table = self.needs_table(count).then(|| self.to_table());
        let changes = edit(table.as_mut().unwrap_or(&mut *self));
        if let Some(table) = table.filter(|_| changes > 0) {
            self.repack(&table);
        }
        changes
    }

    #[inline]
    fn needs_table(&self, count: usize) -> bool {
        count >= FIELDS_MIN && self.len() >= FIELDS_MIN && self.fields().is_listpack()
    }

    #[cold]
    fn to_table(&self) -> Self {
        let mut table = Self(Form::Plain(Fields::Table(Box::new(Records::new()))));
        for pair in self.iter() {
            with_parts(&Encoded::new(pair.field), pair.value, pair.deadline, |parts| {
                table.put(None, parts, pair.deadline);
            });
        }
        table
    }

    /// Replaces the fields with those of `table`, in their present order.
    #[cold]
    fn repack(&mut self, table: &Self) {
        let (mut names, mut values) = (Vec::new(), Vec::new());
        for old in self.iter() {
            let field = old.field.bytes();
            let Some(pair) = table.pair(&field) else { continue };
            with_parts(&Encoded::new(old.field), pair.value, pair.deadline, |parts| {
                parts[..NAME_PARTS].iter().for_each(|part| names.extend_from_slice(part));
                parts[NAME_PARTS..].iter().for_each(|part| values.extend_from_slice(part));
            });
        }
        let fields = Fields::Packed(Packed::of(&names, &values, table.len()));
        self.0 = Form::Timed(Box::new((fields, Times::default())));
        self.settle();
    }
}
