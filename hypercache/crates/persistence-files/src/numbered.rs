//! A directory of files whose names begin with a sequence number, below `layout::DEFINITIONS`.

use std::io;
use std::path::{Path, PathBuf};

use crate::disk::{Disk, if_found};

/// Creates the directory and its parent durably.
pub fn create(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    disk.create_dir(directory)?;
    directory.ancestors().skip(1).take(2).try_for_each(|parent| disk.sync_dir(parent))
}

/// The files with their numbers, in ascending order. A missing directory has none.
pub fn list(disk: &dyn Disk, directory: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let paths = if_found(disk.list(directory))?.unwrap_or_default();
    let number_of = |path: &Path| path.file_name()?.to_str()?.split(['-', '.']).next()?.parse::<u64>().ok();
    let mut files = Vec::from_iter(paths.into_iter().filter_map(|path| Some((number_of(&path)?, path))));
    files.sort_unstable();
    Ok(files)
}
