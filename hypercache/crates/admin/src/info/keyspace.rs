//! The `Keyspace` and `Keysizes` sections of `INFO`.

use hypercache_data::keyspace::key_stats::{Count, TYPES};
use hypercache_store::Store;

use crate::info::Page;

/// The names of the histograms, in the order of `TYPE_NAMES`.
const HISTOGRAMS: [&str; TYPES] =
    ["strings_sizes", "lists_items", "sets_items", "zsets_items", "hashes_items"];

/// Writes a section's lines for one store.
pub(super) type WriteStore = fn(&mut Page, &Store, &Count);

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
