//! Replaces the data of a stopped node so that an interruption can be rolled back.
//!
//! `restore.old` receives the previous data, and lists it in the file `parts`. While the data is incomplete, the manifest is
//! replaced by a marker, with which no node starts. Older restore scripts leave the same files behind.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::{fs, io};

use hypercache_persistence_files::data_dir::LOCK_FILE;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::layout;
use hypercache_persistence_files::layout::{DATA, MANIFEST};
use hypercache_persistence_files::manifest::replace;

use crate::archive::scratch::Scratch;
use crate::archive::{Result, format, timestamp};
use crate::backup_restore::about;

const NEW: &str = "restore.new";
const OLD: &str = "restore.old";
const PARTS: &str = "parts";
const MARKER: &[u8] = b"restore-persistence.sh is at work or was interrupted; run it again\n";
/// Some older scripts do not replace these, so a rollback removes one only if the file `with-<part>` exists.
pub const OPTIONAL: [&str; 2] = [layout::CLUSTER, layout::REPLICAOF];

/// A data directory in which no node can start while this exists.
pub struct Target {
    pub path: PathBuf,
    /// Holds the new data until it is complete. A dry run has none.
    pub scratch: Option<Scratch>,
    _lock: Option<File>,
}

impl Target {
    /// Takes the node's lock, and rolls back an interrupted restore. A dry run changes no file.
    pub fn open(path: &Path, dry_run: bool) -> Result<Self> {
        if !dry_run {
            fs::create_dir_all(path).map_err(about(path))?;
        }
        let lock = match File::options().append(true).create(!dry_run).open(path.join(LOCK_FILE)) {
            Err(error) if dry_run && error.kind() == io::ErrorKind::NotFound => None,
            lock => Some(lock.map_err(about(path))?),
        };
        lock.as_ref().map_or(Ok(()), File::try_lock).map_err(|error| match error {
            TryLockError::WouldBlock => {
                format!(
                    "a running node is using {}; stop it first, or restore into it with --url",
                    path.display()
                )
            }
            TryLockError::Error(error) => about(path)(error),
        })?;
        let mut target = Self { path: path.to_owned(), scratch: None, _lock: lock };
        if !dry_run {
            let new = path.join(NEW);
            target.roll_back().and_then(|()| remove(&new)).map_err(about(path))?;
            target.scratch = Some(Scratch::create(new)?);
        } else if path.join(OLD).exists() {
            println!("An interrupted restore into {} would be rolled back first.", path.display());
        }
        Ok(target)
    }

    /// The parts of `DATA` that exist.
    pub fn parts(&self) -> Vec<&'static str> {
        DATA.into_iter().filter(|part| exists(&self.path.join(part))).collect()
    }

    /// Brings the data files in `source` onto the directory's file system, and syncs them.
    pub fn stage(&self, source: &Path) -> io::Result<()> {
        let staged = self.staged();
        for part in [layout::SNAPSHOTS, layout::WAL] {
            fs::create_dir_all(staged.join(part))?;
        }
        for name in format::files(source)?.iter().filter(|name| layout::is_data_file(name)) {
            let (from, to) = (source.join(name), staged.join(name));
            fs::create_dir_all(to.parent().unwrap_or(&staged))?;
            fs::rename(&from, &to).or_else(|_| fs::copy(&from, &to).map(drop))?;
            to.ancestors().take_while(|path| *path != staged).try_for_each(sync)?;
        }
        Ok(())
    }

    fn staged(&self) -> PathBuf {
        self.path.join(NEW).join("staged")
    }

    /// Replaces the data with the staged files. The previous data is deleted unless `keep` is set.
    pub fn commit(&self, keep: bool) -> io::Result<()> {
        let (old, parts) = (self.path.join(OLD), self.parts());
        self.swap(&old, &parts).or_else(|error| self.roll_back().and(Err(error)))?;
        if keep && !parts.is_empty() {
            let replaced = self.path.join(format!("replaced-{}.{:04x}", timestamp(), rand::random::<u16>()));
            fs::rename(&old, &replaced)?;
            println!(
                "Moved the previous data to {}; delete it when you no longer need it.",
                replaced.display()
            );
            OPTIONAL.iter().try_for_each(|part| remove(&replaced.join(format!("with-{part}"))))?;
            remove(&replaced.join(PARTS))?;
        }
        remove(&old)
    }

    fn swap(&self, old: &Path, parts: &[&str]) -> io::Result<()> {
        let (path, staged) = (&self.path, self.staged());
        fs::create_dir(old)?;
        OPTIONAL.iter().try_for_each(|part| fs::write(old.join(format!("with-{part}")), ""))?;
        replace(&RealDisk, old, PARTS, parts.join("\n").as_bytes())?;
        if parts.contains(&MANIFEST) {
            replace(&RealDisk, old, MANIFEST, &fs::read(path.join(MANIFEST))?)?;
        }
        replace(&RealDisk, path, MANIFEST, MARKER)?;
        // The copy of the manifest goes first and comes back last, because a node would start with it.
        for part in parts.iter().rev().filter(|part| **part != MANIFEST) {
            fs::rename(path.join(part), old.join(part))?;
        }
        sync(old)?;
        remove(&path.join(layout::POSITIONS))?;
        let order =
            DATA.into_iter().filter(|part| *part != layout::MANIFEST_COPY).chain([layout::MANIFEST_COPY]);
        for part in order.filter(|part| staged.join(part).exists()) {
            fs::rename(staged.join(part), path.join(part))?;
            sync(path)?;
        }
        Ok(())
    }

    /// Puts the previous data back if the new data is incomplete. It can be repeated after an interruption.
    fn roll_back(&self) -> io::Result<()> {
        let (path, old) = (&self.path, self.path.join(OLD));
        if old.exists() && exists(&path.join(MANIFEST)) && fs::read(path.join(MANIFEST))? == MARKER {
            let parts = fs::read_to_string(old.join(PARTS))?;
            for part in DATA {
                let is_replaced = !OPTIONAL.contains(&part) || old.join(format!("with-{part}")).exists();
                if exists(&old.join(part)) {
                    if part != MANIFEST {
                        remove(&path.join(part))?;
                    }
                    fs::rename(old.join(part), path.join(part))?;
                } else if is_replaced && !parts.lines().any(|line| line == part) {
                    remove(&path.join(part))?;
                }
                sync(path)?;
            }
        }
        remove(&old)
    }
}

fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

/// Removes a file or a directory, if it exists.
fn remove(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    }
}

pub fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
