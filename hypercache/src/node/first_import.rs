//! Imports `persistence.import_from` at the first start of a node.
//!
//! `hypercache import` runs as a child process, because a process never frees the stores that it has persisted, and
//! the node would hold the data twice. The child fills a staging directory. Renaming that directory commits the
//! import, so a failure or a crash leaves either all of the data or none, and the next start tries again.

use std::fs;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::path::PathBuf;
use std::process::Child;
use std::process::Command;
use std::process::ExitStatus;
use std::process::Stdio;
use std::time::Duration;
use std::time::Instant;
use std::time::UNIX_EPOCH;

use thiserror::Error;

use crate::config::Config;
use crate::config::PersistenceMode;
use crate::config::Rename;
use crate::config::environment::RENAMES_VARIABLE;
use crate::node::advice;
use crate::node::persistence;
use crate::persistence::DataDir;
use crate::persistence::data_dir::DataDirError;
use crate::persistence::disk::RealDisk;
use crate::persistence::redis_files::RedisFiles;
use crate::recovery::RecoveryError;
use crate::redis_replication::follower::record_imported_replica;
use crate::telemetry::Event;
use crate::telemetry::events::config::ConfigWarned;
use crate::telemetry::events::lifecycle::NodeStartFailed;
use crate::telemetry::events::persistence::RedisDataImported;
use crate::telemetry::nanoseconds;
use crate::value::limits::Limits;

/// The directory of an import that is running or was interrupted.
const STAGING: &str = "first-import.tmp";
/// The directory of a complete import, whose entries have yet to move into the data directory.
const COMMITTED: &str = "first-import.done";
/// The file that identifies what was imported.
const RECEIPT: &str = "imported";
const LOCK: &str = "node.lock";
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Why the first start fails.
#[derive(Debug, Error)]
pub enum FirstImportError {
    /// The data directory cannot be locked.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// Its manifest is unreadable.
    #[error("{0}{advice}", advice = advice::recovery(.0))]
    Manifest(#[from] RecoveryError),
    /// A file operation failed, or the child process did not start.
    #[error("cannot import into {0}: {1}{advice}", advice = advice::disk(.1))]
    Io(PathBuf, io::Error),
    /// The import failed or left out keys, and has printed the reason.
    #[error(
        "cannot import all of {from} ({status}), so the node does not start. Nothing was changed. To accept \
         skipped keys or a truncated AOF, first run: hypercache import {from} --allow-partial --persistence \
         aof+snapshot --data-dir {to}"
    )]
    Incomplete {
        /// The Redis data.
        from: PathBuf,
        /// The data directory.
        to: PathBuf,
        /// How the import ended.
        status: ExitStatus,
    },
}

/// Imports the configured Redis data, unless the data directory has been used before. The running program must be
/// the `hypercache` binary. Dropping the future stops the import.
///
/// # Errors
/// The data is not imported completely. The node must not start.
pub async fn run(config: &Config) -> Result<(), FirstImportError> {
    let result = import_once(config).await;
    result.inspect_err(|error| NodeStartFailed { message: &error.to_string() }.emit())
}

async fn import_once(config: &Config) -> Result<(), FirstImportError> {
    let directory = &config.node.data_dir;
    let failed = |error| FirstImportError::Io(directory.clone(), error);
    if config.persistence.import_from.is_none() && !directory.join(COMMITTED).exists() {
        return Ok(());
    }
    let _lock = DataDir::open(directory)?;
    publish(directory).map_err(failed)?;
    let Some(from) = &config.persistence.import_from else { return Ok(()) };
    let receipt = fs::read_to_string(directory.join(RECEIPT)).ok();
    if receipt.is_some() || persistence::find(config, directory)?.is_some() {
        if fingerprint(from).is_ok_and(|present| Some(present) != receipt) {
            let message = format!(
                "{} is not imported, because this is not the first start; to replace all data with it, stop the \
                 node and remove {}",
                from.display(),
                directory.display()
            );
            ConfigWarned { name: "persistence.import_from", message: &message }.emit();
        }
        return Ok(());
    }
    if is_empty_aof(from) {
        return Ok(());
    }
    let (began, staging) = (Instant::now(), directory.join(STAGING));
    let status = stage(config, from, &staging).await;
    let committed = match status {
        Ok(status) if status.success() => commit(config, from, &staging).map_err(failed),
        Ok(status) => Err(FirstImportError::Incomplete { from: from.clone(), to: directory.clone(), status }),
        Err(error) => Err(failed(error)),
    };
    // The next attempt removes what remains.
    drop(fs::remove_dir_all(&staging));
    committed?;
    RedisDataImported { file: &from.to_string_lossy(), duration_ns: nanoseconds(began.elapsed()) }.emit();
    Ok(())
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
        // It has usually exited.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Runs the import into `staging/data`.
async fn stage(config: &Config, from: &Path, staging: &Path) -> io::Result<ExitStatus> {
    if staging.exists() {
        // The import of a node that was killed may still be running.
        drop(DataDir::open(&staging.join("data")).map_err(io::Error::other)?);
        fs::remove_dir_all(staging)?;
    }
    fs::create_dir(staging)?;
    let file = staging.join("config.yaml");
    fs::write(&file, import_config(config, staging.join("data")).to_yaml())?;
    let mut command = Command::new(std::env::current_exe()?);
    command.env_clear().arg0("hypercache").arg("import").arg("--config").arg(file).arg("--").arg(from);
    // The file must not contain the new names.
    command.env(RENAMES_VARIABLE, Rename::to_variable(&config.security.renamed_commands));
    // Standard output is for log lines.
    let mut importer = Importer(command.stdin(Stdio::null()).stdout(io::stderr()).spawn()?);
    loop {
        match importer.0.try_wait()? {
            Some(status) => return Ok(status),
            None => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// The node's storage settings. As in Redis, `maxmemory` applies only after the data is loaded.
fn import_config(node: &Config, data_dir: PathBuf) -> Config {
    let mut config = Config { cache: node.cache.clone(), stores: node.stores.clone(), ..Config::default() };
    (config.node.data_dir, config.node.memory_limit) = (data_dir, node.node.memory_limit);
    (config.cache.max_memory, config.cache.derives_max_memory) = (0, false);
    for store in config.stores.iter_mut().filter(|store| store.persistence.mode == PersistenceMode::Disabled)
    {
        store.persistence.mode = PersistenceMode::SnapshotOnly;
    }
    config
}

fn commit(config: &Config, from: &Path, staging: &Path) -> io::Result<()> {
    let (directory, data) = (&config.node.data_dir, staging.join("data"));
    // The node replaces a Redis replica. Its files stay as they are, so following loses nothing.
    config.replicaof.address.iter().try_for_each(|primary| record_imported_replica(&data, primary))?;
    fs::remove_file(data.join(LOCK))?;
    fs::write(data.join(RECEIPT), fingerprint(from)?)?;
    sync(&data.join(RECEIPT))?;
    sync(&data)?;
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

/// The size and the modification time of Redis data, which show whether a server has written to it since.
fn fingerprint(path: &Path) -> io::Result<String> {
    let is_manifest = path.extension().is_some_and(|extension| extension == "manifest");
    let parent = path.parent().filter(|parent| is_manifest && !parent.as_os_str().is_empty());
    let files = match parent.or(path.is_dir().then_some(path)) {
        Some(directory) => {
            fs::read_dir(directory)?.map(|entry| entry?.metadata()).collect::<io::Result<_>>()?
        }
        None => vec![fs::metadata(path)?],
    };
    let bytes: u64 = files.iter().map(fs::Metadata::len).sum();
    let modified =
        files.iter().filter_map(|file| file.modified().ok()?.duration_since(UNIX_EPOCH).ok()).max();
    Ok(format!("{bytes} bytes, modified at {}\n", modified.unwrap_or_default().as_secs()))
}
