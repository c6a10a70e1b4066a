//! Loads the intact data of a corrupt data directory and rewrites it. This is what a node does with `recovery: repair`,
//! but without listeners.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hypercache_command::table::table;
use hypercache_command_engine::version::VERSION;
use hypercache_config::{Config, NodePersistence, Overrides, Recovery, environment};
use hypercache_data::keyspace::key::HashSeed;
use hypercache_persistence::loading::Loading;
use hypercache_persistence::{OpenParams, Reason};
use hypercache_persistence_files::disk::RealDisk;
use hypercache_store::Registry;
use hypercache_telemetry::{NodeIdentity, Telemetry};
use parking_lot::Mutex;
use serde_json::Value;

use crate::offline::import_export::cluster_partitions;

/// How long the log lines may take to flush.
const FLUSH_TIME: Duration = Duration::from_secs(5);

/// Captures log lines in memory.
#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl io::Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Lines {
    /// Describes each corruption that recovery has logged, and where it has set the files aside.
    fn report(&self) -> Vec<String> {
        let text = String::from_utf8_lossy(&self.0.lock()).into_owned();
        let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let word = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let describe = |line: Value| {
            let (file, offset) = (word(&line["file.path"]), word(&line["hypercache.file.offset"]));
            match line["event.action"].as_str()? {
                "recovery-damage-found" => {
                    Some(format!("discarded: {file} at byte {offset}: {}", word(&line["error.message"])))
                }
                "recovery-files-set-aside" => Some(format!("The previous files are in {file}")),
                _ => None,
            }
        };
        lines.filter_map(describe).collect()
    }
}

/// The number of partitions with which the WAL is replayed: the number in the directory's cluster, or else the
/// configured number.
fn partitions(directory: &Path) -> Result<usize, String> {
    if let Some(partitions) = cluster_partitions(directory)? {
        return Ok(partitions);
    }
    let loaded = Config::load(&Overrides::default(), environment::of_process());
    loaded.map(|loaded| loaded.config.cluster.partitions).map_err(|errors| errors.to_string())
}

/// Repairs a data directory, and returns a report of what was discarded. The caller must hold the directory's lock.
/// With `is_damaged`, the files are rewritten even if the intact ones contain all the data.
pub fn repair_directory(directory: &Path, is_damaged: bool) -> Result<Vec<String>, String> {
    let manifest = OpenParams::manifest(&RealDisk, directory).map_err(|error| error.to_string())?;
    let seed = HashSeed(manifest.as_ref().map_or(0, |manifest| manifest.hash_seed));
    let mut config = Config::default();
    config.telemetry.log.files = false;
    let node = NodeIdentity { id: config.node.id.clone(), version: VERSION };
    let commands = table().all().iter().map(|command| command.name.clone()).collect();
    let lines = Lines::default();
    let builder = Telemetry::builder(&config.telemetry, &node, commands, Vec::new());
    let (telemetry, guard) =
        builder.console(Box::new(lines.clone())).build().map_err(|error| error.to_string())?;
    // The manifest has the settings of all persistent stores, so recovery creates them.
    let registry = Arc::new(Registry::in_partitions(&[], &config.cache, seed, partitions(directory)?));
    let opening = OpenParams {
        disk: Arc::new(RealDisk),
        directory,
        registry: &registry,
        settings: &NodePersistence { recovery: Recovery::Repair, ..NodePersistence::default() },
        loading: &Loading::default(),
        telemetry: &telemetry,
    };
    let done = telemetry.scope(|| {
        let storage = opening.open(manifest).map_err(|error| error.to_string())?;
        // If recovery discarded data, it has already written new snapshots.
        if is_damaged && storage.rounds() == 0 {
            let written = storage.take_snapshots(&storage.stores_with_files(), Reason::Rewrite);
            written.map_err(|error| error.to_string())?;
        }
        storage.close()
    });
    guard.shutdown(FLUSH_TIME);
    done.map(|()| lines.report())
}
