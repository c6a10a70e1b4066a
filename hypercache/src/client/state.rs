//! The state of a client that other connections and the node can see.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::AtomicU16;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::time::Instant;

use parking_lot::Mutex;
use parking_lot::MutexGuard;
use tokio::sync::Notify;

use crate::client::CloseReason;
use crate::client::limits::ClientPool;
use crate::client::limits::Holdings;
use crate::client::mailbox::Mailbox;
use crate::client::meter::Meter;
use crate::client::parked::Parked;
use crate::client::topics::SubscriptionCounts;
use crate::client::tracking_mode::ClientTracking;
use crate::resp::Protocol;
use crate::store::names::CLIENTS;

/// What a client says of itself.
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

/// The route of replies to a client that is connected to another node.
pub trait ReplyPath: std::fmt::Debug + Send + Sync {
    /// Whether a reply could be lost on the way.
    fn is_gone(&self) -> bool;
}

/// A connected client.
#[derive(Debug)]
pub struct Client {
    /// Unique while the node runs, ascending.
    pub id: u64,
    /// Where it connects from.
    pub address: SocketAddr,
    /// Which of our addresses it reached.
    pub local_address: SocketAddr,
    /// Path of the Unix socket by which it connected, if it did.
    pub unix_socket: OnceLock<Box<str>>,
    /// When it connected.
    pub since: Instant,
    labels: Mutex<Labels>,
    user: Mutex<Option<Arc<str>>>,
    /// The number that facts about keys know its name by; 0: it has none.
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
    /// What it makes the node hold for it.
    pub holdings: Holdings,
    /// Its execution time, errors and slow commands.
    pub meter: Meter,
    /// What it shares with the others.
    pub pool: Arc<ClientPool>,
    /// Messages that it has not asked for just now.
    pub mailbox: Mailbox,
    /// How many names it has subscribed to.
    pub subscriptions: SubscriptionCounts,
    /// How it is told of changes to what it has read.
    pub tracking: ClientTracking,
    /// The node that it is connected to, if it has a remote session here.
    pub forwarder: OnceLock<Box<dyn ReplyPath>>,
    leaving: AtomicBool,
    cut: AtomicU8,
    /// Commands queued since `MULTI`, plus one; 0 outside of one.
    queued: AtomicUsize,
    watched: AtomicUsize,
    parked: Mutex<Option<Arc<Parked>>>,
    wake: Notify,
}

/// What a connection notes of itself after each batch of commands.
#[derive(Debug, Clone, Copy)]
pub struct Activity {
    /// The command that ran last, by its number.
    pub command: u16,
    /// Commands run.
    pub commands: u64,
    /// Bytes received.
    pub bytes_in: u64,
    /// Bytes sent.
    pub bytes_out: u64,
    /// Bytes received that are no whole command yet; within a command that tells of clients, also its own bytes.
    pub query_bytes: u64,
}

impl Client {
    /// A client that has just connected.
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
            holdings: Holdings::default(),
            meter: Meter::default(),
            pool: Arc::default(),
            mailbox: Mailbox::default(),
            subscriptions: SubscriptionCounts::default(),
            tracking: ClientTracking::default(),
            forwarder: OnceLock::new(),
            leaving: AtomicBool::new(false),
            cut: AtomicU8::new(0),
            queued: AtomicUsize::new(0),
            watched: AtomicUsize::new(0),
            parked: Mutex::default(),
            wake: Notify::new(),
        }
    }

    /// What it says of itself.
    pub fn labels(&self) -> MutexGuard<'_, Labels> {
        self.labels.lock()
    }

    /// Changes what it calls itself.
    pub fn set_name(&self, name: Option<Box<str>>) {
        self.name_number.store(name.as_deref().map_or(0, |name| CLIENTS.number(name)), Relaxed);
        self.labels.lock().name = name;
    }

    /// The number that facts about keys know its name by; 0: it has none.
    pub fn name_number(&self) -> u32 {
        self.name_number.load(Relaxed)
    }

    /// Who it has authenticated as; none: it has not.
    pub fn user(&self) -> Option<Arc<str>> {
        self.user.lock().clone()
    }

    /// Notes who it has authenticated as.
    pub fn set_user(&self, user: Option<Arc<str>>) {
        *self.user.lock() = user;
    }

    /// Notes what a batch did that has `ended` then. Only the connection's own thread calls this.
    pub fn note(&self, ended: Instant, activity: Activity) {
        let add = |counter: &AtomicU64, more: u64| counter.store(counter.load(Relaxed) + more, Relaxed);
        self.active_ms.store(u64::try_from((ended - self.since).as_millis()).unwrap_or(u64::MAX), Relaxed);
        self.last_command.store(activity.command, Relaxed);
        self.query_bytes.store(activity.query_bytes, Relaxed);
        add(&self.commands, activity.commands);
        add(&self.bytes_in, activity.bytes_in);
        add(&self.bytes_out, activity.bytes_out);
    }

    /// Notes the input at hand, the command under way included, for those who ask about it from within.
    pub fn note_query_bytes(&self, bytes: usize) {
        self.query_bytes.store(bytes as u64, Relaxed);
    }

    /// Notes the command under way, for those who ask about it from within.
    pub fn note_command(&self, command: u16) {
        self.active_ms.store(u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX), Relaxed);
        self.last_command.store(command, Relaxed);
    }

    /// Number of the command that ran last.
    pub fn last_command(&self) -> u16 {
        self.last_command.load(Relaxed)
    }

    /// Time since it was last heard of.
    pub fn idle(&self) -> Duration {
        self.since.elapsed().saturating_sub(Duration::from_millis(self.active_ms.load(Relaxed)))
    }

    /// Bytes received, bytes sent, commands run, and bytes received that are no whole command yet.
    pub fn traffic(&self) -> Activity {
        Activity {
            command: self.last_command(),
            commands: self.commands.load(Relaxed),
            bytes_in: self.bytes_in.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
            query_bytes: self.query_bytes.load(Relaxed),
        }
    }

    /// The store it has selected.
    pub fn store(&self) -> usize {
        self.store.load(Relaxed).into()
    }

    /// Notes the store that it has selected.
    pub fn set_store(&self, store: usize) {
        self.store.store(u16::try_from(store).unwrap_or(u16::MAX), Relaxed);
    }

    /// The protocol it speaks.
    pub fn protocol(&self) -> Protocol {
        if self.resp3.load(Relaxed) { Protocol::Resp3 } else { Protocol::Resp2 }
    }

    /// Notes the protocol it speaks.
    pub fn set_protocol(&self, protocol: Protocol) {
        self.resp3.store(protocol == Protocol::Resp3, Relaxed);
    }

    /// Whether it is exempt from client eviction.
    pub fn no_evict(&self) -> bool {
        self.no_evict.load(Relaxed)
    }

    /// Exempts it from client eviction, or not.
    pub fn set_no_evict(&self, on: bool) {
        self.no_evict.store(on, Relaxed);
    }

    /// Whether its reads leave no trace in the access order.
    pub fn no_touch(&self) -> bool {
        self.no_touch.load(Relaxed)
    }

    /// Lets its reads leave no trace in the access order, or not.
    pub fn set_no_touch(&self, on: bool) {
        self.no_touch.store(on, Relaxed);
    }

    /// Whether it is shown all commands.
    pub fn is_monitor(&self) -> bool {
        self.monitor.load(Relaxed)
    }

    /// Notes whether it is shown all commands.
    pub fn set_monitor(&self, on: bool) {
        self.monitor.store(on, Relaxed);
    }

    /// Whether it has sent `SYNC` or `PSYNC`.
    pub fn is_replica(&self) -> bool {
        self.replica.load(Relaxed)
    }

    /// Marks it as a replica, for the rest of its connection.
    pub fn set_replica(&self) {
        self.replica.store(true, Relaxed);
    }

    /// Notes how many commands it has queued since `MULTI`, and how many keys it watches.
    pub fn note_transaction(&self, queued: Option<usize>, watched: usize) {
        self.queued.store(queued.map_or(0, |queued| queued + 1), Relaxed);
        self.watched.store(watched, Relaxed);
    }

    /// Commands queued since `MULTI`, if it is in one, and keys that it watches.
    pub fn transaction(&self) -> (Option<usize>, usize) {
        (self.queued.load(Relaxed).checked_sub(1), self.watched.load(Relaxed))
    }

    /// Notes the request whose reply it waits for, or that it waits for none.
    pub fn set_parked(&self, parked: Option<Arc<Parked>>) {
        *self.parked.lock() = parked;
    }

    /// The request whose reply it waits for, if it does.
    pub fn parked(&self) -> Option<Arc<Parked>> {
        self.parked.lock().clone()
    }

    /// Notes that it has said goodbye: what is sent to it from here on may not reach it.
    pub fn leave(&self) {
        self.leaving.store(true, Relaxed);
    }

    /// Whether it has said goodbye.
    pub fn is_leaving(&self) -> bool {
        self.leaving.load(Relaxed)
    }

    /// Has its connection listen for messages that are redirected to it from others.
    pub fn listen_for_others(&self) {
        if !self.tracking.is_target() {
            self.tracking.set_target();
            self.wake();
        }
    }

    /// Has all who wait for something about it look again.
    pub fn wake(&self) {
        self.wake.notify_waiters();
    }

    /// Waits until there is something to be `found`, which is looked for now and whenever somebody wakes it.
    pub async fn until<T>(&self, found: impl Fn() -> Option<T>) -> T {
        loop {
            // Made before the look, so that nothing in between is missed.
            let woken = self.wake.notified();
            if let Some(found) = found() {
                return found;
            }
            woken.await;
        }
    }

    /// Has its connection closed; the first reason holds.
    pub fn cut(&self, why: CloseReason) {
        // An error says that there is a reason already.
        if self.cut.compare_exchange(0, why as u8 + 1, Relaxed, Relaxed).is_ok() {
            self.pool.count_cut(why);
        }
        // All who wait: a connection may have begun to wait in one place and go on to wait in another.
        self.wake();
    }

    /// Why its connection is to be closed, if it is.
    pub fn is_cut(&self) -> Option<CloseReason> {
        let stored = usize::from(self.cut.load(Relaxed));
        stored.checked_sub(1).and_then(|index| CloseReason::ALL.get(index).copied())
    }

    /// Waits until its connection is to be closed; why.
    pub async fn until_cut(&self) -> CloseReason {
        self.until(|| self.is_cut()).await
    }
}
