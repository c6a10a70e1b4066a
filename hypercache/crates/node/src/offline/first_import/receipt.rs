//! Records which version of Redis's files the node has last written or loaded. Any other was put there by an operator.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, io};

use hypercache_base::epoch::since_epoch;
use hypercache_config::redis_conf::DataFiles;
use hypercache_config::{LimitSource, MemoryLimit};
use hypercache_persistence_files::backup::OutputFile;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::layout;
use hypercache_persistence_files::redis_files::RedisFiles;
use hypercache_store::clock::unix_millis;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use crate::offline::first_import::header::Header;

pub const RECEIPT: &str = "imported";
/// An empty marker file. It is created when going back to Redis completes, and removed when the node starts again.
const GONE_BACK: &str = "gone-back";
/// The file with the directives of the node's last start that select Redis's files.
const DIRECTIVES: &str = "redis-files";
/// The file with the container's memory limit at the last start, or 0. The file's modification time is `UNCOPIED`.
const LAST_START: &str = "last-start";
/// A modification time that no new file has. Copying the volume without preserving times replaces this time.
const UNCOPIED: Duration = Duration::from_secs(1_600_000_000);

/// The versions of Redis's files that are not newer than the node's data, and how far that data is ahead of the RDB file.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Receipt {
    /// Each is a stamp, followed by the content hash if the file is readable.
    pub versions: Vec<String>,
    /// The RDB file, if it exists and is not being replaced.
    pub rdb: Option<PathBuf>,
    /// When the RDB file was last saved completely, in Unix seconds.
    pub saved_at: Option<u64>,
    /// The changes that the RDB file lacked at `noted_at`.
    pub changes: u64,
    /// The items that it lacks because Redis cannot load them.
    pub skipped: u64,
    /// In Unix milliseconds.
    pub noted_at: u64,
    /// The last WAL record that the RDB file is known to have.
    pub record: u64,
    /// The lines of an earlier release, which left stale files in place. It is empty if there is no receipt.
    #[serde(skip)]
    pub earlier: Option<String>,
    #[serde(skip)]
    written: Option<SystemTime>,
}

impl Receipt {
    /// The receipt for data that has just been loaded, of which the RDB file at `rdb` lacks some `changes`.
    pub fn of_loaded(rdb: &Path, changes: u64) -> Self {
        let saved = Header::read(rdb).and_then(|header| header.created).or_else(|| modified(rdb));
        let saved_at = saved.map(|time| since_epoch(time).as_secs());
        Self { saved_at, changes, noted_at: unix_millis(), ..Self::default() }
    }

    pub fn read(directory: &Path) -> io::Result<Self> {
        let path = directory.join(RECEIPT);
        let text = match fs::read_to_string(&path) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                String::new()
            }
            text => text?,
        };
        if let Ok(receipt) = serde_json::from_str(&text) {
            return Ok(Self { written: last_write_below(&path), ..receipt });
        }
        // There, a hash is on the line after its stamp.
        let versions =
            text.replace("saved ", "").replace("\nxxh3", " xxh3").lines().map(str::to_owned).collect();
        Ok(Self { versions, earlier: Some(text), ..Self::default() })
    }

    pub fn write(&self, directory: &Path) -> io::Result<()> {
        let output = OutputFile::create(&directory.join(RECEIPT))?;
        output.file().write_all(&serde_json::to_vec(self)?)?;
        output.commit()
    }

    /// Lists the present versions of these files, and no others.
    pub fn list(&mut self, sources: &[&Path], rdb: &Path) {
        self.versions = sources.iter().map(|source| self.version(source)).collect();
        self.rdb = rdb.exists().then(|| rdb.to_owned());
    }

    /// Adds the version of a file that is about to replace one of Redis's files, so that a crash finds either.
    pub fn announce(&mut self, source: &Path, hash: &str) {
        self.versions.push(format!("{} {hash}", stamp(source)));
        self.rdb = None;
    }

    /// Notes that the announced file is in place, so that it need not be read.
    pub fn replace_rdb(&mut self, rdb: &Path) {
        self.written = changed(rdb).map(|time| time + Duration::from_nanos(1));
    }

    /// Reads the file only if it may have changed since the receipt was written.
    fn version(&self, source: &Path) -> String {
        let stamp = stamp(source);
        let is_untouched = changed(source) < self.written;
        let listed =
            self.versions.iter().rfind(|version| is_untouched && version.starts_with(&stamp)).cloned();
        listed.or_else(|| Some(format!("{stamp} {}", content_hash(source).ok()?))).unwrap_or(stamp)
    }

    /// Whether the present content of `source` is listed. Its size and time count only where no hash can be compared.
    pub fn lists(&self, source: &Path) -> bool {
        let (stamp, version) = (stamp(source), self.version(source));
        let hash = version.strip_prefix(&stamp).filter(|hash| !hash.is_empty()).unwrap_or(&stamp);
        self.versions.iter().any(|listed| *listed == stamp || listed.contains(hash))
    }

    /// Whether the data in `directory` may have changes that the RDB file lacks.
    pub fn is_ahead(&self, directory: &Path) -> bool {
        self.changes > 0
            || last_write(directory) > Some(UNIX_EPOCH + Duration::from_millis(self.noted_at + 1))
    }

    /// When the node last wrote to its data directory, started or stopped.
    pub fn last_run(&self, directory: &Path) -> Option<SystemTime> {
        last_write(directory).max(last_write_below(&directory.join(layout::POSITIONS))).max(self.written)
    }
}

/// Whether all of the node's data was written to Redis's files, and the node has not run since.
pub fn has_gone_back(directory: &Path) -> bool {
    directory.join(GONE_BACK).exists()
}

/// Persists what `has_gone_back` returns.
pub fn set_gone_back(directory: &Path, is_set: bool) -> io::Result<()> {
    let path = directory.join(GONE_BACK);
    match (has_gone_back(directory), is_set) {
        (false, true) => File::create(path)?.sync_all()?,
        (true, false) => fs::remove_file(path)?,
        _ => return Ok(()),
    }
    File::open(directory)?.sync_all()
}

/// Records which files Redis would load in place of a node that has started, and the memory limit that it would have.
pub fn note_start(directory: &Path, files: &DataFiles) {
    // Without the file, the modification times are trusted and the container's limit is unknown.
    drop(write_last_start(directory).or_else(|_| fs::remove_file(directory.join(LAST_START))));
    let write = || {
        let output = OutputFile::create(&directory.join(DIRECTIVES))?;
        output.file().write_all(directives(files).as_bytes())?;
        output.commit()
    };
    if directory.join(layout::MANIFEST).exists() {
        // If the write fails, remove the old file, so that going back skips its check of the directives.
        drop(write().or_else(|_| fs::remove_file(directory.join(DIRECTIVES))));
    }
}

fn write_last_start(directory: &Path) -> io::Result<()> {
    let limit = MemoryLimit::Auto.resolve();
    let is_of_container = matches!(limit.source, LimitSource::CgroupV1 | LimitSource::CgroupV2);
    let output = OutputFile::create(&directory.join(LAST_START))?;
    write!(output.file(), "{}", if is_of_container { limit.bytes } else { 0 })?;
    // A network file system sets the time when it receives the data.
    output.file().sync_all()?;
    output.file().set_modified(UNIX_EPOCH + UNCOPIED)?;
    output.commit()?;
    if is_copy(directory) { Err(io::ErrorKind::Unsupported.into()) } else { Ok(()) }
}

/// Whether the files have got new modification times since the last start, as after `cp -r`.
pub fn is_copy(directory: &Path) -> bool {
    last_write_below(&directory.join(LAST_START)).is_some_and(|time| time != UNIX_EPOCH + UNCOPIED)
}

/// Whether the data directory is as the node left it at `last_run`. Any kind of copy, and `chown -R`, touch all files,
/// so that it means nothing that Redis's were touched.
pub fn is_undisturbed(directory: &Path, last_run: Option<SystemTime>) -> bool {
    !is_copy(directory)
        && changed_entry(&directory.join(LAST_START)).is_some_and(|time| Some(time) <= last_run)
}

/// The memory limit of the container in which the node last started, if it had one.
pub fn last_container_limit(directory: &Path) -> Option<u64> {
    fs::read_to_string(directory.join(LAST_START)).ok()?.parse().ok().filter(|bytes| *bytes > 0)
}

/// The directives of the node's last start, if they select other files.
pub fn other_directives(directory: &Path, files: &DataFiles) -> Option<String> {
    fs::read_to_string(directory.join(DIRECTIVES)).ok().filter(|last| *last != directives(files))
}

fn directives(files: &DataFiles) -> String {
    if files.has_aof {
        format!(
            "--appendonly yes --appendfilename {} --appenddirname {}",
            files.aof_name,
            name(&files.aof_directory)
        )
    } else {
        format!("--appendonly no --dbfilename {}", name(&files.rdb))
    }
}

pub fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// The files that hold the data of an RDB file or an AOF. The import reports a damaged manifest.
pub fn data_files(source: &Path) -> Vec<PathBuf> {
    RedisFiles::list(&RealDisk, source).map_or_else(|_| vec![source.to_owned()], |(files, _)| files)
}

/// When an RDB file or an AOF was last written.
pub fn modified(source: &Path) -> Option<SystemTime> {
    data_files(source).iter().filter_map(|file| fs::metadata(file).ok()?.modified().ok()).max()
}

/// When an RDB file or an AOF was last written, renamed or otherwise touched. No copy can preserve this time.
pub fn changed(source: &Path) -> Option<SystemTime> {
    // Moving a directory does not touch its files.
    let directory = source.parent().filter(|_| source.extension().is_some_and(|it| it == "manifest"));
    data_files(source).iter().map(PathBuf::as_path).chain(directory).filter_map(changed_entry).max()
}

/// As `changed`, for one file or directory.
pub fn changed_entry(path: &Path) -> Option<SystemTime> {
    let metadata = fs::metadata(path).ok()?;
    UNIX_EPOCH
        .checked_add(Duration::new(metadata.ctime().try_into().ok()?, metadata.ctime_nsec().try_into().ok()?))
}

/// Identifies the content of an RDB file or an AOF, however it is split into files.
pub fn content_hash(source: &Path) -> io::Result<String> {
    let (mut hasher, mut buffer) = (Xxh3::new(), vec![0; 64 << 10]);
    for path in data_files(source) {
        let mut file = File::open(path)?;
        while let count @ 1.. = file.read(&mut buffer)? {
            hasher.update(&buffer[..count]);
        }
    }
    Ok(hash_text(&hasher))
}

/// The content hash of the bytes that `hasher` has received.
pub fn hash_text(hasher: &Xxh3) -> String {
    format!("xxh3 {:032x}", hasher.digest128())
}

/// The size and the modification time.
fn stamp(source: &Path) -> String {
    let modified = modified(source).map(since_epoch).unwrap_or_default();
    format!("{} bytes, modified at {} ns", size(source), modified.as_nanos())
}

/// The bytes of an RDB file or an AOF.
pub fn size(source: &Path) -> u64 {
    data_files(source).iter().filter_map(|file| fs::metadata(file).ok()).map(|file| file.len()).sum()
}

/// When the node last changed its data.
pub fn last_write(directory: &Path) -> Option<SystemTime> {
    layout::DATA.iter().filter_map(|name| last_write_below(&directory.join(name))).max()
}

fn last_write_below(path: &Path) -> Option<SystemTime> {
    match fs::read_dir(path) {
        Ok(entries) => entries.filter_map(|entry| last_write_below(&entry.ok()?.path())).max(),
        Err(_) => fs::metadata(path).ok()?.modified().ok(),
    }
}
