//! Converts a block from and to the elements of Redis's stream listpack that follow its live and deleted counts.

use crate::value::element::{Element, compact, listpack};
use crate::value::stream::block::{Block, DELETED, SAME_NAMES, count_element, element_count};
use crate::value::stream::id::Id;

impl Block {
    /// Restores a block from untrusted input, and counts its elements. Returns `None` if the encoding is invalid, the
    /// IDs do not ascend, or there are no entries.
    pub(in crate::value::stream) fn restore(
        first: Id,
        live: usize,
        deleted: usize,
        mut bytes: &[u8],
    ) -> Option<(Self, usize)> {
        let rest = &mut bytes;
        let names = checked_count(rest)?;
        let mut block = Self::with_names(first, (0..names).map_while(|_| checked(rest)));
        if block.names != names || checked_count(rest)? != 0 || rest.is_empty() {
            return None;
        }
        block.bytes.reserve_exact(rest.len() + size_of::<u64>());
        let mut elements = names + 2;
        while !rest.is_empty() {
            elements += block.restore_entry(rest)?;
        }
        block.bytes.shrink_to_fit();
        ([block.live, block.deleted] == [live, deleted]).then_some((block, elements))
    }

    /// Returns the number of the entry's elements.
    fn restore_entry(&mut self, rest: &mut &[u8]) -> Option<usize> {
        let flags = *rest.first().filter(|flags| **flags <= DELETED | SAME_NAMES)?;
        checked(rest)?;
        let ms = self.first.ms.wrapping_add_signed(checked_number(rest)?);
        let id = Id { ms, seq: self.first.seq.wrapping_add_signed(checked_number(rest)?) };
        let same = flags & SAME_NAMES != 0;
        let count = if same { self.names } else { checked_count(rest)? };
        if count > rest.len() || id < self.last || id == self.last && self.live + self.deleted > 0 {
            return None;
        }
        let elements = if same { count } else { 2 * count };
        self.push_entry(flags, id, count, |block| {
            (0..elements).try_for_each(|_| checked(rest).map(|it| block.push(it)))
        })?;
        let declared = checked_count(rest)?;
        (count_element(declared) == element_count(count, same)).then_some(declared + 1)
    }

    /// The encoded elements that `restore` takes, and their number.
    pub(in crate::value::stream) fn written(&self) -> (Vec<u8>, usize) {
        let (mut bytes, mut count) = (Vec::with_capacity(self.weight), 0);
        self.visit_listpack(|element| {
            element.write(&mut bytes);
            count += 1;
        });
        debug_assert_eq!(bytes.len(), self.weight);
        (bytes, count)
    }

    pub(super) fn visit_listpack(&self, mut visit: impl FnMut(Element<'_>)) {
        visit(count_element(self.names));
        compact::iter(&self.bytes[..self.start]).for_each(|name| visit(name.element()));
        visit(count_element(0));
        for entry in self.raw() {
            visit(Element::Int(self.bytes[self.start + entry.at].into()));
            self.deltas(entry.id).into_iter().for_each(&mut visit);
            let count = self.fields(entry.body, entry.same_names).len();
            let elements = if entry.same_names { count } else { 2 * count + 1 };
            compact::iter(entry.body).take(elements).for_each(|raw| visit(raw.element()));
            visit(element_count(count, entry.same_names));
        }
    }
}

/// Validates and consumes the first element.
#[inline(always)]
fn checked<'a>(rest: &mut &'a [u8]) -> Option<Element<'a>> {
    let (element, width) = listpack::checked_first(rest)?;
    *rest = &rest[width..];
    Some(element)
}

#[inline]
fn checked_number(rest: &mut &[u8]) -> Option<i64> {
    if let Element::Int(number) = checked(rest)? { Some(number) } else { None }
}

fn checked_count(rest: &mut &[u8]) -> Option<usize> {
    usize::try_from(checked_number(rest)?).ok()
}
