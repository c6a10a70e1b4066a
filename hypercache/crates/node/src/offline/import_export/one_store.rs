//! Imports one database of Redis data files into one store of a stopped node, whose other stores may have data.

use std::io;
use std::path::Path;
use std::sync::Arc;

use hypercache_admin::NodeState;
use hypercache_command::Context;
use hypercache_command::context::Stamp;
use hypercache_config::{Config, PersistenceMode};
use hypercache_data::keyspace::key::HashSeed;
use hypercache_persistence::{OpenParams, Reason};
use hypercache_persistence_files::DataDir;
use hypercache_persistence_files::backup::catalog::Functions;
use hypercache_persistence_files::backup::{Confined, Dataset, Destination, RdbFile};
use hypercache_persistence_files::disk::RealDisk;
use hypercache_store::Registry;
use hypercache_store::admission::Arrival;
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::Telemetry;

use crate::NodeError;
use crate::offline::import_export::import::{check_empty, exceeded_limits, save};
use crate::offline::import_export::{ImportOptions, Transfer, TransferError, replayed, staging};

/// Imports a database of a file into a store. `source` needs no database if the file has only one.
///
/// # Errors
/// The data cannot be imported. The stores are then unchanged.
pub fn import_into(
    mut config: Config,
    telemetry: &Telemetry,
    source: (&Path, Option<usize>),
    name: &str,
    options: ImportOptions<'_>,
) -> Result<Transfer, TransferError> {
    let directory = config.node.data_dir.clone();
    config.node.data_dir = staging::path(&directory);
    config.derive_max_memory();
    let state = crate::state(config, telemetry.clone())?;
    match check_empty(&directory) {
        Err(TransferError::Occupied(_)) => {}
        checked => {
            let (_, transfer) =
                checked.and_then(|()| fill(&state, &state.registry, source, name, options))?;
            return save(&state, &directory).map(|()| transfer);
        }
    }
    let _lock = DataDir::open(&directory).map_err(NodeError::from)?;
    let manifest = OpenParams::manifest(&RealDisk, &directory).map_err(NodeError::from)?;
    // The stores come from the manifest, so other options than the node's cannot change them.
    let (config, seed) = (&state.config, HashSeed(manifest.as_ref().map_or(0, |it| it.hash_seed)));
    let registry =
        Arc::new(Registry::new(&[], &config.cache, seed).with_wal_partitions(config.cluster.partitions));
    let opening = OpenParams {
        disk: Arc::new(RealDisk),
        directory: &directory,
        registry: &registry,
        settings: &config.persistence,
        loading: &state.durability.loading,
        telemetry,
    };
    let storage = telemetry.scope(|| opening.open(manifest)).map_err(NodeError::from)?;
    let failed = |error| TransferError::Target { path: directory.clone(), error };
    if let Some(payload) = storage.functions().map_err(failed)? {
        state.scripting.restore_functions(&payload).map_err(TransferError::Function)?;
    }
    let (index, transfer) = fill(&state, &registry, source, name, options)?;
    if transfer.functions > 0 {
        let libraries = state.scripting.libraries().map_err(TransferError::Function)?;
        let payload = Functions::of_libraries(&libraries).payload().map_err(TransferError::Unreadable)?;
        storage.save_functions(&payload).map_err(failed)?;
    }
    storage.take_snapshots(&[index], Reason::Command)?;
    storage.close().map_err(|reason| failed(io::Error::other(reason)))?;
    Ok(transfer)
}

/// Adds the keys to the memory of a store of `registry`, and the libraries to `state`. Returns the store's index.
fn fill(
    state: &NodeState,
    registry: &Registry,
    (from, database): (&Path, Option<usize>),
    name: &str,
    options: ImportOptions<'_>,
) -> Result<(usize, Transfer), TransferError> {
    let refused = TransferError::Refused;
    let store =
        registry.find(name.as_bytes()).filter(|it| it.persistence_mode() != PersistenceMode::Disabled);
    let store = store.ok_or_else(|| {
        refused(format!(
            "the node has no persistent store {name}; start it and run STORE CREATE {name} PERSISTENCE aof+snapshot"
        ))
    })?;
    if let keys @ 1.. = store.census().keys {
        return Err(refused(format!("store {name} already has {keys} keys")));
    }
    let (index, libraries) = (store.index(), state.scripting.libraries().map_err(TransferError::Function)?);
    let destination = Destination { database, store: (index, store.name()), libraries };
    let mut file = RdbFile::new(from, options.progress);
    let (mut dataset, commands): (Box<dyn Dataset>, _) = match file.scan(&mut |_, _| Ok(())) {
        Err(_) if file.has_commands() => {
            replayed::replay(from, options.progress, Some(&state.telemetry)).map_err(refused)?
        }
        scanned => (scanned.map(|_| Box::new(file)).map_err(refused)?, 0),
    };
    let (mut transfer, stamp) = (Transfer::default(), Stamp { now: unix_millis(), seed: 0 });
    let scanned = Confined(&mut *dataset, Some(&destination)).scan(&mut |_, key| {
        if key.deadline.is_some_and(|deadline| deadline <= stamp.now) {
            transfer.expired += 1;
            return Ok(());
        }
        let cx = Context::lock(stamp, registry, store, std::iter::once((index, key.name)));
        cx.map_err(|error| error.to_string())?.recreate(index, key.name, key.value.to_value(), key.deadline);
        registry.admit(Arrival::Recovered);
        transfer.keys += 1;
        Ok(())
    });
    let contents = scanned.map_err(refused)?;
    if let Some(torn) = contents.truncation.as_ref().filter(|_| !options.allow_truncated) {
        return Err(refused(format!("{torn}; use --allow-partial to import the commands before it")));
    }
    registry.finish_loading();
    exceeded_limits(registry, Some(store)).pop().map_or(Ok(()), |excess| Err(refused(excess)))?;
    for code in &contents.libraries {
        state.scripting.load_library(code).map_err(TransferError::Function)?;
    }
    let warnings = contents.warnings.into_iter().chain(contents.truncation).collect();
    let functions = contents.libraries.len() as u64;
    Ok((index, Transfer { functions, commands, warnings, left_out: contents.skipped, ..transfer }))
}
