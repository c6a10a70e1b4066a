//! Writes an import into a subdirectory of the data directory, and moves it into place when it is complete.

use std::path::{Path, PathBuf};
use std::{fs, io};

use hypercache_persistence_files::DataDir;
use hypercache_persistence_files::disk::{Disk as _, RealDisk};

/// The name of the subdirectory. A node ignores it, and the next import removes it.
const NAME: &str = "import.tmp";

/// Where the files of an import are written.
pub(super) fn path(directory: &Path) -> PathBuf {
    directory.join(NAME)
}

/// The directories that opening `directory` would create, innermost first.
pub(super) fn missing_directories(directory: &Path) -> Vec<PathBuf> {
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
    directory.ancestors().take_while(is_missing).map(Path::to_owned).collect()
}

/// An import in progress. Dropping it before `commit` removes its files, and the directories that were created for it.
pub(super) struct Staging {
    directory: DataDir,
    created: Vec<PathBuf>,
}

impl Staging {
    pub(super) fn begin(directory: DataDir, created: Vec<PathBuf>) -> io::Result<Self> {
        let staging = Self { directory, created };
        let path = path(staging.directory.path());
        if path.exists() {
            fs::remove_dir_all(&path)?;
        }
        fs::create_dir(path)?;
        Ok(staging)
    }

    pub(super) fn commit(mut self) -> io::Result<()> {
        move_entries(&path(self.directory.path()), self.directory.path())?;
        for created in std::mem::take(&mut self.created) {
            RealDisk.sync_dir(&created.join(".."))?;
        }
        Ok(())
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // Ignore errors of this cleanup, because the caller reports the error that has ended the import.
        drop(fs::remove_dir_all(path(self.directory.path())));
        if !self.created.is_empty() {
            self.directory.remove_lock_file();
            self.created.iter().for_each(|path| drop(fs::remove_dir(path)));
        }
    }
}

/// Moves the manifests last: a node ignores the other files until it finds one.
fn move_entries(from: &Path, to: &Path) -> io::Result<()> {
    let names = fs::read_dir(from)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    let (manifests, others): (Vec<_>, Vec<_>) =
        names.into_iter().partition(|name| name.as_encoded_bytes().starts_with(b"manifest"));
    for names in [others, manifests] {
        for name in names {
            let (from, to) = (from.join(&name), to.join(&name));
            if to.is_dir() { move_entries(&from, &to)? } else { fs::rename(from, to)? }
        }
        RealDisk.sync_dir(to)?;
    }
    Ok(())
}
