//! Takes over the data of a Redis or a Valkey, and gives it back: without doors, on a data folder that no node uses.

mod replayed;
mod stopped;

pub use replayed::replay_in_memory;
pub(super) use stopped::cluster_partitions;

use std::collections::BTreeMap;
use std::io;
use std::io::BufWriter;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;

use thiserror::Error;
use tokio::sync::mpsc;
use tokio::sync::watch;

use crate::admin::NodeState;
use crate::backup::Source;
use crate::backup::rpc::Responder;
use crate::clock::unix_millis;
use crate::cluster::View;
use crate::cluster::identity;
use crate::cluster::peers::Respond;
use crate::command::Context;
use crate::command::ReplyError;
use crate::command::context::Stamp;
use crate::command::families::database::store_arguments;
use crate::command::spec::Run;
use crate::command::table::table;
use crate::config::Config;
use crate::config::PersistenceMode;
use crate::engine::replay;
use crate::engine::replay::ReplayError;
use crate::keyspace::key::HashSeed;
use crate::node::NodeError;
use crate::node::Parts;
use crate::node::persistence;
use crate::node::transfer::stopped::StoppedNode;
use crate::persistence::DataDir;
use crate::persistence::backup::OutputFile;
use crate::persistence::disk::RealDisk;
use crate::persistence::record::Circumstances;
use crate::persistence::record::Request;
use crate::persistence::redis_files;
use crate::persistence::redis_files::Record;
use crate::persistence::redis_files::RedisFiles;
use crate::rdb::Format;
use crate::rdb::file::Entry;
use crate::rdb::file::EntryRef;
use crate::rdb::file::FileWriter;
use crate::rdb::file::Item;
use crate::rdb::file::WriteError;
use crate::recovery::Opening;
use crate::recovery::Reason;
use crate::recovery::SnapshotError;
use crate::resp::Protocol;
use crate::resp::ReplyWriter;
use crate::store::Store;
use crate::store::lifecycle::Refusal;
use crate::telemetry::Telemetry;
use crate::value::limits::Limits;
use crate::value::number;

/// Why data is not taken over or given back.
#[derive(Debug, Error)]
pub enum TransferError {
    /// A node without doors cannot be made, or its data not be loaded.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The folder has data that would be mixed with what comes.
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
    /// There is nothing to give back.
    #[error("{0}: the data directory contains no data")]
    Empty(PathBuf),
    /// What comes would be gone when this ends.
    #[error("store {0} has persistence disabled; enable it, for example with --persistence aof+snapshot")]
    NotKept(String),
    /// The files cannot be read.
    #[error(transparent)]
    Files(#[from] redis_files::ReadError),
    /// The files have no data at all.
    #[error("{0}: no data to import")]
    Nothing(PathBuf),
    /// A command of an append-only file cannot be run here.
    #[error("cannot replay a command from the append-only file: {0}")]
    Command(#[from] ReplayError),
    /// A store for a database cannot be made.
    #[error("cannot create a store for database {database}: {refusal}")]
    Store {
        /// The number of the database.
        database: u32,
        /// Why not.
        refusal: Refusal,
    },
    /// A library of functions cannot be loaded.
    #[error("cannot load a function library: {0}")]
    Function(ReplyError),
    /// What has come cannot be put on disk.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The file cannot be written.
    #[error("{path}: {error}")]
    Target {
        /// The file.
        path: PathBuf,
        /// What the system says.
        error: io::Error,
    },
}

/// What came of it.
#[derive(Debug, Default)]
pub struct Transfer {
    /// Keys that are there now.
    pub keys: u64,
    /// Keys whose time was over, and which are left out.
    pub expired: u64,
    /// Libraries of functions.
    pub functions: u64,
    /// Changes of append-only files that were made again.
    pub commands: u64,
    /// What could not be taken along, each with the reason.
    pub left_out: Vec<String>,
    /// Anything else that the operator should know.
    pub warnings: Vec<String>,
}

/// Serves this node's partitions to a backup that runs through another node.
pub(super) fn backup_responder(state: &NodeState, view: &Arc<View>) -> Arc<dyn Respond> {
    Arc::new(Responder::new(Source {
        registry: Arc::clone(&state.registry),
        durability: Arc::clone(&state.durability),
        view: Some(Arc::clone(view)),
    }))
}

/// Builds a standalone node without listeners.
fn assemble(config: Config, telemetry: &Telemetry, seed: HashSeed) -> Result<Arc<NodeState>, NodeError> {
    let (stop, _) = mpsc::channel(1);
    let (_, stopping) = watch::channel(false);
    Ok(Parts::assemble(config, None, telemetry.clone(), seed, (stop, stopping), Arc::default(), None)?.state)
}

/// Imports an RDB file, an append-only file or an AOF directory into an empty data directory. Each database keeps its number.
/// One whose number is beyond the store limit becomes the store `dbN` at the highest free index.
///
/// # Errors
/// Something cannot be taken over. The folder may have a part of it then.
pub fn import(config: Config, telemetry: &Telemetry, from: &Path) -> Result<Transfer, TransferError> {
    let directory = config.node.data_dir.clone();
    let is_member = identity::is_member(&RealDisk, &directory.join(identity::DIRECTORY));
    if is_member.map_err(|error| TransferError::Unreadable(error.to_string()))? {
        return Err(TransferError::Member(directory));
    }
    let _lock = DataDir::open(&directory).map_err(NodeError::from)?;
    if Opening::manifest(&RealDisk, &directory).map_err(NodeError::from)?.is_some() {
        return Err(TransferError::Occupied(directory));
    }
    let state = assemble(config, telemetry, HashSeed(rand::random()))?;
    let first = state.registry.all().find(|store| store.persistence_mode() == PersistenceMode::Disabled);
    if let Some(store) = first {
        return Err(TransferError::NotKept(store.name()));
    }
    // A misspelt name must not leave a manifest behind, which would make the next attempt fail.
    RedisFiles::open(&RealDisk, from, &Limits::default())?;
    telemetry.scope(|| persistence::recover(&state, None)).map_err(NodeError::from)?;
    let transfer = load(&state, from)?;
    if let Some(storage) = state.durability.storage() {
        storage.take_snapshots(&storage.kept_stores(), Reason::Command)?;
        storage.close().map_err(|reason| SnapshotError::Disk(io::Error::other(reason)))?;
    }
    Ok(transfer)
}

/// Loads Redis data files into a node's memory.
fn load(state: &NodeState, from: &Path) -> Result<Transfer, TransferError> {
    let files = RedisFiles::open(&RealDisk, from, &Limits::default())?;
    let mut import = Import {
        state,
        transfer: Transfer::default(),
        reply: ReplyWriter::new(Protocol::Resp3),
        indexes: BTreeMap::new(),
    };
    let mut is_empty = true;
    for record in files {
        is_empty = false;
        import.take(record?)?;
    }
    if is_empty {
        return Err(TransferError::Nothing(from.to_owned()));
    }
    let mut transfer = import.transfer;
    transfer.functions = state.scripting.census().libraries as u64;
    transfer.keys = state.registry.all().map(|store| store.census().keys as u64).sum();
    Ok(transfer)
}

struct Import<'a> {
    state: &'a NodeState,
    transfer: Transfer,
    reply: ReplyWriter,
    /// The store index of each database that has been seen.
    indexes: BTreeMap<u32, usize>,
}

impl Import<'_> {
    fn take(&mut self, record: Record) -> Result<(), TransferError> {
        match record {
            Record::Rdb(Item::Entry(entry)) => self.put(entry)?,
            Record::Rdb(Item::Function(code)) => {
                self.state.scripting.load_library(&code).map_err(TransferError::Function)?;
            }
            Record::Rdb(Item::Foreign(foreign)) => self.transfer.left_out.push(foreign.to_string()),
            Record::Rdb(Item::Aux { .. } | Item::Sizes { .. }) => {}
            Record::Command(command) => self.run(&command)?,
            Record::Transaction(commands) => {
                commands.iter().try_for_each(|command| self.run(command))?;
            }
            Record::Torn(torn) => self.transfer.warnings.push(torn.to_string()),
        }
        Ok(())
    }

    fn put(&mut self, entry: Entry) -> Result<(), TransferError> {
        let now = unix_millis();
        if entry.deadline.is_some_and(|deadline| deadline <= now) {
            self.transfer.expired += 1;
            return Ok(());
        }
        let index = self.store(entry.database)?;
        let Some(store) = self.state.registry.get(index) else { return Ok(()) };
        let Entry { key, value, deadline, idle, frequency, .. } = entry;
        let stamp = Stamp { now, seed: 0 };
        let keys = std::iter::once((index, key.as_slice()));
        let context = Context::lock(stamp, &self.state.registry, store, keys);
        let mut context = context.map_err(TransferError::Function)?;
        context.put_anew(index, &key, value, deadline);
        if let Some(count) = frequency {
            context.raise_frequency(&key, count);
        }
        if let Some(seconds) = idle {
            context.set_idle(&key, seconds);
        }
        Ok(())
    }

    fn run(&mut self, command: &redis_files::Command) -> Result<(), TransferError> {
        self.transfer.commands += 1;
        let args = command.args.view();
        if let Run::Script(change) = table().resolve(args).spec.run
            && change.changes_libraries()
        {
            let changed = self.state.scripting.change_libraries_again(change, args, &mut self.reply);
            return changed.map_err(TransferError::Function);
        }
        let index = self.store(command.database)?;
        for at in store_arguments(table().resolve(args), args) {
            if let Some(database) = number::decimal(&args[at]).and_then(|number| u32::try_from(number).ok()) {
                self.store(database)?;
            }
        }
        let now = command.written.map_or_else(unix_millis, |seconds| seconds.saturating_mul(1000));
        let circumstances = Circumstances { now, ..Circumstances::default() };
        let request = Request { circumstances, args };
        Ok(replay::run(&self.state.registry, index, &request, &mut self.reply)?)
    }

    /// The index of the store for a database, which is created on first use.
    fn store(&mut self, database: u32) -> Result<usize, TransferError> {
        if let Some(index) = self.indexes.get(&database) {
            return Ok(*index);
        }
        let (registry, number) = (&self.state.registry, database as usize);
        let failed = |refusal| TransferError::Store { database, refusal };
        let configured = registry.find_by_name(&format!("db{database}")).map(Store::index);
        let is_free = |index: &usize| !self.indexes.values().any(|taken| taken == index);
        let own = Some(number).filter(|index| registry.indexes().contains(index) && is_free(index));
        let index = configured.or(own).or_else(|| registry.highest_vacancy());
        let index = index.ok_or_else(|| failed(Refusal::Full))?;
        let meters = self.state.telemetry.meters();
        let named = |index, name: &str| meters.name_store(index, Some(name));
        registry.create_database((number, index), named).map_err(failed)?;
        self.indexes.insert(database, index);
        Ok(index)
    }
}

/// Writes all data of a folder to an RDB file that servers of this format read. Each store becomes the database of its index.
///
/// # Errors
/// The file is not whole, and not there under its name.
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
        let mut outcome = Ok(());
        keyspace.scan(0, usize::MAX, |seen| {
            if outcome.is_err() {
                return;
            }
            if seen.expired(now) {
                transfer.expired += 1;
                return;
            }
            let entry = EntryRef {
                key: seen.key(),
                value: seen.value(),
                deadline: seen.deadline(),
                idle: Some(seen.idle_seconds(now)),
                frequency: None,
            };
            match file.entry(&entry) {
                Ok(()) => transfer.keys += 1,
                Err(error @ WriteError::Refused { .. }) => transfer.left_out.push(error.to_string()),
                Err(WriteError::Target(error)) => outcome = Err(error),
            }
        });
        outcome?;
    }
    file.finish()?;
    Ok(transfer)
}
