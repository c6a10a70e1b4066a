//! Writes the RDB file of a running node that has replaced Redis.
//!
//! The steps are ordered so that a crash between any two is harmless: the temporary file, the node's own snapshot, the
//! receipt, and the rename. The node's data is therefore never older than the file, and the receipt lists both versions
//! of the file.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::{fs, io};

use hypercache_admin::NodeState;
use hypercache_admin::rdb_file::{RdbWriter, Skipped};
use hypercache_backup::{Batch, ImageError, KeyReader, Source};
use hypercache_config::PlacementGroup;
use hypercache_config::redis_conf::DataFiles;
use hypercache_data::keyspace::capture::Captured;
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::rdb::Format;
use hypercache_data::rdb::file::{EntryRef, FileWriter, WriteError, describe_key};
use hypercache_data::value::frozen::Frozen;
use hypercache_persistence::Reason;
use hypercache_persistence_files::scratch::Writeback;
use hypercache_store::captures::{Scope, Work};
use hypercache_store::clock::unix_millis;
use hypercache_store::streams::Partition;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;
use thiserror::Error;
use xxhash_rust::xxh3::Xxh3;

use crate::offline::first_import::receipt::Receipt;
use crate::offline::first_import::{header, receipt};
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
    #[error("the node is stopping")]
    Cancelled,
}

/// Writes the file for `SAVE`, `BGSAVE` and `SHUTDOWN SAVE`.
pub struct Saver {
    files: DataFiles,
    path: PathBuf,
    /// The format of the replaced Redis, if its files show it.
    format: OnceLock<Option<Format>>,
    has_json: OnceLock<bool>,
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

    fn save(&self, node: &NodeState, is_cancelled: &AtomicBool) -> Result<Skipped, String> {
        let mut written = self.write(node, is_cancelled);
        for _ in 1..ATTEMPTS_MAX {
            if matches!(written, Err(SaveError::Capture(_))) {
                written = self.write(node, is_cancelled);
            }
        }
        let storage = node.durability.storage_in_use();
        match storage {
            // The node is stopping, and takes this snapshot during shutdown.
            Some(storage) if matches!(written, Err(SaveError::Cancelled)) => {
                storage.schedule(Reason::Command)
            }
            Some(storage) => storage
                .take_snapshots(&storage.persistent_stores(), Reason::Command)
                .map_err(|error| format!("the node's own snapshot has failed: {error}"))?,
            None => {}
        }
        let written = written.map_err(|error| error.to_string())?;
        self.commit(written, &node.config.node.data_dir, storage.is_none()).map_err(|error| error.to_string())
    }
}

impl Saver {
    /// The writer for a node with these arguments.
    pub fn boxed(files: DataFiles) -> Box<dyn RdbWriter> {
        let path = std::path::absolute(&files.rdb).unwrap_or_else(|_| files.rdb.clone());
        Box::new(Self { files, path, format: OnceLock::new(), has_json: OnceLock::new() })
    }

    /// Captures all stores at one point in time.
    fn write(&self, node: &NodeState, is_cancelled: &AtomicBool) -> Result<Written<'_>, SaveError> {
        let receipt = Receipt::read(&node.config.node.data_dir)?;
        let known = *self.format.get_or_init(|| server::known_format(&self.files, &receipt));
        let claim = node.registry.captures.claim(Work::Snapshot, Scope::Node, || !is_cancelled.load(Relaxed));
        let claim = claim.ok_or(SaveError::Cancelled)?;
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
        let has_json = || known.is_none() || *self.has_json.get_or_init(|| server::has_json(&self.files));
        let mut encoder = Encoder::begin(node, staged.rdb.file(), (format, known), &has_json)?;
        libraries.iter().try_for_each(|code| encoder.library(code))?;
        encoder.keys(reader, is_cancelled)?;
        let (hash, skipped) = encoder.finish()?;
        Ok(Written { staged, hash, skipped })
    }

    /// The format to write if Redis has left no RDB file.
    fn format_for(&self, node: &NodeState, libraries: &[Vec<u8>]) -> Format {
        if node.registry.all().any(|store| store.census().expiring_in_part > 0) {
            Format::Redis7_4
        } else if self.files.single_aof.exists() && libraries.is_empty() {
            Format::Redis5
        } else {
            Format::Redis7_0
        }
    }

    /// With `is_ahead`, the node persists nothing itself, so its next start must load this file.
    fn commit(&self, written: Written<'_>, data_dir: &Path, is_ahead: bool) -> io::Result<Skipped> {
        let Written { staged, hash, skipped } = written;
        // Some file systems have no modes.
        drop(apply_umask(staged.rdb.file(), &self.path));
        let (mut receipt, stamp) = (Receipt::read(data_dir)?, receipt::stamp(staged.rdb.path()));
        receipt.add_save(&stamp, &hash, is_ahead);
        receipt.write()?;
        staged.commit(&receipt, data_dir)?;
        // An earlier file that reappears was put there by the operator, and must not be ignored.
        receipt.remove_saves();
        receipt.add_save(&stamp, &hash, is_ahead);
        receipt.write()?;
        Ok(skipped)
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
    has_json: &'a dyn Fn() -> bool,
    /// Whether the format is that of the user's Redis, and not a guess.
    is_format_known: bool,
    now: u64,
    selected: Option<u32>,
    skipped: Skipped,
    warnings: BTreeSet<&'static str>,
    estimator: Estimator,
    /// The memory that the written keys will take in Redis.
    redis_bytes: u64,
}

impl<'a> Encoder<'a> {
    fn begin(
        node: &'a NodeState,
        file: &'a File,
        (format, known): (Format, Option<Format>),
        has_json: &'a dyn Fn() -> bool,
    ) -> io::Result<Self> {
        let output = Output { file, writeback: Writeback::every(WRITEBACK_BYTES), hasher: Xxh3::new() };
        let (mut file, now) = (FileWriter::new(output, format), unix_millis());
        file.aux(header::CREATED, (now / 1000).to_string().as_bytes())?;
        file.aux(header::SAVED_FOR, known.map_or("", Format::name).as_bytes())?;
        let (skipped, warnings, is_format_known) = (Skipped::default(), BTreeSet::new(), known.is_some());
        let estimator = Estimator::new(format, &node.config.cache.parameters);
        Ok(Self {
            node,
            file,
            format,
            has_json,
            is_format_known,
            now,
            selected: None,
            skipped,
            warnings,
            estimator,
            redis_bytes: 0,
        })
    }

    fn library(&mut self, code: &[u8]) -> io::Result<()> {
        let Some(reason) = self.format.refuses_functions() else { return self.file.function(code) };
        let first_line = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
        self.skipped.add(reason, || format!("library \"{}\"", first_line.escape_ascii()));
        Ok(())
    }

    fn keys(&mut self, mut reader: KeyReader, is_cancelled: &AtomicBool) -> Result<(), SaveError> {
        let databases = self.node.config.cache.databases;
        while let Some((index, batch)) = reader.next_batch()? {
            if is_cancelled.load(Relaxed) {
                return Err(SaveError::Cancelled);
            }
            let high_number = self.node.registry.get(index).and_then(|it| server::high_number(it, databases));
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
        } else if value.as_json().is_some() && !(self.has_json)() {
            Some("JSON requires a module, of which Redis's files have no data")
        } else {
            self.format.refuses(value)
        };
        if let Some(reason) = refusal {
            self.skipped.add(reason, || describe_key(database, key));
            return Ok(());
        }
        self.warnings.extend(self.format.loses(value));
        if value.as_json().is_some() && !self.is_format_known {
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
    fn finish(mut self) -> io::Result<(String, Skipped)> {
        let output = self.file.finish()?;
        output.file.sync_all()?;
        if self.node.registry.all().any(|store| !store.indexes().is_empty()) {
            self.warnings.insert("search indexes are not saved; create them again after loading the file");
        }
        for warning in self.warnings {
            ConfigWarned { name: "dbfilename", message: &format!("in the RDB file, {warning}") }.emit();
        }
        if let Some(message) = room::excess(&self.node.config, self.redis_bytes) {
            ConfigWarned { name: "dbfilename", message: &message }.emit();
        }
        Ok((receipt::hash_text(&output.hasher), self.skipped))
    }
}
