//! Connection limits and background task switches that can change at runtime.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use hypercache_config::Config;
use hypercache_config::setting::Slot;
use hypercache_resp::request::Limits;
use hypercache_store::Registry;
use parking_lot::Mutex;

const MAX_CONNECTIONS: Slot = Slot::of("network.max_connections");

pub struct Settings {
    /// Has the live values of the `changeable` settings.
    registry: Arc<Registry>,
    connections_ceiling: AtomicUsize,
    max_inline_bytes: usize,
    max_arguments: usize,
    max_queue_delay: Duration,
    active_expire: AtomicBool,
    housekeeping: AtomicBool,
    zone: Mutex<String>,
}

impl Settings {
    pub fn new(Config { network, cluster, .. }: &Config, registry: Arc<Registry>) -> Self {
        Self {
            registry,
            connections_ceiling: usize::MAX.into(),
            max_inline_bytes: network.max_inline_bytes,
            max_arguments: network.max_arguments,
            max_queue_delay: network.max_queue_delay,
            active_expire: true.into(),
            housekeeping: true.into(),
            zone: cluster.zone.clone().into(),
        }
    }

    /// Whether this node serves reads from its in-sync replicas.
    #[inline]
    pub fn replica_reads(&self) -> bool {
        self.registry.settings.get(const { Slot::of("cluster.replica_reads") }) != 0
    }

    /// The availability zone that the node reports. Empty if it has none.
    pub fn zone(&self) -> String {
        self.zone.lock().clone()
    }

    pub fn set_zone(&self, zone: String) {
        *self.zone.lock() = zone;
    }

    /// Whether expired keys are removed in the background.
    pub fn active_expire(&self) -> bool {
        self.active_expire.load(Relaxed)
    }

    pub fn set_active_expire(&self, on: bool) {
        self.active_expire.store(on, Relaxed);
    }

    /// Whether the once-per-second background tasks run.
    pub fn housekeeping(&self) -> bool {
        self.housekeeping.load(Relaxed)
    }

    pub fn set_housekeeping(&self, on: bool) {
        self.housekeeping.store(on, Relaxed);
    }

    /// How long a request may wait for its thread before load is shed. None disables load shedding.
    pub fn max_queue_delay(&self) -> Option<Duration> {
        Some(self.max_queue_delay).filter(|delay| !delay.is_zero())
    }

    pub fn max_connections(&self) -> usize {
        self.registry.settings.get(MAX_CONNECTIONS) as usize
    }

    /// The most connections that the operating system allows, if known.
    pub fn connections_ceiling(&self) -> usize {
        self.connections_ceiling.load(Relaxed)
    }

    /// Caps the connection limit, now and for later changes.
    pub fn limit_connections(&self, ceiling: usize) {
        self.connections_ceiling.store(ceiling, Relaxed);
        self.registry.settings.set(MAX_CONNECTIONS, self.max_connections().min(ceiling) as u64);
    }

    /// None if idle clients are never closed.
    pub fn idle_timeout(&self) -> Option<Duration> {
        let seconds = self.registry.settings.get(const { Slot::of("network.idle_timeout") });
        (seconds > 0).then(|| Duration::from_secs(seconds))
    }

    /// The keepalive interval for new connections, or none if probes are disabled.
    pub fn tcp_keepalive(&self) -> Option<Duration> {
        let seconds = self.registry.settings.get(const { Slot::of("network.tcp_keepalive") });
        (seconds > 0).then(|| Duration::from_secs(seconds))
    }

    /// The size limit of a client's unprocessed input.
    #[inline]
    pub fn max_query_buffer(&self) -> usize {
        self.registry.settings.get(const { Slot::of("network.max_query_buffer") }) as usize
    }

    #[inline]
    pub fn request_limits(&self, authenticated: bool) -> Limits {
        Limits {
            bulk_bytes: self.registry.settings.get(const { Slot::of("network.max_bulk_bytes") }) as usize,
            arguments: self.max_arguments,
            inline_bytes: self.max_inline_bytes,
            authenticated,
        }
    }
}
