//! Where backups are stored: a directory or an S3-compatible bucket. Every call blocks its thread.

mod bucket;
mod download;
mod error;
mod responses;
mod upload;

use std::io::{Read, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

pub use bucket::Bucket;
pub use download::Download;
use hypercache_config::backup::{Location, S3};
pub use upload::Upload;

/// Polled while a request is in progress. An error abandons the request, and is its reason.
pub type Interrupt = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

/// Waits for `future`, and polls `interrupt` once `grace` has passed.
pub async fn interruptible<F: Future>(
    future: F,
    interrupt: &Interrupt,
    grace: Duration,
) -> Result<F::Output, String> {
    let (mut future, began) = (std::pin::pin!(future), Instant::now());
    loop {
        if began.elapsed() >= grace {
            interrupt()?;
        }
        if let Ok(output) = tokio::time::timeout(Duration::from_millis(50), &mut future).await {
            return Ok(output);
        }
    }
}

/// The most that `Destination::read` returns.
const SMALL_BYTES_MAX: u64 = 64 << 10;

/// A file or an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Its name in the destination.
    pub name: String,
    pub bytes: u64,
}

/// The files of one directory, or the objects directly under one prefix. An error names the file or object.
#[derive(Clone)]
pub enum Destination {
    Directory(PathBuf),
    /// A bucket and a prefix, which is empty or ends with a slash.
    Bucket(Bucket, String),
}

impl Destination {
    /// Reads the credentials if the location is a bucket. Sends no request.
    pub fn open(location: &Location, s3: &S3, interrupt: Interrupt) -> io::Result<Self> {
        Ok(match location {
            Location::Path(path) => Self::Directory(path.clone()),
            Location::S3 { bucket, key } => {
                let prefix = if key.is_empty() { String::new() } else { format!("{key}/") };
                Self::Bucket(Bucket::open(bucket, s3, interrupt)?, prefix)
            }
        })
    }

    /// The entries whose names begin with `start`, in no particular order. A missing directory has none.
    pub fn list(&self, start: &str) -> io::Result<Vec<Entry>> {
        match self {
            Self::Directory(path) => {
                Ok(absent_as_none(list_directory(path, start)).map_err(about(path))?.unwrap_or_default())
            }
            Self::Bucket(bucket, prefix) => bucket.list(prefix, start),
        }
    }

    /// Reads an entry as a stream.
    pub fn stream(&self, name: &str) -> io::Result<Box<dyn Read>> {
        Ok(match self {
            Self::Directory(path) => {
                Box::new(fs::File::open(path.join(name)).map_err(about(&path.join(name)))?)
            }
            Self::Bucket(bucket, prefix) => Box::new(bucket.download(&format!("{prefix}{name}"))?),
        })
    }

    /// The beginning of a small entry; none if it does not exist.
    pub fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let mut bytes = Vec::new();
        let read = self.stream(name).and_then(|stream| stream.take(SMALL_BYTES_MAX).read_to_end(&mut bytes));
        Ok(absent_as_none(read)?.map(|_| bytes))
    }

    /// Writes a small entry durably. A missing directory is created. After a crash, a file may be incomplete.
    pub fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Directory(path) => write_file(path, name, bytes).map_err(about(&path.join(name))),
            Self::Bucket(bucket, prefix) => bucket.put(&format!("{prefix}{name}"), bytes.to_vec().into()),
        }
    }

    /// Deletes an entry, if it exists.
    pub fn delete(&self, name: &str) -> io::Result<()> {
        let deleted = match self {
            Self::Directory(path) => fs::remove_file(path.join(name)).map_err(about(&path.join(name))),
            Self::Bucket(bucket, prefix) => bucket.delete(&format!("{prefix}{name}")),
        };
        absent_as_none(deleted).map(drop)
    }
}

fn list_directory(path: &Path, start: &str) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if let Some(name) = entry.file_name().to_str().filter(|name| name.starts_with(start))
            && let Some(metadata) = absent_as_none(entry.metadata())?.filter(fs::Metadata::is_file)
        {
            entries.push(Entry { name: name.to_owned(), bytes: metadata.len() });
        }
    }
    Ok(entries)
}

fn write_file(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let mut file =
        fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(directory.join(name))?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::File::open(directory)?.sync_all()
}

fn absent_as_none<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn about(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
