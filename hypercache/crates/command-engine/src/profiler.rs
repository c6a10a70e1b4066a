//! The slow log and command log, hot keys, the latency monitor and `MONITOR`.
//!
//! A command that none of them records costs a few comparisons with relaxed loads.

mod audit;
pub mod command_log;
pub(crate) mod costs;
pub mod hot_keys;
pub mod latency;
mod observers;
pub mod slots;
pub mod stalls;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

pub use command_log::CommandLog;
pub use costs::{Costs, EXPENSIVE_NS, add_call, script_name};
pub use hot_keys::HotKeys;
use hypercache_command::Call;
use hypercache_command::spec::{Flags, Keys};
use hypercache_session::Session;
use hypercache_session::monitors::Monitors;
pub use latency::LatencyMonitor;

use crate::profiler::observers::Observer;
use crate::profiler::slots::{Metrics, SlotUsage};

#[derive(Debug, Default)]
pub struct Profiler {
    pub log: CommandLog,
    pub hot_keys: HotKeys,
    /// Execution time by key pattern and by client.
    pub costs: Costs,
    /// Execution time and traffic by hash slot.
    pub slots: SlotUsage,
    pub latency: LatencyMonitor,
    pub monitors: Arc<Monitors>,
    pub stalls: stalls::Stalls,
    pub sweeps: Sweeps,
}

/// Statistics of the background expiry sweep.
#[derive(Debug, Default)]
pub struct Sweeps {
    busy_ns: AtomicU64,
    overruns: AtomicU64,
}

impl Sweeps {
    /// Counts a cycle. `overrun` means that it ran out of time with expired keys left.
    pub fn count(&self, ns: u64, overrun: bool) {
        self.busy_ns.fetch_add(ns, Relaxed);
        self.overruns.fetch_add(overrun.into(), Relaxed);
    }

    /// The total nanoseconds of all cycles, and the number that ran out of time.
    pub fn totals(&self) -> (u64, u64) {
        (self.busy_ns.load(Relaxed), self.overruns.load(Relaxed))
    }
}

/// The measurements of an executed command.
#[derive(Debug, Clone, Copy)]
pub struct Measured {
    /// Duration of the execution alone.
    pub execution_ns: u64,
    /// The same, including long waits for locks.
    pub elapsed_ns: u64,
    pub reply_bytes: usize,
    /// Whether another node has executed the command.
    pub is_forwarded: bool,
}

impl Measured {
    /// For a command that has not waited for a lock.
    #[inline]
    pub fn new(execution_ns: u64, reply_bytes: usize) -> Self {
        Self { execution_ns, elapsed_ns: execution_ns, reply_bytes, is_forwarded: false }
    }

    #[inline]
    pub fn forwarded(self) -> Self {
        Self { is_forwarded: true, ..self }
    }
}

impl Profiler {
    /// `slow` is the slow log's threshold. `Duration::MAX` disables it.
    pub fn new(slow: Duration) -> Self {
        Self { log: CommandLog::new(slow), ..Self::default() }
    }

    /// Sets `cluster-slot-stats-enabled`.
    pub fn set_slot_metrics(&self, metrics: Metrics) {
        let mut current = self.slots.metrics.lock();
        *current = metrics;
        self.hot_keys.observers.set(Observer::Slots, metrics.cpu || metrics.net);
    }

    /// Passes an executed command to the active profilers. `changes` returns its `Effects::changes` on this node.
    #[inline(always)]
    pub fn executed(
        &self,
        call: &Call<'_>,
        session: &Session,
        measured: Measured,
        changes: impl Fn() -> u32,
    ) {
        self.costs.executed(call, session, measured);
        if self.latency.wants(measured.execution_ns)
            || self.hot_keys.observers.any()
            || self.log.wants(call.args.extent(), measured)
            || call.command.spec.keys == Keys::None
        {
            self.note(call, session, measured, changes());
        }
    }

    #[inline(never)]
    fn note(&self, call: &Call<'_>, session: &Session, measured: Measured, changes: u32) {
        if self.latency.wants(measured.execution_ns) {
            let fast = call.command.spec.flags.has(Flags::FAST);
            self.latency.add(if fast { "fast-command" } else { "command" }, measured.execution_ns);
        }
        // The commands that a script calls count as part of the script. A forwarded command is recorded by the node
        // that received it.
        if self.hot_keys.active() && !session.in_script && !session.for_peer {
            self.hot_keys.note(call, measured);
        }
        if !measured.is_forwarded
            && self.hot_keys.observers.has(Observer::Slots)
            && !session.in_script
            && let Some(registry) = self.costs.registry().filter(|registry| registry.streams().is_some())
            && let Some(store) = registry.selected(session.selected())
        {
            self.slots.count(store, call, measured);
        }
        if self.log.wants(call.args.extent(), measured) {
            self.log.note(call, session, measured);
        }
        // A command that failed has no reply yet.
        if call.command.spec.keys == Keys::None && measured.reply_bytes > 0 {
            audit::executed(call, session, changes, self.costs.registry().map(|registry| &**registry));
        }
    }
}
