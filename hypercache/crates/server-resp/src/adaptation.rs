//! Adapts the assignment of connections to I/O threads. It deactivates threads when CPUs are scarce, and groups
//! connections whose packets arrive on the same CPU on one thread.

mod affinity;
mod crowding;
mod usage;

use std::sync::Arc;
use std::time::Duration;

use hypercache_system::os::ThreadId;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::connection::ThreadsAdjusted;

use crate::adaptation::affinity::{Affinity, Decision};
use crate::adaptation::crowding::Crowding;
use crate::adaptation::usage::Meter;
use crate::assignments::Assignments;

/// The sampling interval. Linux reports idle time in steps of a tenth of it.
const WINDOW: Duration = Duration::from_millis(100);
/// When a load begins, connections are grouped in this many short samples. They are too short to measure idle time.
const ONSET_SAMPLES: usize = 2;
const ONSET_WINDOW: Duration = Duration::from_millis(10);

/// Rebalances connections among these threads until it is dropped. Does nothing if the system has no scheduler
/// statistics.
pub(super) async fn watch(assignments: Arc<Assignments>, threads: Vec<ThreadId>) {
    let Some(mut meter) = Meter::open(&threads) else { return };
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let (mut crowding, mut affinity) = (Crowding::new(threads.len(), cpus), Affinity::default());
    let adjust = |active, reason| {
        assignments.set_active(active);
        ThreadsAdjusted { active, reason }.emit();
    };
    let mut short_samples = 0;
    loop {
        tokio::time::sleep(if short_samples > 0 { ONSET_WINDOW } else { WINDOW }).await;
        let (mut usage, reports) = (meter.read(), assignments.take_reports());
        if short_samples > 0 {
            (short_samples, usage.idle) = (short_samples - 1, None);
        } else if usage.running == 0.0 && crowding.is_calm() {
            assignments.next_activity().await;
            meter.read();
            short_samples = ONSET_SAMPLES;
        }
        if let Some((active, reason)) = crowding.step(usage) {
            affinity.forget_swaps();
            adjust(active, reason);
        } else if assignments.active() == threads.len() {
            match affinity.step(usage, &reports) {
                Decision::Leave => {}
                Decision::Swap(moves) => assignments.revise(moves),
                Decision::Undo => adjust(threads.len(), "uneven"),
            }
        }
    }
}
