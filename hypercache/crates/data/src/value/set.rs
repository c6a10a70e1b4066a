//! Sets of byte strings.

mod integers;

use crate::value::DataType;
use crate::value::counted::Counted;
use crate::value::element::Element;
use crate::value::element::compact::{self, Encoded};
use crate::value::limits::Limits;
use crate::value::records::{Position, Records};
use crate::value::relocation::{Progress, Relocation};
use crate::value::set::integers::Integers;
use crate::value::shareable::Merge;

#[derive(Debug, Clone)]
pub struct Set(Form);

#[derive(Debug, Clone)]
enum Form {
    /// Canonical decimals only, as numbers.
    Integers(Integers),
    /// A few short members, with linear lookup.
    Packed(Counted),
    Table(Box<Records>),
}

impl Default for Set {
    fn default() -> Self {
        Self::new()
    }
}

impl Set {
    pub fn new() -> Self {
        Self(Form::Integers(Integers::default()))
    }

    /// A set of `len` ascending integers, at least one.
    pub(crate) fn of_integers(len: usize, nth: impl Fn(usize) -> i64, limits: &Limits) -> Self {
        let mut set = Self(Form::Integers(Integers::of(len, nth)));
        set.expect(len, limits);
        set
    }

    /// A set in the listpack encoding. The members must be distinct.
    pub(crate) fn packed(members: &[Element<'_>]) -> Self {
        Self(Form::Packed(Counted::of(&[&compact::concat(members.iter().copied())], members.len())))
    }

    #[inline]
    pub fn len(&self) -> usize {
        match &self.0 {
            Form::Integers(integers) => integers.len(),
            Form::Packed(members) => members.len(),
            Form::Table(records) => records.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn contains(&self, member: Element<'_>) -> bool {
        self.find(member).is_some()
    }

    /// The index of a member.
    pub fn find(&self, member: Element<'_>) -> Option<usize> {
        match &self.0 {
            Form::Integers(integers) => integers.find(member.number()?).ok(),
            Form::Packed(members) => compact::position(members.bytes(), Encoded::new(member).raw()),
            Form::Table(records) => Some(records.find(Encoded::new(member).raw())?.0),
        }
    }

    /// Prepares to add `count` members. As in Redis, converts to a hash table first if `count` exceeds the
    /// compact encoding's limit.
    #[inline]
    pub fn expect(&mut self, count: usize, limits: &Limits) {
        let (packed_max, integers_max) = (limits.set_listpack_entries, limits.set_intset_entries);
        let large = match &self.0 {
            Form::Integers(integers) if integers.is_empty() => count > packed_max.max(integers_max),
            Form::Integers(_) => count > integers_max,
            Form::Packed(_) => count > packed_max,
            Form::Table(_) => false,
        };
        if large {
            self.make_table();
        }
    }

    /// Leaves the intset encoding, even if all members are integers.
    pub fn keep_strings(&mut self) {
        if let Form::Integers(integers) = &self.0 {
            *self = Self::packed(&integers.iter().map(Element::Int).collect::<Vec<_>>());
        }
    }

    /// Adds a member. Returns whether it is new.
    pub fn insert(&mut self, member: Element<'_>, limits: &Limits) -> bool {
        if let Form::Integers(integers) = &mut self.0 {
            if let Some(number) = member.number() {
                let added = integers.insert(number);
                if integers.len() > limits.set_intset_entries {
                    self.make_table();
                }
                return added;
            }
            if integers.iter().any(|number| Element::Int(number).text_len() > limits.set_listpack_value) {
                self.make_table();
            }
            self.keep_strings();
        }
        let encoded = Encoded::new(member);
        if let Form::Packed(members) = &mut self.0 {
            if compact::position(members.bytes(), encoded.raw()).is_some() {
                return false;
            }
            let (len, end) = (members.len(), members.bytes().len());
            if len < limits.set_listpack_entries && member.text_len() <= limits.set_listpack_value {
                members.splice(end..end, &encoded.parts(), len + 1);
                return true;
            }
        }
        let records = self.make_table();
        let is_new = records.find(encoded.raw()).is_none();
        if is_new {
            records.push(&encoded.parts());
        }
        is_new
    }

    /// Removes a member. Returns whether it existed.
    pub fn remove(&mut self, member: Element<'_>) -> bool {
        self.find(member).map(|number| self.remove_nth(number)).is_some()
    }

    /// The member at an index below `len`. Indexes are valid until the next change.
    pub fn nth(&self, number: usize) -> Element<'_> {
        match &self.0 {
            Form::Integers(integers) => Element::Int(integers.get(number)),
            Form::Packed(members) => first(compact::skip(members.bytes(), number)),
            Form::Table(records) => first(records.get(number)),
        }
    }

    /// The members at these indexes.
    pub fn pick(&self, numbers: &[usize]) -> Vec<Element<'_>> {
        let (Form::Packed(members), [_, _, ..]) = (&self.0, numbers) else {
            return numbers.iter().map(|at| self.nth(*at)).collect();
        };
        let mut all = Vec::with_capacity(members.len());
        all.extend(compact::iter(members.bytes()));
        numbers.iter().map(|at| all[*at].element()).collect()
    }

    /// Removes the member at an index below `len`.
    pub fn remove_nth(&mut self, number: usize) {
        match &mut self.0 {
            Form::Integers(integers) => integers.remove_at(number),
            Form::Packed(members) => {
                members.splice(compact::extent(members.bytes(), number), &[], members.len() - 1)
            }
            Form::Table(records) => records.remove(number),
        }
    }

    /// Removes the members at these descending indexes.
    pub fn remove_all(&mut self, numbers: &[usize]) {
        if let Form::Table(records) = &mut self.0
            && records.try_remove_in_bulk(numbers).is_some()
        {
            return;
        }
        numbers.iter().for_each(|number| self.remove_nth(*number));
    }

    /// All members, in an order that depends only on the operations applied to the set.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = Element<'_>> {
        let (integers, mut rest) = match &self.0 {
            Form::Integers(integers) => (integers.view(), &[][..]),
            Form::Packed(members) => (integers::View::default(), members.bytes()),
            Form::Table(_) => Default::default(),
        };
        (0..self.len()).map(
            #[inline(always)]
            move |at| match &self.0 {
                Form::Integers(_) => Element::Int(integers.get(at)),
                Form::Packed(_) => compact::take(&mut rest).element(),
                Form::Table(records) => first(records.get(at)),
            },
        )
    }

    /// Visits members starting at `from`; see `Records::scan`. One call visits all members of a compact set.
    pub fn scan(&self, from: Position, count: usize, mut visit: impl FnMut(Element<'_>)) -> Option<Position> {
        if let Form::Table(records) = &self.0 {
            return records.scan(from, count, |record| visit(first(record)));
        }
        self.iter().for_each(visit);
        None
    }

    fn make_table(&mut self) -> &mut Records {
        if !matches!(self.0, Form::Table(_)) {
            let mut records = Box::new(Records::new());
            self.iter().for_each(|member| records.push(&Encoded::new(member).parts()));
            self.0 = Form::Table(records);
        }
        let Form::Table(records) = &mut self.0 else { unreachable!("converted above") };
        records
    }
}

#[inline(always)]
fn first(mut bytes: &[u8]) -> Element<'_> {
    compact::take(&mut bytes).element()
}

impl DataType for Set {
    const NAMES: &[&str] = &["set"];

    fn encoding(&self) -> &'static str {
        match &self.0 {
            Form::Integers(_) => "intset",
            Form::Packed(_) => "listpack",
            Form::Table(_) => "hashtable",
        }
    }

    fn heap_bytes(&self) -> usize {
        match &self.0 {
            Form::Integers(Integers { offsets: members, .. }) | Form::Packed(members) => members.heap_bytes(),
            Form::Table(records) => records.bytes(),
        }
    }

    fn address(&self) -> Option<*const u8> {
        match &self.0 {
            Form::Integers(Integers { offsets: members, .. }) | Form::Packed(members) => members.address(),
            Form::Table(records) => Some(std::ptr::from_ref(&**records).cast()),
        }
    }

    #[inline]
    fn is_empty_collection(&self) -> bool {
        self.is_empty()
    }

    fn share(&mut self) -> Self {
        if let Form::Table(records) = &mut self.0 {
            Self(Form::Table(Box::new(records.share())))
        } else {
            self.clone()
        }
    }

    fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        if let Form::Table(records) = &mut self.0 { records.relocate(relocation) } else { Ok(()) }
    }

    fn merge(&mut self, budget: usize) -> Merge {
        if let Form::Table(records) = &mut self.0 { records.merge(budget) } else { Merge::Done }
    }

    fn dispose(self, between: &mut dyn FnMut()) {
        if let Form::Table(records) = self.0 {
            records.dispose(between);
        }
    }
}

/// Sets are equal if they have the same members.
impl PartialEq for Set {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().all(|member| other.contains(member))
    }
}

#[cfg(test)]
mod tests;
