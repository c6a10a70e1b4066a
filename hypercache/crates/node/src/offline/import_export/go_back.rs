//! Replaces Redis's data files with the data of a stopped node, so that Redis can take over the service again.
//!
//! The new files are written under temporary names and read back. One rename then replaces what Redis loads. The node's
//! data stays as it is, so the work can be repeated until Redis has written to its files.

pub(super) mod estimate;
pub(super) mod room;
pub(super) mod server;
pub(super) mod staged;

use std::cell::LazyCell;
use std::io;
use std::io::BufWriter;
use std::path::{Path, PathBuf};

use hypercache_config::environment::GO_BACK_VARIABLE;
use hypercache_config::redis_conf::DataFiles;
use hypercache_config::{Config, database};
use hypercache_data::keyspace::digest;
use hypercache_data::keyspace::digest::Digest;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::rdb::Format;
use hypercache_data::rdb::file::{EntryRef, Item};
use hypercache_data::value::limits::Limits;
use hypercache_data::value::view::ValueRef;
use hypercache_persistence_files::DataDir;
use hypercache_persistence_files::data_dir::DataDirError;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::redis_files::{Record, RedisFiles};
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::Telemetry;
use thiserror::Error;

use crate::offline::first_import::plan::Volume;
use crate::offline::first_import::receipt::Receipt;
use crate::offline::first_import::{aof, header, receipt};
use crate::offline::import_export::export::Target;
use crate::offline::import_export::go_back::room::{Room, Selection, TooLarge};
use crate::offline::import_export::go_back::staged::Staged;
use crate::offline::import_export::stopped::StoppedNode;
use crate::offline::import_export::{Transfer, TransferError, export};
use crate::persistence;

const NO_DATA: &str = "this service persists no data";

/// Why Redis's files do not have the node's data.
#[derive(Debug, Error)]
pub enum GoBackError {
    #[error(
        "{GO_BACK_VARIABLE}: {0:?} is unknown; use yes, or a list with commas of json, allow-partial, recent-keys, \
         ignore-memory and one of {names}",
        names = Format::ALL.map(Format::name).join(", ")
    )]
    Word(String),
    #[error("{GO_BACK_VARIABLE} requires the arguments of redis-server")]
    NotRedis,
    #[error("{0}: the server is still running; stop it first. Nothing was changed")]
    Running(PathBuf),
    #[error(
        "{0} has no data: the server has never started on this volume, or the service's volume is not mounted. \
         Nothing was changed"
    )]
    Empty(PathBuf),
    /// Redis would not load the files that these arguments select.
    #[error(
        "the server last ran with `{0}`, but these arguments select other files. Use the service's own command, or \
         first start the server with the new one. Nothing was changed"
    )]
    OtherFiles(String),
    /// Both servers have written data that the other lacks.
    #[error(
        "{0} was written after the node last ran, and would be replaced by older data. If you want that, move it \
         away and repeat this command. Nothing was changed"
    )]
    Diverged(PathBuf),
    #[error(
        "the data directory is older than Redis's files; start and stop the server once. Nothing was changed"
    )]
    Unloaded,
    /// Redis cannot load some of the data.
    #[error(
        "a server that reads the format {format} cannot load these items:\n{items}\nRemove them, or set \
         {GO_BACK_VARIABLE} to a later server, or add allow-partial to it. Nothing was changed",
        format = .0.name(),
        items = .1.join("\n")
    )]
    LeftOut(Format, Vec<String>),
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
    #[error(transparent)]
    Load(#[from] TransferError),
    #[error(
        "cannot write Redis's files: {0}. The node's data is intact; repeat this command before you start Redis"
    )]
    Write(#[from] io::Error),
}

/// The result of going back.
pub struct GoneBack {
    /// What was written, if anything had to be.
    pub transfer: Option<Transfer>,
    /// What Redis will find, for the operator.
    pub summary: String,
}

/// The parsed value of `HYPERCACHE_GO_BACK`.
#[derive(Default)]
struct Request {
    format: Option<Format>,
    has_json: bool,
    allow_partial: bool,
    may_evict: bool,
    ignores_memory: bool,
}

impl Request {
    fn parse(text: &str) -> Result<Self, GoBackError> {
        let mut request = Self::default();
        for word in text.split(',').map(str::trim) {
            match word {
                "yes" => {}
                "json" => request.has_json = true,
                "allow-partial" => request.allow_partial = true,
                "recent-keys" => request.may_evict = true,
                "ignore-memory" => request.ignores_memory = true,
                _ => {
                    request.format =
                        Some(Format::named(word).map_err(|_| GoBackError::Word(word.to_owned()))?)
                }
            }
        }
        Ok(request)
    }
}

/// Writes the node's data to the files that Redis loads with the same arguments. `request` is the value of
/// `HYPERCACHE_GO_BACK`.
///
/// # Errors
/// Redis must not start yet. The node's data is unchanged.
pub fn go_back(
    config: &Config,
    files: Option<&DataFiles>,
    telemetry: &Telemetry,
    request: &str,
) -> Result<GoneBack, GoBackError> {
    let (request, files) = (Request::parse(request)?, files.ok_or(GoBackError::NotRedis)?);
    let directory = &config.node.data_dir;
    let unchanged =
        |reason: &str| Ok(GoneBack { transfer: None, summary: format!("{reason}. Nothing was changed") });
    let _lock = directory.is_dir().then(|| lock(directory)).transpose()?;
    let manifest = persistence::find(config, directory).map_err(|error| TransferError::Node(error.into()))?;
    let (receipt, is_persistent) = (Receipt::read(directory)?, persistence::is_persistent(config));
    let Some(manifest) = manifest.filter(|it| !it.stores.is_empty()) else {
        return if is_persistent { Err(GoBackError::Empty(directory.clone())) } else { unchanged(NO_DATA) };
    };
    let (volume, has_gone_back) =
        (Volume { config, files, receipt: &receipt, manifest: &manifest }, receipt::has_gone_back(directory));
    let has_only_redis_data =
        receipt.earlier.is_none() && files.rdb.exists() && !header::is_saved_by_node(&files.rdb);
    if !is_persistent && (has_only_redis_data && !volume.prefers_wal() || volume.superseding().is_some()) {
        return unchanged(NO_DATA);
    }
    match volume.foreign().first().copied() {
        Some(file) if has_gone_back => {
            return unchanged(&format!(
                "it has already taken over, and has written {}. If it lacks the node's data, stop it, move that file \
                 away and repeat this command",
                file.display()
            ));
        }
        Some(file) => return Err(GoBackError::Diverged(file.to_owned())),
        None if volume.superseding().is_some() => return Err(GoBackError::Unloaded),
        None => {}
    }
    if let Some(last) = receipt::other_directives(directory, files).filter(|_| !has_gone_back) {
        return Err(GoBackError::OtherFiles(last));
    }
    replace_files(StoppedNode::load_locked(config, telemetry)?, config, files, &request, receipt)
}

/// Replaces Redis's files, if Redis can load the data and has the memory for it.
fn replace_files(
    node: StoppedNode,
    config: &Config,
    files: &DataFiles,
    request: &Request,
    mut receipt: Receipt,
) -> Result<GoneBack, GoBackError> {
    let (directory, known) = (&config.node.data_dir, server::known_format(files));
    let format = request.format.or(known).unwrap_or_else(|| server::oldest_format(&node));
    let has_json = LazyCell::new(|| request.has_json || server::has_json(files));
    let room = Room::measure(&node, config, format);
    let (need, mut selection) =
        (room.need, if request.ignores_memory { None } else { room.check(request.may_evict)? });
    let mut staged = Staged::begin(files, format)?;
    let (transfer, written, now) =
        write(&node, &staged, (format, known), config.cache.databases, &|| *has_json, selection.as_mut())?;
    drop(node);
    if !transfer.left_out.is_empty() && !request.allow_partial {
        return Err(GoBackError::LeftOut(format, transfer.left_out));
    }
    if read_back(staged.rdb.path(), format, now)? != written {
        return Err(io::Error::other("the new file does not have the data that was written to it").into());
    }
    let hash = receipt::content_hash(staged.rdb.path())?;
    aof::retire(files)?;
    staged.complete(&hash)?;
    // After an interruption, neither the old nor the new files may count as foreign.
    receipt.list(&files.existing(), &files.rdb);
    // The next start replaces the file, which may lack keys.
    receipt.changes = 1;
    receipt.announce(staged.rdb.path(), &hash);
    receipt.write(directory)?;
    let loaded = staged.commit(directory)?;
    receipt.list(&files.existing(), &files.rdb);
    receipt.write(directory)?;
    receipt::set_gone_back(directory, true)?;
    let mut summary =
        format!("{} has {} keys, in the format {}", loaded.display(), transfer.keys, format.name());
    summary += &match selection {
        Some(Selection { need, evicted, .. }) => {
            format!(". {evicted} less recently used keys were left out. Redis needs about {need}")
        }
        None => format!(". Redis needs about {need}"),
    };
    Ok(GoneBack { transfer: Some(transfer), summary })
}

fn lock(directory: &Path) -> Result<DataDir, GoBackError> {
    DataDir::open(directory).map_err(|error| match error {
        DataDirError::Taken { path } => GoBackError::Running(path),
        error => TransferError::Node(error.into()).into(),
    })
}

/// Writes the data that Redis can load. Also returns its digest, and the time that the digest is for.
fn write(
    node: &StoppedNode,
    staged: &Staged<'_>,
    (format, known): (Format, Option<Format>),
    databases: usize,
    has_json: &dyn Fn() -> bool,
    selection: Option<&mut Selection>,
) -> io::Result<(Transfer, Digest, UnixMillis)> {
    let high_number = |store: &Store| server::high_number(store, databases);
    let mut selects = selection.map(|it| move |seen: Seen<'_>, value: ValueRef<'_>| it.accepts(seen, value));
    let refuses = |store: &Store, value: ValueRef<'_>| {
        if store.index() >= databases {
            Some(format!("store {} is not one of Redis's {databases} databases", store.name()))
        } else {
            let lacks_module = value.as_json().is_some() && !has_json();
            lacks_module
                .then(|| format!("JSON requires a module; if Redis has it, add json to {GO_BACK_VARIABLE}"))
        }
    };
    let (mut digest, now) = (Digest::default(), unix_millis());
    let target = Target {
        format,
        saved_for: Some(known.map_or("", Format::name)),
        database: &|store| Some(high_number(store).unwrap_or(store.index())),
        refuses: &refuses,
        selects: selects.as_mut().map(|selects| selects as _),
        written: &mut |database, entry| digest.join(digest_of(database, entry, format, now)),
    };
    let mut transfer = export::write(node, BufWriter::new(staged.rdb.file()), target)?;
    for store in node.registry.all().filter(|store| store.index() < databases && high_number(store).is_none())
    {
        if !database::is_numbered(store.index(), &store.name()) {
            transfer.warnings.push(format!("store {} becomes database {}", store.name(), store.index()));
        }
    }
    if format.refuses_functions().is_none() {
        node.libraries.iter().for_each(|code| digest.join(digest_of_library(code)));
    }
    Ok((transfer, digest, now))
}

/// The digest of the keys and libraries in an RDB file.
fn read_back(path: &Path, format: Format, now: UnixMillis) -> io::Result<Digest> {
    let mut digest = Digest::default();
    for record in RedisFiles::open(&RealDisk, path, &Limits::default()).map_err(io::Error::other)? {
        match record.map_err(io::Error::other)? {
            Record::Rdb(Item::Entry(entry)) => {
                digest.join(digest_of(entry.database, &(&entry).into(), format, now))
            }
            Record::Rdb(Item::Function(code)) => digest.join(digest_of_library(&code)),
            _ => {}
        }
    }
    Ok(digest)
}

fn digest_of(database: u32, entry: &EntryRef<'_>, format: Format, now: UnixMillis) -> Digest {
    let mut digest = match entry.value.as_stream() {
        // The older formats lack parts of a stream's state.
        Some(stream) if format != Format::Redis8_8 => digest::of_stream_entries(stream),
        _ => digest::of_content(entry.value, now),
    };
    digest.mix(entry.key);
    digest.mix(&database.to_le_bytes());
    digest.mix(&entry.deadline.map_or(0, |at| at.min(i64::MAX.cast_unsigned())).to_le_bytes());
    digest
}

fn digest_of_library(code: &[u8]) -> Digest {
    let mut digest = Digest::default();
    digest.mix(code);
    digest
}
