//! Imports Redis or Valkey data into a data directory, and exports one to an RDB file. No node may be using the
//! directory.

mod databases;
mod emptied;
mod import;
mod placeholders;
mod replayed;
mod replayer;
mod staging;
mod stopped;

pub use import::ImportOptions;
pub use import::import;
pub use import::import_with;
pub use replayed::limit_memory;
pub use replayed::replay_in_memory;
pub use replayer::Replayer;
pub(crate) use stopped::cluster_partitions;

use std::io;
use std::io::BufWriter;
use std::path::Path;
use std::path::PathBuf;

use thiserror::Error;

use crate::clock::unix_millis;
use crate::command::ReplyError;
use crate::config::Config;
use crate::config::ProcessLimit;
use crate::engine::replay::ReplayError;
use crate::import_export::stopped::StoppedNode;
use crate::node::NodeError;
use crate::persistence::backup::OutputFile;
use crate::persistence::backup::catalog::index_not_exported;
use crate::persistence::redis_files;
use crate::rdb::Format;
use crate::rdb::file::EntryRef;
use crate::rdb::file::FileWriter;
use crate::rdb::file::WriteError;
use crate::rdb::file::describe_key;
use crate::recovery::SnapshotError;
use crate::store::lifecycle::Refusal;
use crate::telemetry::Telemetry;

/// Why an import or an export failed.
#[derive(Debug, Error)]
pub enum TransferError {
    /// The temporary node cannot be built, or cannot load its data.
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error("{0}: the data directory already contains data; choose an empty one with --data-dir")]
    Occupied(PathBuf),
    /// The directory belongs to a cluster, which would overwrite or ignore the keys.
    #[error(
        "{0}: the data directory belongs to a cluster member; start the cluster and run `hypercache import FILE \
         --url URL`. Nothing was changed"
    )]
    Member(PathBuf),
    /// The cluster metadata or the function libraries cannot be read.
    #[error("{0}")]
    Unreadable(String),
    #[error("{0}: the data directory contains no data")]
    Empty(PathBuf),
    /// The imported data would be lost, because the store is not persistent.
    #[error("store {0} has persistence disabled; enable it, for example with --persistence aof+snapshot")]
    NotPersistent(String),
    #[error(transparent)]
    Files(#[from] redis_files::ReadError),
    #[error("{0}: no data to import")]
    Nothing(PathBuf),
    #[error(
        "cannot replay a command from the append-only file: {0}; import an RDB file of the source instead"
    )]
    Command(#[from] ReplayError),
    /// An append-only file ends in the middle of a command.
    #[error("{0}; use --allow-partial to import the commands before it. Nothing was changed")]
    Truncated(redis_files::Torn),
    #[error("the data does not fit in the memory limit of {0}. Nothing was changed")]
    Memory(ProcessLimit),
    #[error("cannot write a key: {0}")]
    Keyspace(ReplyError),
    #[error("cannot create a store for database {database}: {refusal}")]
    Store { database: u32, refusal: Refusal },
    #[error("cannot load a function library: {0}")]
    Function(ReplyError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error("{path}: {error}")]
    Target { path: PathBuf, error: io::Error },
}

/// The result of an import or an export.
#[derive(Debug, Default)]
pub struct Transfer {
    /// Keys that were transferred.
    pub keys: u64,
    /// Keys that were skipped because they had expired.
    pub expired: u64,
    pub functions: u64,
    /// AOF commands that were replayed.
    pub commands: u64,
    /// The items that were skipped, each with the reason.
    pub left_out: Vec<String>,
    /// Anything else that the operator should know.
    pub warnings: Vec<String>,
}

/// Exports a data directory to an RDB file in the given format. Each store becomes the database with its index. After
/// an error, no partial file appears at `to`.
pub fn export(
    config: &Config,
    telemetry: &Telemetry,
    to: &Path,
    format: Format,
) -> Result<Transfer, TransferError> {
    let node = StoppedNode::load(config, telemetry)?;
    let written = OutputFile::create(to).and_then(|output| {
        let transfer = write(&node, BufWriter::new(output.file()), format)?;
        output.commit().map(|()| transfer)
    });
    let mut transfer = written.map_err(|error| TransferError::Target { path: to.to_owned(), error })?;
    if node.is_member {
        let warning = "this is one node of a cluster, so the file has only the partitions that it holds; to export \
                       the whole cluster, start it and use --url";
        transfer.warnings.push(warning.to_owned());
    }
    Ok(transfer)
}

fn write(node: &StoppedNode, target: impl io::Write, format: Format) -> io::Result<Transfer> {
    let mut file = FileWriter::new(target, format);
    let (mut transfer, now) = (Transfer::default(), unix_millis());
    for code in &node.libraries {
        file.function(code)?;
        transfer.functions += 1;
    }
    for store in node.registry.all() {
        let (keyspace, census) = (store.keyspace(), store.census());
        let number = u32::try_from(store.index()).unwrap_or(u32::MAX);
        file.database(number, census.keys as u64, census.expiring as u64)?;
        transfer
            .warnings
            .extend(store.indexes().iter().map(|index| index_not_exported(&store.name(), index)));
        let mut outcome = Ok(());
        keyspace.scan(0, usize::MAX, |seen| {
            if outcome.is_err() {
                return;
            }
            if seen.expired(now) {
                transfer.expired += 1;
                return;
            }
            let (key, deadline, idle) = (seen.key(), seen.deadline(), Some(seen.idle_seconds(now)));
            let written = seen.with_value(|value| {
                if let Some(loss) = format.loses(value) {
                    transfer.warnings.push(format!("{}: {loss}", describe_key(number, key)));
                }
                file.entry(&EntryRef { key, value, deadline, idle, frequency: None })
            });
            match written {
                Ok(Ok(())) => transfer.keys += 1,
                Ok(Err(error @ WriteError::Refused { .. })) => transfer.left_out.push(error.to_string()),
                Ok(Err(WriteError::Target(error))) => outcome = Err(error),
                Err(damaged) => transfer.left_out.push(format!("{}: {damaged}", describe_key(number, key))),
            }
        });
        outcome?;
    }
    file.finish()?;
    Ok(transfer)
}
