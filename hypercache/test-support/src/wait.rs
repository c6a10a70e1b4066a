//! Waits for conditions.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Only a hang should reach this, even on an overloaded machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Polls until `state` returns a value, or returns `None` after the timeout.
pub fn poll<T>(timeout: Duration, mut state: impl FnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    loop {
        let found = state();
        if found.is_some() || began.elapsed() > timeout {
            return found;
        }
        // Backs off, so that polling leaves the CPU to the nodes.
        std::thread::sleep((began.elapsed() / 20).clamp(Duration::from_millis(5), Duration::from_millis(50)));
    }
}

/// Polls until `state` returns a value. Fails after a minute.
#[track_caller]
pub fn wait_for<T>(what: &str, state: impl FnMut() -> Option<T>) -> T {
    let Some(found) = poll(TIMEOUT, state) else { panic!("timed out waiting until {what}") };
    found
}

/// Polls until the condition holds. Fails after a minute.
#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    wait_for(what, || holds().then_some(()));
}

/// Sets a flag that stops scoped threads. Without it, a failed test would wait for them forever.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Runs `work` on another thread, and fails if it hangs.
#[track_caller]
pub fn assert_returns<T: Send + 'static>(what: &str, work: impl FnOnce() -> T + Send + 'static) -> T {
    let thread = std::thread::spawn(work);
    wait_until(&format!("{what} returns"), || thread.is_finished());
    thread.join().unwrap()
}
