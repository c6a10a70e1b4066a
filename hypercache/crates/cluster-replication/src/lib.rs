//! Replicates each partition from its leader to its replicas.
//!
//! The cluster map names each partition's leader, replicas and in-sync set (`cluster::metadata`). The leader appends
//! its writes to the partition's `stream`, and `commit` ties them to WAL records. A `sender` ships them to each
//! replica, where `handler` admits them and the `receiver` applies them in order (`apply`). Replies wait until every
//! in-sync replica has acknowledged.
//!
//! `roles` follows the map, `isr` proposes changes to the in-sync set, and `life_cycle` derives each replica's state.
//! For a replica that is out of sync, the `spooler` saves the writes on disk and `catch_up` sends them; `full_sync`
//! rebuilds a replica that cannot resume. `verify` detects replicas that have diverged. `leaderless` reports this
//! node's positions while a partition has no leader. `read_lease` lets in-sync replicas serve reads. `stopping` has the
//! steps of a planned stop.

pub mod apply;
pub mod backlog;
mod broadcast;
mod catch_up;
mod commit;
pub mod fsync_query;
mod full_sync;
mod handler;
pub mod isr;
mod leaderless;
mod life_cycle;
mod local_storage;
pub mod memory;
pub mod message;
pub mod positions;
pub mod read_lease;
mod receiver;
mod roles;
mod sender;
pub mod signal;
mod spool;
mod spooler;
mod staged_image;
pub mod status;
mod stopping;
pub mod stream;
mod throttle;
pub mod verify;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::thread::Thread;
use std::time::{Duration, Instant};

use hypercache_cluster::host::RoamingTasks;
use hypercache_cluster::peers::{Answer, CallError, Kind, Request};
use hypercache_cluster::{NodeId, Peers, View, map};
use hypercache_command_engine::Disposal;
use hypercache_command_engine::blocking::Waiters;
use hypercache_config::{Fsync, PlacementGroup};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_persistence_files::record;
use hypercache_persistence_files::record::ReplayInputs;
use hypercache_persistence_files::scratch::SpoolSpace;
use hypercache_session::pending_commit::PendingCommit;
use hypercache_store::recorder::Sequence;
use hypercache_store::streams::{Awaited, ForwardReason, Partition, Read, Section, Streams, WalRecord};
use hypercache_store::{Registry, Store, streams};
use hypercache_telemetry::{Telemetry, catalogue};
pub use local_storage::LocalStorage;
use metrics::Counter;
use parking_lot::Mutex;
use tokio::runtime;
use tokio::runtime::Runtime;

use crate::backlog::Position;
use crate::handler::ReceiverThread;
use crate::isr::MetadataClient;
use crate::positions::{Place, Positions};
use crate::signal::SenderSignal;
use crate::stream::{FLUSH_ENTRIES, Over, Stream};

/// The number of threads that run the role managers. They also run the senders while no writing thread does.
const THREADS: usize = 1;

pub struct Dependencies {
    pub registry: Arc<Registry>,
    pub view: Arc<View>,
    pub peers: Arc<dyn Peers>,
    /// The local storage, which must persist an entry before this node acknowledges the entry.
    pub durability: Arc<dyn LocalStorage>,
    /// The blocked clients.
    pub waiters: Arc<Waiters>,
    /// Frees large values in the background.
    pub disposal: Disposal,
    /// Metrics, logs and traces. Its meters also count the changes that make a snapshot due.
    pub telemetry: Telemetry,
    /// The directory for spools and staged full syncs.
    pub data_dir: PathBuf,
    /// `cluster.spool_max_size`.
    pub spool_bytes_max: u64,
}

/// The counters of entries and bytes in one direction: sent or received.
struct Flow {
    entries: Counter,
    bytes: Counter,
    /// The value of the `bytes` metric, which cannot be read back.
    total_bytes: AtomicU64,
}

impl Flow {
    fn add_bytes(&self, bytes: u64) {
        self.bytes.increment(bytes);
        self.total_bytes.fetch_add(bytes, Relaxed);
    }
}

#[derive(derive_more::Debug)]
#[debug("Replication")]
pub struct Replication {
    deps: Dependencies,
    metadata_client: OnceLock<Arc<dyn MetadataClient>>,
    /// By placement group and partition number. A group's streams are created when it first appears in the map.
    streams: [OnceLock<Box<[Stream]>>; PlacementGroup::COUNT],
    /// Groups with this ID or higher have no streams. The bound matters because senders visit all streams for each
    /// message.
    groups_end: AtomicUsize,
    /// The position of each partition on this node.
    pub positions: Arc<Positions>,
    memory: Arc<memory::Memory>,
    read_leases: read_lease::ReadLeases,
    /// The last WAL record that an acknowledgement required to be synced.
    awaited_sync: AtomicU64,
    set_aside: Mutex<leaderless::SetAside>,
    spool_space: Arc<SpoolSpace>,
    spooler: OnceLock<Thread>,
    /// The bytes of full syncs and spooled writes that this node has received.
    transferred_bytes: AtomicU64,
    /// Whether the data is loaded. Until then, the node counts as the leader of every partition.
    has_loaded: AtomicBool,
    has_begun: AtomicBool,
    /// Set once, when `has_caught_up` first holds.
    was_in_sync: AtomicBool,
    /// Since when `has_caught_up` has waited only for partitions without a leader.
    leaderless_since: Mutex<Option<Instant>>,
    stop: stopping::Stop,
    senders: Mutex<BTreeMap<NodeId, Arc<SenderSignal>>>,
    /// The senders and their connections.
    sending: Arc<RoamingTasks>,
    /// The receiver threads, by node and kind of request.
    followers: Mutex<BTreeMap<(NodeId, u8), Arc<ReceiverThread>>>,
    runtime: Mutex<Option<Runtime>>,
    handle: runtime::Handle,
    sent: Flow,
    received: Flow,
}

impl Replication {
    /// Creates the replication state of a cluster node. Until its data is loaded, it counts as the leader of
    /// everything.
    pub fn new(deps: Dependencies) -> io::Result<Arc<Self>> {
        let telemetry = deps.telemetry.clone();
        let runtime = runtime::Builder::new_multi_thread()
            .on_thread_start(move || telemetry.adopt_thread())
            .worker_threads(THREADS)
            .thread_name("replication")
            .enable_all()
            .build()?;
        let sending = RoamingTasks::start(runtime.handle());
        deps.peers.replicate_on(&sending);
        let flow = |entries, bytes| Flow {
            entries: catalogue::REPLICATION_ENTRIES.of(&[entries]),
            bytes: catalogue::REPLICATION_BYTES.of(&[bytes]),
            total_bytes: AtomicU64::new(0),
        };
        let replication = Arc::new(Self {
            sent: flow("sent", "sent"),
            received: flow("applied", "received"),
            positions: Arc::new(Positions::new(
                deps.view.me().map_or(0, |me| me.0),
                deps.registry.partitions(),
            )),
            memory: Arc::default(),
            read_leases: read_lease::ReadLeases::default(),
            awaited_sync: AtomicU64::new(0),
            set_aside: Mutex::default(),
            spool_space: Arc::new(SpoolSpace::new(deps.data_dir.clone(), deps.spool_bytes_max)),
            spooler: OnceLock::new(),
            transferred_bytes: AtomicU64::new(0),
            deps,
            metadata_client: OnceLock::new(),
            streams: [const { OnceLock::new() }; PlacementGroup::COUNT],
            groups_end: AtomicUsize::new(0),
            has_loaded: AtomicBool::new(false),
            has_begun: AtomicBool::new(false),
            was_in_sync: AtomicBool::new(false),
            leaderless_since: Mutex::default(),
            stop: stopping::Stop::default(),
            senders: Mutex::default(),
            sending,
            followers: Mutex::default(),
            handle: runtime.handle().clone(),
            runtime: Mutex::new(Some(runtime)),
        });
        #[cfg(debug_assertions)]
        replication.plant_read_fault_of_environment();
        let weak = Arc::downgrade(&replication);
        let spooler =
            std::thread::Builder::new().name("spooler".to_owned()).spawn(move || spooler::run(&weak))?;
        replication.spooler.get_or_init(|| spooler.thread().clone());
        Ok(replication)
    }

    fn wake_spooler(&self) {
        self.spooler.get().inspect(|thread| thread.unpark());
    }

    /// The bytes received from leaders, and the bytes sent to replicas.
    pub fn traffic(&self) -> (u64, u64) {
        (self.received.total_bytes.load(Relaxed), self.sent.total_bytes.load(Relaxed))
    }

    /// Records that the data is loaded. From now on, the node leads a replicated partition only if the map says so.
    pub fn note_loaded(&self) {
        self.positions.end_loading();
        self.has_loaded.store(true, Release);
    }

    /// Gives access to the cluster metadata. A node that stops before `begin` announces its stop there.
    pub fn connect(&self, metadata_client: Arc<dyn MetadataClient>) {
        self.metadata_client.get_or_init(|| metadata_client);
    }

    /// Starts to follow the map. The data must be loaded, and the cluster must have recorded this node's restart.
    pub fn begin(self: &Arc<Self>, metadata_client: Arc<dyn MetadataClient>) {
        self.connect(metadata_client);
        self.note_loaded();
        if !self.has_begun.swap(true, Release) {
            let (view, replication) = (Arc::clone(&self.deps.view), Arc::downgrade(self));
            self.make_streams(&view.map().clone());
            self.start_replica_reads();
            self.handle.spawn(leaderless::run(Arc::downgrade(self)));
            self.handle.spawn(async move {
                let mut version = 0;
                loop {
                    view.newer_than(version).await;
                    let Some(replication) = replication.upgrade() else { return };
                    let map = Arc::clone(&view.map());
                    version = map.version;
                    replication.make_streams(&map);
                }
            });
        }
    }

    /// Stops all background work.
    pub fn stop(&self) {
        if let Some(runtime) = self.runtime.lock().take() {
            runtime.shutdown_background();
        }
        self.followers.lock().clear();
    }

    /// Creates the streams of groups that are new to the map, and starts a role task for each.
    fn make_streams(self: &Arc<Self>, map: &map::ClusterMap) {
        for (&group, partitions) in &map.placements {
            let slot = &self.streams[usize::from(group.id())];
            if slot.get().is_some() {
                continue;
            }
            self.groups_end.fetch_max(usize::from(group.id()) + 1, AcqRel);
            let shards = self.deps.registry.shards_per_partition(group);
            // This node starts as the leader of an unreplicated partition, so routing alone decides which node serves
            // it.
            let stream = |number| {
                let partition = Partition { group, number };
                let stream = Stream::new(partition, shards, group.factor() == 1);
                self.resume(&stream);
                stream
            };
            let count = u16::try_from(partitions.len()).unwrap_or(u16::MAX);
            for stream in slot.get_or_init(|| (0..count).map(stream).collect()) {
                self.resume_full_sync(stream);
                self.handle.spawn(roles::run(Arc::downgrade(self), stream.partition));
            }
        }
    }

    /// Stops accepting entries. Returns the positions of the partitions whose data is entirely in the WAL.
    pub fn seal(&self) -> Vec<Place> {
        let is_logged = |partition| self.stores_of(partition).all(|store| store.wal_policy().is_some());
        let place = |stream: &Stream| {
            let Position { era, index: entry } = stream.seal()?;
            if let Some(mut slot) = self.positions.lock(stream.partition).filter(|slot| slot.mark.resumable) {
                slot.mark.unlogged = self.has_unlogged_data(stream.partition);
            }
            let Partition { group, number: partition } = stream.partition;
            is_logged(stream.partition).then_some(Place { group, partition, era, entry })
        };
        self.streams().filter_map(place).collect()
    }

    /// The stream of a partition, if the map has it.
    pub fn stream(&self, partition: Partition) -> Option<&Stream> {
        self.streams[usize::from(partition.group.id())].get()?.get(usize::from(partition.number))
    }

    pub fn streams(&self) -> impl Iterator<Item = &Stream> {
        let groups = &self.streams[..self.groups_end.load(Acquire)];
        groups.iter().filter_map(OnceLock::get).flat_map(|streams| streams.iter())
    }

    /// The streams that accept entries.
    fn open_streams(&self) -> impl Iterator<Item = &Stream> {
        self.streams().filter(|stream| stream.is_open())
    }

    pub fn registry(&self) -> &Registry {
        &self.deps.registry
    }

    /// Extends `due` with the WAL records that earlier acknowledgements still wait for, because acknowledging a
    /// position covers all entries before it.
    fn with_earlier_records(&self, mut due: PendingCommit) -> PendingCommit {
        let Some(log) = self.deps.durability.wal() else { return due };
        let own = due.logged.filter(|(_, fsync)| *fsync == Fsync::Always).map_or(0, |(sequence, _)| sequence);
        let awaited = self.awaited_sync.fetch_max(own, AcqRel);
        if awaited > log.synced() {
            due.add_logged(awaited, Fsync::Always);
        } else if due.logged.is_none() && log.written() < log.appended() {
            due.add_logged(log.appended(), Fsync::Never);
        }
        due
    }

    fn view(&self) -> &Arc<View> {
        &self.deps.view
    }

    fn peers(&self) -> &Arc<dyn Peers> {
        &self.deps.peers
    }

    /// Sends a message on the replication lane.
    fn call(&self, to: NodeId, message: &message::Message, deadline: Duration) -> Answer<CallError> {
        self.peers().call(to, Request::new(Kind::Replicate, message.write(), deadline))
    }

    fn metadata_client(&self) -> &dyn MetadataClient {
        &**self
            .metadata_client
            .get()
            .expect("`begin` connects the metadata client before any role task starts")
    }

    fn version(&self) -> u64 {
        self.deps.view.map().version
    }

    /// Sets a stream's replicas from the map and the pending proposals.
    fn set_followers(
        self: &Arc<Self>,
        stream: &Stream,
        wanted: &map::Partition,
        pending: &std::collections::BTreeSet<NodeId>,
    ) {
        let me = self.view().me();
        let all = wanted.replicas.iter().chain(&wanted.in_sync).copied();
        let mut others: Vec<NodeId> = all.filter(|node| Some(*node) != me).collect();
        others.sort_unstable();
        others.dedup();
        let required = |node: &NodeId| wanted.in_sync.contains(node) || pending.contains(node);
        let followers: Vec<_> =
            others.into_iter().map(|node| (node, required(&node), self.sender(node))).collect();
        // While a partition moves it has one replica more than it needs.
        let is_short = stream.partition.is_short(wanted.in_sync.len());
        stream.set_followers(&followers, is_short);
        self.review_read_leases(stream);
        if followers.iter().any(|(_, is_required, _)| !is_required) {
            self.wake_spooler();
        }
    }

    /// The signal that wakes the sender for a node. Starts the sender on first use.
    fn sender(self: &Arc<Self>, to: NodeId) -> Arc<SenderSignal> {
        let mut senders = self.senders.lock();
        let signal = senders.entry(to).or_insert_with(|| {
            let signal = Arc::<SenderSignal>::default();
            self.sending.spawn(sender::run(Arc::downgrade(self), to, Arc::clone(&signal)));
            signal
        });
        Arc::clone(signal)
    }

    /// Wakes the senders for the entries up to `awaited`.
    pub fn flush(&self, awaited: Awaited) {
        if let Some(stream) = self.stream(awaited.partition) {
            stream.flush(awaited.index);
        }
    }

    /// Flushes all streams and sends their entries on this thread, unless an earlier flush has covered `awaited`. See
    /// `RoamingTasks::run_here` for the threads that may call it.
    pub fn send(&self, awaited: &[Awaited]) {
        let is_due =
            |it: &Awaited| self.stream(it.partition).is_some_and(|stream| stream.flushed() < it.index);
        if awaited.iter().any(is_due) {
            self.sending.run_here(|| self.flush_all());
        }
    }

    /// Like `send`, for the entries that a stream has flushed by itself. They must not wait for the thread that was
    /// woken to send them, because that may be the calling thread, in the middle of a long round.
    pub fn send_flushed(&self, awaited: &[Awaited]) {
        let is_far = |it: &Awaited| {
            self.stream(it.partition).is_some_and(|stream| it.index >= stream.confirmed() + FLUSH_ENTRIES)
        };
        if self.sending.is_waiting() && awaited.iter().any(is_far) {
            self.sending.run_here(|| {});
        }
    }

    /// Waits until all required replicas have an entry. After an error, the entry may or may not survive.
    pub async fn confirmed(&self, Awaited { partition, term, index }: Awaited) -> Result<(), Over> {
        self.stream(partition).ok_or(Over)?.until_confirmed(term, index).await
    }
}

impl Streams for Replication {
    fn leads(&self, partition: Partition) -> bool {
        match self.stream(partition) {
            Some(stream) => stream.leads(),
            None => partition.group.factor() == 1 || !self.has_loaded.load(Acquire),
        }
    }

    fn has_local_replica(&self, partition: Partition) -> bool {
        let (view, me) = (self.view(), self.view().me());
        // The lease proves that the map is current, and by that map this node received each write before it was
        // acknowledged.
        view.may_serve_at(Instant::now())
            && view.map().get(partition).is_some_and(|known| me.is_some_and(|me| known.is_current(me)))
            && self.stream(partition).is_some_and(|stream| stream.state().copy.is_none())
    }

    fn read_time(&self, partition: Partition, hash: u64, now: Instant) -> Result<UnixMillis, ForwardReason> {
        self.time_of_read(partition, hash, now)
    }

    fn has_confirmed_writes(&self, partition: Partition, now: Instant) -> bool {
        self.leads_or_has_lease(partition, now)
    }

    fn note_replica_read(&self, partition: Partition, store: &Store, key: &[u8], read: Read) {
        self.queue_read(partition, store, key, read);
    }

    fn suspend_replica_reads(&self) {
        self.suspend_read_leases();
    }

    fn check_clock(&self) {
        self.suspend_after_clock_step();
    }

    fn has_replicas(&self, partition: Partition) -> bool {
        self.stream(partition).is_some_and(Stream::is_open)
    }

    fn is_short(&self, partition: Partition) -> bool {
        self.stream(partition).is_some_and(|stream| stream.is_open() && stream.is_short())
    }

    fn reserve_on_replicas(&self, partition: Partition, bytes: u64) -> bool {
        !self.has_replicas(partition) || self.reserve_remotely(partition, bytes)
    }

    fn flush_all(&self) {
        self.open_streams().for_each(|stream| stream.flush(stream.last()));
    }

    fn note_memory_change(&self) {
        self.memory.changed.notify_one();
    }

    fn commit(&self, entries: &mut [streams::Entry], wal: Option<WalRecord<'_>>) -> Option<Sequence> {
        self.submit(entries, wal)
    }

    fn commit_departure(&self, at: Section, store: &Store, key: &[u8], now: UnixMillis) {
        let delete_in = |store: u64| {
            let mut record = Vec::with_capacity(key.len() + 48);
            let with = ReplayInputs { store, now, ..ReplayInputs::default() };
            record::push(&mut record, with, [b"DEL", key].into_iter());
            record
        };
        let entry = streams::Entry {
            partition: at.partition,
            record: delete_in(store.shared_as()),
            shards: [at.shard].into_iter().collect(),
            is_unlogged: store.wal_policy().is_none(),
        };
        // Even an expiry needs a WAL record, because it advances the position: the key must be absent at that position.
        let logged = self.registry().recorder().zip(store.wal_policy());
        let mut record = logged.map(|_| delete_in(store.disk_id())).unwrap_or_default();
        let wal = logged.map(|(recorder, wal_policy)| WalRecord {
            recorder,
            record: &mut record,
            store: store.index(),
            wal_policy,
        });
        self.submit(&mut [entry], wal);
        // No reply waits for a key that a background thread removes.
        if let Some(stream) = self.stream(at.partition) {
            stream.flush(stream.last());
        }
    }

    fn unconfirmed(&self, at: Section) -> Option<Awaited> {
        self.stream(at.partition)?.unconfirmed(at.shard)
    }

    fn all_unconfirmed(&self) -> Vec<Awaited> {
        self.open_streams().filter_map(Stream::all_unconfirmed).collect()
    }
}

impl Drop for Replication {
    fn drop(&mut self) {
        self.wake_spooler();
        if let Some(runtime) = self.runtime.get_mut().take() {
            // The drop may happen on one of the runtime's own threads.
            runtime.shutdown_background();
        }
    }
}
