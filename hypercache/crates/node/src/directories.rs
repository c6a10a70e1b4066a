//! Lets a node that has nothing to persist run where it cannot write.

use std::path::Path;
use std::{fs, io};

use hypercache_config::{Config, Notice, PersistenceMode};
use hypercache_persistence_files::DataDir;
use hypercache_persistence_files::data_dir::DataDirError;
use hypercache_persistence_files::disk::is_full;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;
use rustix::fs::Access;

use crate::persistence;

/// Locks the data directory. Returns none if it is not writable and the node does not need it.
///
/// Persistence is then disabled until the next start, because nothing may be written there without the lock.
///
/// # Errors
/// Another node holds the directory, or it is needed and cannot be used.
pub fn open_data_dir(config: &mut Config) -> Result<Option<DataDir>, DataDirError> {
    match DataDir::open(&config.node.data_dir) {
        Err(DataDirError::Unusable { path, error })
            if (is_read_only(&error) || is_full(&error)) && !needs_data_dir(config) =>
        {
            if std::mem::take(&mut config.persistence.enabled) {
                let message = format!(
                    "{} is not writable ({error}); persistence cannot be enabled until the node restarts with a \
                     writable data directory",
                    path.display()
                );
                ConfigWarned { name: "node.data_dir", message: &message }.emit();
            }
            Ok(None)
        }
        opened => opened.map(Some),
    }
}

fn needs_data_dir(config: &Config) -> bool {
    let path = &config.node.data_dir;
    // A store that was made persistent at run time is recorded there only. Starting without it would lose its keys.
    let may_hold_data =
        config.persistence.enabled && path.exists() && !matches!(persistence::find(config, path), Ok(None));
    config.cluster.enabled
        || config.persistence.stores.mode != PersistenceMode::Disabled
        || persistence::is_needed(config, None)
        || may_hold_data
}

/// Logs to standard output instead of files if the default log directory is not writable; returns the warning.
///
/// A directory that the operator chose is left alone: the log writer reports its failures and keeps retrying.
pub fn fall_back_to_stdout(config: &mut Config) -> Option<Notice> {
    let log = &mut config.telemetry.log;
    if !log.files || log.dir != Path::new("./logs").join(&config.node.id) {
        return None;
    }
    let writable =
        fs::create_dir_all(&log.dir).and_then(|()| Ok(rustix::fs::access(&log.dir, Access::WRITE_OK)?));
    let error = writable.err().filter(is_read_only)?;
    (log.files, log.stdout) = (false, true);
    let message = format!("{} is not writable ({error}); logging to standard output only", log.dir.display());
    Some(Notice::new(None, "telemetry.log.dir", message))
}

fn is_read_only(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem)
}
