//! Writes a verified dataset into a running node, and checks the result.

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;
use hypercache_backup::retry::Retrying as _;
use hypercache_base::memory_policy::fit::{Fit, Loading};
use hypercache_config::units::Size;
use hypercache_data::rdb::payload;
use hypercache_data::value::hash::SharingEstimate;
use hypercache_persistence_files::backup::catalog::{Functions, Settings};
use hypercache_persistence_files::backup::inventory::{Inventory, Preparation};
use hypercache_persistence_files::backup::{Dataset, Key, StoreInfo};

use crate::ProgressDisplay;
use crate::archive::remove_all_and_exit;
use crate::backup_restore::client::{Client, Failure};
use crate::backup_restore::estimate::{Estimate, Selection};
use crate::backup_restore::pipeline::Pipeline;
use crate::backup_restore::plan::Plan;
use crate::backup_restore::reservation::Reservation;
use crate::backup_restore::room::{Room, present_stores};
use crate::backup_restore::survey::{SLOT_BYTES, Survey, has_expired, is_large, parts};
use crate::backup_restore::{Options, settings, summary};
use crate::process;

/// How far the clocks of the target's nodes may differ without failing the final count, in milliseconds.
pub(super) const CLOCK_SKEW_MS: u64 = 2000;
/// A key with a longer TTL is assumed to outlive the restore. This bounds the memory for tracking expiry times.
const HORIZON_MS: u64 = 3 * 24 * 3600 * 1000;

/// Checks the target, writes the data and counts the keys. Returns a summary.
pub fn restore(
    client: &mut Client,
    dataset: &mut dyn Dataset,
    survey: &Survey,
    options: &Options,
) -> Result<String, String> {
    let before = client.inventory()?;
    let clock = Clock::of(&before);
    let check = |target: &Inventory| check((&mut *dataset, survey), client.url(), target, options);
    let ((plan, room), settings) = settings::checked(survey, &before, check)
        .map_err(|reason| format!("{reason}. Nothing was changed"))?;
    let changes = plan.settings_summary(&settings);
    print_warnings(survey, &plan);
    room.print_warning();
    if options.dry_run {
        return Ok(format!("would load {}{}{changes}", survey.summary(), plan.index_summary()));
    }
    process::on_signal(|status| {
        eprintln!("interrupted. The target may have only part of the data; run again with --replace");
        remove_all_and_exit(status);
    })
    .map_err(|error| error.to_string())?;
    let mut checked = Some((plan, before));
    let prepared = client.retry("cannot prepare the target", |client| {
        // A failed attempt may have created stores and deleted some of the keys.
        let (plan, target) = match checked.take() {
            Some(checked) => checked,
            None => {
                let target = client.inventory().map_err(Failure::Permanent)?;
                (make_plan(survey, &target, options).map_err(Failure::Permanent)?, target)
            }
        };
        let loaded = target.catalog.functions.libraries().map_err(Failure::Permanent)?;
        let missing = survey.contents.libraries.iter().filter(|code| !loaded.contains(code)).collect();
        prepare(client, &plan, plan.new_stores.clone(), missing, (options, &settings)).map(|()| plan)
    });
    let plan = prepared.map_err(|reason| format!("{reason}. No keys were written"))?;
    // A reservation could make the target refuse the writes to other stores.
    let reserved = if client.only.is_some() { &BTreeMap::new() } else { &room.reserved };
    let reservation = Reservation::new(reserved, |index| plan.bytes_for(index, &survey.usage));
    let uploaded = client.with_reservation(reservation, |client| {
        // Evictions of the old keys do not count.
        let before = client.inventory()?;
        let batch_bytes = room.batch_bytes();
        let mut upload = Upload { client, clock, stores: BTreeMap::new(), expired: 0, batch_bytes };
        // Writing a large value needs temporary memory, so large values go first, before the small keys use that
        // memory.
        let is_ordered = room.fit != Fit::Ample && survey.large_bytes > 0;
        upload.add_all((dataset, survey), &plan, is_ordered)?;
        Ok((upload.finish(&before)?, upload.expired))
    });
    let (keys, expired) = uploaded.map_err(|reason| {
        format!("{reason}. The target has only part of the data; fix the cause and run again with --replace")
    })?;
    let loaded = summary(keys, plan.destinations.len(), survey.contents.libraries.len());
    Ok(format!("loaded {loaded}; skipped {expired} expired keys{}{changes}", plan.index_summary()))
}

pub(super) fn print_warnings(survey: &Survey, plan: &Plan) {
    for warning in survey.contents.warnings.iter().chain(&survey.contents.truncation).chain(&plan.warnings) {
        eprintln!("warning: {warning}");
    }
}

pub(super) fn check_file(survey: &Survey, options: &Options) -> Result<(), String> {
    if let Some(truncation) = survey.contents.truncation.as_ref().filter(|_| !options.allow_partial) {
        return Err(format!("{truncation}; use --allow-partial to import the commands before it"));
    }
    let skipped = &survey.contents.skipped;
    for reason in skipped {
        eprintln!("skipped: {reason}");
    }
    if !skipped.is_empty() && !options.allow_partial {
        return Err(format!(
            "{} keys cannot be imported; use --allow-partial to import the rest",
            skipped.len()
        ));
    }
    Ok(())
}

fn check(
    (dataset, survey): (&mut dyn Dataset, &Survey),
    url: &str,
    target: &Inventory,
    options: &Options,
) -> Result<(Plan, Room), String> {
    check_file(survey, options)?;
    let keys: u64 = target.keys.values().sum();
    if keys > 0 && !options.replace {
        let holder = match &target.catalog.stores[..] {
            [store] if target.catalog.is_partial => format!("store {}", store.name),
            _ => "the target".to_owned(),
        };
        return Err(format!(
            "{holder} already has {keys} keys; if {url} is the right --url, use --merge to add to them, or \
             --replace to delete them"
        ));
    }
    if let Some(reason) = &survey.oversized {
        return Err(reason.clone());
    }
    let plan = make_plan(survey, target, options)?;
    let selection = Selection { keys: None, keeps_indexes: !options.replace };
    let room = Estimate::of((&plan, survey), dataset, target, &selection)?
        .check_replacement(target, Loading::Restore)?;
    Ok((plan, room))
}

fn make_plan(survey: &Survey, target: &Inventory, options: &Options) -> Result<Plan, String> {
    let plan = Plan::new(survey, target)?;
    let plan = if target.keeps_settings { plan } else { plan.with_settings(survey)? };
    plan.compare_settings(survey)?.with_indexes(survey, target, options)
}

/// Warns about each memory limit that the restored data exceeds, which a low estimate can cause.
fn warn_of_excess(target: &Inventory) {
    let stores = present_stores(target);
    for (node, report) in &target.nodes {
        let of_stores = stores.iter().map(|(index, store)| {
            (format!("max_memory of store {}", store.name), store.max_memory, report.store(*index).used_bytes)
        });
        let total: u64 = stores.keys().map(|index| report.store(*index).used_bytes).sum();
        for (setting, limit, used) in
            of_stores.chain([("cache.max_memory".to_owned(), report.max_memory, total)])
        {
            if limit != 0 && used > limit {
                let (used, limit) = (Size(used.next_multiple_of(1 << 10)), Size(limit));
                eprintln!(
                    "warning: {node} holds {used}, but {setting} is {limit}; raise it, or writes will evict keys \
                     or be refused"
                );
            }
        }
    }
}

/// Creates `stores` and the planned search indexes, loads `libraries`, and applies the settings.
pub(super) fn prepare(
    client: &mut Client,
    plan: &Plan,
    stores: Vec<StoreInfo>,
    libraries: Vec<&Vec<u8>>,
    (options, settings): (&Options, &Settings),
) -> Result<(), Failure> {
    let functions = (!libraries.is_empty()).then(|| Functions::of_libraries(libraries));
    let (replace, merge) = (options.replace, options.merge.is_requested);
    let (indexes, altered_stores, settings) =
        (plan.indexes.clone(), plan.altered_stores.clone(), settings.clone());
    let preparation = Preparation { replace, merge, stores, functions, indexes, altered_stores, settings };
    let json = serde_json::to_vec(&preparation).map_err(|error| Failure::Permanent(error.to_string()))?;
    client.send("POST", "/api/admin/restore", json.into()).map(drop)
}

/// The target's clock, which decides whether a key has expired.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    start: u64,
    began: Instant,
}

impl Clock {
    pub(super) fn of(target: &Inventory) -> Self {
        Self { start: target.catalog.time, began: Instant::now() }
    }

    pub(super) fn now(self) -> u64 {
        self.start.saturating_add(u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX))
    }
}

/// The progress of one store.
#[derive(Default)]
struct StoreUpload {
    /// The commands that are not sent yet.
    batch: Pipeline,
    keys: u64,
    /// How many keys may expire in each second, by Unix time.
    expiring: BTreeMap<u64, u64>,
}

struct Upload<'a> {
    client: &'a mut Client,
    clock: Clock,
    /// By the target's index.
    stores: BTreeMap<usize, StoreUpload>,
    expired: u64,
    /// A batch is sent at this size, even if it is not full.
    batch_bytes: usize,
}

impl Upload<'_> {
    /// Writes the keys in the dataset's order. If `is_ordered`, it reads the dataset twice, to write the large ones
    /// first.
    fn add_all(
        &mut self,
        (dataset, survey): (&mut dyn Dataset, &Survey),
        plan: &Plan,
        is_ordered: bool,
    ) -> Result<(), String> {
        let (display, mut sent) = (ProgressDisplay::default(), 0);
        let passes: &[_] = if is_ordered { &[Some(true), Some(false)] } else { &[None] };
        let written = passes.iter().try_for_each(|takes_large| {
            let mut sharing = SharingEstimate::default();
            let mut add = |store, key: Key<'_>| {
                if takes_large.is_some_and(|takes_large| takes_large != is_large(&key)) {
                    return Ok(());
                }
                sent += key.bytes;
                display.show("uploading", sent, survey.scanned_bytes);
                let index = *plan.destinations.get(&store).ok_or("the file has changed while it was read")?;
                self.add(index, &key)?;
                if !has_expired(&key, self.clock.start) {
                    let bytes = key.with_shared_names(store, &mut sharing).bytes + SLOT_BYTES;
                    self.client.reservation.note_sent(index, bytes);
                }
                Ok(())
            };
            dataset.scan(&mut add)?;
            self.send_all()
        });
        display.clear();
        written
    }

    fn send_all(&mut self) -> Result<(), String> {
        let mut waiting = self.stores.iter_mut().filter(|(_, store)| !store.batch.is_empty());
        waiting.try_for_each(|(index, store)| store.send(self.client, *index))
    }

    fn add(&mut self, index: usize, key: &Key<'_>) -> Result<(), String> {
        let now = self.clock.now();
        if has_expired(key, now) {
            self.expired += 1;
            return Ok(());
        }
        let store = self.stores.entry(index).or_default();
        if parts(key).is_some() {
            send_parts(self.client, index, key)?;
        } else {
            store.batch.restore(key, &payload::of_value(key.value), true);
        }
        store.keys += 1;
        // A hash disappears with its last field.
        let deadline = key.session_ttl.map(|ttl| now.saturating_add(ttl)).or(key.deadline);
        let earliest = deadline.into_iter().chain(key.value.earliest_part()).min();
        if let Some(time) = earliest.filter(|time| *time < now + HORIZON_MS) {
            *store.expiring.entry(time.max(now) / 1000).or_default() += 1;
        }
        if store.batch.is_full() || store.batch.bytes() >= self.batch_bytes {
            store.send(self.client, index)?;
        }
        Ok(())
    }

    /// Checks that the target has every key. Returns their number.
    fn finish(&mut self, before: &Inventory) -> Result<u64, String> {
        let after = self.client.inventory()?;
        for (node, report) in &after.nodes {
            let earlier = before.nodes.get(node).map_or(0, |report| report.evicted_keys);
            if report.evicted_keys > earlier {
                return Err(format!(
                    "{node} has evicted {} keys for lack of memory; raise its max_memory or node.memory_limit",
                    report.evicted_keys - earlier
                ));
            }
        }
        let second = (after.catalog.time + CLOCK_SKEW_MS) / 1000;
        for (index, store) in &self.stores {
            let expected = store.keys - store.expiring.range(..=second).map(|(_, keys)| keys).sum::<u64>();
            let found = after.keys.get(index).copied().unwrap_or(0);
            if found < expected {
                return Err(format!("store {index} has {found} keys instead of {expected}"));
            }
            if found > store.keys {
                let extra = found - store.keys;
                eprintln!("warning: store {index} has {extra} additional keys, written by other clients");
            }
        }
        warn_of_excess(&after);
        Ok(self.stores.values().map(|store| store.keys).sum())
    }
}

impl StoreUpload {
    /// Sends the batch. Repeating it is harmless, because each command replaces its key.
    fn send(&mut self, client: &mut Client, index: usize) -> Result<(), String> {
        let body = std::mem::take(&mut self.batch).into_body();
        client.retry(&format!("cannot write to store {index}"), |client| post(client, index, body.clone()))
    }
}

/// Sends a large key. A part cannot be repeated, so another attempt starts with the first part again.
fn send_parts(client: &mut Client, index: usize, key: &Key<'_>) -> Result<(), String> {
    client.retry(&format!("cannot write to store {index}"), |client| {
        parts(key).into_iter().flatten().try_for_each(|part| {
            let mut command = Pipeline::default();
            command.restore(key, &part, true);
            post(client, index, command.into_body())
        })
    })
}

fn post(client: &mut Client, index: usize, commands: Bytes) -> Result<(), Failure> {
    let reservation = client.reservation.parameter();
    client.post_keys(index, &reservation, commands)
}
