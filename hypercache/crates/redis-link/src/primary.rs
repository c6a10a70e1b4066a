//! Serves `SYNC` and `PSYNC`, from a standalone node or from the leader of the unsharded numbered databases.
//!
//! Each replica has a `sender` thread, which writes a `snapshot` and then passes `store::feed` to the connection. Before
//! that, `probe` finds out what the replica can load, and `attempts` delays a replica whose links keep failing.

mod attempts;
mod coverage;
mod probe;
mod sender;
mod snapshot;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

pub use attempts::Refused;
pub(crate) use coverage::Indexes;
use hypercache_command::ReplyError;
use hypercache_config::Config;
use hypercache_session::Client;
use hypercache_store::feed::Position;
use hypercache_telemetry::events::redis_replication::RedisReplicaRefused;
use hypercache_telemetry::{Event, catalogue};
use parking_lot::Mutex;
pub use probe::Assumptions;

use crate::Dependencies;
use crate::primary::attempts::{Attempts, Peer};
use crate::primary::coverage::Baseline;
use crate::primary::sender::Sender;

/// The most connected replicas. Each replica takes a thread.
const REPLICAS_MAX: usize = 16;

/// The `REPLCONF capa` of a HyperCache node, and the auxiliary field of an RDB file that has a command for one.
pub const NODE_CAPABILITY: &str = "hypercache";

/// A node's role as a primary.
pub struct Primary {
    node: Dependencies,
    data_dir: PathBuf,
    /// By client ID.
    replicas: Mutex<BTreeMap<u64, Replica>>,
    baseline: Mutex<Option<Baseline>>,
    attempts: Mutex<Attempts>,
    assumptions: Mutex<Assumptions>,
    /// For `INFO stats`.
    pub syncs: SyncCounts,
}

/// The counts of sync requests.
#[derive(Debug, Default)]
pub struct SyncCounts {
    /// Full syncs.
    pub full: AtomicU64,
    /// Accepted partial resyncs.
    pub partial: AtomicU64,
    /// Refused partial resyncs.
    pub partial_refused: AtomicU64,
}

/// What a client has declared with `REPLCONF`.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The client's host, if it differs from the address of the connection.
    pub host: Option<String>,
    /// The port on which the replica serves clients.
    pub port: u16,
    /// The client wants the RDB file and no stream.
    pub is_rdb_only: bool,
    /// The client wants no keys in the file.
    pub omits_keys: bool,
    /// The client wants no function libraries in the file.
    pub omits_functions: bool,
    /// The client is a HyperCache node.
    pub is_node: bool,
    /// The client's major version. Only Valkey announces its version.
    pub valkey_major: Option<u32>,
}

impl Options {
    /// Whether the client is a server, which retries by itself, and not a tool.
    fn is_replica(&self) -> bool {
        self.port != 0 && !self.is_rdb_only
    }

    /// The error code of a refusal. After `NOMASTERLINK` a replica keeps its data and its offset, and asks again in a
    /// second. After `ERR` it tries `SYNC`, and then reconnects without a pause.
    fn refusal_code(&self, code: &'static str) -> &'static str {
        if self.is_replica() { "NOMASTERLINK" } else { code }
    }
}

/// How a client has asked for the data.
#[derive(Debug, Clone)]
pub enum Request {
    /// `SYNC`.
    Sync,
    /// `PSYNC`, with the position at which it would continue.
    Psync(Option<Position>),
}

/// A connected replica, as `INFO` and `ROLE` show it.
#[derive(Debug, Clone)]
pub struct Replica {
    /// The replica's host.
    pub host: String,
    /// The replica's port.
    pub port: u16,
    /// `wait_bgsave`, `send_bulk` or `online`.
    pub state: &'static str,
    /// The offset that the replica has acknowledged.
    pub offset: u64,
    /// When the replica last acknowledged an offset, or else when it connected.
    pub acknowledged: Instant,
    /// When the replica first acknowledged an offset. The sender reads this after the replica has disconnected.
    first_acknowledged: Arc<OnceLock<Instant>>,
}

/// Keeps a replica's sender running. It lives in the replica's session.
pub struct Registration {
    primary: Arc<Primary>,
    client: u64,
}

impl Primary {
    pub(super) fn new(config: &Config, node: Dependencies) -> Self {
        let data_dir = config.node.data_dir.clone();
        Self {
            node,
            data_dir,
            replicas: Mutex::default(),
            baseline: Mutex::default(),
            attempts: Mutex::default(),
            assumptions: Mutex::default(),
            syncs: SyncCounts::default(),
        }
    }

    /// Starts to send data to a client's mailbox.
    ///
    /// # Errors
    /// This node cannot serve a replica.
    pub fn serve(
        self: &Arc<Self>,
        client: &Arc<Client>,
        options: Options,
        request: Request,
    ) -> Result<Registration, ReplyError> {
        let host = options.host.clone().unwrap_or_else(|| client.address.ip().to_canonical().to_string());
        let (peer, first_acknowledged) = ((host.clone(), options.port), Arc::default());
        let refuse = |error: ReplyError| {
            self.refuse(client, &peer, &error.text);
            ReplyError::relayed(options.refusal_code(error.prefix), error.text)
        };
        self.coverage(options.is_rdb_only).map_err(refuse)?;
        let replica = Replica {
            host,
            port: options.port,
            state: "wait_bgsave",
            offset: 0,
            acknowledged: Instant::now(),
            first_acknowledged: Arc::clone(&first_acknowledged),
        };
        let mut replicas = self.replicas.lock();
        if replicas.len() >= REPLICAS_MAX {
            return Err(refuse(ReplyError::text(format!("there are already {REPLICAS_MAX} replicas"))));
        }
        replicas.insert(client.id, replica);
        drop(replicas);
        let registration = Registration { primary: Arc::clone(self), client: client.id };
        let sender = Sender {
            primary: Arc::clone(self),
            client: Arc::clone(client),
            options,
            peer,
            first_acknowledged,
        };
        let thread = std::thread::Builder::new().name("redis-replica".to_owned());
        thread
            .spawn(move || sender.run(&request))
            .map_err(|error| ReplyError::with_prefix("TRYAGAIN", error.to_string()))?;
        Ok(registration)
    }

    fn refuse(&self, client: &Client, peer: &Peer, reason: &str) {
        catalogue::REDIS_REPLICA_REFUSALS.of(&[]).increment(1);
        if self.attempts.lock().refuse(peer, reason, Instant::now()) {
            RedisReplicaRefused { client: client.address, message: reason }.emit();
        }
    }

    /// The replicas that keep asking and are refused.
    pub fn refused(&self) -> Vec<Refused> {
        self.attempts.lock().refused(Instant::now())
    }

    /// What is assumed about replicas that cannot be asked.
    pub fn assumptions(&self) -> Assumptions {
        *self.assumptions.lock()
    }

    /// Changes the assumptions, and lets refused replicas try again immediately.
    pub fn assume(&self, change: impl FnOnce(&mut Assumptions)) {
        change(&mut self.assumptions.lock());
        self.attempts.lock().end_backoffs();
    }

    /// The connected replicas.
    pub fn replicas(&self) -> Vec<Replica> {
        self.replicas.lock().values().cloned().collect()
    }

    /// The client IDs of the replicas.
    pub fn client_ids(&self) -> Vec<u64> {
        self.replicas.lock().keys().copied().collect()
    }

    /// Records a `REPLCONF ACK`.
    pub fn acknowledge(&self, client: u64, offset: u64) {
        self.change(client, |replica| {
            (replica.offset, replica.acknowledged) = (offset, Instant::now());
            replica.first_acknowledged.get_or_init(Instant::now);
        });
    }

    /// Returns whether the replica is still connected.
    fn change(&self, client: u64, change: impl FnOnce(&mut Replica)) -> bool {
        self.replicas.lock().get_mut(&client).map(change).is_some()
    }

    /// Asks the replicas to acknowledge the writes so far. Returns the position after those writes, if there is a
    /// stream.
    pub fn request_acknowledgements(&self) -> Option<Position> {
        self.maintain_stream();
        let position = self.node.registry.feed.position()?;
        self.node.registry.feed.append_global(["REPLCONF", "GETACK", "*"].map(str::as_bytes));
        Some(position)
    }

    /// The number of replicas that have acknowledged a position.
    pub fn acknowledgements(&self, position: &Position) -> usize {
        let is_current = self.node.registry.feed.position().is_some_and(|end| end.id == position.id);
        let has_it =
            |replica: &&Replica| is_current && replica.state == "online" && replica.offset >= position.offset;
        self.replicas.lock().values().filter(has_it).count()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.primary.replicas.lock().remove(&self.client);
    }
}
