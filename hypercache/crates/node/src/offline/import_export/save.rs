//! Keeps the RDB file of a running node that has replaced Redis.
//!
//! The steps are ordered so that a crash between any two is harmless: the temporary file, the node's own snapshot, the
//! receipt, and the rename. The node's data is therefore never older than the file, and the receipt lists both versions
//! of the file. The file cannot replace the snapshot, because it lacks what Redis cannot load.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use std::{fs, io};

use hypercache_admin::NodeState;
use hypercache_admin::rdb_file::{self, RdbWriter, Saved, Skipped};
use hypercache_backup::{Batch, ImageError, KeyReader, Source};
use hypercache_config::redis_conf::DataFiles;
use hypercache_config::{PersistenceMode, PlacementGroup};
use hypercache_data::keyspace::capture::Captured;
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::rdb::Format;
use hypercache_data::rdb::file::{EntryRef, FileWriter, WriteError, describe_key};
use hypercache_data::value::frozen::Frozen;
use hypercache_persistence::Reason;
use hypercache_persistence_files::scratch::Writeback;
use hypercache_store::Store;
use hypercache_store::captures::Scope;
use hypercache_store::clock::unix_millis;
use hypercache_store::streams::Partition;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;
use thiserror::Error;
use xxhash_rust::xxh3::Xxh3;

use crate::offline::first_import::receipt::Receipt;
use crate::offline::first_import::{aof, header, receipt};
use crate::offline::import_export::go_back::estimate::Estimator;
use crate::offline::import_export::go_back::staged::Staged;
use crate::offline::import_export::go_back::{room, server};

/// A flush or memory pressure cancels a capture, so a save retries. After a few cancellations, a capture gets more
/// memory.
const ATTEMPTS_MAX: u32 = 6;
const WRITEBACK_BYTES: u64 = 4 << 20;

#[derive(Debug, Error)]
enum SaveError {
    #[error(transparent)]
    Disk(#[from] io::Error),
    /// Another attempt may succeed.
    #[error(transparent)]
    Capture(#[from] ImageError),
    #[error("{0}")]
    Refused(String),
    #[error("FLUSHALL or a stop has cancelled it")]
    Cancelled,
}

/// Writes the file, and the receipt by which the next start recognizes it.
pub struct Saver {
    files: DataFiles,
    path: PathBuf,
    /// The format of the replaced Redis, if its files show it.
    format: OnceLock<Option<Format>>,
}

/// A complete file that has a temporary name.
struct Written<'a> {
    staged: Staged<'a>,
    hash: String,
    skipped: Skipped,
}

impl RdbWriter for Saver {
    fn path(&self) -> &Path {
        &self.path
    }

    fn start(&self, node: &NodeState) -> (Option<u64>, u64) {
        let (directory, rdb) = (&node.config.node.data_dir, &self.files.rdb);
        receipt::note_start(directory, &self.files);
        let Some(storage) = node.durability.storage().filter(|_| node.cluster.is_none()) else {
            return (None, 0);
        };
        if !rdb.exists() && node.durability.storage_in_use().is_none() {
            // Redis would not load its AOF, so keys that are deleted from now on must not return at each start.
            storage.unload_wal();
        }
        let known =
            Receipt::read(directory).ok().filter(|it| it.earlier.is_none() && rdb.exists() && it.lists(rdb));
        let mut receipt = known.unwrap_or_else(|| {
            let has_keys = node.registry.all().any(|store| store.census().keys > 0);
            let mut receipt = Receipt::of_loaded(rdb, u64::from(rdb.exists() || has_keys));
            receipt.record = storage.log.appended();
            receipt
        });
        if let Err(error) =
            self.note(node, &mut receipt).and_then(|()| receipt::set_gone_back(directory, false))
        {
            warn(&format!("cannot write to {}: {error}", directory.display()));
        }
        let changes = receipt.changes.max(storage.changes_since(receipt.record, receipt.noted_at));
        (receipt.saved_at, changes + receipt.skipped)
    }

    fn save(
        &self,
        node: &NodeState,
        reason: Reason,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Saved, String> {
        let (changes, record) =
            (rdb_file::changes(node), node.durability.log().map_or(0, |log| log.appended()));
        // No client writes at a stop, and a supervisor may kill the node before the file is complete.
        if reason == Reason::Stop {
            take_snapshots(node, reason)?;
        }
        let mut written = self.write(node, reason, is_cancelled);
        for _ in 1..ATTEMPTS_MAX {
            if matches!(written, Err(SaveError::Capture(_))) {
                written = self.write(node, reason, is_cancelled);
            }
        }
        let Written { staged, hash, skipped } = written.map_err(|error| error.to_string())?;
        let written = Instant::now();
        if reason != Reason::Stop {
            take_snapshots(node, reason)?;
        }
        let (directory, now) = (&node.config.node.data_dir, unix_millis());
        let commit = || -> io::Result<Option<u64>> {
            // Some file systems have no modes.
            drop(apply_umask(staged.rdb.file(), &self.path));
            let mut receipt = Receipt::read(directory)?;
            receipt.announce(staged.rdb.path(), &hash);
            receipt.write(directory)?;
            staged.commit(directory)?;
            // An earlier file that reappears was put there by an operator.
            receipt.replace_rdb(&self.files.rdb);
            receipt.saved_at = if skipped.count == 0 { Some(now / 1000) } else { receipt.saved_at };
            (receipt.changes, receipt.skipped) =
                (rdb_file::changes(node).saturating_sub(changes), skipped.count);
            (receipt.noted_at, receipt.record) = (now, record);
            self.note(node, &mut receipt).map(|()| receipt.saved_at)
        };
        let saved_at = commit().map_err(|error| error.to_string())?;
        Ok(Saved { skipped, saved_at, written })
    }
}

/// Whether a save includes a store. Without persistence, it includes all of Redis's databases.
fn is_saved(node: &NodeState, store: &Store) -> bool {
    let is_volatile = |store: &Store| store.persistence_mode() == PersistenceMode::Disabled;
    !is_volatile(store)
        || store.index() < node.config.cache.databases && node.registry.get(0).is_some_and(is_volatile)
}

/// Brings the node's own files up to date, even without persistence, so that a start never needs the RDB file.
fn take_snapshots(node: &NodeState, reason: Reason) -> Result<(), String> {
    if node.durability.storage().is_none() && node.config.persistence.enabled {
        node.open_storage(None).map_err(|error| error.to_string())?;
    }
    let storage = node.durability.storage().ok_or("the data directory is not writable")?;
    let unsaved = matches!(reason, Reason::Stop | Reason::Flush).then(|| storage.unsaved_stores());
    let is_needed =
        |store: &Store| store.disk_id() == 0 || unsaved.as_ref().is_none_or(|it| it.contains(&store.index()));
    let stores = Vec::from_iter(
        node.registry.all().filter(|it| is_saved(node, it) && is_needed(it)).map(Store::index),
    );
    if stores.is_empty() {
        return Ok(());
    }
    let taken = storage
        .give_files(&stores)
        .map_err(Into::into)
        .and_then(|()| storage.take_snapshots(&stores, reason));
    taken.map_err(|error| format!("the node's own snapshot has failed: {error}"))
}

fn warn(message: &str) {
    ConfigWarned { name: "dbfilename", message }.emit();
}

impl Saver {
    /// The writer for a node with these arguments.
    pub fn boxed(files: DataFiles) -> Box<dyn RdbWriter> {
        let path = std::path::absolute(&files.rdb).unwrap_or_else(|_| files.rdb.clone());
        Box::new(Self { files, path, format: OnceLock::new() })
    }

    /// Renames the AOF, which is outdated by the node's own files, and writes the receipt for what remains. Without
    /// persistence the AOF stays for a start with `appendonly yes`, as in Redis.
    fn note(&self, node: &NodeState, receipt: &mut Receipt) -> io::Result<()> {
        let is_persistent = node.durability.storage_in_use().is_some();
        if is_persistent && let Err(error) = aof::retire(&self.files) {
            warn(&format!("Redis's AOF is not updated, and cannot be renamed: {error}"));
        }
        let mut sources = self.files.existing();
        sources.retain(|source| is_persistent || *source == self.files.rdb);
        receipt.list(&sources, &self.files.rdb);
        receipt.write(&node.config.node.data_dir)
    }

    /// Captures all stores at one point in time.
    fn write(
        &self,
        node: &NodeState,
        reason: Reason,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Written<'_>, SaveError> {
        let known = *self.format.get_or_init(|| server::known_format(&self.files));
        let claim = node.registry.captures.claim(reason.work(), Scope::Node, || !is_cancelled());
        let claim = claim.filter(|_| !is_cancelled()).ok_or(SaveError::Cancelled)?;
        let libraries = node.scripting.libraries().map_err(|error| SaveError::Refused(error.to_string()))?;
        let format = known.unwrap_or_else(|| self.format_for(node, &libraries));
        let staged = Staged::begin(&self.files, format)?;
        let source = Source {
            registry: Arc::clone(&node.registry),
            durability: Arc::clone(&node.durability),
            view: None,
            data_dir: node.config.node.data_dir.clone(),
        };
        let (whole, mut is_partial) = (Partition { group: PlacementGroup::sharded(1), number: 0 }, false);
        node.registry.note_backup();
        let reader = source.key_reader(whole, claim, || is_partial = node.registry.following.is_loading())?;
        if is_partial {
            return Err(SaveError::Refused("the full sync from the primary is incomplete".to_owned()));
        }
        let mut encoder = Encoder::begin(node, staged.rdb.file(), format, known)?;
        libraries.iter().try_for_each(|code| encoder.library(code))?;
        encoder.keys(reader, is_cancelled)?;
        // Save points would repeat the warnings all day.
        let (hash, skipped) = encoder.finish(matches!(reason, Reason::Command | Reason::Stop))?;
        Ok(Written { staged, hash, skipped })
    }

    /// The format to write if Redis has left no RDB file.
    fn format_for(&self, node: &NodeState, libraries: &[Vec<u8>]) -> Format {
        if node.registry.all().any(|store| store.census().expiring_in_part > 0) {
            Format::Redis7_4
        } else if aof::previous(&self.files.single_aof).exists() && libraries.is_empty() {
            Format::Redis5
        } else {
            Format::Redis7_0
        }
    }
}

/// Gives a file the mode of any new file, as Redis does, so that the backup job of another user can read it.
fn apply_umask(file: &File, destination: &Path) -> io::Result<()> {
    let mut probe = destination.as_os_str().to_owned();
    probe.push(".mode.partial");
    let metadata = File::create_new(&probe)?.metadata();
    fs::remove_file(&probe)?;
    file.set_permissions(metadata?.permissions())
}

/// Writes a file in bounded memory, and computes its content hash.
struct Output<'a> {
    file: &'a File,
    writeback: Writeback,
    hasher: Xxh3,
}

impl io::Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.file.write(bytes)?;
        self.hasher.update(&bytes[..count]);
        self.writeback.appended(self.file, count);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes what Redis can load, and counts the rest.
struct Encoder<'a> {
    node: &'a NodeState,
    file: FileWriter<Output<'a>>,
    format: Format,
    now: u64,
    selected: Option<u32>,
    skipped: Skipped,
    warnings: BTreeSet<&'static str>,
    estimator: Estimator,
    /// The memory that the written keys will take in Redis.
    redis_bytes: u64,
}

impl<'a> Encoder<'a> {
    fn begin(node: &'a NodeState, file: &'a File, format: Format, known: Option<Format>) -> io::Result<Self> {
        let output = Output { file, writeback: Writeback::every(WRITEBACK_BYTES), hasher: Xxh3::new() };
        let (mut file, now) = (FileWriter::new(output, format), unix_millis());
        file.aux(header::CREATED, (now / 1000).to_string().as_bytes())?;
        file.aux(header::SAVED_FOR, known.map_or("", Format::name).as_bytes())?;
        let (skipped, warnings) = (Skipped::default(), BTreeSet::new());
        let estimator = Estimator::new(format, &node.config.cache.parameters);
        Ok(Self { node, file, format, now, selected: None, skipped, warnings, estimator, redis_bytes: 0 })
    }

    fn library(&mut self, code: &[u8]) -> io::Result<()> {
        let Some(reason) = self.format.refuses_functions() else { return self.file.function(code) };
        let first_line = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
        self.skipped.add(reason, || format!("library \"{}\"", first_line.escape_ascii()));
        Ok(())
    }

    fn keys(&mut self, mut reader: KeyReader, is_cancelled: &dyn Fn() -> bool) -> Result<(), SaveError> {
        let databases = self.node.config.cache.databases;
        while let Some((index, batch)) = reader.next_batch()? {
            if is_cancelled() {
                return Err(SaveError::Cancelled);
            }
            let Some(store) = self.node.registry.get(index).filter(|it| is_saved(self.node, it)) else {
                continue;
            };
            let high_number = server::high_number(store, databases);
            let place = (index, u32::try_from(high_number.unwrap_or(index)).unwrap_or(u32::MAX));
            match batch {
                Batch::Entries(entries) => {
                    entries.iter().try_for_each(|entry| self.key(place, entry, None))?
                }
                Batch::Large(large) => self.key(place, &large.header, Some(&large.value))?,
            }
        }
        Ok(())
    }

    /// Writes a key of the store at `index` to `database`. A large value is `frozen`, and not part of `captured`.
    fn key(
        &mut self,
        (index, database): (usize, u32),
        captured: &Captured<Entry>,
        frozen: Option<&Frozen>,
    ) -> io::Result<()> {
        let (key, value) =
            (captured.entry.key(), frozen.map_or_else(|| captured.entry.value(), Frozen::outline));
        let refusal = if index >= self.node.config.cache.databases {
            Some("the store is not one of Redis's databases")
        } else {
            self.format.refuses(value)
        };
        if let Some(reason) = refusal {
            self.skipped.add(reason, || describe_key(database, key));
            return Ok(());
        }
        self.warnings.extend(self.format.loses(value));
        if value.as_json().is_some() {
            self.warnings.insert("only a server with the JSON module can load the file");
        }
        if self.selected.replace(database) != Some(database) {
            self.file.database(database, 0, 0)?;
        }
        let (deadline, idle) = (captured.deadline(), Some(captured.entry.idle_seconds(self.now)));
        let entry = EntryRef { key, value, deadline, idle, frequency: None };
        self.redis_bytes +=
            frozen.map_or_else(|| self.estimator.key(key, value, deadline.is_some()), |it| it.bytes() as u64);
        let written = match frozen {
            Some(frozen) => self.file.frozen_entry(&entry, frozen),
            None => self.file.entry(&entry),
        };
        written.map_err(|error| match error {
            WriteError::Target(error) => error,
            WriteError::Refused { reason, .. } => io::Error::other(reason),
        })
    }

    /// Returns the content hash of the file.
    fn finish(mut self, warns: bool) -> io::Result<(String, Skipped)> {
        let output = self.file.finish()?;
        output.file.sync_all()?;
        if self.node.registry.all().any(|store| !store.indexes().is_empty()) {
            self.warnings.insert("search indexes are not saved; create them again after loading the file");
        }
        let messages = self.warnings.iter().map(|warning| format!("in the RDB file, {warning}"));
        let excess = warns.then(|| room::excess(&self.node.config, self.redis_bytes)).flatten();
        messages.chain(excess).filter(|_| warns).for_each(|message| warn(&message));
        Ok((receipt::hash_text(&output.hasher), self.skipped))
    }
}
