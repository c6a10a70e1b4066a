//! Threads that read, execute and answer requests from other nodes.
//!
//! Passing a request between threads costs more than most requests do, so the connection moves to the thread that does
//! the work.

mod roaming;

use std::io;
use std::sync::mpsc;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Instant;

use parking_lot::Mutex;
pub use roaming::RoamingTasks;
use tokio::runtime;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// A thread with its own runtime, which runs tasks in the order in which they were spawned. Dropping it cancels them.
#[derive(Debug)]
pub struct Host {
    pub runtime: Handle,
    ends: CancellationToken,
    /// Disconnects when the thread exits, because the thread drops the sender last.
    from_thread: Mutex<mpsc::Receiver<io::Result<Handle>>>,
}

impl Host {
    pub fn start(thread: std::thread::Builder) -> io::Result<Self> {
        let (ends, (sender, from_thread)) = (CancellationToken::new(), mpsc::channel());
        let ended = ends.clone().cancelled_owned();
        thread.spawn(move || match runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                drop(sender.send(Ok(runtime.handle().clone())));
                runtime.block_on(ended);
            }
            Err(error) => drop(sender.send(Err(error))),
        })?;
        let runtime = from_thread.recv().map_err(io::Error::other)??;
        Ok(Self { runtime, ends, from_thread: Mutex::new(from_thread) })
    }

    /// Cancels the tasks and waits for the running one until `deadline`. Returns whether the thread has exited.
    pub fn stop(&self, deadline: Instant) -> bool {
        self.ends.cancel();
        let from_thread =
            self.from_thread.lock().recv_timeout(deadline.saturating_duration_since(Instant::now()));
        matches!(from_thread, Err(RecvTimeoutError::Disconnected))
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.ends.cancel();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn stop_waits_for_the_running_task_until_the_deadline() {
        let host = Host::start(std::thread::Builder::new()).unwrap();
        let ((begin, begun), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
        let waiting = host.runtime.spawn(std::future::pending::<()>());
        host.runtime.spawn(async move {
            begin.send(()).unwrap();
            released.recv().unwrap_err();
        });
        begun.recv().unwrap();
        assert!(!host.stop(Instant::now() + Duration::from_millis(20)));
        drop(release);
        assert!(host.stop(Instant::now() + Duration::from_secs(60)));
        assert!(waiting.is_finished());
    }
}
