//! Threads that work for nobody who waits.

use std::thread;

/// How much less the scheduler gives them while others want the core, as `nice` counts it: about a tenth. They hold a shard's
/// lock for some tens of microseconds at a time, so with less they would keep others waiting for it.
const NICENESS: i32 = 10;

/// Starts a thread that gives way to those that serve clients, as do the threads that it starts itself.
///
/// # Errors
/// The system has no thread.
pub fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> std::io::Result<thread::JoinHandle<()>> {
    let run = move || {
        // Where the system does not allow it, it only takes more than it should.
        let thread = Some(rustix::thread::gettid());
        let own = rustix::process::getpriority_process(thread).unwrap_or(0);
        rustix::process::setpriority_process(thread, own + NICENESS).ok();
        work();
    };
    thread::Builder::new().name(name.to_owned()).spawn(run)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn others_go_first() {
        let priority = || rustix::process::getpriority_process(Some(rustix::thread::gettid())).unwrap();
        let own = priority();
        let started = spawn("background", move || {
            assert_eq!(priority(), (own + NICENESS).min(19));
            let inherited = thread::spawn(priority).join().unwrap();
            assert_eq!(inherited, priority());
        });
        started.unwrap().join().unwrap();
        assert_eq!(priority(), own);
    }
}
