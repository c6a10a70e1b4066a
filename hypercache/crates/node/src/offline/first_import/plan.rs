//! Decides whether a start imports Redis's data, uses the node's own, or is refused. It changes no file.

use std::path::Path;

use hypercache_config::Config;
use hypercache_config::redis_conf::DataFiles;

use crate::offline::first_import::header::Header;
use crate::offline::first_import::receipt::Receipt;
use crate::offline::first_import::{FirstImportError, mounts, receipt};
use crate::persistence;

/// What a start does before it loads the data directory.
pub struct Plan<'a> {
    /// The data to import. It replaces any data of the node.
    pub import: Option<&'a Path>,
    /// The node's data is only a duplicate of a file that has since been removed, so Redis would start empty.
    pub is_obsolete: bool,
    pub receipt: Receipt,
    pub warnings: Vec<String>,
}

/// `redis` is present if the node is started like `redis-server`. Otherwise only the first start imports.
pub fn decide<'a>(config: &'a Config, redis: Option<&'a DataFiles>) -> Result<Plan<'a>, FirstImportError> {
    let (directory, configured) = (&config.node.data_dir, config.persistence.import_from.as_deref());
    let receipt = Receipt::read(directory).map_err(|error| FirstImportError::Io(directory.clone(), error))?;
    let manifest = if directory.is_dir() { persistence::find(config, directory)? } else { None };
    let persistent_redis = redis.filter(|_| persistence::is_persistent(config));
    let misplaced = persistent_redis.and_then(|files| check_storage(config, files).err());
    if receipt.is_empty() && manifest.is_none() {
        misplaced.map_or(Ok(()), Err)?;
        persistent_redis.map_or(Ok(()), |files| check_newest(configured, files))?;
        return Ok(Plan { import: configured, is_obsolete: false, receipt, warnings: Vec::new() });
    }
    let mut warnings = Vec::from_iter(misplaced.map(|error| error.to_string()));
    let has_data = manifest.is_some_and(|manifest| !manifest.stores.is_empty());
    let is_unchanged = redis.is_some() && receipt.is_data_unchanged();
    let newer = redis.and_then(|files| receipt.newer(&files.existing()));
    let ahead = redis.map(|files| files.rdb.as_path()).filter(|rdb| receipt.is_ahead(rdb));
    let import = match newer {
        Some(_) if receipt.has_gone_back() => newer,
        _ if ahead.is_some() => ahead,
        _ if is_unchanged => configured.filter(|from| !receipt.lists(from)),
        _ if !has_data => redis.and(configured),
        Some(file) => {
            return Err(FirstImportError::Diverged { file: file.to_owned(), directory: directory.clone() });
        }
        None => None,
    };
    let is_unknown = |from: &&Path| from.exists() && !receipt.lists_stamp(from) && !receipt.lists(from);
    if let Some(from) = configured.filter(|_| import.is_none()).filter(is_unknown) {
        warnings.push(format!(
            "{} is not imported, because this is not the first start; to replace all data with it, stop the node \
             and remove {}",
            from.display(),
            directory.display()
        ));
    }
    let is_volatile = redis.is_some() && !persistence::is_persistent(config);
    if is_volatile && has_data && !is_unchanged && import.is_none() {
        let directory = directory.display();
        warnings
            .push(format!("persistence is off, but each start loads the data that was saved in {directory}"));
    }
    let is_obsolete = is_volatile && is_unchanged && import.or(configured).is_none();
    Ok(Plan { import, is_obsolete, receipt, warnings })
}

/// Fails if the node's data would disappear with the container, although Redis's did not.
fn check_storage(config: &Config, files: &DataFiles) -> Result<(), FirstImportError> {
    let directory = &config.node.data_dir;
    let aof_directory = Some(&files.aof_directory).filter(|path| files.has_aof && path.exists());
    for source in aof_directory.into_iter().chain(&config.persistence.import_from) {
        if let Some(kind) = mounts::temporary_unlike(directory, source) {
            let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.clone());
            let parent = directory.parent().unwrap_or(&directory).to_owned();
            return Err(FirstImportError::Temporary { file: source.clone(), directory, kind, parent });
        }
    }
    Ok(())
}

/// Fails unless the `chosen` data is known to be newer than each AOF that the arguments ignore. A newer RDB file is
/// normal, because Redis saves one when it stops. The exception is an RDB file that a node has saved, because a node
/// never updates the AOF.
fn check_newest(chosen: Option<&Path>, files: &DataFiles) -> Result<(), FirstImportError> {
    let (header, is_rdb_chosen) = (Header::read(&files.rdb), chosen == Some(files.rdb.as_path()));
    if let Some(aof) =
        chosen.filter(|_| !is_rdb_chosen && header.as_ref().is_some_and(|it| it.is_saved_by_node))
    {
        let outdated = if aof == files.manifest { files.aof_directory.as_path() } else { aof };
        let fix = format!("move {} away", outdated.display());
        return Err(FirstImportError::Ignored { file: files.rdb.clone(), fix });
    }
    // A copy of the volume has new modification times in any order, but an RDB file contains the time of its save.
    let created = header.and_then(|header| header.created).filter(|_| is_rdb_chosen);
    let written = chosen.and_then(receipt::modified).into_iter().chain(created).min();
    let hash = |path: &Path| receipt::content_hash(path).ok();
    let is_duplicate = |aof: &Path| chosen.and_then(hash).is_some_and(|chosen| Some(chosen) == hash(aof));
    let ignored =
        [&files.manifest, &files.single_aof].into_iter().filter(|aof| chosen != Some(aof.as_path()));
    let mut newer = ignored
        .filter(|aof| receipt::size(aof) > 0 && receipt::modified(aof) >= written && !is_duplicate(aof));
    let Some(file) = newer.next() else { return Ok(()) };
    let fix = if files.has_aof {
        format!("remove {}", files.manifest.display())
    } else {
        "add `--appendonly yes`".to_owned()
    };
    Err(FirstImportError::Ignored { file: file.clone(), fix })
}
