//! Lets I/O threads rest while other programs leave them too few processors.
//!
//! A thread that waits for a processor keeps all its clients waiting, for a slice of the scheduler's: milliseconds. Fewer threads that have one each
//! get the same time, and do more in it, as their rounds are longer.

mod policy;
mod usage;

use std::sync::Arc;
use std::time::Duration;

use rustix::process::Pid;

use crate::server::crowding::policy::Policy;
use crate::server::crowding::usage::Meter;
use crate::server::seating::Seating;
use crate::telemetry::Event;
use crate::telemetry::events::connection::ThreadsAdjusted;

/// Time between two looks: Linux tells idle time in steps of a tenth of it.
const WINDOW: Duration = Duration::from_millis(100);

/// Decides how many of these threads serve, until it is given up. Where the system does not tell how they fare, all do.
pub(super) async fn watch(seating: Arc<Seating>, threads: Vec<Pid>) {
    let Some(mut meter) = Meter::open(&threads) else { return };
    let mut policy = Policy::new(threads.len());
    loop {
        tokio::time::sleep(WINDOW).await;
        let usage = meter.read();
        if let Some((active, reason)) = policy.step(usage) {
            seating.set_active(active);
            ThreadsAdjusted { active, reason }.emit();
        }
    }
}
