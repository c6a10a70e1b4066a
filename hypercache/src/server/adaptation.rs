//! Adapts to the load and the machine which I/O thread serves a connection: threads rest for want of processors, and connections whose packets
//! arrive on one processor come together on one thread.

mod affinity;
mod crowding;
mod usage;

use std::sync::Arc;
use std::time::Duration;

use crate::os::ThreadId;
use crate::server::adaptation::affinity::Affinity;
use crate::server::adaptation::affinity::Verdict;
use crate::server::adaptation::crowding::Crowding;
use crate::server::adaptation::usage::Meter;
use crate::server::seating::Seating;
use crate::telemetry::Event;
use crate::telemetry::events::connection::ThreadsAdjusted;

/// Time between two looks: Linux tells idle time in steps of a tenth of it.
const WINDOW: Duration = Duration::from_millis(100);
/// The same after a window in which no I/O thread ran.
const IDLE_WINDOW: Duration = Duration::from_millis(300);

/// Decides who of these threads serves whom, until it is given up. Where the system does not tell how they fare, nothing changes.
pub(super) async fn watch(seating: Arc<Seating>, threads: Vec<ThreadId>) {
    let Some(mut meter) = Meter::open(&threads) else { return };
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let (mut crowding, mut affinity) = (Crowding::new(threads.len(), processors), Affinity::default());
    let adjust = |active, reason| {
        seating.set_active(active);
        ThreadsAdjusted { active, reason }.emit();
    };
    let mut window = WINDOW;
    loop {
        tokio::time::sleep(window).await;
        let (usage, sightings) = (meter.read(), seating.take_sightings());
        let is_idle = usage.running == 0.0 && seating.active() == threads.len();
        window = if is_idle { IDLE_WINDOW } else { WINDOW };
        if let Some((active, reason)) = crowding.step(usage) {
            affinity.forget_trades();
            adjust(active, reason);
        } else if seating.active() == threads.len() {
            match affinity.step(usage, &sightings) {
                Verdict::Leave => {}
                Verdict::Trade(moves) => seating.revise(moves),
                Verdict::Undo => adjust(threads.len(), "uneven"),
            }
        }
    }
}
