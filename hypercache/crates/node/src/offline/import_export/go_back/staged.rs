//! The new files for Redis, under temporary names until they are committed.

use std::fs::{File, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::{fs, io};

use hypercache_config::redis_conf::DataFiles;
use hypercache_data::rdb::Format;
use hypercache_persistence_files::backup::OutputFile;

use crate::offline::first_import::aof::previous;
use crate::offline::first_import::{header, receipt};

/// The new files. Dropping this value removes the temporary files.
pub struct Staged<'a> {
    files: &'a DataFiles,
    format: Format,
    pub rdb: OutputFile,
    /// The files of the AOFs with their destinations, in the order to commit them.
    aof: Vec<(PathBuf, OutputFile)>,
}

impl<'a> Staged<'a> {
    /// Creates the RDB file, and removes the temporary files of an interrupted attempt.
    pub fn begin(files: &'a DataFiles, format: Format) -> io::Result<Self> {
        for path in [&files.rdb, &files.single_aof, &files.aof_directory.join(&files.aof_name)] {
            for (sibling, suffix) in with_suffixes(path) {
                if suffix.ends_with(".partial") {
                    fs::remove_file(&sibling).map_err(about(&sibling))?;
                }
            }
        }
        let rdb = OutputFile::create(&files.rdb).map_err(about(&files.rdb))?;
        Ok(Self { files, format, rdb, aof: Vec::new() })
    }

    /// Makes the AOF, if Redis loads one. Every version accepts an RDB file as an AOF. `hash` is the hash of the RDB
    /// file.
    pub fn complete(&mut self, hash: &str) -> io::Result<()> {
        let DataFiles { has_aof, single_aof, aof_directory, manifest, aof_name, .. } = self.files;
        // An AOF directory that could not be renamed may be a mount, so it is reused. Without that directory, Redis 7.0 converts the single
        // file.
        let is_multi_part = aof_directory.is_dir();
        if *has_aof && (!is_multi_part || self.format == Format::Redis5) {
            self.add_copy(single_aof, hash)?;
        }
        if *has_aof && is_multi_part {
            // Redis appends to an existing file of the name that it chooses, so the number must be the highest.
            let parts = with_suffixes(&aof_directory.join(aof_name));
            let numbers =
                parts.iter().filter_map(|(_, suffix)| suffix.split('.').next()?.parse::<u32>().ok());
            let number = u64::from(numbers.max().unwrap_or(0)) + 1;
            let [base, incremental] =
                ["base.rdb", "incr.aof"].map(|kind| format!("{aof_name}.{number}.{kind}"));
            self.add_copy(&aof_directory.join(&base), hash)?;
            self.add(&aof_directory.join(&incremental), |_| Ok(()))?;
            let line = |name: &str, kind: char| format!("file {} seq {number} type {kind}\n", quoted(name));
            let text = line(&base, 'b') + &line(&incremental, 'i');
            self.add(manifest, |output| output.file().write_all(text.as_bytes()))?;
        }
        Ok(())
    }

    fn add_copy(&mut self, destination: &Path, hash: &str) -> io::Result<()> {
        let mut original = File::open(self.rdb.path())?;
        self.add(destination, |output| {
            io::copy(&mut original, &mut output.file())?;
            let is_equal = receipt::content_hash(output.path())? == hash;
            is_equal.then_some(()).ok_or_else(|| io::Error::other("the copy differs from the verified file"))
        })
    }

    fn add(
        &mut self,
        destination: &Path,
        fill: impl FnOnce(&OutputFile) -> io::Result<()>,
    ) -> io::Result<()> {
        let output = OutputFile::create(destination).map_err(about(destination))?;
        fill(&output).map_err(about(destination))?;
        self.aof.push((destination.to_owned(), output));
        Ok(())
    }

    /// Replaces Redis's files, and preserves those that Redis itself has written. Returns the file that Redis loads.
    pub fn commit(self, data_dir: &Path) -> io::Result<PathBuf> {
        let Self { files, rdb, aof, .. } = self;
        let model = files.existing().first().map(fs::metadata).transpose()?;
        let owner = model.clone().map_or_else(|| fs::metadata(data_dir), Ok)?;
        let mut loaded = files.rdb.clone();
        for (destination, output) in std::iter::once((files.rdb.clone(), rdb)).chain(aof) {
            // Only root may change the owner. If this process is not root, it already runs as Redis's user.
            drop(fchown(output.file(), Some(owner.uid()), Some(owner.gid())));
            if let Some(model) = &model {
                // Some file systems have no modes.
                drop(output.file().set_permissions(Permissions::from_mode(model.mode() & 0o777 | 0o600)));
            }
            replace(&destination, output).map_err(about(&destination))?;
            loaded = destination;
        }
        Ok(loaded)
    }
}

fn replace(destination: &Path, output: OutputFile) -> io::Result<()> {
    if !destination.exists() || header::is_saved_by_node(destination) {
        return output.commit();
    }
    let previous = previous(destination);
    // The file exists only if an earlier one of Redis was replaced.
    drop(fs::remove_file(&previous));
    let original = fs::canonicalize(destination)?;
    // Not every file system has hard links, and the server may be unable to read a file that Redis would not load.
    fs::hard_link(&original, &previous)
        .or_else(|_| fs::copy(&original, &previous).map(drop))
        .or_else(|_| fs::rename(&original, &previous))?;
    output.commit()
}

/// The files whose paths are `path`, a dot and a suffix, each with that suffix.
fn with_suffixes(path: &Path) -> Vec<(PathBuf, String)> {
    let path = std::path::absolute(path).unwrap_or_default();
    let prefix = format!("{}.", path.file_name().unwrap_or_default().to_string_lossy());
    let entries =
        path.parent().and_then(|directory| fs::read_dir(directory).ok()).into_iter().flatten().flatten();
    let with_suffix = |entry: fs::DirEntry| {
        Some((entry.path(), entry.file_name().to_string_lossy().strip_prefix(&prefix)?.to_owned()))
    };
    entries.filter_map(with_suffix).collect()
}

/// A file name as Redis writes it in a manifest.
fn quoted(name: &str) -> String {
    let escaped = name.as_bytes().escape_ascii().to_string();
    if escaped == name && !name.contains(' ') { escaped } else { format!("\"{escaped}\"") }
}

fn about(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
