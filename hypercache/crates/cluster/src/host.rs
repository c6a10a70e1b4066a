//! Threads on which requests of other nodes are read, worked on and answered.
//!
//! To hand a request from one thread to the next costs more than most requests do. So the connection comes to the thread that does the work.

use std::io;
use std::sync::mpsc;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::runtime;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// A thread with a runtime of its own, on which tasks run in the order in which they were spawned. They end when it is dropped.
#[derive(Debug)]
pub struct Host {
    runtime: Handle,
    ends: CancellationToken,
    /// Its sender is the last thing that the thread lets go of.
    told: Mutex<mpsc::Receiver<io::Result<Handle>>>,
}

impl Host {
    /// Starts the thread.
    ///
    /// # Errors
    /// The system has no thread, or no descriptor for what it waits with.
    pub fn start(thread: std::thread::Builder) -> io::Result<Self> {
        let (ends, (tell, told)) = (CancellationToken::new(), mpsc::channel());
        let ended = ends.clone().cancelled_owned();
        thread.spawn(move || match runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                drop(tell.send(Ok(runtime.handle().clone())));
                runtime.block_on(ended);
            }
            Err(error) => drop(tell.send(Err(error))),
        })?;
        let runtime = told.recv().map_err(io::Error::other)??;
        Ok(Self { runtime, ends, told: Mutex::new(told) })
    }

    /// Takes tasks for it.
    pub fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Ends its tasks, and waits until the one that runs is over, but not beyond `deadline`; whether it is.
    pub fn stop(&self, deadline: Instant) -> bool {
        self.ends.cancel();
        let told = self.told.lock().recv_timeout(deadline.saturating_duration_since(Instant::now()));
        matches!(told, Err(RecvTimeoutError::Disconnected))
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
    fn a_stop_waits_for_the_task_that_runs_as_long_as_it_is_told_to() {
        let host = Host::start(std::thread::Builder::new()).unwrap();
        let ((begin, begun), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
        let waiting = host.runtime().spawn(std::future::pending::<()>());
        host.runtime().spawn(async move {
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
