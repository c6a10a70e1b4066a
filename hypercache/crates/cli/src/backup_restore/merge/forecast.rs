//! Asks the target which keys it already has, and calculates how much memory a merge adds.

use std::collections::BTreeMap;

use hypercache_data::rdb::part::WHOLE_BYTES_MAX;
use hypercache_data::value::hash::SharingEstimate;
use hypercache_persistence_files::backup::Dataset;
use hypercache_persistence_files::backup::inventory::Inventory;
use hypercache_resp::frame::Frame;

use crate::backup_restore::client::Client;
use crate::backup_restore::merge::{Counts, Merge};
use crate::backup_restore::pipeline::Pipeline;
use crate::backup_restore::plan::Plan;
use crate::backup_restore::survey::{KeySize, Usage, has_expired, oversized};

#[derive(Default)]
pub(super) struct Forecast {
    pub counts: Counts,
    /// The additional memory of each store with selected keys, by its index in the dataset.
    pub growth: BTreeMap<usize, Usage>,
    /// The store and size of the largest old value that stays while its replacement arrives in parts.
    overlap: Option<(usize, KeySize)>,
}

impl Forecast {
    pub(super) fn of(
        merge: &Merge,
        client: &mut Client,
        dataset: &mut dyn Dataset,
        plan: &Plan,
        target: &Inventory,
    ) -> Result<Self, String> {
        let (mut forecast, mut sharing) = (Self::default(), SharingEstimate::default());
        let mut batches = BTreeMap::<usize, (Pipeline, Vec<KeySize>)>::new();
        let mut ask = |forecast: &mut Self, store, (pipeline, sizes): &mut (Pipeline, Vec<KeySize>)| {
            let replies = std::mem::take(pipeline).run(client, plan.destinations[&store])?;
            for (size, reply) in sizes.drain(..).zip(replies) {
                let old = if let Frame::Integer(bytes) = reply { Some(bytes.unsigned_abs()) } else { None };
                forecast.add(store, size, old, merge.overwrite);
            }
            Ok::<_, String>(())
        };
        dataset.scan(&mut |store, key| {
            let Some(index) = plan.destinations.get(&store).filter(|_| merge.selects_key(key.name)) else {
                forecast.counts.not_selected += 1;
                return Ok(());
            };
            let key = key.with_shared_names(store, &mut sharing);
            if has_expired(&key, target.catalog.time) {
                forecast.counts.expired += 1;
            } else if let Some(reason) = oversized(&key, target) {
                return Err(reason);
            } else if target.keys.get(index).is_none_or(|keys| *keys == 0) {
                forecast.add(store, KeySize::of(&key), None, merge.overwrite);
            } else {
                let batch = batches.entry(store).or_default();
                batch.0.push(&[b"MEMORY", b"USAGE", key.name]);
                batch.1.push(KeySize::of(&key));
                if batch.0.is_full() {
                    ask(&mut forecast, store, batch)?;
                }
            }
            Ok(())
        })?;
        for (store, batch) in &mut batches {
            ask(&mut forecast, *store, batch)?;
        }
        if let Some((store, size)) = forecast.overlap {
            forecast.growth.entry(store).or_default().add(size);
        }
        Ok(forecast)
    }

    /// A value that shrinks frees nothing here, because it may be written after those that grow.
    fn add(&mut self, store: usize, size: KeySize, old_bytes: Option<u64>, overwrite: bool) {
        self.counts.count(old_bytes.is_some(), overwrite);
        let reused = match old_bytes {
            None => 0,
            Some(old) if overwrite => old.min(size.bytes),
            Some(_) => size.bytes,
        };
        self.growth.entry(store).or_default().add(KeySize { bytes: size.bytes - reused, ..size });
        let is_staged = overwrite && size.bytes > WHOLE_BYTES_MAX as u64;
        if is_staged && self.overlap.is_none_or(|(_, largest)| reused > largest.bytes) {
            self.overlap = Some((store, KeySize { bytes: reused, ..size }));
        }
    }
}
