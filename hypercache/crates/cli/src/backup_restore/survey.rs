//! The first pass over a dataset, which verifies it and measures what it needs.

use std::collections::{BTreeMap, BTreeSet};

use hypercache_base::memory_policy::fit;
use hypercache_base::memory_policy::fit::{Demand, Load, SMALL_BATCH_BYTES};
use hypercache_config::PARTITIONS_MAX;
use hypercache_config::units::Size;
use hypercache_data::rdb::part::{Splitter, WHOLE_BYTES_MAX};
use hypercache_data::rdb::{footprint, payload};
use hypercache_data::value::hash::SharingEstimate;
use hypercache_persistence_files::backup::inventory::Inventory;
use hypercache_persistence_files::backup::{Contents, Dataset, Key};

use crate::backup_restore::compression::Candidates;
use crate::backup_restore::summary;

/// The least that a key's slot in the hash table takes.
pub const SLOT_BYTES: u64 = 8;
/// The bytes that a table takes per key in addition to `SLOT_BYTES`.
const TABLE_BYTES: u64 = 4;
/// The bytes that a key's TTL adds.
const EXPIRY_BYTES: u64 = 2;
/// The bytes that field TTLs add to a hash.
const FIELD_EXPIRY_BYTES: u64 = 34;
/// The assumed maximum ratio of a value's serialized size to its memory. A value is serialized for measuring only if it
/// could exceed the target's size limit at this ratio.
const SERIALIZED_RATIO_MAX: u64 = 8;

/// The size of one store.
#[derive(Debug, Clone)]
pub struct Usage {
    /// The number of keys.
    pub keys: u64,
    /// The number of keys that need memory, by partition in an ordinary store.
    pub partition_keys: [u64; PARTITIONS_MAX],
    /// Memory by partition, with `PARTITIONS_MAX` partitions, in an ordinary store.
    pub bytes: [u64; PARTITIONS_MAX],
    /// Memory by partition in a session store.
    pub session_bytes: [u64; PARTITIONS_MAX],
}

impl Default for Usage {
    fn default() -> Self {
        let zeros = [0; PARTITIONS_MAX];
        Self { keys: 0, partition_keys: zeros, bytes: zeros, session_bytes: zeros }
    }
}

impl Usage {
    pub fn add(&mut self, size: KeySize) {
        self.keys += 1;
        self.bytes[size.partition] += size.bytes;
        self.session_bytes[size.session_partition] += size.bytes;
        self.partition_keys[size.partition] += u64::from(size.bytes > 0);
    }

    /// Adds the keys of `other`, with their sizes multiplied by `ratio`.
    pub fn add_scaled(&mut self, other: &Self, ratio: f64) {
        self.keys += other.keys;
        for partition in 0..PARTITIONS_MAX {
            self.partition_keys[partition] += other.partition_keys[partition];
            self.bytes[partition] += (other.bytes[partition] as f64 * ratio) as u64;
            self.session_bytes[partition] += (other.session_bytes[partition] as f64 * ratio) as u64;
        }
    }

    pub fn add_to_each_key(&mut self, bytes: f64) {
        for (partition, keys) in self.partition_keys.into_iter().enumerate() {
            let added = (keys as f64 * bytes) as u64;
            self.bytes[partition] += added;
            self.session_bytes[partition] += added;
        }
    }

    pub fn total_bytes(&self) -> u64 {
        self.bytes.iter().sum()
    }
}

/// The memory of one key, and where it goes among `PARTITIONS_MAX` partitions.
#[derive(Debug, Clone, Copy)]
pub struct KeySize {
    pub bytes: u64,
    pub partition: usize,
    pub session_partition: usize,
}

impl KeySize {
    pub fn of(key: &Key<'_>) -> Self {
        Self {
            bytes: key.bytes + SLOT_BYTES,
            partition: key.partition(PARTITIONS_MAX, false),
            session_partition: key.partition(PARTITIONS_MAX, true),
        }
    }
}

/// What a dataset holds.
#[derive(Debug, Default)]
pub struct Survey {
    /// Its stores and function libraries.
    pub contents: Contents,
    /// The size of each store that has keys, by index.
    pub usage: BTreeMap<usize, Usage>,
    /// What the target could compress, by index.
    pub candidates: BTreeMap<usize, Vec<Candidates>>,
    /// The indexes of the stores that are not restored.
    pub excluded: BTreeSet<usize>,
    /// The memory of all keys, including expired ones.
    pub scanned_bytes: u64,
    /// What the tables of each store usually add to its `usage`.
    pub table_bytes: BTreeMap<usize, u64>,
    /// The memory of the keys that are `is_large`.
    pub(super) large_bytes: u64,
    /// The size of the largest value, or part of a value, that one request carries for a large key.
    pub(super) request_bytes: u64,
    /// The largest value that the target holds in serialized form before it decodes it.
    pub(super) encoded_bytes: u64,
    /// Describes a value that is too large for the target, if there is one.
    pub oversized: Option<String>,
}

/// Whether a restore at the time `now` skips a key. A session gets its full TTL again, as after a restart.
pub fn has_expired(key: &Key<'_>, now: u64) -> bool {
    key.session_ttl.is_none() && key.deadline.is_some_and(|deadline| deadline <= now)
}

/// Whether a key exceeds a small batch.
pub fn is_large(key: &Key<'_>) -> bool {
    key.bytes > SMALL_BATCH_BYTES
}

/// The `RESTORE` payloads of a large key.
pub fn parts<'a>(key: &Key<'a>) -> Option<impl Iterator<Item = Vec<u8>> + use<'a>> {
    let (mut splitter, value) = (Splitter::default(), key.value);
    (key.bytes > WHOLE_BYTES_MAX as u64).then(|| std::iter::from_fn(move || splitter.next_part(value)))
}

/// Describes a value that is too large for the target.
pub fn oversized(key: &Key<'_>, target: &Inventory) -> Option<String> {
    exceeds_value_limit(key, target).or_else(|| exceeds_process_limit(key, target))
}

fn describe(key: &Key<'_>) -> String {
    let name: String = key.name.escape_ascii().take(100).map(char::from).collect();
    format!("key \"{name}\"")
}

fn exceeds_value_limit(key: &Key<'_>, target: &Inventory) -> Option<String> {
    let limit = target.max_value_bytes;
    if key.bytes <= limit / SERIALIZED_RATIO_MAX {
        return None;
    }
    let largest_part = parts(key).and_then(|parts| parts.map(|part| part.len()).max());
    let bytes = largest_part.unwrap_or_else(|| payload::of_value(key.value).len()) as u64;
    (bytes > limit)
        .then(|| format!("{} has {bytes} bytes, but the target accepts at most {limit}", describe(key)))
}

/// A value that is decoded in one step needs memory for its payload and for itself.
fn exceeds_process_limit(key: &Key<'_>, target: &Inventory) -> Option<String> {
    if key.bytes <= WHOLE_BYTES_MAX as u64 || !Splitter::encodes(key.value) {
        return None;
    }
    let limit = target.nodes.values().map(|node| node.memory_limit).filter(|limit| *limit != 0).min()?;
    let payload = payload::of_value(key.value);
    let data_bytes = (payload.len() + footprint::of_payload(&payload)) as u64;
    let needed = fit::check(Demand::Running(Load { data_bytes, ..Load::default() }), limit).err()?;
    Some(fit::shortfall(
        &describe(key),
        &format!("about {needed}"),
        &format!("node.memory_limit is {}", Size(limit)),
    ))
}

impl Survey {
    /// Reads the whole dataset. With a target, keys that have expired by its clock do not count.
    pub fn of(dataset: &mut dyn Dataset, target: Option<&Inventory>) -> Result<Self, String> {
        let now = target.map_or(0, |target| target.catalog.time);
        let (mut survey, mut sharing) = (Self::default(), SharingEstimate::default());
        let mut candidates = BTreeMap::<usize, Candidates>::new();
        survey.contents = dataset.scan(&mut |store, key| {
            survey.scanned_bytes += key.bytes;
            if !has_expired(&key, now) {
                let key = key.with_shared_names(store, &mut sharing);
                survey.usage.entry(store).or_default().add(KeySize::of(&key));
                *survey.table_bytes.entry(store).or_default() += TABLE_BYTES
                    + key.deadline.map_or(0, |_| EXPIRY_BYTES)
                    + key.value.earliest_part().map_or(0, |_| FIELD_EXPIRY_BYTES);
                if target.is_some() && is_large(&key) {
                    survey.add_large(&key);
                }
                if target.is_some() {
                    candidates.entry(store).or_default().add(&key);
                }
                survey.oversized = survey.oversized.take().or_else(|| oversized(&key, target?));
            }
            Ok(())
        })?;
        survey.candidates = candidates.into_iter().map(|(store, all)| (store, vec![all])).collect();
        Ok(survey)
    }

    fn add_large(&mut self, key: &Key<'_>) {
        self.large_bytes += key.bytes;
        let largest_part = parts(key).and_then(|parts| parts.map(|part| part.len()).max());
        self.request_bytes = self.request_bytes.max(largest_part.map_or(key.bytes, |bytes| bytes as u64));
        if largest_part.is_some() && Splitter::encodes(key.value) {
            self.encoded_bytes = self.encoded_bytes.max(key.bytes);
        }
    }

    /// The share of the memory that is in keys that are not `is_large`.
    pub(super) fn share_of_small_keys(&self) -> f64 {
        let total: u64 = self.usage.values().map(Usage::total_bytes).sum();
        total.saturating_sub(self.large_bytes) as f64 / total.max(1) as f64
    }

    /// The totals, for the operator.
    pub fn summary(&self) -> String {
        let keys = self.usage.values().map(|usage| usage.keys).sum();
        summary(keys, self.contents.stores.len(), self.contents.libraries.len())
    }
}
