//! A shard's compressed values and their dictionaries. `selection` chooses the values to compress.

mod selection;

use std::cell::{Cell, OnceCell};
use std::sync::Arc;

pub(in crate::keyspace) use selection::Orders;

use crate::keyspace::compression::encoded::{Serialized, Summary};
use crate::keyspace::compression::{Damaged, Dictionary, Figures, Job, encoded};
use crate::keyspace::entry::Entry;
use crate::keyspace::key::HashedKey;
use crate::keyspace::shard::Shard;
use crate::keyspace::shard::compressing::selection::Queues;
use crate::keyspace::shard::noted::Noted;
use crate::keyspace::shard::protection;
use crate::value::Value;
use crate::value::view::ValueRef;

/// A shard's state of compression. The state follows the keys through a flush or a swap.
#[derive(Default, derive_more::Debug)]
#[debug("Compressing({figures:?})")]
pub(in crate::keyspace) struct Compressing {
    queues: Queues,
    /// The dictionaries that values use. Each value stores its dictionary's index in this list.
    dictionaries: Vec<Option<Used>>,
    /// The gauges.
    figures: Figures,
    /// The number of decompressions, their total nanoseconds, and the number of failures, since the figures were taken.
    reads: Cell<[u64; 3]>,
    pub(in crate::keyspace) damaged_key: Cell<Option<Box<[u8]>>>,
    opened: OnceCell<Box<Opened>>,
    /// The keys were flushed or swapped, and the keyspace has not noticed yet.
    pub(in crate::keyspace) is_replaced: bool,
    /// A full sync has replaced the keys, and the keyspace has not noticed yet.
    pub(in crate::keyspace) is_resynced: bool,
}

struct Used {
    dictionary: Arc<Dictionary>,
    values: usize,
    /// The shard's share of the dictionary's memory.
    bytes: u64,
}

/// A list of decompressed copies, which grows through a shared reference.
struct Opened {
    value: Value,
    /// The hash of its key, and the summary with its checksum.
    source: (u64, Option<Summary>),
    next: OnceCell<Box<Opened>>,
}

impl Compressing {
    #[inline]
    pub(super) fn dictionary_bytes(&self) -> usize {
        self.figures.dictionary_bytes as usize
    }

    /// Whether a value was decompressed since the figures were taken.
    #[inline]
    pub(in crate::keyspace) fn has_read(&self) -> bool {
        self.reads.get()[0] > 0
    }

    /// Returns the gauges, and the counts since the last call. Frees the decompressed copies.
    pub(in crate::keyspace) fn take_figures(&mut self) -> Figures {
        self.opened.take();
        let [decompressions, decompression_ns, damaged] = self.reads.take();
        let (backlog, written_bytes) = self.queues.take_figures();
        Figures { backlog, written_bytes, decompressions, decompression_ns, damaged, ..self.figures }
    }

    /// Whether the shard can do without this state.
    pub(in crate::keyspace) fn is_unused(&self) -> bool {
        self.figures.keys == 0 && self.queues.is_idle()
    }

    fn dictionary(&self, index: u8) -> Option<&Arc<Dictionary>> {
        Some(&self.dictionaries.get(usize::from(index))?.as_ref()?.dictionary)
    }

    /// The index of a dictionary, which is added if there is room. The caller must then store a value that uses the
    /// dictionary.
    fn index_of(&mut self, dictionary: &Arc<Dictionary>, bytes: usize) -> Option<u8> {
        let is_it =
            |used: &Option<Used>| used.as_ref().is_some_and(|it| Arc::ptr_eq(&it.dictionary, dictionary));
        if let Some(index) = self.dictionaries.iter().position(is_it) {
            return Some(index as u8);
        }
        let free = self.dictionaries.iter().position(Option::is_none).unwrap_or(self.dictionaries.len());
        if free == encoded::DICTIONARIES_MAX {
            return None;
        }
        self.dictionaries.resize_with(self.dictionaries.len().max(free + 1), || None);
        self.dictionaries[free] =
            Some(Used { dictionary: Arc::clone(dictionary), values: 0, bytes: bytes as u64 });
        self.figures.dictionaries += 1;
        self.figures.dictionary_bytes += bytes as u64;
        Some(free as u8)
    }

    /// Adds (1) or removes (-1) a compressed entry. A dictionary is released with its last value.
    fn count(&mut self, entry: Noted, sign: i64) {
        let Figures { keys, bytes, plain_bytes, dictionaries, dictionary_bytes, .. } = &mut self.figures;
        *keys = keys.saturating_add_signed(sign);
        *bytes = bytes.saturating_add_signed(sign * entry.bytes as i64);
        *plain_bytes = plain_bytes.saturating_add_signed(sign * i64::from(entry.plain_bytes));
        let Some(slot) = self.dictionaries.get_mut(usize::from(entry.dictionary)) else { return };
        let is_unused = |used: &mut Used| {
            used.values = used.values.saturating_add_signed(sign as isize);
            used.values == 0
        };
        if let Some(released) = slot.take_if(is_unused) {
            *dictionaries -= 1;
            *dictionary_bytes -= released.bytes;
        }
    }

    fn decode(&self, entry: &Entry) -> Result<Serialized<'static>, Damaged> {
        let (encoded, summary) = entry.encoded().zip(entry.summary()).ok_or(Damaged)?;
        let (mut decoded, mut took) = (Err(Damaged), 0);
        if let Some(dictionary) = self.dictionary(summary.dictionary) {
            let began = (dictionary.stopwatch)();
            decoded = Serialized::decode(encoded, dictionary);
            took = (dictionary.stopwatch)().saturating_sub(began);
        }
        if decoded.is_err() {
            self.damaged_key.set(Some(entry.key().into()));
        }
        self.reads.update(|[all, time, failed]| [all + 1, time + took, failed + u64::from(decoded.is_err())]);
        decoded
    }
}

impl Shard {
    /// The entry of `key`, if its value is compressed.
    #[inline(always)]
    pub fn compressed(&self, key: HashedKey<'_>) -> Option<&Entry> {
        self.compressing.as_ref()?;
        self.get(key).filter(|entry| entry.is_compressed())
    }

    /// A copy of the value of one of the shard's compressed entries.
    pub(in crate::keyspace) fn decompress(&self, entry: &Entry) -> Result<Value, Damaged> {
        self.compressing.as_ref().ok_or(Damaged)?.decode(entry)?.into_value()
    }

    /// As `decompress`, but the shard keeps the copy until `close`.
    #[cold]
    pub(in crate::keyspace) fn open(&self, entry: &Entry) -> Result<ValueRef<'_>, Damaged> {
        let (value, source) = (self.decompress(entry)?, (self.table.hash_of(entry), entry.summary()));
        let mut last = &self.compressing.as_ref().ok_or(Damaged)?.opened;
        while let Some(opened) = last.get() {
            last = &opened.next;
        }
        Ok(last.get_or_init(|| Box::new(Opened { value, source, next: OnceCell::new() })).value.view())
    }

    pub(in crate::keyspace) fn close(&mut self) {
        self.compressing.iter_mut().for_each(|state| drop(state.opened.take()));
    }

    /// The value of one of the shard's entries as bytes, unless the value must not be compressed or is damaged.
    pub(in crate::keyspace) fn serialize<'a>(&self, entry: &'a Entry) -> Option<Serialized<'a>> {
        match entry.plain() {
            Some(value) => Serialized::of(value),
            None => self.compressing.as_ref()?.decode(entry).ok(),
        }
    }

    /// Three footprints of a job's entry: the current footprint, the raw footprint, and the footprint with the job's
    /// result. `None` if the entry's value has changed.
    pub(in crate::keyspace) fn sizes_of(&self, job: &Job) -> Option<(usize, usize, usize)> {
        let entry = self.table.find_by(job.hash, |_| true)?;
        let is_unchanged = match (&job.before, &job.copy) {
            (_, None) => true,
            (Some(before), _) => entry.encoded() == Some(before),
            (None, copy) => entry.plain().and_then(Serialized::of) == *copy,
        };
        let encoded = job.encoded.as_ref().filter(|_| is_unchanged)?;
        Some((entry.footprint(), entry.plain_footprint(), entry.footprint_with_text(encoded.len())))
    }

    /// The share of a dictionary's memory that falls to a job's entry. 0 if the entry uses the `current` dictionary.
    pub(in crate::keyspace) fn share_of_older(&self, job: &Job, current: &Arc<Dictionary>) -> usize {
        let used = || {
            let index = self.table.find_by(job.hash, |_| true)?.summary()?.dictionary;
            self.compressing.as_ref()?.dictionaries.get(usize::from(index))?.as_ref()
        };
        let older = used().filter(|used| !Arc::ptr_eq(&used.dictionary, current));
        older.map_or(0, |used| used.bytes as usize / used.values.max(1))
    }

    /// Stores the result of a job that `sizes_of` has accepted. `bytes` is the shard's share of the dictionary.
    pub(in crate::keyspace) fn put_compressed(
        &mut self,
        job: Job,
        (dictionary, bytes): (&Arc<Dictionary>, usize),
    ) {
        let Some(mut encoded) = job.encoded else { return };
        let Some(index) = self.compressing.get_or_insert_default().index_of(dictionary, bytes) else {
            return;
        };
        encoded::set_dictionary(&mut encoded, index);
        self.represent(job.hash, |_| true, |entry| entry.put_encoded(&encoded));
    }

    /// Makes a compressed value raw. Returns false if it is missing or damaged.
    pub(in crate::keyspace) fn expand(&mut self, hash: u64, wanted: impl Fn(&Entry) -> bool) -> bool {
        let wanted = |entry: &Entry| entry.is_compressed() && wanted(entry);
        let Some(entry) = self.table.find_by(hash, wanted) else { return false };
        // Most commands look at a value before they change it.
        let opened = self.compressing.as_mut().and_then(|state| state.opened.take());
        let own = opened.filter(|opened| opened.source == (hash, entry.summary()));
        let Ok(value) = own.map_or_else(|| self.decompress(entry), |own| Ok(own.value)) else { return false };
        self.represent(hash, wanted, |entry| entry.put_plain(value));
        true
    }

    /// Expands the value of `key`, if the value is compressed and intact, and queues the value for compression again. A
    /// value that was accessed recently is queued as a rewritten value.
    #[cold]
    pub fn expand_for_write(&mut self, key: HashedKey<'_>) {
        if self.expand(key.hash, |entry| entry.key() == key.bytes)
            && let Some((state, entry)) =
                self.compressing.as_mut().zip(self.table.find_mut(key.hash, key.bytes))
        {
            let was_in_use = entry.idle_ticks(self.clock) < selection::COLD;
            state.written(key.hash, entry, was_in_use);
        }
    }

    /// For tests: flips a bit of the checksum of a compressed value. Returns whether `key` has such a value.
    pub fn damage(&mut self, key: HashedKey<'_>) -> bool {
        let Some(mut encoded) = self.get(key).and_then(Entry::encoded).map(<[u8]>::to_vec) else {
            return false;
        };
        encoded[1] ^= 1;
        self.represent(key.hash, |entry| entry.key() == key.bytes, |entry| entry.put_encoded(&encoded));
        true
    }

    /// Changes how a value is stored, which is neither a write nor an access.
    fn represent(&mut self, hash: u64, wanted: impl Fn(&Entry) -> bool, change: impl FnOnce(&mut Entry)) {
        let Some(entry) = self.table.find_by_mut(hash, wanted) else { return };
        let before = Noted::of(entry);
        change(entry);
        entry.share_names(&mut self.shapes, hash);
        entry.set_mark(0);
        let after = Noted::of(entry);
        protection::note(&mut self.protection, (hash, entry), before, after);
        self.note_size(hash, before, after);
        self.touches.resized(hash, after.bytes);
    }

    #[cold]
    pub(super) fn note_compressed(&mut self, before: Noted, after: Noted) {
        let Some(state) = &mut self.compressing else { return };
        // Adding the new entry first retains a dictionary that both the old and the new entry use.
        for (entry, sign) in
            [(after, 1), (before, -1)].into_iter().filter(|(entry, _)| entry.plain_bytes != 0)
        {
            state.count(entry, sign);
        }
    }

    /// As `take`, but the keyspace retains its dictionary for now. Otherwise all values of the keyspace would be
    /// compressed again for each partition that a full sync loads.
    pub fn take_for_sync(&mut self, empty: Self) -> Self {
        let was_replaced = self.compressing.as_ref().is_some_and(|state| state.is_replaced);
        let taken = self.take(empty);
        let state = self.compressing.get_or_insert_default();
        (state.is_replaced, state.is_resynced) = (was_replaced, true);
        taken
    }

    /// Records that the keys were flushed or swapped.
    pub(super) fn note_replaced(&mut self) {
        let state = self.compressing.get_or_insert_default();
        state.is_replaced = true;
        state.queues.forget_walks();
    }
}
