//! Client-side caching: tracks the keys that clients have read, and sends invalidations when they change.
//!
//! Reads are recorded and invalidations are sent while the key's shard is locked. A client that has cached a value
//! therefore never misses the first change after its read. As in Redis, keys are tracked by name only, regardless of
//! their store.
//!
//! In a cluster, a leader also reports reads and changes to the nodes that have tracking clients (`cluster_routing::tracking`).

pub mod message;
pub mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use hashbrown::HashMap;
use hypercache_base::budget::tables::Held;
use hypercache_base::budget::{Refused, tables};
use hypercache_base::size_class::size_class;
use hypercache_config::setting::Slot;
use hypercache_store::Registry;
use parking_lot::Mutex;

use crate::pubsub::prefixes::prefixes_of;
use crate::pubsub::relay::{KeyEvent, Relay};
use crate::pubsub::tracking::message::Invalidation;
use crate::pubsub::tracking::table::{KEYS_MAX, Readers, Table};
use crate::tracking_mode::Mode;
use crate::{Client, Clients};

/// The most keys that are evicted before the lock is released.
const EVICTIONS_PER_LOCK: usize = 1000;
/// The overhead of a broadcast prefix: its entries in two trees, and the set of its clients.
const PREFIX_BYTES: usize = 208;

/// A changed key, and the ID of the client that changed it, or 0 if it expired.
pub type Change = (Box<[u8]>, u64);

type Prefixes = BTreeSet<Box<[u8]>>;

/// The tracking clients, and the keys and prefixes that they track.
#[derive(Debug)]
pub struct Tracking {
    registry: Arc<Registry>,
    clients: Arc<Clients>,
    /// The length of `State::prefixes`, readable without the lock.
    prefixes: AtomicUsize,
    state: Mutex<State>,
    relay: OnceLock<Arc<dyn Relay>>,
}

#[derive(Debug, Default)]
struct State {
    trackers: HashMap<u64, Tracker>,
    table: Table,
    /// The broadcast prefixes, each with the IDs of its clients.
    prefixes: BTreeMap<Box<[u8]>, BTreeSet<u64>>,
}

impl State {
    fn tracker(&self, id: u64) -> Option<(&Client, Mode)> {
        let client = &self.trackers.get(&id)?.client;
        Some((client, client.tracking.mode()?))
    }
}

#[derive(Debug)]
struct Tracker {
    client: Arc<Client>,
    prefixes: Prefixes,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Totals {
    pub clients: usize,
    pub keys: usize,
    /// The sum of the readers of all keys.
    pub items: usize,
    /// Prefixes in broadcast mode.
    pub prefixes: usize,
}

/// Turns a client's tracking off when dropped.
#[derive(Debug)]
pub struct Tracked {
    tracking: Arc<Tracking>,
    client: Arc<Client>,
    prefixes: Held,
}

impl Tracking {
    pub fn new(registry: Arc<Registry>, clients: Arc<Clients>) -> Self {
        Self {
            registry,
            clients,
            prefixes: AtomicUsize::new(0),
            state: Mutex::default(),
            relay: OnceLock::new(),
        }
    }

    /// Reports events to the other nodes from now on. Only the first call counts.
    pub fn relay_to(&self, relay: Arc<dyn Relay>) {
        self.relay.get_or_init(|| relay);
    }

    /// The relay, if another node has tracking clients.
    fn relay(&self) -> Option<&Arc<dyn Relay>> {
        self.relay.get().filter(|relay| relay.has_trackers())
    }

    fn report(&self, event: KeyEvent<'_>) {
        if let Some(relay) = self.relay() {
            relay.report(event);
        }
    }

    /// Turns tracking on for a client, or changes its mode. `prefixes` are added to its existing ones.
    pub fn start(&self, client: &Arc<Client>, mode: Mode, prefixes: &[&[u8]]) {
        if let Some(target) = self.clients.get(mode.redirect) {
            target.become_redirect_target();
        }
        let mut state = self.state.lock();
        let State { trackers, prefixes: known, .. } = &mut *state;
        let tracker = trackers.entry(client.id).or_insert_with(|| {
            self.registry.interests.add_tracker();
            Tracker { client: Arc::clone(client), prefixes: Prefixes::new() }
        });
        // The empty prefix matches all keys.
        let all: &[&[u8]] = &[b""];
        let added = if mode.broadcast && prefixes.is_empty() { all } else { prefixes };
        for prefix in added {
            known.entry((*prefix).into()).or_default().insert(client.id);
            tracker.prefixes.insert((*prefix).into());
        }
        self.prefixes.store(known.len(), Relaxed);
        client.tracking.set(Some(mode));
    }

    fn end(&self, client: &Client) {
        client.tracking.set(None);
        let mut state = self.state.lock();
        let Some(tracker) = state.trackers.remove(&client.id) else { return };
        for prefix in tracker.prefixes {
            if let Some(ids) = state.prefixes.get_mut(&prefix) {
                ids.remove(&client.id);
                if ids.is_empty() {
                    state.prefixes.remove(&prefix);
                }
            }
        }
        self.prefixes.store(state.prefixes.len(), Relaxed);
        // As in Redis, the client's entries stay until their keys change. Removing them would need a key list per
        // client.
        let old_table = state.trackers.is_empty().then(|| std::mem::take(&mut state.table));
        drop(state);
        drop(old_table);
        self.registry.interests.remove_tracker();
    }

    /// The prefixes of a client in broadcast mode, in order.
    pub fn prefixes_of(&self, client: u64) -> Vec<Box<[u8]>> {
        let state = self.state.lock();
        state
            .trackers
            .get(&client)
            .map_or_else(Vec::new, |tracker| tracker.prefixes.iter().cloned().collect())
    }

    /// Records that a client has read these keys. Their shards must still be locked.
    pub fn remember<'k>(&self, client: &Client, keys: impl Iterator<Item = &'k [u8]>) {
        if self.state.lock().trackers.contains_key(&client.id) {
            return self.remember_for(client.id, keys);
        }
        // For a forwarded command, `redirect` is the client's ID on the node that the client is connected to.
        if let Some(mode) = client.tracking.mode() {
            let keys: Vec<&[u8]> = keys.collect();
            self.report(KeyEvent::Read { client: client.id, tracker: mode.redirect, keys: &keys });
        }
    }

    /// Records that the local client with this ID has read these keys. A full table evicts its oldest keys, and their
    /// readers get invalidations.
    pub fn remember_for<'k>(&self, client: u64, keys: impl Iterator<Item = &'k [u8]>) {
        let keys_max = Some(self.keys_max()).filter(|max| (1..KEYS_MAX).contains(max)).unwrap_or(KEYS_MAX);
        let mut state = self.state.lock();
        if !state.trackers.contains_key(&client) {
            return;
        }
        for key in keys {
            state.table.add(key, client);
            if state.table.keys() > keys_max {
                self.evict_one(&mut state, client);
            }
            let target = state.table.target_bytes();
            while state.table.held_bytes() > target && state.table.keys() > 0 {
                self.evict_one(&mut state, client);
            }
        }
    }

    /// Sends an invalidation to the readers of a key, whose shard must still be locked. `by` is the client that changed
    /// it, or 0 for none.
    pub fn invalidate(&self, key: &[u8], by: u64) {
        self.report(KeyEvent::Changed { key, by });
        self.invalidate_here(key, by);
    }

    /// As `invalidate`, for the clients of this node only.
    pub fn invalidate_here(&self, key: &[u8], by: u64) {
        let mut state = self.state.lock();
        let readers = state.table.remove(key);
        self.send_invalidations(&state, &readers, key, by, true);
    }

    /// `by` is the client that has changed the key, or else whose read has evicted it from the table.
    fn send_invalidations(&self, state: &State, readers: &Readers, key: &[u8], by: u64, is_change: bool) {
        let keys = [key];
        let message = Invalidation::new(Some(&keys), by);
        for (client, mode) in readers.iter().filter_map(|id| state.tracker(*id)) {
            if !(mode.broadcast || mode.no_loop && is_change && client.id == by) {
                message.send(&self.clients, client, mode.redirect);
            }
        }
    }

    /// Flushes the caches of all tracking clients. `by` is the client that has emptied a store, or 0 for none.
    pub fn invalidate_all(&self, by: u64) {
        self.report(KeyEvent::Flushed { by });
        self.invalidate_all_here(by);
    }

    /// As `invalidate_all`, for the clients of this node only.
    pub fn invalidate_all_here(&self, by: u64) {
        let mut state = self.state.lock();
        let old_table = std::mem::take(&mut state.table);
        let message = Invalidation::new(None, by);
        for (client, mode) in state.trackers.keys().filter_map(|id| state.tracker(*id)) {
            message.send(&self.clients, client, mode.redirect);
        }
        drop(state);
        drop(old_table);
    }

    /// Flushes the cache of the client with this id.
    pub fn invalidate_all_for(&self, client: u64) {
        if let Some((client, mode)) = self.state.lock().tracker(client) {
            Invalidation::new(None, 0).send(&self.clients, client, mode.redirect);
        }
    }

    /// Whether any client may be tracking by prefix. A caller that holds a shard's lock sees every such client that has
    /// read from the shard.
    pub fn broadcasts(&self) -> bool {
        self.prefixes.load(Relaxed) > 0 || self.relay().is_some()
    }

    /// Sends the changes to the clients in broadcast mode, in one message per prefix.
    pub fn broadcast(&self, changes: &[Change]) {
        self.report(KeyEvent::Committed(changes));
        self.broadcast_here(changes);
    }

    /// As `broadcast`, for the clients of this node only.
    pub fn broadcast_here(&self, changes: &[Change]) {
        if self.prefixes.load(Relaxed) == 0 {
            return;
        }
        // If a key has changed several times, the last change counts.
        let last: BTreeMap<&[u8], u64> = changes.iter().map(|(key, by)| (&**key, *by)).collect();
        let (state, author) = (self.state.lock(), changes.iter().map(|(_, by)| *by).max().unwrap_or(0));
        let matched: BTreeMap<_, _> = last.keys().flat_map(|key| prefixes_of(&state.prefixes, key)).collect();
        for (prefix, ids) in matched {
            let matching = || last.range(prefix..).take_while(|(key, _)| key.starts_with(prefix));
            let all: Vec<&[u8]> = matching().map(|(key, _)| *key).collect();
            let message = Invalidation::new(Some(&all), author);
            for (client, mode) in ids.iter().filter_map(|id| state.tracker(*id)) {
                if !(mode.no_loop && matching().any(|(_, by)| *by == client.id)) {
                    message.send(&self.clients, client, mode.redirect);
                    continue;
                }
                let of_others: Vec<_> =
                    matching().filter(|(_, by)| **by != client.id).map(|(key, _)| *key).collect();
                if !of_others.is_empty() {
                    Invalidation::new(Some(&of_others), author).send(&self.clients, client, mode.redirect);
                }
            }
        }
    }

    /// The limit of tracked keys, or 0 for none.
    fn keys_max(&self) -> usize {
        self.registry.settings.get(const { Slot::of("network.tracking_max_keys") }) as usize
    }

    /// Evicts the keys beyond a lowered limit. Their readers get invalidations.
    pub fn enforce_keys_max(&self) {
        let keys_max = self.keys_max();
        let mut more = keys_max != 0;
        while more {
            let mut state = self.state.lock();
            let surplus = state.table.keys().saturating_sub(keys_max);
            (0..surplus.min(EVICTIONS_PER_LOCK)).for_each(|_| self.evict_one(&mut state, 0));
            more = surplus > EVICTIONS_PER_LOCK;
        }
    }

    fn evict_one(&self, state: &mut State, reader: u64) {
        if let Some((key, readers)) = state.table.evict() {
            self.send_invalidations(state, &readers, &key, reader, false);
        }
    }

    pub fn held_bytes(&self) -> usize {
        self.state.lock().table.held_bytes()
    }

    pub fn totals(&self) -> Totals {
        let state = self.state.lock();
        Totals {
            clients: state.trackers.len(),
            keys: state.table.keys(),
            items: state.table.items(),
            prefixes: state.prefixes.len(),
        }
    }
}

impl Tracked {
    pub fn new(tracking: Arc<Tracking>, client: Arc<Client>) -> Self {
        Self { tracking, client, prefixes: Held::new(tables::Table::Sessions) }
    }

    /// Admits the memory of further broadcast prefixes.
    pub fn admit(&mut self, prefixes: &[&[u8]]) -> Result<(), Refused> {
        let more: usize = prefixes.iter().map(|prefix| 2 * size_class(prefix.len()) + PREFIX_BYTES).sum();
        self.prefixes.resize(self.prefixes.bytes() + more)
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        self.tracking.end(&self.client);
    }
}

#[cfg(test)]
mod tests;
