//! Records which of Redis's files a data directory accounts for, and finds out whether Redis has run since.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io::{Read as _, Write as _};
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
use xxhash_rust::xxh3::Xxh3;

/// The file of fingerprints, one per line.
const RECEIPT: &str = "imported";
/// An empty marker file. It is created when going back to Redis completes, and removed when the node starts again.
const GONE_BACK: &str = "gone-back";
/// The file with the directives of the node's last start that select Redis's files.
const DIRECTIVES: &str = "redis-files";
/// Precedes the content hash of a file that the node has written for Redis.
const EXPORTED: &str = "exported ";
/// Precedes the stamp and the content hash of a file that `SAVE` has written.
const SAVED: &str = "saved ";
/// Precedes the content hashes of a `SAVE` file and of the manifest, if the node persisted no store at that time.
const AHEAD: &str = "ahead ";
/// Starts every content hash.
const HASH: &str = "xxh3 ";
/// The file with the container's memory limit at the last start, or 0. The file's modification time is `UNCOPIED`.
const LAST_START: &str = "last-start";
/// A modification time that no new file has. Copying the volume without preserving times replaces this time.
const UNCOPIED: Duration = Duration::from_secs(1_600_000_000);

/// The versions of Redis's files that are not newer than the node's data.
pub struct Receipt {
    directory: PathBuf,
    lines: Vec<String>,
    /// The content hashes that have been computed, by path and stamp.
    hashes: RefCell<BTreeMap<(PathBuf, String), String>>,
}

impl Receipt {
    /// A receipt for this data directory that lists nothing.
    pub fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), lines: Vec::new(), hashes: RefCell::default() }
    }

    /// The receipt of a data directory. It is empty if nothing has been imported or exported.
    pub fn read(directory: &Path) -> io::Result<Self> {
        let text = match fs::read_to_string(directory.join(RECEIPT)) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                String::new()
            }
            text => text?,
        };
        Ok(Self { lines: text.lines().map(str::to_owned).collect(), ..Self::new(directory) })
    }

    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    pub fn write(&self) -> io::Result<()> {
        let output = OutputFile::create(&self.directory.join(RECEIPT))?;
        self.lines.iter().try_for_each(|line| writeln!(output.file(), "{line}"))?;
        output.commit()
    }

    /// Lists the present version of an RDB file or an AOF. The hash recognizes it in a copy of the volume.
    pub fn add(&mut self, source: &Path) {
        self.lines.push(stamp(source));
        // The server may lack access to a file that Redis would not load.
        self.lines.extend(self.hash(source).ok());
    }

    /// Lists the manifest of an import without a WAL. Any write that the node persists later changes the manifest.
    pub fn add_manifest(&mut self) {
        self.lines.extend(content_hash(&self.directory.join(layout::MANIFEST)).ok());
    }

    /// Whether the node's files have only what a start without persistence has imported.
    pub fn is_data_unchanged(&self) -> bool {
        content_hash(&self.directory.join(layout::MANIFEST)).is_ok_and(|hash| self.lines.contains(&hash))
    }

    /// As `content_hash`, but reads each version of a file only once.
    fn hash(&self, source: &Path) -> io::Result<String> {
        Ok(match self.hashes.borrow_mut().entry((source.to_owned(), stamp(source))) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(unknown) => unknown.insert(content_hash(source)?).clone(),
        })
    }

    /// Lists a file that is about to replace one of Redis's files.
    pub fn add_export(&mut self, hash: &str) {
        self.lines.push(format!("{EXPORTED}{hash}"));
    }

    /// Whether `source` has the content that going back has written.
    pub fn is_export(&self, source: &Path) -> bool {
        self.hash(source).is_ok_and(|hash| self.lines.contains(&format!("{EXPORTED}{hash}")))
    }

    /// Lists a `SAVE` file that is about to replace the RDB file. `is_ahead` means that the data directory lacks the
    /// file's data.
    pub fn add_save(&mut self, stamp: &str, hash: &str, is_ahead: bool) {
        self.lines.extend([format!("{SAVED}{stamp}"), format!("{SAVED}{hash}")]);
        let ahead = is_ahead.then(|| self.ahead_line(hash));
        self.lines.extend(ahead);
    }

    pub fn remove_saves(&mut self) {
        self.lines.retain(|line| !line.starts_with(SAVED) && !line.starts_with(AHEAD));
    }

    fn ahead_line(&self, hash: &str) -> String {
        format!("{AHEAD}{hash} {}", content_hash(&self.directory.join(layout::MANIFEST)).unwrap_or_default())
    }

    /// Whether `source` has the content that this node has last saved.
    pub fn is_saved(&self, source: &Path) -> bool {
        self.hash(source).is_ok_and(|hash| self.lines.contains(&format!("{SAVED}{hash}")))
    }

    /// Whether the node saved `source` while it had no persistence, and has persisted nothing since.
    pub fn is_ahead(&self, source: &Path) -> bool {
        self.lines.iter().any(|line| line.starts_with(AHEAD))
            && self.hash(source).is_ok_and(|hash| self.lines.contains(&self.ahead_line(&hash)))
    }

    fn has(&self, fingerprint: &str) -> bool {
        self.lines
            .iter()
            .any(|line| line.trim_start_matches(EXPORTED).trim_start_matches(SAVED) == fingerprint)
    }

    /// Whether the receipt lists the current size and modification time of `source`. This check is quick, but no proof.
    pub fn lists_stamp(&self, source: &Path) -> bool {
        self.has(&stamp(source))
    }

    /// Whether the present version of `source` is listed. Its size and time count only where no hash can be compared.
    pub fn lists(&self, source: &Path) -> bool {
        if self.is_empty() {
            return false;
        }
        let Ok(hash) = self.hash(source) else {
            return self.lists_stamp(source) || released_stamp(source).is_ok_and(|it| self.has(&it));
        };
        let stamp = stamp(source);
        let has_hash_at = |at: usize| self.lines.get(at).is_some_and(|line| line.starts_with(HASH));
        self.has(&hash)
            || released_stamp(source).is_ok_and(|it| self.has(&it))
            || self.lines.iter().enumerate().any(|(at, line)| *line == stamp && !has_hash_at(at + 1))
    }

    /// The first of `sources` that Redis has written since the node last ran. `sources[0]` is the file that Redis
    /// loads. Later sources count only if they are readable: a Redis that runs as root saves a private RDB file beside
    /// its AOF.
    pub fn newer<'a>(&self, sources: &[&'a Path]) -> Option<&'a Path> {
        // Ignore modification times in a copied volume. Also ignore them after going back, because the receipt then
        // lists all of Redis's files.
        let has_times = !self.has_gone_back() && !is_copy(&self.directory);
        let since = if has_times { last_write(&self.directory) } else { None };
        let may_be_newer = |source: &Path| modified(source).is_some_and(|time| Some(time) >= since);
        let counted =
            sources.iter().enumerate().filter(|(at, source)| *at == 0 || File::open(source).is_ok());
        counted.map(|(_, source)| *source).find(|source| may_be_newer(source) && !self.lists(source))
    }

    /// When the receipt was written, since the Unix epoch.
    pub fn written(&self) -> Duration {
        unix_time(modified(&self.directory.join(RECEIPT)))
    }

    /// Whether all of the node's data was written to Redis's files, and the node has not run since.
    pub fn has_gone_back(&self) -> bool {
        self.directory.join(GONE_BACK).exists()
    }

    /// Persists what `has_gone_back` returns.
    pub fn set_gone_back(&self, has_gone_back: bool) -> io::Result<()> {
        let path = self.directory.join(GONE_BACK);
        match (self.has_gone_back(), has_gone_back) {
            (false, true) => File::create(path)?.sync_all()?,
            (true, false) => fs::remove_file(path)?,
            _ => return Ok(()),
        }
        File::open(&self.directory)?.sync_all()
    }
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
fn is_copy(directory: &Path) -> bool {
    let modified = fs::metadata(directory.join(LAST_START)).and_then(|metadata| metadata.modified());
    modified.is_ok_and(|time| time != UNIX_EPOCH + UNCOPIED)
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
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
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

/// Records that the node has run until now. A file that appeared meanwhile, such as a backup made with
/// `redis-cli --rdb`, is then not taken for newer data.
pub fn note_stop(directory: &Path) {
    let manifest = File::open(directory.join(layout::MANIFEST));
    // A node without persistence has no manifest.
    drop(manifest.and_then(|file| file.set_modified(SystemTime::now())));
}

/// The files that hold the data of an RDB file or an AOF. The import reports a damaged manifest.
pub fn data_files(source: &Path) -> Vec<PathBuf> {
    RedisFiles::list(&RealDisk, source).map_or_else(|_| vec![source.to_owned()], |(files, _)| files)
}

/// When an RDB file or an AOF was last written.
pub fn modified(source: &Path) -> Option<SystemTime> {
    data_files(source).iter().filter_map(|file| fs::metadata(file).ok()?.modified().ok()).max()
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
    format!("{HASH}{:032x}", hasher.digest128())
}

/// The size and the modification time.
pub fn stamp(source: &Path) -> String {
    format!("{} bytes, modified at {} ns", size(source), unix_time(modified(source)).as_nanos())
}

/// The bytes of an RDB file or an AOF.
pub fn size(source: &Path) -> u64 {
    data_files(source).iter().filter_map(|file| fs::metadata(file).ok()).map(|file| file.len()).sum()
}

/// The only fingerprint in the receipts of earlier releases.
fn released_stamp(path: &Path) -> io::Result<String> {
    let is_manifest = path.extension().is_some_and(|extension| extension == "manifest");
    let parent = path.parent().filter(|parent| is_manifest && !parent.as_os_str().is_empty());
    let files = match parent.or(path.is_dir().then_some(path)) {
        Some(directory) => {
            fs::read_dir(directory)?.map(|entry| entry?.metadata()).collect::<io::Result<_>>()?
        }
        None => vec![fs::metadata(path)?],
    };
    let bytes: u64 = files.iter().map(fs::Metadata::len).sum();
    let modified = unix_time(files.iter().filter_map(|file| file.modified().ok()).max());
    Ok(format!("{bytes} bytes, modified at {}", modified.as_secs()))
}

fn unix_time(time: Option<SystemTime>) -> Duration {
    time.map(since_epoch).unwrap_or_default()
}

/// When the node last changed its data or stopped.
fn last_write(directory: &Path) -> Option<SystemTime> {
    layout::DATA.iter().filter_map(|name| last_write_below(&directory.join(name))).max()
}

fn last_write_below(path: &Path) -> Option<SystemTime> {
    match fs::read_dir(path) {
        Ok(entries) => entries.filter_map(|entry| last_write_below(&entry.ok()?.path())).max(),
        Err(_) => fs::metadata(path).ok()?.modified().ok(),
    }
}
