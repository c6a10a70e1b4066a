//! Temporary directories that are also removed after SIGINT or SIGTERM.

use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use parking_lot::Mutex;

use crate::process;

/// What to remove after a signal; none until the handler is installed. Holding the lock delays the signal.
pub static DIRECTORIES: Mutex<Option<Vec<PathBuf>>> = Mutex::new(None);

/// A directory that is removed when this is dropped.
pub struct Scratch(pub PathBuf);

impl Scratch {
    pub fn create_in(parent: &Path) -> io::Result<Self> {
        Self::create(parent.join(format!("hypercache.{:08x}.partial", rand::random::<u32>())))
    }

    /// Creates a directory that only its owner can read.
    pub fn create(path: PathBuf) -> io::Result<Self> {
        fs::DirBuilder::new()
            .mode(0o700)
            .create(&path)
            .map_err(|error| io::Error::other(format!("cannot create {}: {error}", path.display())))?;
        Self::adopt(path)
    }

    pub fn adopt(path: PathBuf) -> io::Result<Self> {
        let mut directories = DIRECTORIES.lock();
        if directories.is_none() {
            process::on_signal(remove_all_and_exit)?;
        }
        directories.get_or_insert_default().push(path.clone());
        Ok(Self(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _signals = DIRECTORIES.lock();
        remove(&self.0);
    }
}

/// Tries several times, because after a signal the main thread may still be adding files.
fn remove(path: &Path) {
    if (0..5).all(|_| fs::remove_dir_all(path).is_err() && path.exists()) {
        eprintln!("warning: cannot remove {}", path.display());
    }
}

pub fn remove_all_and_exit(status: i32) {
    let directories = DIRECTORIES.lock();
    directories.iter().flatten().for_each(|path| remove(path));
    std::process::exit(status)
}
