//! Imports Redis data files into an empty data directory. The directory changes only after all files have been read.

use std::cell::Cell;
use std::io;
use std::path::Path;
use std::sync::Weak;

use hypercache_admin::NodeState;
use hypercache_base::budget::{BUDGET, BYTES_MIN, Purpose};
use hypercache_base::memory_policy::fit;
use hypercache_base::memory_policy::fit::Demand;
use hypercache_cluster::identity;
use hypercache_command::ReplyError;
use hypercache_command::error::{Cause, NO_MEMORY};
use hypercache_command::spec::Run;
use hypercache_command::table::table;
use hypercache_command_engine::replay::ReplayError;
use hypercache_config::units::Size;
use hypercache_config::{Config, PersistenceMode};
use hypercache_data::rdb::file::Item;
use hypercache_data::value::limits::Limits;
use hypercache_persistence::{OpenParams, Reason, SnapshotError};
use hypercache_persistence_files::DataDir;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::redis_files::{Command, Progress, Record, RedisFiles, Torn};
use hypercache_resp::{Protocol, ReplyWriter};
use hypercache_store::admission::Arrival;
use hypercache_store::clock::unix_millis;
use hypercache_store::{Registry, Store};
use hypercache_telemetry::Telemetry;

use crate::offline::first_import::receipt;
use crate::offline::import_export::staging::Staging;
use crate::offline::import_export::{Replayer, Transfer, TransferError, capacity, staging};
use crate::{NodeError, memory_budget, persistence};

/// The memory budget is checked after this many commands, because a short command can allocate far more than its length.
const COMMANDS_PER_CHECK: u64 = 64;

/// How to import.
#[derive(Clone, Copy)]
pub struct ImportOptions<'a> {
    /// Whether an append-only file that ends in the middle of a command gives a warning instead of an error.
    pub allow_truncated: bool,
    /// Whether the import fails if a node with these settings would lack the memory to serve the data.
    pub checks_room: bool,
    /// Receives the progress.
    pub progress: Progress<'a>,
}

/// Imports an RDB file, an append-only file or an AOF directory into an empty data directory. Each database keeps its
/// number. A database beyond the store limit becomes the store `dbN` at the highest free index.
///
/// # Errors
/// The data cannot be imported. The data directory is then unchanged.
pub fn import_with(
    mut config: Config,
    telemetry: &Telemetry,
    from: &Path,
    options: ImportOptions<'_>,
) -> Result<Transfer, TransferError> {
    let directory = config.node.data_dir.clone();
    check_empty(&directory)?;
    config.node.data_dir = staging::path(&directory);
    config.derive_max_memory();
    let state = crate::state(config, telemetry.clone())?;
    let first = state.registry.all().find(|store| store.persistence_mode() == PersistenceMode::Disabled);
    if let Some(store) = first {
        return Err(TransferError::NotPersistent(store.name()));
    }
    let (mut transfer, torn) = load(&state, from, options.progress)?;
    match torn {
        Some(torn) if options.allow_truncated => transfer.warnings.push(torn.to_string()),
        Some(torn) => return Err(TransferError::Truncated(torn)),
        None => {}
    }
    if options.checks_room {
        capacity::check_room(&state.registry)?;
    }
    transfer.warnings.extend(exceeded_limits(&state.registry, None));
    (options.progress)("saving", 0, 0);
    save(&state, &directory)?;
    Ok(transfer)
}

pub(super) fn check_empty(directory: &Path) -> Result<(), TransferError> {
    let is_member = identity::is_member(&RealDisk, &directory.join(identity::DIRECTORY));
    if is_member.map_err(|error| TransferError::Unreadable(error.to_string()))? {
        return Err(TransferError::Member(directory.to_owned()));
    }
    match OpenParams::manifest(&RealDisk, directory).map_err(NodeError::from)? {
        Some(_) => Err(TransferError::Occupied(directory.to_owned())),
        None => Ok(()),
    }
}

/// A warning for each data limit that the imported keys exceed. Like Redis, a node loads them all and evicts afterwards.
/// With `only`, these are the limits that apply to that store.
pub(super) fn exceeded_limits(registry: &Registry, only: Option<&Store>) -> Vec<String> {
    let stores =
        registry.all().filter(|store| only.is_none_or(|it| it.index() == store.index())).map(|store| {
            let limit = store.limit_bytes();
            (format!("max_memory of store {}", store.name()), store.approximate_bytes(limit), limit)
        });
    let total = ("cache.max_memory".to_owned(), registry.used_bytes(), registry.limit_bytes());
    let shared = registry.shared_limit_bytes().max(1);
    let shared = ("the shared memory".to_owned(), registry.shared_fixed_bytes(), shared);
    let exceeded = stores
        .chain([shared, total].into_iter().filter(|_| !only.is_some_and(Store::has_budget)))
        .filter(|(_, used, limit)| fit::check(Demand::Exact(*used), *limit).is_err());
    let warning = |(setting, used, limit): (String, u64, u64)| {
        let (used, limit) = (Size(used.next_multiple_of(1 << 20)), Size(limit));
        format!(
            "the data takes about {used}, but {setting} is {limit}; the node will evict keys or refuse writes"
        )
    };
    exceeded.map(warning).collect()
}

pub(super) fn save(state: &NodeState, directory: &Path) -> Result<(), TransferError> {
    let unwritable = |error| TransferError::Target { path: directory.to_owned(), error };
    let created = staging::missing_directories(directory);
    let lock = DataDir::open(directory).map_err(NodeError::from)?;
    // A node may have used the directory while the files were read.
    check_empty(directory)?;
    let staging = Staging::begin(lock, created).map_err(unwritable)?;
    state.telemetry.scope(|| persistence::recover(state, None)).map_err(NodeError::from)?;
    if let Some(storage) = state.durability.storage() {
        storage.take_snapshots(&storage.persistent_stores(), Reason::Command)?;
        storage.close().map_err(|reason| SnapshotError::Disk(io::Error::other(reason)))?;
    }
    staging.commit().map_err(unwritable)
}

/// Loads Redis data files into a node's memory, within its memory limit. Also returns their truncated end, if any.
pub(super) fn load(
    state: &NodeState,
    from: &Path,
    progress: Progress<'_>,
) -> Result<(Transfer, Option<Torn>), TransferError> {
    let limit = state.registry.pressure.limit();
    memory_budget::limit(limit.bytes, Weak::new());
    let (before, reached) = (capacity::resident_bytes(), Cell::new((0, receipt::size(from))));
    let exhausted = || capacity::exhausted(&state.registry, before, reached.get());
    let progress = |phase, done, total| {
        reached.set((done, total));
        progress(phase, done, total);
    };
    read(state, from, &progress).map_err(|error| match error {
        TransferError::Files(error) if error.is_out_of_memory() => exhausted(),
        TransferError::Command(ReplayError::Refused { reason, .. }) | TransferError::Keyspace(reason)
            if reason.is(Cause::LargeRequest) =>
        {
            exhausted()
        }
        error => error,
    })
}

fn read(
    state: &NodeState,
    from: &Path,
    progress: Progress<'_>,
) -> Result<(Transfer, Option<Torn>), TransferError> {
    let mut files = RedisFiles::open(&RealDisk, from, &Limits::default())?;
    let mut replayer = Replayer::new(&state.registry, unix_millis());
    if files.is_multi_part() {
        replayer.assume_redis_7();
    }
    let (mut is_empty, mut commands, mut torn) = (true, 0, None);
    let mut apply = |replayer: &mut Replayer<'_>, command: &Command| {
        commands += 1;
        state.registry.admit(Arrival::Recovered);
        if commands % COMMANDS_PER_CHECK == 0 {
            BUDGET.check(Purpose::Write, BYTES_MIN).map_err(|_| TransferError::Keyspace(NO_MEMORY))?;
        }
        run(state, replayer, command)
    };
    while let Some(record) = files.next() {
        is_empty = false;
        match record? {
            Record::Rdb(Item::Entry(entry)) => {
                replayer.put(entry)?;
                state.registry.admit(Arrival::Recovered);
            }
            Record::Rdb(Item::Foreign(foreign)) => replayer.put_foreign(foreign)?,
            Record::Rdb(Item::Loss { subject, loss }) => replayer.report.note(subject, loss),
            Record::Rdb(Item::Function(code)) => {
                state.scripting.load_library(&code).map_err(TransferError::Function)?;
            }
            Record::Rdb(Item::Aux { name, value }) => replayer.read_field(&name, &value)?,
            Record::Rdb(Item::Sizes { .. }) => {}
            Record::Command(command) => apply(&mut replayer, &command)?,
            Record::Transaction(all) => all.iter().try_for_each(|command| apply(&mut replayer, command))?,
            Record::Torn(end) => torn = Some(end),
        }
        files.report("loading", progress);
    }
    if is_empty {
        return Err(TransferError::Nothing(from.to_owned()));
    }
    files.report("loading", progress);
    let functions = state.scripting.census().libraries as u64;
    let transfer = Transfer { functions, commands, ..replayer.finish(unix_millis())? };
    state.registry.finish_loading();
    Ok((transfer, torn))
}

fn run(state: &NodeState, replayer: &mut Replayer<'_>, command: &Command) -> Result<(), TransferError> {
    let restored = state.names.restore(command.args.view());
    let args = restored.as_ref().unwrap_or(&command.args).view();
    let entry = table().resolve(args);
    match entry.spec.run {
        Run::Script(change) if change.changes_libraries() => {
            let outcome = if entry.spec.takes(args.len()) {
                state.scripting.change_libraries_again(change, args, &mut ReplyWriter::new(Protocol::Resp3))
            } else {
                Err(ReplyError::arity(&entry.lower_name()))
            };
            outcome.map_err(TransferError::Function)
        }
        _ => replayer.run(command.database, args),
    }
}
