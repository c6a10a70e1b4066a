//! The thread that moves entries together in memory where much of it lies idle between them.

use std::sync::Arc;
use std::sync::mpsc;
use std::sync::mpsc::RecvTimeoutError;
use std::sync::mpsc::TryRecvError;
use std::thread::JoinHandle;
use std::time::Duration;
use std::time::Instant;

use crate::allocator;
use crate::allocator::sparse::Sparse;
use crate::background;
use crate::server::node_commands::NodeState;
use crate::store::defragmentation::defragment;
use crate::store::pressure::Level;
use crate::telemetry::Event;
use crate::telemetry::events::memory::MemoryDefragmented;
use crate::telemetry::nanoseconds;
use crate::telemetry::operation;

/// Time between two looks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Less than so many idle bytes are not worth the work, unless memory is short.
const IDLE_BYTES_MIN: u64 = 16 << 20;

/// One key of so many is much: it is likely that the next run will find something to do as well.
const MUCH: u64 = 16;

/// The thread.
pub struct DefragmentationThread {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<()>,
}

impl DefragmentationThread {
    /// Starts it.
    ///
    /// # Errors
    /// The system has no thread.
    pub fn start(state: Arc<NodeState>) -> std::io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let run = move || {
            let Some(mut sparse) = Sparse::finder() else { return };
            let mut left = 0;
            // The sender's end is also an end: the node is gone then.
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let idle = idle_bytes(&state, left);
                left = left.min(idle.bytes);
                if idle.is_worth_it {
                    let goes_on = || stopped.try_recv() == Err(TryRecvError::Empty);
                    let moved_much = run_once(&state, &mut sparse, &goes_on);
                    // Keys may have gone meanwhile, from where it had been already.
                    left = if moved_much { 0 } else { idle_bytes(&state, 0).bytes };
                }
            }
        };
        Ok(Self { stop, thread: background::spawn("defragmentation", run)? })
    }

    /// Ends it, and waits for that.
    pub fn stop(self) {
        drop(self.stop);
        // A panic in there has been told by the hook.
        drop(self.thread.join());
    }
}

/// Bytes of pages that something lies in and that nothing uses.
struct Idle {
    bytes: u64,
    is_worth_it: bool,
}

/// How many there are, where the last run could do nothing about `left` of them.
fn idle_bytes(state: &NodeState, left: u64) -> Idle {
    let states = allocator::by_state();
    let of = |state| states(state).unwrap_or(0);
    let (allocated, pressure) = (of("allocated"), state.registry.pressure());
    let bytes = of("active").saturating_sub(allocated);
    let worth = if pressure.level() >= Level::Elevated {
        pressure.limit().bytes / 50
    } else {
        IDLE_BYTES_MIN.max(allocated / 4)
    };
    Idle { bytes, is_worth_it: bytes >= worth && bytes > left + left / 4 }
}

/// Looks at all keys once; whether many had to be moved.
fn run_once(state: &NodeState, sparse: &mut Sparse, goes_on: &dyn Fn() -> bool) -> bool {
    let (began, running) = (Instant::now(), operation::MEMORY_DEFRAGMENT.start());
    let totals = &state.observation.defragmentation;
    totals.set_running(true);
    let relocated = defragment(&state.registry, &mut |address| sparse.holds(address), goes_on);
    totals.count(relocated.keys, relocated.kept);
    totals.set_running(false);
    running.succeed();
    let duration_ns = nanoseconds(began.elapsed());
    MemoryDefragmented { keys: relocated.keys, bytes: relocated.bytes, duration_ns }.emit();
    relocated.keys > relocated.kept / MUCH
}
