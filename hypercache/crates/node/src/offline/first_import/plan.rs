//! Decides whether a start imports Redis's data, uses the node's own, or is refused. It changes no file.

use std::fs::File;
use std::path::Path;

use hypercache_config::redis_conf::DataFiles;
use hypercache_config::{Config, PersistenceMode, Store};
use hypercache_persistence_files::manifest::StoreEntry;
use hypercache_persistence_files::{Manifest, layout};

use crate::offline::first_import::header::Header;
use crate::offline::first_import::receipt::Receipt;
use crate::offline::first_import::{FirstImportError, header, mounts, receipt};
use crate::persistence;

/// What a start does before it loads the data directory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Plan<'a> {
    Keep,
    /// The data replaces any that the node has.
    Import(&'a Path),
    /// The RDB file has been removed, so Redis would start empty.
    Empty,
}

/// `redis` is present if the node is started like `redis-server`. Otherwise only the first start imports. Also returns
/// warnings.
pub fn decide<'a>(
    config: &'a Config,
    redis: Option<&'a DataFiles>,
) -> Result<(Plan<'a>, Vec<String>), FirstImportError> {
    let (directory, configured) = (&config.node.data_dir, config.persistence.import_from.as_deref());
    let receipt = Receipt::read(directory).map_err(|error| FirstImportError::Io(directory.clone(), error))?;
    let manifest = if directory.is_dir() { persistence::find(config, directory)? } else { None };
    let persistent_redis = redis.filter(|_| persistence::is_persistent(config));
    let misplaced = persistent_redis.and_then(|files| check_storage(config, files).err());
    let Some(manifest) = manifest.filter(|manifest| redis.is_none() || !manifest.stores.is_empty()) else {
        misplaced.map_or(Ok(()), Err)?;
        if let Some(files) = persistent_redis {
            check_saved_beside(configured, files)?;
            check_newest(configured, files, |_| true)?;
        }
        return Ok((configured.map_or(Plan::Keep, Plan::Import), Vec::new()));
    };
    let volume = redis.map(|files| Volume { config, files, receipt: &receipt, manifest: &manifest });
    let plan = volume.map_or(Ok(Plan::Keep), |volume| volume.plan())?;
    let mut warnings = Vec::from_iter(misplaced.map(|error| error.to_string()));
    if let Some(from) = configured.filter(|from| plan == Plan::Keep && from.exists() && !receipt.lists(from))
    {
        warnings.push(format!(
            "{} is not imported, because this is not the first start; to replace all data with it, stop the node \
             and remove {}",
            from.display(),
            directory.display()
        ));
    }
    Ok((plan, warnings))
}

/// Redis's files, beside a data directory that has data.
pub struct Volume<'a, 'b> {
    pub config: &'a Config,
    pub files: &'a DataFiles,
    pub receipt: &'b Receipt,
    pub manifest: &'b Manifest,
}

impl<'a> Volume<'a, '_> {
    fn plan(&self) -> Result<Plan<'a>, FirstImportError> {
        let (directory, files, rdb) = (&self.config.node.data_dir, self.files, self.files.rdb.as_path());
        let unclear =
            |file: &Path| FirstImportError::Unclear { file: file.to_owned(), directory: directory.clone() };
        if let Some(plan) = self.superseding() {
            return Ok(plan);
        }
        let foreign = self.foreign();
        let loaded = foreign.iter().copied().find(|source| files.has_aof || *source == rdb);
        if !files.has_aof && persistence::is_persistent(self.config) {
            check_newest(Some(rdb).filter(|rdb| rdb.exists()), files, |aof| foreign.contains(&aof))?;
        }
        let last_run = self.receipt.last_run(directory);
        if let Some(file) = loaded {
            // Redis may have run on stale files of an earlier release, or have started empty for lack of an AOF.
            let base = files.aof_directory.join(format!("{}.1.base.rdb", files.aof_name));
            let is_new_aof =
                file == files.manifest && Header::read(&base).and_then(|it| it.created) > last_run;
            // Nodes with their own `--data-dir` and no `dir` may share the working directory.
            let is_shared = rdb.parent() == Some(Path::new("")) && !directory.ends_with("hypercache-data");
            let is_unclear = (self.receipt.earlier.is_some() || is_new_aof)
                && !receipt::has_gone_back(directory)
                || is_shared && header::is_saved_by_node(file);
            return if is_unclear { Err(unclear(file)) } else { Ok(Plan::Import(file)) };
        }
        if self.receipt.rdb.as_deref() != Some(rdb) {
            return Ok(Plan::Keep);
        }
        let is_undisturbed = receipt::is_undisturbed(directory, last_run);
        if !rdb.exists() {
            let parent = std::path::absolute(rdb).ok().and_then(|it| receipt::changed_entry(it.parent()?));
            return match (is_undisturbed, self.prefers_wal()) {
                (true, false) => Ok(Plan::Empty),
                // A backup job has taken the file from the running node.
                (true, true) if parent <= last_run => Ok(Plan::Keep),
                // Nothing shows whether the AOF was to be removed too, or whether only the data directory was copied.
                _ => Err(unclear(rdb)),
            };
        }
        if self.has_ended_wal() {
            return Ok(Plan::Import(rdb));
        }
        // The node's own last file may have been put back, to undo the writes since.
        if !is_undisturbed || receipt::changed(rdb) <= last_run || !self.receipt.is_ahead(directory) {
            Ok(Plan::Keep)
        } else if files.has_aof && self.prefers_wal() || self.receipt.skipped > 0 {
            // That looks the same as `touch` or `chmod`, after which Redis would have all writes, or the skipped keys.
            Err(unclear(rdb))
        } else {
            Ok(Plan::Import(rdb))
        }
    }

    /// The files that an operator has put there, in the order of Redis's preference. Only the first needs to be readable: a
    /// Redis that runs as root saves a private RDB file beside its AOF.
    pub fn foreign(&self) -> Vec<&'a Path> {
        let directory = &self.config.node.data_dir;
        let has_times = !receipt::has_gone_back(directory) && !receipt::is_copy(directory);
        let predates_data = |source: &Path| match self.receipt.earlier {
            Some(_) => receipt::modified(source) < receipt::last_write(directory),
            // For example, `redis-cli --rdb` has written it while the node was running.
            None => self.prefers_wal() && receipt::changed(source) < self.receipt.last_run(directory),
        };
        let is_accounted_for =
            |source: &Path| has_times && predates_data(source) || self.receipt.lists(source);
        let sources = self.files.existing().into_iter().enumerate();
        let readable = sources.filter(|(at, source)| *at == 0 || File::open(source).is_ok());
        readable.map(|(_, source)| source).filter(|source| !is_accounted_for(source)).collect()
    }

    /// Whether `CONFIG SET` has ended the WAL, and nothing persists since. Its keys would return at every start, so
    /// the RDB file replaces them, provided that it was saved whole.
    fn has_ended_wal(&self) -> bool {
        let (stores, directory) = (&self.manifest.stores, &self.config.node.data_dir);
        let asks_for_wal = self.files.has_aof && receipt::other_directives(directory, self.files).is_some();
        stores.iter().all(|store| recorded_mode(store) == Some(PersistenceMode::Disabled))
            && stores.iter().any(|store| store.logged_since.is_some())
            && self.receipt.skipped == 0
            && !asks_for_wal
    }

    /// Whether Redis would load its AOF: the node has used the WAL, and the arguments have not turned it off since.
    pub fn prefers_wal(&self) -> bool {
        let last = receipt::other_directives(&self.config.node.data_dir, self.files).unwrap_or_default();
        let default = self.manifest.stores.iter().find(|store| store.index == Some(0));
        default.and_then(recorded_mode).is_some_and(|mode| mode.logs())
            && (self.files.has_aof || !last.starts_with("--appendonly yes"))
    }

    /// Without persistence, earlier releases saved only the RDB file, and their data directory is at most its duplicate.
    pub fn superseding(&self) -> Option<Plan<'a>> {
        let (lines, rdb) = (self.receipt.earlier.as_ref()?, self.files.rdb.as_path());
        let manifest = receipt::content_hash(&self.config.node.data_dir.join(layout::MANIFEST)).ok()?;
        let is_saved = |hash| lines.contains(&format!("ahead {hash} {manifest}"));
        if lines.contains("ahead ") && receipt::content_hash(rdb).is_ok_and(is_saved) {
            return Some(Plan::Import(rdb));
        }
        let configured = self.config.persistence.import_from.as_deref();
        lines.lines().any(|line| line == manifest).then(|| configured.map_or(Plan::Empty, Plan::Import))
    }
}

fn recorded_mode(store: &StoreEntry) -> Option<PersistenceMode> {
    Store::from_rules(&store.name, &store.rules).ok().map(|it| it.persistence.mode)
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

/// Fails if a node has saved the RDB file beside the `chosen` AOF, which a node never updates.
fn check_saved_beside(chosen: Option<&Path>, files: &DataFiles) -> Result<(), FirstImportError> {
    // The file of going back has no time, and comes with its AOF.
    let is_saved = || Header::read(&files.rdb).is_some_and(|it| it.is_saved_by_node && it.created.is_some());
    let Some(aof) = chosen.filter(|chosen| *chosen != files.rdb && is_saved()) else { return Ok(()) };
    let outdated = if aof == files.manifest { files.aof_directory.as_path() } else { aof };
    Err(FirstImportError::Ignored {
        file: files.rdb.clone(),
        fix: format!("move {} away", outdated.display()),
    })
}

/// Fails unless the `chosen` data is known to be newer than each AOF that `counts` and that the arguments ignore. A
/// newer RDB file is normal, because Redis saves one when it stops.
fn check_newest(
    chosen: Option<&Path>,
    files: &DataFiles,
    counts: impl Fn(&Path) -> bool,
) -> Result<(), FirstImportError> {
    let (header, is_rdb_chosen) = (Header::read(&files.rdb), chosen == Some(files.rdb.as_path()));
    // A copy of the volume has new modification times in any order, but an RDB file contains the time of its save.
    let created = header.and_then(|header| header.created).filter(|_| is_rdb_chosen);
    let written = chosen.and_then(receipt::modified).into_iter().chain(created).min();
    let hash = |path: &Path| receipt::content_hash(path).ok();
    let is_duplicate = |aof: &Path| chosen.and_then(hash).is_some_and(|chosen| Some(chosen) == hash(aof));
    let ignored = [&files.manifest, &files.single_aof]
        .into_iter()
        .filter(|aof| chosen != Some(aof.as_path()) && counts(aof));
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
