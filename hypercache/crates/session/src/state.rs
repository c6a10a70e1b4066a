//! The state of a client that other connections and the node can see.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU16, AtomicU32, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use hypercache_diagnosis_workload::names::CLIENTS;
use hypercache_resp::Protocol;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::CloseReason;
use crate::limits::{ClientPool, MemoryUsage};
use crate::mailbox::Mailbox;
use crate::meter::Meter;
use crate::pace::Pace;
use crate::parked::Parked;
use crate::tally::{TALLIES, Tally};
use crate::topics::{SubscriptionCounts, Topic};
use crate::tracking_mode::ClientTracking;

/// The attributes that a client sets about itself.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Labels {
    /// `CLIENT SETNAME`.
    pub name: Option<Box<str>>,
    /// `CLIENT SETINFO LIB-NAME`.
    pub library: Option<Box<str>>,
    /// `CLIENT SETINFO LIB-VER`.
    pub library_version: Option<Box<str>>,
    /// `CLIENT CAPA redirect`.
    pub follows_redirects: bool,
}

impl Labels {
    /// The client's name for logs and other nodes. A very long name is truncated, because it is copied many times.
    pub fn short_name(&self) -> Option<&str> {
        const BYTES_MAX: usize = 1024;
        self.name.as_deref().map(|name| &name[..name.floor_char_boundary(BYTES_MAX)])
    }

    pub fn bytes(&self) -> usize {
        [&self.name, &self.library, &self.library_version]
            .into_iter()
            .flatten()
            .map(|label| label.len())
            .sum()
    }
}

/// The route of replies to a client that is connected to another node.
pub trait ReplyPath: std::fmt::Debug + Send + Sync {
    /// Whether a reply could be lost on the way.
    fn is_gone(&self) -> bool;
}

/// A connected client.
#[derive(Debug)]
pub struct Client {
    /// Increasing, and unique until the node restarts.
    pub id: u64,
    pub address: SocketAddr,
    pub local_address: SocketAddr,
    /// The path of the Unix socket, if the client connected through it.
    pub unix_socket: OnceLock<Box<str>>,
    /// When it connected.
    pub since: Instant,
    labels: Mutex<Labels>,
    user: Mutex<Option<Arc<str>>>,
    /// The interned name, which key attribution records, or 0 for none.
    name_number: AtomicU32,
    active_ms: AtomicU64,
    commands: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    query_bytes: AtomicU64,
    last_command: AtomicU16,
    store: AtomicU16,
    resp3: AtomicBool,
    no_evict: AtomicBool,
    no_touch: AtomicBool,
    monitor: AtomicBool,
    replica: AtomicBool,
    pub memory_usage: MemoryUsage,
    pub meter: Meter,
    pace: Mutex<Pace>,
    pub pool: Arc<ClientPool>,
    pub mailbox: Mailbox,
    pub subscriptions: SubscriptionCounts,
    pub tracking: ClientTracking,
    /// The reply path to the node that the client is connected to, if the client has a remote session here.
    pub forwarder: OnceLock<Box<dyn ReplyPath>>,
    leaving: AtomicBool,
    disconnect_reason: AtomicU8,
    /// The number of commands queued since `MULTI` plus one, or 0 outside a transaction.
    queued: AtomicUsize,
    watched: AtomicUsize,
    parked: Mutex<Option<Arc<Parked>>>,
    /// The client's part of each `Tally`. None unless it is registered, and once it is being closed.
    pub(crate) shares: Mutex<Option<[u32; TALLIES]>>,
    wake: Notify,
}

/// The counters that a connection publishes after each batch.
#[derive(Debug, Clone, Copy)]
pub struct Activity {
    /// The ID of the last command.
    pub command: u16,
    pub commands: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// The size of the incomplete input. During `CLIENT INFO` and `CLIENT LIST`, it includes that command.
    pub query_bytes: u64,
}

impl Client {
    pub fn new(id: u64, address: SocketAddr, local_address: SocketAddr) -> Self {
        Self {
            id,
            address,
            local_address,
            unix_socket: OnceLock::new(),
            since: Instant::now(),
            labels: Mutex::default(),
            user: Mutex::default(),
            name_number: AtomicU32::new(0),
            active_ms: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            bytes_in: AtomicU64::new(0),
            bytes_out: AtomicU64::new(0),
            query_bytes: AtomicU64::new(0),
            last_command: AtomicU16::new(0),
            store: AtomicU16::new(0),
            resp3: AtomicBool::new(false),
            no_evict: AtomicBool::new(false),
            no_touch: AtomicBool::new(false),
            monitor: AtomicBool::new(false),
            replica: AtomicBool::new(false),
            memory_usage: MemoryUsage::default(),
            meter: Meter::default(),
            pace: Mutex::default(),
            pool: Arc::default(),
            mailbox: Mailbox::default(),
            subscriptions: SubscriptionCounts::default(),
            tracking: ClientTracking::default(),
            forwarder: OnceLock::new(),
            leaving: AtomicBool::new(false),
            disconnect_reason: AtomicU8::new(0),
            queued: AtomicUsize::new(0),
            watched: AtomicUsize::new(0),
            parked: Mutex::default(),
            shares: Mutex::default(),
            wake: Notify::new(),
        }
    }

    /// The client's IP address. An IPv4 client of an IPv6 socket has its IPv4 address.
    pub fn host(&self) -> IpAddr {
        self.address.ip().to_canonical()
    }

    #[inline]
    pub fn labels(&self) -> MutexGuard<'_, Labels> {
        self.labels.lock()
    }

    /// Whether the client is the command connection of a Redis or Valkey Sentinel.
    pub fn is_sentinel(&self) -> bool {
        self.labels().name.as_deref().is_some_and(|name| Self::is_sentinel_name(name.as_bytes()))
    }

    /// Whether this is the name that a Sentinel gives its command connection.
    pub fn is_sentinel_name(name: &[u8]) -> bool {
        name.starts_with(b"sentinel-") && name.ends_with(b"-cmd")
    }

    pub fn set_name(&self, name: Option<Box<str>>) {
        self.name_number.store(name.as_deref().map_or(0, |name| CLIENTS.number(name)), Relaxed);
        self.labels.lock().name = name;
    }

    /// The interned name, which key attribution records, or 0 for none.
    #[inline]
    pub fn name_number(&self) -> u32 {
        self.name_number.load(Relaxed)
    }

    /// None if the client has not authenticated.
    #[inline]
    pub fn user(&self) -> Option<Arc<str>> {
        self.user.lock().clone()
    }

    pub fn has_user(&self, matches: impl FnOnce(&str) -> bool) -> bool {
        self.user.lock().as_deref().is_some_and(matches)
    }

    pub fn set_user(&self, user: Option<Arc<str>>) {
        *self.user.lock() = user;
    }

    /// Records a batch's activity. Only the connection's own thread may call this.
    #[inline]
    pub fn note(&self, ended: Instant, activity: Activity) {
        let add = |counter: &AtomicU64, more: u64| counter.store(counter.load(Relaxed) + more, Relaxed);
        self.active_ms.store(u64::try_from((ended - self.since).as_millis()).unwrap_or(u64::MAX), Relaxed);
        self.last_command.store(activity.command, Relaxed);
        self.query_bytes.store(activity.query_bytes, Relaxed);
        add(&self.commands, activity.commands);
        add(&self.bytes_in, activity.bytes_in);
        add(&self.bytes_out, activity.bytes_out);
    }

    /// Records the size of the buffered input, including the current command, for `CLIENT INFO` and `CLIENT LIST`.
    pub fn note_query_bytes(&self, bytes: usize) {
        self.query_bytes.store(bytes as u64, Relaxed);
    }

    /// Records the current command, so that `CLIENT INFO` and `CLIENT LIST` show it while it runs.
    #[inline]
    pub fn note_command(&self, command: u16) {
        self.active_ms.store(u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX), Relaxed);
        self.last_command.store(command, Relaxed);
    }

    /// The ID of the last command.
    #[inline]
    pub fn last_command(&self) -> u16 {
        self.last_command.load(Relaxed)
    }

    pub fn idle(&self) -> Duration {
        self.since.elapsed().saturating_sub(Duration::from_millis(self.active_ms.load(Relaxed)))
    }

    /// The totals since the client connected.
    #[inline]
    pub fn traffic(&self) -> Activity {
        Activity {
            command: self.last_command(),
            commands: self.commands.load(Relaxed),
            bytes_in: self.bytes_in.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
            query_bytes: self.query_bytes.load(Relaxed) + self.memory_usage.early.load(Relaxed),
        }
    }

    /// The connection's commands per second: the lower of its last two seconds. None if the client is younger than that,
    /// or is not a RESP connection of this node.
    pub fn pace(&self) -> Option<u32> {
        self.pace.lock().sustained().filter(|_| self.forwarder.get().is_none())
    }

    /// Must be called about once per second, with the time since the client connected.
    pub(crate) fn read_pace(&self, age: Duration) {
        self.pace.lock().read(age, self.commands.load(Relaxed));
    }

    pub fn store(&self) -> usize {
        self.store.load(Relaxed).into()
    }

    #[inline]
    pub fn set_store(&self, store: usize) {
        self.store.store(u16::try_from(store).unwrap_or(u16::MAX), Relaxed);
    }

    pub fn protocol(&self) -> Protocol {
        if self.resp3.load(Relaxed) { Protocol::Resp3 } else { Protocol::Resp2 }
    }

    pub fn set_protocol(&self, protocol: Protocol) {
        self.resp3.store(protocol == Protocol::Resp3, Relaxed);
    }

    pub fn no_evict(&self) -> bool {
        self.no_evict.load(Relaxed)
    }

    pub fn set_no_evict(&self, on: bool) {
        self.no_evict.store(on, Relaxed);
    }

    /// Whether its reads leave the LRU and LFU state unchanged.
    #[inline]
    pub fn no_touch(&self) -> bool {
        self.no_touch.load(Relaxed)
    }

    pub fn set_no_touch(&self, on: bool) {
        self.no_touch.store(on, Relaxed);
    }

    #[inline]
    pub fn is_monitor(&self) -> bool {
        self.monitor.load(Relaxed)
    }

    pub fn set_monitor(&self, on: bool) {
        self.monitor.store(on, Relaxed);
    }

    /// Whether the client has sent `SYNC` or `PSYNC`.
    pub fn is_replica(&self) -> bool {
        self.replica.load(Relaxed)
    }

    /// Marks the client as a replica, for the rest of its connection.
    /// Whether it is a subscriber, a replica or blocked, so that the idle timeout does not apply to it.
    pub fn is_waiting(&self) -> bool {
        self.subscriptions.any() || self.is_replica() || self.parked().is_some()
    }

    pub fn set_replica(&self) {
        self.replica.store(true, Relaxed);
    }

    pub fn note_transaction(&self, queued: Option<usize>, watched: usize) {
        self.queued.store(queued.map_or(0, |queued| queued + 1), Relaxed);
        if self.watched.load(Relaxed) != watched {
            self.watched.store(watched, Relaxed);
            self.set_shares(&[(Tally::Watchers, watched.min(1)), (Tally::WatchedKeys, watched)]);
        }
    }

    pub(crate) fn note_subscriptions(&self, topic: Topic, count: usize) {
        self.subscriptions.set(topic, count);
        self.set_shares(&[(Tally::Subscribers, self.subscriptions.any().into())]);
    }

    /// The number of queued commands (none outside a transaction) and of watched keys.
    pub fn transaction(&self) -> (Option<usize>, usize) {
        (self.queued.load(Relaxed).checked_sub(1), self.watched.load(Relaxed))
    }

    #[inline]
    pub fn set_parked(&self, parked: Option<Arc<Parked>>) {
        let mut current = self.parked.lock();
        current.iter().for_each(|ended| self.count_wait(ended, false));
        parked.iter().for_each(|begun| self.count_wait(begun, true));
        *current = parked;
    }

    pub fn parked(&self) -> Option<Arc<Parked>> {
        self.parked.lock().clone()
    }

    /// Records that the client has sent `QUIT`. Later messages may not reach it.
    pub fn leave(&self) {
        self.leaving.store(true, Relaxed);
    }

    pub fn is_leaving(&self) -> bool {
        self.leaving.load(Relaxed)
    }

    /// Makes its connection receive the invalidations that other clients redirect to it.
    pub fn become_redirect_target(&self) {
        if !self.tracking.is_target() {
            self.tracking.set_target();
            self.wake();
        }
    }

    /// Makes all callers of `until` check their conditions again.
    pub fn wake(&self) {
        self.wake.notify_waiters();
    }

    /// Waits until `found` returns a value. `found` is called now and after each `wake`.
    pub async fn until<T>(&self, found: impl Fn() -> Option<T>) -> T {
        loop {
            // Created before the check, so that no notification is missed.
            let woken = self.wake.notified();
            if let Some(found) = found() {
                return found;
            }
            woken.await;
        }
    }

    /// Asks the connection to close. The first reason wins.
    pub fn disconnect(&self, why: CloseReason) {
        // The exchange fails if a reason is already set.
        if self.disconnect_reason.compare_exchange(0, why as u8 + 1, Relaxed, Relaxed).is_ok() {
            self.pool.count_disconnect(why);
            self.end_shares();
        }
        // Wake all waiters, because a connection can be waiting in more than one place.
        self.wake();
    }

    /// The reason, if the connection has been asked to close.
    #[inline]
    pub fn close_reason(&self) -> Option<CloseReason> {
        let stored = usize::from(self.disconnect_reason.load(Relaxed));
        stored.checked_sub(1).and_then(|index| CloseReason::ALL.get(index).copied())
    }

    /// Waits until the connection is asked to close.
    pub async fn until_disconnected(&self) -> CloseReason {
        self.until(|| self.close_reason()).await
    }
}
