//! Refuses a start that would leave the node's data behind, because a changed flag selects another data directory.

use std::fs;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use hypercache_config::{Loaded, Notice};
use hypercache_persistence::OpenParams;
use hypercache_persistence_files::data_dir::LOCK_FILE;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::layout;
use hypercache_persistence_files::manifest::StoreEntry;

use crate::persistence;

/// Looks for data in the directories that other flags would select. Returns a warning if the node can start
/// nevertheless. A command line that has run before without persistence can always start.
///
/// # Errors
/// The selected directory has no data, but another directory has.
pub fn check_hidden_data(loaded: &Loaded) -> Result<Option<Notice>, String> {
    let Loaded { config, other_data_dirs, redis_files, .. } = loaded;
    let (own, is_persistent) = (&config.node.data_dir, persistence::is_persistent(config));
    let is_empty = !has_data(own);
    let is_hidden = |other: &PathBuf| !is_same(own, other) && has_data(other) && !is_in_use(other);
    let mut hidden = other_data_dirs.same_id.iter().find(|other| is_hidden(other)).cloned();
    // Several nodes may share a working directory, so a changed node name is suspected only at the first start of a
    // persistent node.
    if hidden.is_none() && !own.exists() && is_persistent && !config.cluster.enabled {
        let entries = other_data_dirs.parent_of_ids.iter().flat_map(fs::read_dir).flatten().flatten();
        hidden =
            entries.map(|entry| entry.path()).filter(|other| !is_member(other) && is_hidden(other)).min();
    }
    let Some(other) = hidden else { return Ok(None) };
    let (is_refused, is_redis) = (is_empty && (is_persistent || !own.exists()), redis_files.is_some());
    let (own, other) = (own.display(), other.display());
    let problem = format!(
        "{other} has data, but these arguments select the data directory {own}. To use that data, add \
         `--data-dir {other}`."
    );
    if !is_refused {
        return Ok(Some(Notice::new(None, "node.data_dir", problem)));
    }
    let cause = if is_redis {
        " Any flag or file of redis-server selects the defaults of Redis, including its port. HyperCache's own flags, \
         such as --eviction, --max-memory and --requirepass-file, do not."
    } else {
        ""
    };
    Err(format!("{problem} To start without it, add `--data-dir {own}`. Nothing was changed.{cause}"))
}

/// A manifest that cannot be read counts as data.
fn has_data(directory: &Path) -> bool {
    let may_have_keys = |store: &StoreEntry| {
        store.logged_since.is_some()
            || !store.indexes.is_empty()
            || store.snapshots.iter().any(|it| it.keys > 0)
    };
    let has_stores = || {
        let manifest = OpenParams::manifest(&RealDisk, directory);
        manifest.map_or(true, |it| it.is_some_and(|it| it.stores.iter().any(may_have_keys)))
    };
    let has = |name: &str| directory.join(name).exists();
    is_member(directory)
        || has(layout::FUNCTIONS)
        || (has(layout::MANIFEST) || has(layout::MANIFEST_COPY)) && has_stores()
}

pub(crate) fn is_member(directory: &Path) -> bool {
    layout::CLUSTER_FILES.iter().any(|file| directory.join(file).exists())
}

fn is_same(one: &Path, other: &Path) -> bool {
    one == other || one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
}

/// Whether a running node holds the directory. Such a directory does not belong to this node.
fn is_in_use(directory: &Path) -> bool {
    File::open(directory.join(LOCK_FILE))
        .is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
}
