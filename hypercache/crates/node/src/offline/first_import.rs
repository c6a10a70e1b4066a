//! Imports `persistence.import_from` at the first start of a node, and later any file of Redis that an operator has put
//! there.
//!
//! `hypercache import` runs as a child process, because a process never frees the stores that it has persisted, and
//! the node would hold the data twice. The child fills a staging directory. Renaming that directory commits the
//! import, so a failure or a crash leaves either all of the data or none, and the next start tries again.

pub(crate) mod aof;
pub(crate) mod header;
mod mounts;
pub(crate) mod plan;
pub(crate) mod receipt;

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use std::{fs, io};

use hypercache_base::epoch::since_epoch;
use hypercache_config::environment::{FIRST_IMPORT_VARIABLE, RENAMES_VARIABLE};
use hypercache_config::redis_conf::DataFiles;
use hypercache_config::{Config, PersistenceMode, Rename};
use hypercache_data::value::limits::Limits;
use hypercache_persistence::RecoveryError;
use hypercache_persistence_files::data_dir::{DataDirError, LOCK_FILE};
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::redis_files::RedisFiles;
use hypercache_persistence_files::{DataDir, layout};
use hypercache_redis_link::follower::Follower;
use hypercache_telemetry::events::config::ConfigWarned;
use hypercache_telemetry::events::lifecycle::NodeStartFailed;
use hypercache_telemetry::events::persistence::{FilesSetAside, RedisDataImported};
use hypercache_telemetry::{Event, nanoseconds};
use thiserror::Error;

use crate::advice;
use crate::offline::first_import::plan::Plan;
use crate::offline::first_import::receipt::Receipt;

/// The directory of an import that is running or was interrupted.
const STAGING: &str = "first-import.tmp";
/// The directory of a complete import, whose entries have yet to move into the data directory.
const COMMITTED: &str = "first-import.done";
/// The suffix of the directories with data that Redis's files have replaced, and how many of them are retained. A start
/// script may put a file there at every start.
const REPLACED: &str = "-replaced";
const REPLACED_MAX: usize = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Why the first start fails.
#[derive(Debug, Error)]
pub enum FirstImportError {
    /// The data directory cannot be locked.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The data directory's manifest is unreadable.
    #[error("{0}{advice}", advice = advice::recovery(.0))]
    Manifest(#[from] RecoveryError),
    /// A file operation failed, or the child process did not start.
    #[error("cannot import into {0}: {1}{advice}", advice = advice::disk(.1))]
    Io(PathBuf, io::Error),
    /// The import failed or left out keys, and has printed the reason.
    #[error(
        "cannot import all of {from} ({status}), so the node does not start. Nothing was changed. To accept \
         skipped keys or a truncated AOF, {prepare}first run: hypercache import {from} --allow-partial \
         --persistence aof+snapshot --data-dir {to}",
        prepare = if *has_data { "move the data directory away and " } else { "" }
    )]
    Incomplete {
        /// The Redis data.
        from: PathBuf,
        /// The data directory.
        to: PathBuf,
        /// Whether the data directory has earlier data of the node.
        has_data: bool,
        /// How the import ended.
        status: ExitStatus,
    },
    /// A server is writing to the data.
    #[error("{0} changed during the import; stop the server that uses it. Nothing was changed")]
    Changing(PathBuf),
    /// Either Redis's files or the node's data may be the wanted ones.
    #[error(
        "{file} has been touched, replaced or removed, but {directory} may have newer data, so the node does not start. \
         Nothing was changed. To keep the node's data, remove {directory}/{receipt}, and move any RDB file and AOF \
         away. To start from Redis's files as they are, move {directory} away",
        receipt = receipt::RECEIPT
    )]
    Unclear { file: PathBuf, directory: PathBuf },
    /// The arguments select older data than the volume has.
    #[error(
        "{file} may have the newest data, but Redis would not load it with these arguments, so the node does not start. \
         Nothing was changed. To import it, {fix}. To ignore it, move it away"
    )]
    Ignored { file: PathBuf, fix: String },
    /// The node's data would be lost with the container.
    #[error(
        "{file} is on a mount of its own, but the data directory {directory} is on {kind}, which is lost with the \
         container; mount a volume at {parent} too"
    )]
    Temporary { file: PathBuf, directory: PathBuf, kind: &'static str, parent: PathBuf },
}

/// Imports the configured Redis data, unless the data directory has newer data. `redis` is present if the node is
/// started like `redis-server`. The running program must be the `hypercache` binary. Dropping the future stops the
/// import.
///
/// # Errors
/// The newest data is not imported completely. The node must not start.
pub async fn run(config: &Config, redis: Option<&DataFiles>) -> Result<(), FirstImportError> {
    let result = import_once(config, redis).await;
    result.inspect_err(|error| NodeStartFailed { message: &error.to_string() }.emit())
}

async fn import_once(config: &Config, redis: Option<&DataFiles>) -> Result<(), FirstImportError> {
    let directory = &config.node.data_dir;
    let failed = |error| FirstImportError::Io(directory.clone(), error);
    if directory.join(COMMITTED).exists() {
        let _lock = DataDir::open(directory)?;
        publish(directory).map_err(failed)?;
    }
    if config.persistence.import_from.is_none() && redis.is_none() {
        return Ok(());
    }
    let (plan, warnings) = plan::decide(config, redis)?;
    for message in &warnings {
        ConfigWarned { name: "persistence.import_from", message }.emit();
    }
    if plan == Plan::Keep {
        return Ok(());
    }
    let (had_directory, had_lock) = (directory.exists(), directory.join(LOCK_FILE).exists());
    let lock = DataDir::open(directory)?;
    let result = import_locked(config, redis).await;
    if result.is_err() && !had_lock {
        lock.remove_lock_file();
    }
    if result.is_err() && !had_directory {
        // This fails if the import was committed, because the directory is then not empty.
        drop(fs::remove_dir(directory));
    }
    result
}

async fn import_locked(config: &Config, redis: Option<&DataFiles>) -> Result<(), FirstImportError> {
    let directory = &config.node.data_dir;
    let failed = |error| FirstImportError::Io(directory.clone(), error);
    // Another process may have used the directory before it was locked.
    match plan::decide(config, redis)?.0 {
        Plan::Keep => {}
        Plan::Empty => set_aside(directory).map_err(failed)?,
        Plan::Import(from) => {
            let (began, staging) = (Instant::now(), directory.join(STAGING));
            let imported = import_through(&staging, config, from, redis).await;
            // The next attempt removes what remains.
            drop(fs::remove_dir_all(&staging));
            imported?;
            RedisDataImported { file: &from.to_string_lossy(), duration_ns: nanoseconds(began.elapsed()) }
                .emit();
        }
    }
    Ok(())
}

/// Imports `from` in place of the node's data.
async fn import_through(
    staging: &Path,
    config: &Config,
    from: &Path,
    redis: Option<&DataFiles>,
) -> Result<(), FirstImportError> {
    let (directory, data) = (&config.node.data_dir, staging.join("data"));
    let failed = |error| FirstImportError::Io(directory.clone(), error);
    let before = (receipt::size(from), receipt::modified(from));
    clear(staging).map_err(failed)?;
    if is_empty_aof(from) {
        fs::create_dir(&data).map_err(failed)?;
    } else {
        let status = stage(config, from, staging).await.map_err(failed)?;
        if !status.success() {
            let (to, has_data) = (directory.clone(), directory.join(layout::MANIFEST).exists());
            return Err(FirstImportError::Incomplete { from: from.to_owned(), to, has_data, status });
        }
        fs::remove_file(data.join(LOCK_FILE)).map_err(failed)?;
    }
    let rdb = redis.map_or(from, |files| &files.rdb);
    let mut receipt = Receipt::of_loaded(rdb, u64::from(from != rdb));
    receipt.list(&redis.map_or_else(|| vec![from], DataFiles::existing), rdb);
    if before != (receipt::size(from), receipt::modified(from)) {
        return Err(FirstImportError::Changing(from.to_owned()));
    }
    receipt
        .write(&data)
        .and_then(|()| set_aside(directory))
        .and_then(|()| commit(directory, &data))
        .map_err(failed)
}

/// Redis starts with an empty AOF, but not with an empty RDB file.
fn is_empty_aof(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "aof" || extension == "manifest")
        && RedisFiles::open(&RealDisk, path, &Limits::default()).is_ok_and(|mut files| files.next().is_none())
}

/// A child process that is killed when it is dropped.
struct Importer(Child);

impl Drop for Importer {
    fn drop(&mut self) {
        // The child has usually exited already.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Creates an empty staging directory.
fn clear(staging: &Path) -> io::Result<()> {
    if staging.exists() {
        // The import of a node that was killed may still be running.
        drop(DataDir::open(&staging.join("data")).map_err(io::Error::other)?);
        fs::remove_dir_all(staging)?;
    }
    fs::create_dir(staging)
}

/// Runs the import into `staging/data`.
async fn stage(config: &Config, from: &Path, staging: &Path) -> io::Result<ExitStatus> {
    let file = staging.join("config.yaml");
    fs::write(&file, import_config(config, staging.join("data")).to_yaml())?;
    let mut command = Command::new(std::env::current_exe()?);
    command.env_clear().arg0("hypercache").arg("import").arg("--config").arg(file).arg("--").arg(from);
    // The new command names are secret, so they must not be written to the configuration file.
    command.env(RENAMES_VARIABLE, Rename::to_variable(&config.security.renamed_commands));
    command.env(FIRST_IMPORT_VARIABLE, "yes");
    // Standard output is for log lines.
    let mut importer = Importer(command.stdin(Stdio::null()).stdout(io::stderr()).spawn()?);
    loop {
        match importer.0.try_wait()? {
            Some(status) => return Ok(status),
            None => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// The node's storage settings. As in Redis, a configured `maxmemory` applies only after the data is loaded.
fn import_config(node: &Config, data_dir: PathBuf) -> Config {
    let mut config = Config { cache: node.cache.clone(), stores: node.stores.clone(), ..Config::default() };
    (config.node.data_dir, config.node.memory_limit) = (data_dir, node.node.memory_limit);
    config.cache.max_memory = 0;
    for store in config.stores.iter_mut().filter(|store| store.persistence.mode == PersistenceMode::Disabled)
    {
        store.persistence.mode = PersistenceMode::SnapshotOnly;
    }
    config
}

/// Moves the node's earlier data aside. After a crash, the next start moves the remaining files.
fn set_aside(directory: &Path) -> io::Result<()> {
    // The manifest moves last, so the name is the same after a crash.
    let Some(written) = receipt::changed_entry(&directory.join(layout::MANIFEST)) else { return Ok(()) };
    let parent = layout::set_aside_directory(directory);
    let target = parent.join(format!("{}{REPLACED}", since_epoch(written).as_millis()));
    fs::create_dir_all(&target)?;
    // A promoted replica that followed its configured primary again would lose the restored data.
    Follower::forget_sync(directory)?;
    let names =
        std::iter::once(layout::POSITIONS).chain(layout::DATA).filter(|name| *name != layout::REPLICAOF);
    for name in names.filter(|name| directory.join(name).exists()) {
        fs::rename(directory.join(name), target.join(name))?;
    }
    [target.as_path(), parent.as_path(), directory].into_iter().try_for_each(sync)?;
    FilesSetAside { directory: &target.to_string_lossy(), reason: "Redis's files have changed" }.emit();
    let mut earlier = Vec::from_iter(fs::read_dir(&parent)?.flatten().map(|entry| entry.path()));
    earlier.retain(|path| *path != target && receipt::name(path).ends_with(REPLACED));
    earlier.sort_unstable();
    // The next time tries again.
    earlier.iter().rev().skip(REPLACED_MAX - 1).for_each(|path| drop(fs::remove_dir_all(path)));
    Ok(())
}

fn commit(directory: &Path, data: &Path) -> io::Result<()> {
    fs::rename(data, directory.join(COMMITTED))?;
    sync(directory)?;
    publish(directory)
}

/// Moves a committed import into the data directory. After a crash, the next start moves the rest.
fn publish(directory: &Path) -> io::Result<()> {
    let committed = directory.join(COMMITTED);
    if !committed.try_exists()? {
        return Ok(());
    }
    for entry in fs::read_dir(&committed)?.collect::<io::Result<Vec<_>>>()? {
        fs::rename(entry.path(), directory.join(entry.file_name()))?;
    }
    sync(directory)?;
    fs::remove_dir(committed)
}

fn sync(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()
}
