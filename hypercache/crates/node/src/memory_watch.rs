//! Monitors the process's memory against its limit, and raises the memory pressure level as it gets close.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_admin::NodeState;
use hypercache_admin::config::derived;
use hypercache_base::budget::BUDGET;
use hypercache_base::memory_policy;
use hypercache_config::memory_limit::ContainerLimit;
use hypercache_persistence::Reason;
use hypercache_session::CloseReason;
use hypercache_store::compression::Relief;
use hypercache_store::pressure::{Change, Ladder, Level, Reading, ResidentTarget};
use hypercache_store::reclaim::Urgency;
use hypercache_store::{Store, reclaim};
use hypercache_system::allocator;
use hypercache_telemetry::events::config::ConfigWarned;
use hypercache_telemetry::events::memory::{
    ClientsShed, MemoryFragmented, MemoryLimitChanged, MemoryLimitFound, PressureCritical, PressureEased,
    PressureRaised,
};
use hypercache_telemetry::{Event, nanoseconds, process};

use crate::NodeError;
use crate::stoppable::{Stop, StoppableThread};

/// How often memory is checked. Fast writers add little in this time, compared with the gap between two levels.
const INTERVAL: Duration = Duration::from_millis(100);
/// How often memory is checked if there is no limit, or if memory is ample.
const AMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// Memory is ample while usage is at least this far below the first level.
const AMPLE_BYTES: u64 = 2 << 30;
/// The CPU time for defragmentation at each check, from the level `high` on.
const RECLAIM_TIME: Duration = Duration::from_millis(30);
/// The minimum time between purges, so that each purge has enough pages to release.
const PURGE_INTERVAL: Duration = Duration::from_secs(1);
/// How often the limit of the container is read.
const LIMIT_INTERVAL: Duration = Duration::from_secs(1);

/// Describes the effects of a level, for its log event.
const fn changed(level: Level) -> &'static str {
    match level {
        Level::Normal => "all memory pressure measures are lifted",
        Level::Elevated => {
            "expiry cycles run twice as long, and unused pages are returned to the operating system"
        }
        Level::High => {
            "stores with an eviction policy also evict keys, and client buffers are limited to 12.5% of \
             the memory limit"
        }
        Level::Critical => {
            "writes that need memory are rejected with OOM, and client buffers are limited to 5% of the \
             memory limit"
        }
    }
}

/// Logs the process's memory limit, and warns if the data limit leaves too little for overhead.
pub fn log_limit(state: &NodeState) {
    let limit = state.registry.pressure.limit();
    let data_limit_bytes = state.registry.limit_bytes();
    MemoryLimitFound { limit_bytes: limit.bytes, source: limit.source.word(), data_limit_bytes }.emit();
    if limit.bytes != 0 && data_limit_bytes >= Level::Critical.mark(limit.bytes) {
        let message = format!(
            "is {data_limit_bytes} bytes, but the process memory limit is {limit}, so writes will be \
             rejected before the data reaches that size; leave 25% of the limit for overhead"
        );
        ConfigWarned { name: "cache.max_memory", message: &message }.emit();
    }
}

pub fn start(state: Arc<NodeState>) -> Result<StoppableThread, NodeError> {
    let limit = state.registry.pressure.limit().bytes;
    let (ladder, target) = (Ladder::new(limit, Duration::ZERO), ResidentTarget::new(limit));
    let watch = Watch {
        container: ContainerLimit::find(state.config.node.memory_limit).filter(|_| limit != 0),
        limit_read: None,
        state,
        ladder,
        target,
        began: Instant::now(),
        checked: Duration::ZERO,
        purged: None,
        evicted_clients: 0,
        is_ample: false,
        has_logged_fragmentation: false,
    };
    StoppableThread::start("memory", move |stop| watch.run(&stop))
}

struct Watch {
    state: Arc<NodeState>,
    container: Option<ContainerLimit>,
    limit_read: Option<Instant>,
    ladder: Ladder,
    target: ResidentTarget,
    began: Instant,
    checked: Duration,
    purged: Option<Duration>,
    evicted_clients: u64,
    is_ample: bool,
    has_logged_fragmentation: bool,
}

impl Watch {
    fn run(mut self, stop: &Stop) {
        allocator::disable_thread_cache();
        // Recovery may have left the process near its limit.
        self.check();
        let mut interval = INTERVAL;
        while stop.sleep(interval) {
            self.state.accounting.settle();
            self.check();
            interval = if self.is_ample { AMPLE_INTERVAL } else { INTERVAL };
        }
    }

    /// Applies a change of the container's limit. Other components read the limit from `pressure` each time they need
    /// it.
    fn follow_container(&mut self) {
        if self.limit_read.is_some_and(|read| read.elapsed() < LIMIT_INTERVAL) {
            return;
        }
        self.limit_read = Some(Instant::now());
        let (registry, limits) =
            (&self.state.registry, self.container.as_ref().and_then(ContainerLimit::read));
        let before = registry.pressure.limit();
        let Some(limits) = limits.filter(|limits| limits.process != before) else { return };
        let (limit_bytes, source) = (limits.process.bytes, limits.process.source.word());
        registry.pressure.set_limit(limits.process);
        registry.apportion();
        BUDGET.change_limit(usize::try_from(limit_bytes).unwrap_or(usize::MAX));
        self.ladder.set_limit(limit_bytes);
        self.target = ResidentTarget::new(limit_bytes);
        derived::set_max_memory(&self.state, limits.default_max_memory);
        registry.note_memory_change();
        MemoryLimitChanged { limit_bytes, source, data_limit_bytes: registry.limit_bytes() }.emit();
        // The files may describe more data than the new limit holds. Unlike a rewrite, a snapshot keeps the older files.
        if limit_bytes < before.bytes
            && let Some(storage) = self.state.durability.storage_in_use()
        {
            storage.schedule(Reason::Command);
        }
    }

    fn check(&mut self) {
        self.follow_container();
        BUDGET.expire();
        let limit = self.state.registry.pressure.limit().bytes;
        let Some(mut usage) = self.usage(limit) else { return };
        self.is_ample = limit == 0 || !self.is_near(usage.resident_bytes + AMPLE_BYTES, limit);
        if limit != 0 && self.wants_purge(&usage, limit) {
            usage = self.purge(usage);
        }
        // A capture is cancelled if that avoids evicting keys or refusing writes.
        let released = self.state.registry.captures.relieve(usage.resident_bytes, limit);
        if limit != 0 && released >= memory_policy::PURGE.of(limit) {
            usage = self.purge(usage);
        }
        self.log_fragmentation(usage.resident_bytes, limit);
        // No key should be evicted for pages that defragmentation can release. A pass that has begun is completed.
        let goal = if self.state.registry.has_open_pass() { 0 } else { Level::High.mark(limit) };
        let is_unfinished = limit != 0 && usage.resident_bytes > goal && {
            // A write that is refused for its TTL, or a client that only waits, frees nothing itself.
            let is_full = usage.resident_bytes >= Level::Critical.mark(limit);
            let (goal, urgency) = if is_full {
                (Level::Critical.mark(limit), Urgency::Packing)
            } else {
                (goal, Urgency::Early)
            };
            self.state.registry.reclaim(goal, urgency, RECLAIM_TIME) == Relief::Later
        };
        let (Some(usage), data_bytes) = self.state.registry.with_data_bytes(|| self.usage(limit)) else {
            return;
        };
        let is_reclaiming = is_unfinished && usage.resident_bytes < Level::Critical.mark(limit);
        let (now, pressure) = (self.began.elapsed(), &self.state.registry.pressure);
        // Writes are rejected before the process reaches the critical mark, so the level would otherwise never become
        // critical.
        let refuses = pressure.refuses(|| data_bytes).is_some();
        let at_least_bytes = if refuses { Level::Critical.mark(limit) } else { 0 };
        let change = self.ladder.step(usage.resident_bytes.max(at_least_bytes), now);
        let reading =
            Reading { resident_bytes: usage.resident_bytes, allocated_bytes: usage.allocated_bytes };
        // Whole milliseconds. The remainder carries over to the next check.
        let passed_ms = u64::try_from(now.saturating_sub(self.checked).as_millis()).unwrap_or(u64::MAX);
        self.checked += Duration::from_millis(passed_ms);
        let waited_ms = if self.state.registry.defragmentation.is_running() { 0 } else { passed_ms };
        if data_bytes < pressure.protected_bytes() {
            // Reset the target, so that the memory peak of a backup or a restore causes no eviction later.
            self.target = ResidentTarget::new(limit);
        }
        let step = || self.target.step(usage.resident_bytes, data_bytes, self.ladder.level(), waited_ms);
        let target = (!is_reclaiming).then(step).flatten();
        // In a cluster the target also lowers the node's capacity, which only helps if a store can evict.
        let target = target.filter(|_| self.state.registry.all().any(Store::evicts));
        pressure.note(reading, data_bytes, self.ladder.level(), target, passed_ms);
        if change.is_some() || self.ladder.level() >= Level::High {
            self.state.registry.note_memory_change();
        }
        if let Some(change) = change {
            log_change(change, reading, data_bytes, limit);
        }
        self.shed();
    }

    /// Logs once per period in which fragmentation keeps the process at the level `high` or above.
    fn log_fragmentation(&mut self, used_bytes: u64, limit_bytes: u64) {
        let registry = &self.state.registry;
        if limit_bytes == 0 || used_bytes < Level::High.mark(limit_bytes) {
            self.has_logged_fragmentation &= self.ladder.level() >= Level::High;
        } else if !self.has_logged_fragmentation
            && let Some(bytes) = registry.fragmented_bytes()
        {
            MemoryFragmented { bytes, used_bytes, data_bytes: registry.used_bytes(), limit_bytes }.emit();
            self.has_logged_fragmentation = true;
        }
    }

    /// Allocator statistics matter only near the limit. Otherwise all resident memory is assumed to be allocated.
    fn usage(&self, limit: u64) -> Option<process::MemoryUsage> {
        let resident_bytes = process::footprint_bytes()?;
        if limit != 0 && self.is_near(resident_bytes, limit) {
            return process::memory();
        }
        Some(process::MemoryUsage { resident_bytes, allocated_bytes: resident_bytes, unused_bytes: 0 })
    }

    fn is_near(&self, resident_bytes: u64, limit: u64) -> bool {
        resident_bytes >= Level::Elevated.leave_mark(limit) || self.ladder.level() > Level::Normal
    }

    /// Unused pages are released before a level is raised, and while it stays raised.
    fn wants_purge(&self, usage: &process::MemoryUsage, limit: u64) -> bool {
        let near = self.is_near(usage.resident_bytes, limit);
        let rested = self.purged.is_none_or(|purged| self.began.elapsed() >= purged + PURGE_INTERVAL);
        // No key should be evicted for pages that a purge can release.
        let is_urgent = usage.resident_bytes >= Level::High.mark(limit)
            || usage.unused_bytes >= memory_policy::URGENT_PURGE.of(limit);
        near && (rested || is_urgent) && usage.unused_bytes >= memory_policy::PURGE.of(limit)
    }

    fn purge(&mut self, before: process::MemoryUsage) -> process::MemoryUsage {
        reclaim::purge();
        self.purged = Some(self.began.elapsed());
        process::memory().unwrap_or(before)
    }

    /// Applies the level's limit on client memory, and evicts clients to meet it.
    fn shed(&mut self) {
        let limit = self.state.registry.pressure.client_limit_bytes();
        let clients = &self.state.clients;
        clients.pool.set_pressure_limit(limit);
        if limit.is_some() {
            clients.evict();
        }
        // Read the total count, because an I/O thread may have seen the limit first and evicted clients itself.
        let evicted = clients.pool.disconnect_count(CloseReason::Evicted);
        let shed = evicted.saturating_sub(std::mem::replace(&mut self.evicted_clients, evicted)) as usize;
        if let Some(limit_bytes) = limit.filter(|_| shed > 0) {
            ClientsShed { level: self.ladder.level().word(), clients: shed, limit_bytes }.emit();
        }
    }
}

fn log_change(change: Change, reading: Reading, data_bytes: u64, limit_bytes: u64) {
    let Change { from, to, after } = change;
    let Reading { resident_bytes: used_bytes, allocated_bytes } = reading;
    let (changed, held_ns, raised) = (changed(to), nanoseconds(after), to > from);
    let (from, level, to) = (from.word(), to, to.word());
    if !raised {
        PressureEased { from, to, used_bytes, allocated_bytes, data_bytes, limit_bytes, changed, held_ns }
            .emit();
    } else if level == Level::Critical {
        PressureCritical { from, to, used_bytes, allocated_bytes, data_bytes, limit_bytes, changed, held_ns }
            .emit();
    } else {
        PressureRaised { from, to, used_bytes, allocated_bytes, data_bytes, limit_bytes, changed, held_ns }
            .emit();
    }
}
