//! Creates, alters and drops stores while commands run.
//!
//! A structural change locks all of the store's shards and increments the registry's epoch. A command that holds any
//! shard lock can therefore rely on its store, and a command that has yet to lock sees the new epoch.

use std::sync::Arc;

use hypercache_config as config;
use hypercache_data::keyspace::setup::Setup;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::keyspace::{Census, Keyspace, LockedShard};
use thiserror::Error;

use crate::script_gate::{Denied, Overdue};
use crate::{Registry, Store};

/// Why a store cannot be created, altered or dropped.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Refusal {
    /// A script that has run for too long holds a lock.
    #[error("a script has exceeded its time limit and is still running")]
    Busy(Overdue),
    /// Another change to the stores did not finish in time.
    #[error("another change to the stores is in progress")]
    Contended,
    #[error("every index from cache.databases to {} has a store", config::STORES_MAX - 1)]
    Full,
    #[error("a store of this name exists already")]
    Taken,
    #[error("another store has this index")]
    IndexTaken,
    #[error("there is no such store")]
    Unknown,
    #[error("the default store cannot be dropped")]
    Default,
    #[error("this setting can be changed only while the store is empty and has no blocked clients")]
    InUse,
    /// The change could not be persisted.
    #[error("Errors writing to disk: {0}")]
    Disk(String),
    /// The settings fail validation.
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Index(config::index::Rejected),
}

#[derive(Debug)]
pub struct Altered {
    pub index: usize,
    pub before: Arc<config::Store>,
    pub after: Arc<config::Store>,
}

#[derive(Debug)]
pub struct Dropped {
    pub index: usize,
    pub rules: Arc<config::Store>,
    /// The dropped store's final sizes.
    pub census: Census,
    /// The dropped store's keys. Freeing the keys is slow, so the caller decides where to free them.
    pub shards: Vec<Shard>,
}

impl Registry {
    /// Creates a store at `index`, or else at `vacancy_for_named`, and returns the index. `shared_as` is its
    /// cluster-wide id. `named` is called before the store becomes visible.
    pub fn create_at(
        &self,
        index: Option<usize>,
        shared_as: Option<u64>,
        rules: config::Store,
        named: impl FnOnce(usize, &str),
    ) -> Result<usize, Refusal> {
        config::check_store(&rules).map_err(Refusal::Invalid)?;
        let _changing = self.changing.lock();
        if self.all().any(|store| store.rules().name == rules.name) {
            return Err(Refusal::Taken);
        }
        let index = index.or_else(|| self.vacancy_for_named()).ok_or(Refusal::Full)?;
        let slot = self.vacancy_at(index).ok_or(Refusal::IndexTaken)?;
        let group = rules.group(index);
        self.occupy(slot, shared_as, rules, |index, name| {
            named(index, name);
            if !config::database::is_numbered(index, name) && self.feed.covers_group(group) {
                self.feed.append_for_nodes([b"CREATESTORE", name.as_bytes(), index.to_string().as_bytes()]);
            }
        })?;
        Ok(slot.index())
    }

    /// Creates a store in a vacant slot. The caller holds `changing`.
    pub(super) fn occupy(
        &self,
        slot: &Store,
        shared_as: Option<u64>,
        rules: config::Store,
        named: impl FnOnce(usize, &str),
    ) -> Result<(), Refusal> {
        let keyspace = slot.try_keyspace();
        // A slot that never held a store has no users to lock out.
        let mut held = keyspace.map_or(Ok(Vec::new()), |keyspace| self.lock_keyspaces(&[keyspace]))?;
        if let Some(keyspace) = keyspace {
            let changed = keyspace.reconfigure(self.setup(&rules), &mut held);
            changed.expect("a vacant slot has no keys");
            held.iter_mut().for_each(|shard| shard.forget_lookups());
        }
        slot.share_as(shared_as);
        if let Some(recorder) = self.recorder() {
            recorder.adopt(slot, &rules).map_err(Refusal::Disk)?;
        }
        named(slot.index(), &rules.name);
        self.fill(slot, rules, &mut held);
        drop(held);
        slot.count_usage();
        self.share_diagnostics();
        Ok(())
    }

    /// Changes a store's settings, except for its name.
    pub fn alter(
        &self,
        index_or_name: &[u8],
        change: impl FnOnce(&mut config::Store),
    ) -> Result<Altered, Refusal> {
        let _changing = self.changing.lock();
        let store = self.find_any(index_or_name).ok_or(Refusal::Unknown)?;
        let before = store.rules();
        let mut after = config::Store::clone(&before);
        change(&mut after);
        after.name.clone_from(&before.name);
        config::check_store(&after).map_err(Refusal::Invalid)?;
        let (old, new) = (self.setup(&before), self.setup(&after));
        let mut held = if old == new {
            Vec::new()
        } else {
            let keyspace = store.keyspace();
            let mut held = self.lock_keyspaces(&[keyspace])?;
            let is_moved = old.by_session != new.by_session;
            let waited_for = held.iter_mut().any(|shard| !shard.waits().is_empty());
            if waited_for && is_moved {
                return Err(Refusal::InUse);
            }
            keyspace.reconfigure(new, &mut held).map_err(|_| Refusal::InUse)?;
            if is_moved {
                store.note_layout();
                self.advance();
            } else {
                // If the disk hangs in the steps below, the shards must not stay locked, because a hand-over needs the
                // shards.
                held.clear();
            }
            held
        };
        if let Some(recorder) = self.recorder().filter(|_| *before != after) {
            // A store that becomes persistent is recorded with its indexes.
            let editing = self.editing_indexes.lock();
            if let Err(reason) = recorder.adopt(store, &after) {
                drop(editing);
                self.undo_setup(store, (old, new), held)?;
                return Err(Refusal::Disk(reason));
            }
        }
        // The policy or the limit may change too. A key therefore gains its protection before the settings change, and
        // loses its protection only afterwards.
        let has_new_prefixes = before.no_evict_prefixes != after.no_evict_prefixes;
        if has_new_prefixes {
            store.protect(&[&before, &after], &mut held);
        }
        store.set_rules(after);
        self.apportion();
        if has_new_prefixes {
            store.protect(&[&store.rules()], &mut held);
        }
        drop(held);
        store.count_usage();
        Ok(Altered { index: store.index(), before, after: store.rules() })
    }

    /// Gives a keyspace its `old` setup again. `held` has all of its shards if the new setup has moved its keys.
    fn undo_setup<'a>(
        &self,
        store: &'a Store,
        (old, new): (Setup, Setup),
        mut held: Vec<LockedShard<'a>>,
    ) -> Result<(), Refusal> {
        if old == new {
            return Ok(());
        }
        if held.is_empty() {
            held = self.lock_keyspaces(&[store.keyspace()])?;
        }
        store.keyspace().reconfigure(old, &mut held).expect("keys move only in a locked, empty keyspace");
        store.note_layout();
        Ok(())
    }

    /// Drops a store with all its keys. `on_removed` is called last, while the shards are still locked.
    pub fn remove(&self, index_or_name: &[u8], on_removed: impl FnOnce(&Store)) -> Result<Dropped, Refusal> {
        let _changing = self.changing.lock();
        let store = self.find_any(index_or_name).ok_or(Refusal::Unknown)?;
        if store.index() == 0 {
            return Err(Refusal::Default);
        }
        let keyspace = store.keyspace();
        let mut held = self.lock_keyspaces(&[keyspace])?;
        if let Some(recorder) = self.recorder() {
            recorder.forget(store).map_err(Refusal::Disk)?;
        }
        let census = keyspace.census();
        let take = |shard: &mut LockedShard<'_>| {
            let taken = shard.take(keyspace.empty_shard());
            shard.forget();
            // `on_removed` wakes the blocked clients.
            shard.waits().changed.clear();
            taken
        };
        let shards = held.iter_mut().map(take).collect();
        self.feed.append_to(store, [&b"FLUSHDB"[..]]);
        if !store.is_database() && self.feed.covers(store) {
            self.feed.append_for_nodes([&b"DROPSTORE"[..], store.name().as_bytes()]);
        }
        self.empty(store);
        on_removed(store);
        Ok(Dropped { index: store.index(), rules: store.rules(), census, shards })
    }

    /// Locks all shards of stores that are in ascending order. The caller must hold no other shard lock.
    pub(super) fn lock_keyspaces<'a>(
        &self,
        keyspaces: &[&'a Keyspace],
    ) -> Result<Vec<LockedShard<'a>>, Refusal> {
        let gate = &self.script_gate;
        'again: loop {
            let mut held = Vec::with_capacity(keyspaces.len() * self.shards);
            for (keyspace, shard) in
                keyspaces.iter().flat_map(|it| (0..it.shards()).map(move |shard| (*it, shard)))
            {
                match gate.lock(keyspace, shard, !held.is_empty()) {
                    Ok(locked) => held.push(locked),
                    Err(Denied::Busy(overdue)) => return Err(Refusal::Busy(overdue)),
                    Err(Denied::Held) => unreachable!("no impatient command changes the stores"),
                    Err(Denied::GiveWay) => {
                        drop(held);
                        gate.wait();
                        continue 'again;
                    }
                }
            }
            return Ok(held);
        }
    }
}

#[cfg(test)]
mod tests;
