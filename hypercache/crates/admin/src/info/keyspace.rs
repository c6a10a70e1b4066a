//! The `Keyspace` and `Keysizes` sections of `INFO`.

use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::key_stats::{KeySizes, TYPES};
use hypercache_store::Store;
use serde::{Deserialize, Serialize};

use crate::info::Page;

/// The names of the histograms, in the order of `TYPE_NAMES`.
const HISTOGRAMS: [&str; TYPES] =
    ["strings_sizes", "lists_items", "sets_items", "zsets_items", "hashes_items"];

/// Writes a section's lines for one store.
pub(super) type WriteStore = fn(&mut Page, &Store, &Count);

/// The keys in some shards of a store.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Count {
    pub keys: usize,
    /// Keys with a TTL.
    pub expiring: usize,
    #[serde(default)]
    pub sessions: usize,
    /// The partitions that no node has counted.
    #[serde(skip)]
    pub missing_partitions: usize,
    pub details: Details,
}

/// The TTLs and sizes of the keys.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Details {
    /// Hashes that have a field with a TTL.
    subexpiry: usize,
    ttl_sum_ms: u128,
    sizes: KeySizes,
}

impl Count {
    /// Reads the published counts of these shards, without locking them.
    pub fn of(keyspace: &Keyspace, shards: impl Iterator<Item = usize> + Clone, now: UnixMillis) -> Self {
        let (mut keys, mut expiring, mut sessions) = (0, 0, 0);
        let mut details = Details { sizes: keyspace.key_sizes(shards.clone()), ..Details::default() };
        for shard in shards {
            let (census, ttl) =
                (keyspace.census_of(shard), keyspace.mean_deadline(shard).saturating_sub(now));
            keys += census.keys;
            expiring += census.expiring;
            sessions += census.sessions;
            details.subexpiry += census.expiring_in_part;
            details.ttl_sum_ms += u128::from(ttl) * census.expiring as u128;
        }
        Self { keys, expiring, sessions, missing_partitions: 0, details }
    }

    /// Adds up the counts of disjoint shards.
    pub fn sum<'a>(parts: impl Iterator<Item = &'a Self>) -> Self {
        let mut sum = Self::default();
        for part in parts.filter(|part| part.keys > 0) {
            sum.keys += part.keys;
            sum.expiring += part.expiring;
            sum.sessions += part.sessions;
            sum.details.subexpiry += part.details.subexpiry;
            sum.details.ttl_sum_ms += part.details.ttl_sum_ms;
            sum.details.sizes.add(&part.details.sizes);
        }
        sum
    }
}

/// As in Redis, an `avg_ttl` of 0 may mean that it is unknown.
pub(super) fn keyspace(page: &mut Page, store: &Store, Count { keys, expiring, details, .. }: &Count) {
    if *keys == 0 {
        return;
    }
    let ttl = details.ttl_sum_ms.checked_div(*expiring as u128).unwrap_or(0);
    let subexpiry = details.subexpiry;
    page.line(
        &format!("db{}", store.index()),
        format_args!("keys={keys},expires={expiring},avg_ttl={ttl},subexpiry={subexpiry}"),
    );
}

pub(super) fn key_sizes(page: &mut Page, store: &Store, count: &Count) {
    for (kind, name) in HISTOGRAMS.iter().enumerate() {
        let mut bins = count.details.sizes.of_type(kind).peekable();
        if bins.peek().is_some() {
            page.text.extend(["db", itoa::Buffer::new().format(store.index()), "_distrib_", name, ":"]);
        }
        while let Some((bound, keys)) = bins.next() {
            let unit = bound.checked_ilog2().unwrap_or(0) as usize / 10;
            page.text.extend([
                itoa::Buffer::new().format(bound >> (10 * unit)),
                ["=", "K=", "M=", "G="][unit],
                itoa::Buffer::new().format(keys),
                if bins.peek().is_some() { "," } else { "\r\n" },
            ]);
        }
    }
}

#[cfg(test)]
mod tests;
