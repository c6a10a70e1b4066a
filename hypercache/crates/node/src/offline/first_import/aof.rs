//! Takes Redis's AOF from its name. The node does not update it, so a backup job would copy stale data.

use std::path::{Path, PathBuf};
use std::{fs, io};

use hypercache_config::redis_conf::DataFiles;

use crate::offline::first_import::{receipt, sync};

/// The suffix under which a replaced file of Redis is preserved. The next one of that name replaces it.
const PREVIOUS: &str = ".previous";

/// Where a replaced file of Redis is preserved.
pub fn previous(path: &Path) -> PathBuf {
    let mut previous = path.as_os_str().to_owned();
    previous.push(PREVIOUS);
    previous.into()
}

/// The files that the node has preserved.
pub fn previous_files(files: &DataFiles) -> DataFiles {
    let aof_directory = previous(&files.aof_directory);
    let manifest = aof_directory.join(receipt::name(&files.manifest));
    let (rdb, single_aof) = (previous(&files.rdb), previous(&files.single_aof));
    DataFiles { rdb, single_aof, aof_directory, manifest, ..files.clone() }
}

/// Renames the AOF of either kind. After a crash, the next call renames the rest.
pub fn retire(files: &DataFiles) -> io::Result<()> {
    let DataFiles { single_aof, aof_directory, manifest, aof_name, .. } = files;
    let rename = |path: &Path| {
        fs::rename(path, previous(path))?;
        sync(std::path::absolute(path)?.parent().unwrap_or(path))
    };
    if single_aof.exists() {
        rename(single_aof)?;
    }
    let listed = receipt::data_files(manifest);
    let has_prefix = |path: &Path| receipt::name(path).starts_with(&format!("{aof_name}."));
    let is_previous = |path: &Path| receipt::name(path).ends_with(PREVIOUS);
    let entries = fs::read_dir(aof_directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let (mut parts, others): (Vec<_>, Vec<_>) =
        entries.partition(|path| listed.contains(path) || has_prefix(path) && !is_previous(path));
    if !parts.is_empty() && others.is_empty() {
        // If that directory stays, the rename fails.
        drop(fs::remove_dir_all(previous(aof_directory)));
        if rename(aof_directory).is_ok() {
            return Ok(());
        }
    }
    // The directory is a mount, or has other files too.
    if manifest.exists() {
        others.iter().filter(|path| has_prefix(path)).try_for_each(fs::remove_file)?;
    }
    parts.sort_by_key(|path| path != manifest);
    parts.iter().try_for_each(|path| rename(path))
}
