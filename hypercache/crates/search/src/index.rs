//! The in-memory index of one definition.
//!
//! Each document has a small id. The columns map terms, numbers and vectors to ids. A document's entry holds
//! its own terms and numbers, for removal, phrases, scores and sorting.

mod columns;
mod dictionary;
mod matching;
pub mod postings;
pub mod ranking;
mod scoring;
mod shards;
mod slab;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hypercache_base::size_class::size_class;
use hypercache_data::keyspace::entry::UnixMillis;

use crate::definition::Definition;
use crate::document::Document;
use crate::index::columns::{Columns, Stored};
use crate::index::shards::Shards;
use crate::index::slab::Slab;
use crate::info::stats::Stats;
use crate::vector::VectorIndex;

/// The documents of one index on one node.
#[derive(Debug)]
pub struct Index {
    definition: Arc<Definition>,
    ids: BTreeMap<Arc<[u8]>, u32>,
    entries: Slab<Entry>,
    /// What the entries point to.
    entry_bytes: usize,
    shards: Shards,
    due: BTreeSet<(UnixMillis, u32)>,
    columns: Columns,
}

#[derive(Debug)]
struct Entry {
    key: Arc<[u8]>,
    shard: usize,
    due: Option<UnixMillis>,
    fingerprint: u64,
    /// The number of words, each with the weight of its field.
    length: f64,
    /// Each field, or the position of the one that could not be indexed.
    fields: Result<Box<[Stored]>, usize>,
}

impl Entry {
    fn fields(&self) -> &[Stored] {
        self.fields.as_deref().unwrap_or_default()
    }

    fn bytes(&self) -> usize {
        shared_bytes(&self.key)
            + size_class(size_of_val(self.fields()))
            + self.fields().iter().map(Stored::bytes).sum::<usize>()
    }
}

impl Index {
    /// An index without documents.
    pub fn new(definition: Arc<Definition>) -> Self {
        Self {
            ids: BTreeMap::new(),
            entries: Slab::default(),
            entry_bytes: 0,
            shards: Shards::default(),
            due: BTreeSet::new(),
            columns: Columns::new(&definition),
            definition,
        }
    }

    /// Adds or replaces a document. `due` is when the caller must read the key again. With an unchanged
    /// fingerprint, only `due` is updated.
    pub fn put(&mut self, key: &[u8], shard: usize, due: Option<UnixMillis>, document: Document) {
        let fingerprint = document.fingerprint();
        let known = self.ids.get(key).copied();
        let id = known.unwrap_or_else(|| self.entries.next_id());
        if known.is_none() {
            let key = Arc::<[u8]>::from(key);
            self.ids.insert(Arc::clone(&key), id);
            self.entries.insert(Entry { key, shard, due: None, fingerprint, length: 0.0, fields: Err(0) });
        }
        self.set_due(id, due);
        if known.is_some() {
            if self
                .entries
                .get(id)
                .is_some_and(|entry| (entry.fingerprint, entry.shard) == (fingerprint, shard))
            {
                return;
            }
            self.unlink(id);
        }
        let Self { definition, columns, .. } = self;
        let Some(entry) = self.entries.get_mut(id) else { return };
        (entry.shard, entry.fingerprint) = (shard, fingerprint);
        entry.fields = document.0.map(|fields| {
            fields
                .into_iter()
                .enumerate()
                .map(|(at, content)| columns.add(definition, at, id, content))
                .collect()
        });
        if let Err(at) = entry.fields {
            columns.fields[at].failed.insert(id);
            columns.vectors_mut().for_each(|vectors| vectors.remove(id));
        }
        let fields = definition.fields.iter().zip(entry.fields());
        entry.length = fields.map(|(field, stored)| field.weight() * stored.term_count() as f64).sum();
        self.entry_bytes += entry.bytes();
        self.shards.insert(shard, id, entry.fields.is_ok());
    }

    /// Removes a document, if the index has it.
    pub fn remove(&mut self, key: &[u8]) {
        if let Some(id) = self.ids.get(key) {
            self.remove_id(*id);
        }
    }

    /// Removes up to `limit` documents of a shard. Returns whether it has more.
    pub fn remove_shard(&mut self, shard: usize, limit: usize) -> bool {
        for _ in 0..limit {
            let Some(id) = self.shards.last_in(shard) else { break };
            self.remove_id(id);
        }
        self.documents_in(shard) > 0
    }

    /// The key and shard of the document that is due first, if that is at or before `now`.
    pub fn first_due(&self, now: UnixMillis) -> Option<(&[u8], usize)> {
        let (_, id) = self.due.first().filter(|(due, _)| *due <= now)?;
        self.entries.get(*id).map(|entry| (&*entry.key, entry.shard))
    }

    /// Whether `maintain` has work to do.
    pub fn needs_maintenance(&self) -> bool {
        self.columns.vectors().any(VectorIndex::needs_maintenance)
    }

    /// Does one short step of the work on the vector indexes.
    pub fn maintain(&mut self) {
        let pending = self.columns.vectors_mut().filter(|vectors| vectors.needs_maintenance());
        if let Some(vectors) = pending.max_by_key(|vectors| vectors.unlinked()) {
            vectors.maintain();
        }
    }

    /// An estimate of the heap bytes. It takes time in proportion to the number of fields.
    pub fn bytes(&self) -> usize {
        self.key_bytes() + self.document_bytes() + self.columns.bytes()
    }

    fn key_bytes(&self) -> usize {
        tree_bytes(self.ids.len(), size_of::<Arc<[u8]>>() + size_of::<u32>())
    }

    fn document_bytes(&self) -> usize {
        tree_bytes(self.due.len(), size_of::<(UnixMillis, u32)>())
            + self.entries.bytes()
            + self.entry_bytes
            + self.shards.bytes()
    }

    /// The documents of a shard, including those that could not be indexed.
    pub fn documents_in(&self, shard: usize) -> usize {
        self.shards.len_of(shard)
    }

    /// The figures for the selected shards. Memory and records are apportioned by their share of the documents.
    pub fn stats(&self, shards: &dyn Fn(usize) -> bool) -> Stats {
        let selected = self.shards.selected_len(shards);
        let failed_in = |column: &columns::Column| self.shards.count_selected(&column.failed, shards) as u64;
        let field_failures: Vec<_> = self.columns.fields.iter().map(failed_in).collect();
        let failures = field_failures.iter().sum();
        let share = if self.ids.is_empty() { 1.0 } else { selected as f64 / self.ids.len() as f64 };
        let apportion = |bytes: usize| (bytes as f64 * share) as u64;
        let (columns, vector_bytes) = (&self.columns, self.columns.vectors().map(VectorIndex::bytes).sum());
        let failed_key = |column: &columns::Column| {
            let entry = column.failed.first().and_then(|id| self.entries.get(id));
            entry.map(|entry| entry.key.to_vec()).unwrap_or_default()
        };
        Stats {
            documents: selected as u64 - failures,
            failures,
            bytes: apportion(self.bytes()),
            vector_bytes: apportion(vector_bytes),
            vectors_pending: self.columns.vectors().map(|vectors| vectors.unlinked() as u64).sum(),
            terms: self.columns.words.len() as u64,
            field_failures,
            ids: apportion(self.entries.ids()),
            records: apportion(columns.fields.iter().map(|it| it.term_count + it.numbers.len()).sum()),
            inverted_bytes: apportion(columns.bytes() - vector_bytes),
            document_bytes: apportion(self.document_bytes()),
            key_bytes: apportion(self.key_bytes()),
            failed_keys: columns.fields.iter().map(failed_key).collect(),
            ..Stats::default()
        }
    }

    fn set_due(&mut self, id: u32, due: Option<UnixMillis>) {
        let Some(entry) = self.entries.get_mut(id).filter(|entry| entry.due != due) else { return };
        if let Some(old) = std::mem::replace(&mut entry.due, due) {
            self.due.remove(&(old, id));
        }
        self.due.extend(due.map(|due| (due, id)));
    }

    fn remove_id(&mut self, id: u32) {
        self.set_due(id, None);
        self.unlink(id);
        self.columns.vectors_mut().for_each(|vectors| vectors.remove(id));
        if let Some(entry) = self.entries.remove(id) {
            self.ids.remove(&entry.key);
        }
    }

    /// Removes a document from its shard and the columns. Its vectors stay, because they may be put again.
    fn unlink(&mut self, id: u32) {
        let Some(entry) = self.entries.get(id) else { return };
        for (at, stored) in entry.fields().iter().enumerate() {
            self.columns.remove(&self.definition, at, id, stored);
        }
        if let Err(at) = entry.fields {
            self.columns.fields[at].failed.remove(id);
        }
        self.entry_bytes -= entry.bytes();
        self.shards.remove(entry.shard, id);
    }

    /// A field of a document that was indexed.
    fn stored(&self, id: u32, field: usize) -> &Stored {
        self.entries.get(id).and_then(|entry| entry.fields().get(field)).unwrap_or(&Stored::Nothing)
    }
}

/// Maps numbers to integers of the same order. Both zeros are equal.
fn ordered(number: f64) -> u64 {
    let bits = (number + 0.0).to_bits();
    if bits >> 63 == 0 { bits | 1 << 63 } else { !bits }
}

/// An estimate for a B-tree, whose nodes have 11 slots and a header, and are a little over half full.
fn tree_bytes(len: usize, element_bytes: usize) -> usize {
    len * (element_bytes * 7 / 4 + 5)
}

/// The allocation of an `Arc<[u8]>`, with its two reference counts.
fn shared_bytes(bytes: &[u8]) -> usize {
    size_class(2 * size_of::<usize>() + bytes.len())
}
