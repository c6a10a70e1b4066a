//! Hashes, with an optional TTL for each field.

mod batch;
mod fields;
mod packed;
mod pair;
mod shape;
mod shapes;
mod times;

pub use pair::Pair;
pub use shapes::{Shapes, SharingEstimate};
use smallvec::SmallVec;

use crate::value::DataType;
use crate::value::counted;
use crate::value::element::Element;
use crate::value::element::compact::{self, Encoded};
use crate::value::hash::fields::{Fields, Place};
use crate::value::hash::packed::Packed;
use crate::value::hash::pair::{Parts, with_parts};
use crate::value::hash::times::Times;
use crate::value::limits::Limits;
use crate::value::records::Position;
use crate::value::relocation::{Progress, Relocation};
use crate::value::shareable::Merge;

#[derive(Debug, Clone)]
pub struct Hash(Form);

#[derive(Debug, Clone)]
enum Form {
    /// No field has a deadline.
    Plain(Fields),
    /// At least one field has a deadline.
    Timed(Box<(Fields, Times)>),
}

impl Default for Hash {
    fn default() -> Self {
        Self::new()
    }
}

impl Hash {
    /// What a copy of shared field names takes besides the names.
    pub const OWN_NAMES_BYTES: usize = packed::LENGTH_BYTES;

    pub fn new() -> Self {
        Self(Form::Plain(Fields::default()))
    }

    /// A hash in the listpack encoding, from distinct names with their values.
    pub(crate) fn packed(pairs: &[[Element<'_>; 2]]) -> Self {
        let [names, values] = [0, 1].map(|column| compact::concat(pairs.iter().map(|pair| pair[column])));
        Self(Form::Plain(Fields::Packed(Packed::of(&names, &values, pairs.len()))))
    }

    #[inline]
    fn fields(&self) -> &Fields {
        match &self.0 {
            Form::Plain(fields) => fields,
            Form::Timed(timed) => &timed.0,
        }
    }

    #[inline]
    fn times(&self) -> Option<&Times> {
        match &self.0 {
            Form::Plain(_) => None,
            Form::Timed(timed) => Some(&timed.1),
        }
    }

    fn parts(&mut self) -> (&mut Fields, Option<&mut Times>) {
        match &mut self.0 {
            Form::Plain(fields) => (fields, None),
            Form::Timed(timed) => (&mut timed.0, Some(&mut timed.1)),
        }
    }

    /// The number of fields, including expired fields that are not removed yet.
    #[inline]
    pub fn len(&self) -> usize {
        self.fields().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A field with its value and deadline.
    #[inline]
    pub fn pair<'a>(&'a self, field: &'a [u8]) -> Option<Pair<'a>> {
        Some(Pair::take(Element::Bytes(field), &mut self.after_name(field)?))
    }

    /// The value of a field.
    #[inline]
    pub fn get(&self, field: &[u8]) -> Option<Element<'_>> {
        Some(Pair::take(Element::Bytes(&[]), &mut self.after_name(field)?).value)
    }

    /// As `get`, unless the field has expired. A replica keeps such a field until its primary deletes it.
    #[inline]
    pub fn get_live(&self, field: &[u8], now: u64) -> Option<Element<'_>> {
        let pair = Pair::take(Element::Bytes(&[]), &mut self.after_name(field)?);
        pair.is_live(now).then_some(pair.value)
    }

    /// The fields that have not expired, and their number.
    #[inline]
    pub fn live(&self, now: u64) -> (usize, impl Iterator<Item = Pair<'_>>) {
        let live = || self.iter().filter(move |pair| pair.is_live(now));
        let has_due = self.earliest().is_some_and(|earliest| earliest <= now);
        (if has_due { live().count() } else { self.len() }, live())
    }

    fn after_name(&self, field: &[u8]) -> Option<&[u8]> {
        Some(self.fields().find(Encoded::of(field).raw())?.1)
    }

    /// The bytes of the field names that the hash shares. The hash needs its own copy if its fields change or get a
    /// TTL.
    pub fn shared_name_bytes(&self) -> usize {
        if let Fields::Packed(packed) = self.fields()
            && packed.shares_names()
        {
            packed.columns().0.len()
        } else {
            0
        }
    }

    /// The bytes of a field in a small hash that has its own names.
    pub fn packed_bytes(pair: Pair<'_>) -> usize {
        let mut bytes = 0;
        with_parts(&Encoded::new(pair.field), pair.value, pair.deadline, |parts| {
            bytes = counted::total(parts)
        });
        bytes
    }

    /// Prepares to write `count` fields. As in Redis, converts to a hash table first if `count` exceeds the
    /// listpack limit.
    #[inline]
    pub fn expect(&mut self, count: usize, limits: &Limits) {
        if count > limits.hash_listpack_entries {
            self.leave_listpack();
        }
    }

    fn leave_listpack(&mut self) {
        if let (Fields::Packed(packed), _) = self.parts() {
            packed.act_as_table();
        }
    }

    /// Sets a field's value and deadline. Returns whether the field is new.
    pub fn set(&mut self, pair: Pair<'_>, limits: &Limits) -> bool {
        let name = Encoded::new(pair.field);
        let place = self.fields().place(name.raw());
        if self.len() + usize::from(place.is_none()) > limits.hash_listpack_entries
            || pair.field.text_len().max(pair.value.text_len()) > limits.hash_listpack_value
        {
            self.leave_listpack();
        }
        with_parts(&name, pair.value, pair.deadline, |parts| self.put(place, parts, pair.deadline));
        place.is_none()
    }

    /// Sets or clears a field's deadline, a nonzero Unix time in milliseconds. Returns whether the field
    /// exists.
    pub fn set_deadline(&mut self, field: &[u8], deadline: Option<u64>) -> bool {
        let name = Encoded::of(field);
        let Some((number, rest)) = self.fields().find(name.raw()) else { return false };
        let place = Place::new(number, rest);
        if place.deadline != deadline {
            let value =
                SmallVec::<u8, 128>::from(&*Pair::take(Element::Bytes(field), &mut { rest }).value.bytes());
            with_parts(&name, Element::Bytes(&value), deadline, |parts| {
                self.put(Some(place), parts, deadline)
            });
        }
        true
    }

    #[inline(always)]
    fn put(&mut self, place: Option<Place>, pair: &Parts<'_>, deadline: Option<u64>) {
        let (fields, times) = self.parts();
        if fields.make_room(place, pair)
            && let Some(times) = times
        {
            fields.iter().zip(0..).for_each(|(pair, slot)| times.insert(pair.deadline, slot));
        }
        fields.put(place, pair);
        let old = place.and_then(|place| place.deadline);
        if old != deadline {
            self.retime(place.map_or(self.len() - 1, |place| place.number), old, deadline);
        }
    }

    /// Removes a field. Returns whether it existed.
    pub fn remove(&mut self, field: &[u8]) -> bool {
        let place = self.fields().place(Encoded::of(field).raw());
        place.map(|place| self.remove_at(place.number, place.deadline)).is_some()
    }

    /// The field at an index below `len`. Indexes are valid until the next change.
    pub fn nth(&self, number: usize) -> Pair<'_> {
        self.fields().nth(number)
    }

    /// The fields at these indexes.
    pub fn pick(&self, numbers: &[usize]) -> Vec<Pair<'_>> {
        let is_packed = matches!(self.fields(), Fields::Packed(_));
        let all: Vec<_> = if is_packed { self.iter().collect() } else { Vec::new() };
        numbers.iter().map(|at| if is_packed { all[*at] } else { self.nth(*at) }).collect()
    }

    /// All fields, in an order that depends only on the operations applied to the hash.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = Pair<'_>> {
        self.fields().iter()
    }

    /// Visits fields from `from` on; see `Records::scan`. One call visits all fields of a packed hash.
    pub fn scan(&self, from: Position, count: usize, mut visit: impl FnMut(Pair<'_>)) -> Option<Position> {
        if let Fields::Table(table) = self.fields() {
            return table.scan(from, count, |record| visit(Pair::read(record)));
        }
        self.iter().for_each(visit);
        None
    }

    /// The earliest deadline of a field.
    #[inline]
    pub fn earliest(&self) -> Option<u64> {
        self.times().map(|times| times.earliest)
    }

    /// Whether every field has expired at `now`.
    pub fn lapsed(&self, now: u64) -> bool {
        self.times().is_some_and(|times| times.count == self.len() && times.latest <= now)
    }

    /// Removes up to `budget` fields that have expired at `now`, earliest first, and adds them to `names`.
    /// Returns their number.
    pub fn remove_due(&mut self, now: u64, budget: usize, mut names: Option<&mut Vec<Vec<u8>>>) -> usize {
        let mut removed = 0;
        while removed < budget && self.earliest().is_some_and(|earliest| earliest <= now) {
            let number = self.first_timed().expect("there is an earliest deadline");
            if let Some(names) = &mut names {
                names.push(self.nth(number).field.to_vec());
            }
            self.remove_at(number, self.earliest());
            removed += 1;
        }
        removed
    }

    /// The index of the first field with the earliest deadline.
    fn first_timed(&self) -> Option<usize> {
        let times = self.times()?;
        let search = || self.iter().position(|pair| pair.deadline == Some(times.earliest));
        times.first().map(|slot| slot as usize).or_else(search)
    }

    fn remove_at(&mut self, number: usize, deadline: Option<u64>) {
        if let (fields @ Fields::Table(_), Some(times)) = self.parts() {
            // The last field will move into the freed slot.
            let last = fields.len() - 1;
            let moved = fields.nth(last).deadline;
            times.remove(deadline, number as u32);
            if last != number {
                times.remove(moved, last as u32);
                times.insert(moved, number as u32);
            }
        }
        self.parts().0.remove(number);
        if deadline.is_some() {
            self.settle();
        }
    }

    /// Updates the expiry index after a field's deadline changed.
    fn retime(&mut self, number: usize, old: Option<u64>, new: Option<u64>) {
        if let Form::Plain(fields) = &mut self.0 {
            self.0 = Form::Timed(Box::new((std::mem::take(fields), Times::default())));
        }
        match self.parts() {
            (Fields::Packed(packed), times) => {
                packed.own_names();
                if let (None, Some(new), Some(times)) = (old, new, times) {
                    return times.add(new);
                }
            }
            (Fields::Table(_), times) => times.into_iter().for_each(|times| {
                times.remove(old, number as u32);
                times.insert(new, number as u32);
            }),
        }
        self.settle();
    }

    /// Recomputes the deadline summary, and drops it if no field has a deadline.
    fn settle(&mut self) {
        let Form::Timed(timed) = &mut self.0 else { return };
        let (fields, times) = &mut **timed;
        if let Fields::Packed(packed) = fields {
            times.recount(packed.deadlines());
        } else {
            times.settle();
        }
        if times.count == 0 {
            self.0 = Form::Plain(std::mem::take(fields));
        }
    }
}

impl DataType for Hash {
    const NAMES: &[&str] = &["hash"];

    fn encoding(&self) -> &'static str {
        match (self.fields().is_listpack(), self.times()) {
            (true, None) => "listpack",
            (true, Some(_)) => "listpackex",
            (false, _) => "hashtable",
        }
    }

    fn heap_bytes(&self) -> usize {
        match &self.0 {
            Form::Plain(fields) => fields.heap_bytes(),
            Form::Timed(timed) => size_of::<(Fields, Times)>() + timed.0.heap_bytes() + timed.1.heap_bytes(),
        }
    }

    fn address(&self) -> Option<*const u8> {
        match &self.0 {
            Form::Plain(Fields::Packed(packed)) => packed.bytes.address(),
            Form::Plain(Fields::Table(table)) => Some(std::ptr::from_ref(&**table).cast()),
            Form::Timed(timed) => Some(std::ptr::from_ref(&**timed).cast()),
        }
    }

    #[inline]
    fn is_empty_collection(&self) -> bool {
        self.is_empty()
    }

    fn share(&mut self) -> Self {
        Self(match self.parts() {
            (fields, None) => Form::Plain(fields.share()),
            (fields, Some(times)) => Form::Timed(Box::new((fields.share(), times.summary()))),
        })
    }

    fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
        match self.parts() {
            (Fields::Packed(_), None) => Ok(()),
            (Fields::Packed(packed), Some(_)) => {
                if packed
                    .bytes
                    .address()
                    .is_some_and(|address| relocation.moves(address, packed.bytes.heap_bytes()))
                {
                    packed.bytes = packed.bytes.clone();
                }
                Ok(())
            }
            (Fields::Table(table), mut times) => relocation.each(2, |relocation, part| match part {
                0 => times.as_mut().map_or(Ok(()), |times| times.relocate(relocation)),
                _ => table.relocate(relocation),
            }),
        }
    }

    fn merge(&mut self, budget: usize) -> Merge {
        if let (Fields::Table(table), _) = self.parts() { table.merge(budget) } else { Merge::Done }
    }

    fn dispose(mut self, between: &mut dyn FnMut()) {
        if let Fields::Table(table) = std::mem::take(self.parts().0) {
            table.dispose(between);
        }
    }
}

/// Hashes are equal if they have the same fields, values and deadlines.
impl PartialEq for Hash {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().all(|pair| other.pair(&pair.field.bytes()) == Some(pair))
    }
}

#[cfg(test)]
mod tests;
