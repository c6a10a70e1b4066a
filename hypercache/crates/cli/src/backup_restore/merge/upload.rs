//! Writes the keys of a merge. Each key appears atomically, and the target decides whether it exists.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hypercache_backup::retry::Retrying as _;
use hypercache_config::Eviction;
use hypercache_data::keyspace::key::session_of;
use hypercache_data::keyspace::slot::slot_of;
use hypercache_data::rdb::payload;
use hypercache_persistence_files::backup::StoreInfo;
use hypercache_persistence_files::backup::inventory::Inventory;
use hypercache_persistence_files::backup::{Dataset, Key};
use hypercache_resp::frame::Frame;

use crate::ProgressDisplay;
use crate::backup_restore::client::{Client, Failure};
use crate::backup_restore::merge::{Counts, Merge};
use crate::backup_restore::pipeline::Pipeline;
use crate::backup_restore::plan::Plan;
use crate::backup_restore::restore::{CLOCK_SKEW_MS, Clock};
use crate::backup_restore::survey::{has_expired, parts};

/// How often the target is checked for evictions.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The TTL of a temporary key, in case the merge is interrupted.
const STAGING_SECONDS: &[u8] = b"3600";

struct Upload<'a> {
    client: &'a mut Client,
    plan: &'a Plan,
    overwrite: bool,
    batch_bytes: usize,
    /// The target's inventory before the first key was written.
    before: Inventory,
    clock: Clock,
    last_check: Instant,
    /// The stores that have received keys, by the target's index.
    batches: BTreeMap<usize, Pipeline>,
    counts: Counts,
}

pub(super) fn run(
    merge: &Merge,
    client: &mut Client,
    dataset: &mut dyn Dataset,
    plan: &Plan,
    (total_bytes, batch_bytes): (u64, usize),
) -> Result<Counts, String> {
    let (before, retries) = (client.inventory()?, client.retries);
    let mut upload = Upload {
        client,
        plan,
        overwrite: merge.overwrite,
        batch_bytes,
        clock: Clock::of(&before),
        before,
        last_check: Instant::now(),
        batches: BTreeMap::new(),
        counts: Counts::default(),
    };
    let (display, mut sent) = (ProgressDisplay::default(), 0);
    dataset.scan(&mut |store, key| {
        sent += key.bytes;
        display.show("merging", sent, total_bytes);
        match plan.destinations.get(&store).filter(|_| merge.selects_key(key.name)) {
            Some(index) => upload.add(*index, &key)?,
            None => upload.counts.not_selected += 1,
        }
        Ok(())
    })?;
    display.clear();
    for index in Vec::from_iter(upload.batches.keys().copied()) {
        upload.send(index)?;
    }
    upload.check_evictions()?;
    if upload.client.retries > retries {
        eprintln!(
            "warning: requests were repeated, so some added keys may be counted as kept or overwritten"
        );
    }
    Ok(upload.counts)
}

impl Upload<'_> {
    fn add(&mut self, index: usize, key: &Key<'_>) -> Result<(), String> {
        if has_expired(key, self.clock.now()) {
            self.counts.expired += 1;
            return Ok(());
        }
        let batch = self.batches.entry(index).or_default();
        if parts(key).is_some() {
            self.add_large(index, key)?;
        } else {
            if self.overwrite {
                batch.push(&[b"EXISTS", key.name]);
            }
            batch.restore(key, &payload::of_value(key.value), self.overwrite);
            if !batch.is_full() && batch.bytes() < self.batch_bytes {
                return Ok(());
            }
            self.send(index)?;
        }
        if self.last_check.elapsed() >= CHECK_INTERVAL { self.check_evictions() } else { Ok(()) }
    }

    fn send(&mut self, index: usize) -> Result<(), String> {
        let replies = std::mem::take(self.batches.entry(index).or_default()).run(self.client, index)?;
        for reply in replies.iter().step_by(if self.overwrite { 2 } else { 1 }) {
            self.counts.count(matches!(reply, Frame::Null | Frame::Integer(1)), self.overwrite);
        }
        Ok(())
    }

    /// Builds the value under a temporary key and renames it, so that other clients never see or change a part of it.
    fn add_large(&mut self, index: usize, key: &Key<'_>) -> Result<(), String> {
        let store = self.plan.store(index);
        let name =
            staging_name(if store.eviction == Eviction::Session { session_of(key.name) } else { key.name });
        let staging =
            Staging { key, name: name.as_bytes(), index, overwrite: self.overwrite, clock: self.clock };
        let outcome = self.client.retry(&format!("store {index}"), |client| staging.write(client));
        let mut cleanup = Pipeline::default();
        cleanup.push(&[b"UNLINK", staging.name]);
        let removed = cleanup.run(self.client, index);
        match outcome? {
            Some(exists) => self.counts.count(exists, self.overwrite),
            None => self.counts.expired += 1,
        }
        removed.map(drop)
    }

    /// Checks the target for evictions. Ignores a store that receives no keys if a budget explains its evictions: its
    /// own, or those of the receiving stores, from which it has borrowed.
    fn check_evictions(&mut self) -> Result<(), String> {
        let after = self.client.inventory()?;
        self.last_check = Instant::now();
        let has_budget = |store: &StoreInfo| store.parse().is_ok_and(|it| it.max_memory > 0);
        let receives = |store: &&StoreInfo| self.batches.contains_key(&store.index);
        let is_within_budgets = after.catalog.stores.iter().filter(receives).all(has_budget);
        for store in &after.catalog.stores {
            if !receives(&store) && (is_within_budgets || has_budget(store)) {
                continue;
            }
            for (node, report) in &after.nodes {
                let before = self.before.nodes.get(node).map(|report| report.store(store.index));
                let evicted = report.store(store.index).evicted_keys;
                if let Some(keys @ 1..) = evicted.checked_sub(before.map_or(evicted, |it| it.evicted_keys)) {
                    return Err(format!(
                        "{node} has evicted {keys} keys of store {} during the merge; raise its max_memory or \
                         node.memory_limit",
                        store.name
                    ));
                }
            }
        }
        Ok(())
    }
}

/// A large key and its temporary name.
struct Staging<'a> {
    key: &'a Key<'a>,
    name: &'a [u8],
    index: usize,
    overwrite: bool,
    clock: Clock,
}

impl Staging<'_> {
    /// Returns whether the key existed, or none if it expired during the upload.
    fn write(&self, client: &mut Client) -> Result<Option<bool>, Failure> {
        let Self { key, name, index, .. } = *self;
        if !self.overwrite && self.ask(client, &[b"EXISTS", key.name])? {
            return Ok(Some(true));
        }
        let mut parts = parts(key).into_iter().flatten().peekable();
        while let Some(part) = parts.next() {
            let (mut pipeline, is_last) = (Pipeline::default(), parts.peek().is_none());
            if is_last {
                pipeline.push(&[b"PERSIST", name]);
            }
            pipeline.restore(&Key { name, ..*key }, &part, true);
            if !is_last {
                pipeline.push(&[b"EXPIRE", name, STAGING_SECONDS]);
            }
            pipeline.run_once(client, index)?;
        }
        if !self.ask(client, &[b"EXISTS", name])? {
            let earliest = key.deadline.into_iter().chain(key.value.earliest_part()).min();
            let has_expired = earliest.is_some_and(|time| time <= self.clock.now() + CLOCK_SKEW_MS);
            let lost =
                || Failure::Permanent("a large value was evicted or deleted while it was written".to_owned());
            return has_expired.then_some(None).ok_or_else(lost);
        }
        if !self.overwrite {
            return self.ask(client, &[b"RENAMENX", name, key.name]).map(|is_added| Some(!is_added));
        }
        let exists = self.ask(client, &[b"EXISTS", key.name])?;
        self.ask(client, &[b"RENAME", name, key.name]).map(|_| Some(exists))
    }

    /// Returns whether the reply is 1.
    fn ask(&self, client: &mut Client, command: &[&[u8]]) -> Result<bool, Failure> {
        let mut pipeline = Pipeline::default();
        pipeline.push(command);
        Ok(pipeline.run_once(client, self.index)? == [Frame::Integer(1)])
    }
}

/// A new key name in the hash slot of `key`. It also forms a session of its own.
fn staging_name(key: &[u8]) -> String {
    let (slot, id) = (slot_of(key), rand::random::<u32>());
    let mut tags = (0_u64..).map(|number| format!("hypercache-merge-{id:x}-{number}"));
    format!("{{{}}}", tags.find(|tag| slot_of(tag.as_bytes()) == slot).unwrap_or_default())
}
