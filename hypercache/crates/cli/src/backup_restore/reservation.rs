//! Reserves the target's memory for the keys that are not written yet.

use std::collections::BTreeMap;

use hypercache_backup::retry::Retrying as _;

use crate::backup_restore::client::Client;

/// A reservation shrinks in only this many steps, because the receiving node notifies all nodes of each step.
const STEPS: u64 = 64;

/// The reservation of one upload.
#[derive(Debug, Default)]
pub struct Reservation {
    /// By the target's index.
    stores: BTreeMap<usize, Progress>,
}

#[derive(Debug)]
struct Progress {
    /// The memory that one node needs for all keys of the store.
    node_bytes: u64,
    /// The uncompressed size of all keys. `sent_bytes` is the part that has been sent.
    total_bytes: u64,
    sent_bytes: u64,
}

impl Reservation {
    /// `reserved` comes from `Room`, and `total_bytes` returns the uncompressed size of a store's keys.
    pub fn new(reserved: &BTreeMap<usize, u64>, total_bytes: impl Fn(usize) -> u64) -> Self {
        let progress = |(&index, &node_bytes)| {
            (index, Progress { node_bytes, total_bytes: total_bytes(index).max(1), sent_bytes: 0 })
        };
        Self { stores: reserved.iter().map(progress).collect() }
    }

    pub fn note_sent(&mut self, index: usize, bytes: u64) {
        if let Some(store) = self.stores.get_mut(&index) {
            store.sent_bytes += bytes;
        }
    }

    /// The query parameter for a batch of keys. It is empty if nothing is reserved.
    pub fn parameter(&self) -> String {
        let pair = |(index, store): (&usize, &Progress)| {
            let steps =
                (store.total_bytes.saturating_sub(store.sent_bytes) * STEPS).div_ceil(store.total_bytes);
            format!("{index}:{}", store.node_bytes * steps / STEPS)
        };
        let pairs: Vec<_> = self.stores.iter().map(pair).collect();
        if pairs.is_empty() { String::new() } else { format!("&reserve={}", pairs.join(",")) }
    }
}

impl Client {
    /// Runs `upload` under a reservation. The reservation expires if it cannot be released.
    pub fn with_reservation<T>(
        &mut self,
        reservation: Reservation,
        upload: impl FnOnce(&mut Self) -> Result<T, String>,
    ) -> Result<T, String> {
        let parameter = reservation.parameter();
        if parameter.is_empty() {
            return upload(self);
        }
        self.reservation = reservation;
        let result = self
            .retry("cannot reserve memory", |client| client.post_keys(0, &parameter, Vec::new().into()))
            .and_then(|()| upload(self));
        self.reservation = Reservation::default();
        drop(self.post_keys(0, "&reserve=", Vec::new().into()));
        result
    }
}
