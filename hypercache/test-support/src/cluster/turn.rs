//! Limits how many tests of a process run a cluster concurrently. Several clusters overload a small machine, and their
//! nodes then time out for no reason.

use std::collections::HashSet;
use std::sync::LazyLock;
use std::thread::{self, ThreadId};

use parking_lot::{Condvar, Mutex};

static LIMIT: LazyLock<usize> = LazyLock::new(|| match std::env::var("CONCURRENT_CLUSTERS") {
    Ok(text) => text.parse().ok().filter(|limit| *limit > 0).expect("CONCURRENT_CLUSTERS must be at least 1"),
    Err(_) => 1,
});

/// The thread of each turn. A test with several clusters has several entries, which count once.
static HOLDERS: Mutex<Vec<ThreadId>> = Mutex::new(Vec::new());
static RELEASED: Condvar = Condvar::new();

/// The right to run a cluster, until it is dropped.
pub struct Turn(ThreadId);

impl Turn {
    /// Waits for a turn, unless this thread has one.
    pub fn take() -> Self {
        let this = thread::current().id();
        let mut holders = HOLDERS.lock();
        RELEASED.wait_while(&mut holders, |holders| {
            let tests: HashSet<_> = holders.iter().collect();
            !tests.contains(&this) && tests.len() >= *LIMIT
        });
        holders.push(this);
        Self(this)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut holders = HOLDERS.lock();
        let place = holders.iter().position(|holder| *holder == self.0).unwrap();
        holders.swap_remove(place);
        RELEASED.notify_all();
    }
}
