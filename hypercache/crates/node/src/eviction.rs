//! The thread that evicts keys when eviction by commands is not enough, and reports evictions.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_admin::NodeState;
use hypercache_store::clock::unix_millis;
use hypercache_store::{Registry, eviction};
use hypercache_telemetry::nanoseconds;

use crate::{NodeError, stoppable};

/// How long the thread sleeps unless it is woken. This also bounds the delay of eviction reports.
const PAUSE: Duration = Duration::from_millis(100);
/// The same while no limit is near.
const IDLE_PAUSE: Duration = Duration::from_millis(500);
/// Eviction works in slices with a break after each, so that commands can run.
const WORK: Duration = Duration::from_micros(200);
const BREAK: Duration = Duration::from_micros(100);

pub struct EvictionThread {
    registry: Arc<Registry>,
    stopping: Arc<AtomicBool>,
    thread: std::thread::JoinHandle<()>,
}

impl EvictionThread {
    pub fn start(state: &NodeState) -> Result<Self, NodeError> {
        let (registry, profiler) = (Arc::clone(&state.registry), Arc::clone(&state.profiler));
        let evictor = state.evictor();
        let telemetry = state.telemetry.clone();
        let stopping = Arc::new(AtomicBool::new(false));
        let (stores, stopped) = (Arc::clone(&registry), Arc::clone(&stopping));
        let run = move || {
            let (mut more, mut reported_at) = (false, Instant::now());
            while !stopped.load(Relaxed) {
                if more {
                    // A plain sleep, because every write wakes the thread and would end the break.
                    std::thread::sleep(BREAK);
                } else {
                    stores.eviction.wait(if is_near_a_limit(&stores) { PAUSE } else { IDLE_PAUSE });
                }
                let freed;
                (freed, more) = evictor.relieve(unix_millis(), WORK);
                if freed.keys > 0 {
                    profiler.latency.sample("eviction-cycle", nanoseconds(freed.took));
                }
                stores.eviction.note_exceeded(more);
                if !more || reported_at.elapsed() >= PAUSE {
                    eviction::report(&stores, &telemetry);
                    reported_at = Instant::now();
                }
            }
            eviction::report(&stores, &telemetry);
        };
        let thread = stoppable::spawn("eviction", Box::new(run))?;
        Ok(Self { registry, stopping, thread })
    }

    pub fn stop(self) {
        self.stopping.store(true, Relaxed);
        self.registry.eviction.wake();
        // The panic hook has already logged any panic.
        drop(self.thread.join());
    }
}

/// Whether a store has a limit of its own, or the node has used half of its limit.
fn is_near_a_limit(registry: &Registry) -> bool {
    (1..=2 * registry.used_bytes()).contains(&registry.eviction_target_bytes())
        || registry.all().any(|store| store.limit_bytes() != 0)
}
