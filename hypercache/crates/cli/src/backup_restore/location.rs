//! Reads, writes and lists archives, whether they are files or objects in a bucket.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use clap::Args;
use hypercache_backup::destination::{Bucket, Destination};
use hypercache_backup::download::{Origin as _, Totals, download};
use hypercache_backup::listing::{Condition, Listing, format_time};
use hypercache_backup::retention;
use hypercache_backup::upload::UploadOutput;
use hypercache_base::table;
use hypercache_base::table::Align;
use hypercache_config::backup::{Location, S3};
use hypercache_persistence_files::backup::{ArchiveFile, OutputFile};

use crate::archive::{Scratch, open_backup};
use crate::backup_restore::about;
use crate::backup_restore::client::Client;
use crate::process;

/// Set by the first SIGINT or SIGTERM during an upload, which can then remove its parts.
static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

pub fn check_signals() -> Result<(), String> {
    if IS_INTERRUPTED.load(Relaxed) { Err("interrupted by a signal".to_owned()) } else { Ok(()) }
}

fn catch_signals() -> std::io::Result<()> {
    process::on_signal(|status| {
        if IS_INTERRUPTED.swap(true, Relaxed) {
            std::process::exit(status);
        }
    })
}

fn open_bucket(name: &str) -> Result<Bucket, String> {
    Bucket::open(name, &process::config()?.backup.s3, Arc::new(check_signals))
        .map_err(|error| error.to_string())
}

/// Writes an archive. It appears only when it is complete.
pub fn write(path: &Path, client: &mut Client) -> Result<Totals, String> {
    let Location::S3 { bucket, key } = Location::parse(path)? else {
        let mut output = OutputFile::create(path).map_err(about(path))?;
        let layout = client.layout()?;
        let totals = download(client, layout, &mut output)?;
        return output.commit().map(|()| totals).map_err(about(path));
    };
    if key.is_empty() || path.to_string_lossy().ends_with('/') {
        return Err("the URL must name an object, such as s3://bucket/prefix/monday.hcb".to_owned());
    }
    let (bucket, layout) = (open_bucket(&bucket)?, client.layout()?);
    catch_signals().map_err(|error| format!("cannot install signal handlers: {error}"))?;
    let mut output = UploadOutput(bucket.upload(&key, layout.used_bytes).map_err(|error| error.to_string())?);
    let totals = download(client, layout, &mut output)?;
    output.0.complete().map(|()| totals).map_err(|error| error.to_string())
}

/// An archive, or with `latest` the place that has it.
#[derive(Debug, Clone, Args)]
pub struct Archive {
    /// An archive of a scheduled backup, `hypercache backup` or `hypercache archive create`: a path or an s3:// URL
    #[arg(value_name = "FILE")]
    pub(super) file: PathBuf,
    /// Use the newest verified scheduled backup in FILE, which is a directory or s3://bucket/prefix
    #[arg(long)]
    pub(super) latest: bool,
}

impl Archive {
    /// Opens the archive. A returned `Scratch` directory holds an unpacked copy of the archive.
    pub(super) fn open(&self) -> Result<(Location, ArchiveFile, Option<Scratch>), String> {
        const HINT: &str = "`hypercache backup --list` shows the archives";
        let mut location = Location::parse(&self.file)?;
        if self.latest {
            let listing = read_listing(&location)?;
            let latest = retention::latest(&listing.receipts().collect::<Vec<_>>());
            let latest =
                latest.map_err(|reason| format!("{location}: {reason}; name an archive instead. {HINT}"))?;
            location = location.join(&latest.archive());
            eprintln!("using {location}, with {} keys of {}", latest.keys, format_time(latest.time));
        }
        let is_not_one =
            |reason: &dyn std::fmt::Display| format!("{reason}; name an archive, or use --latest. {HINT}");
        let (file, scratch) = match &location {
            Location::Path(path) if path.is_dir() => {
                return Err(is_not_one(&format!("{location} is a directory")));
            }
            Location::Path(path) => open_backup(path)?,
            Location::S3 { key, .. } if key.is_empty() => {
                return Err(is_not_one(&format!("{location} is a bucket")));
            }
            Location::S3 { bucket, key } => {
                let object = open_bucket(bucket)?.download(key).map_err(|error| match error.kind() {
                    std::io::ErrorKind::NotFound => is_not_one(&error),
                    _ => error.to_string(),
                })?;
                (ArchiveFile::of_stream(location.to_string(), object), None)
            }
        };
        Ok((location, file, scratch))
    }
}

fn read_listing(location: &Location) -> Result<Listing, String> {
    let settings = match location {
        Location::Path(path) if !path.is_dir() => return Err(format!("{location} is not a directory")),
        Location::Path(_) => S3::default(),
        Location::S3 { .. } => process::config()?.backup.s3,
    };
    let destination = Destination::open(location, &settings, Arc::new(check_signals));
    destination.and_then(|destination| Listing::read(&destination, None)).map_err(|error| error.to_string())
}

/// A table of the archives in a directory or under a prefix. The verified ones come last, oldest first.
pub fn list(path: &Path) -> Result<String, String> {
    let location = Location::parse(path)?;
    let mut rows = Vec::new();
    for (name, (bytes, condition)) in read_listing(&location)?.archives {
        let (status, receipt) = match condition {
            Condition::Verified(receipt) => ("verified", Some(receipt)),
            Condition::Pending => ("pending", None),
            Condition::Unverified => ("unknown", None),
        };
        let (time, keys) = receipt.map_or_else(
            || ("-".to_owned(), "-".to_owned()),
            |it| (format_time(it.time), it.keys.to_string()),
        );
        rows.push(vec![time, status.to_owned(), keys, bytes.to_string(), location.join(&name).to_string()]);
    }
    rows.sort_by(|left, right| left[0].cmp(&right[0]));
    rows.insert(0, ["TIME", "STATUS", "KEYS", "BYTES", "ARCHIVE"].map(str::to_owned).into());
    Ok(table::lines(&[Align::Left, Align::Left, Align::Right, Align::Right, Align::Left], &rows).join("\n"))
}
