//! A request that has not run, because its database is being created, its partition has no leader, a client rule delays
//! it, its keys are locked, or the search indexes that it flushes are being dropped.
//! The request runs again afterwards.

use hypercache_command::ReplyError;
use tokio::sync::watch;

/// The result of creating a database; none while that is in progress.
pub type Progress = Option<Result<(), ReplyError>>;

/// What a held request waits for.
#[derive(Debug, Clone)]
pub struct Hold {
    /// The index of the database.
    pub database: usize,
    /// The value changes only once.
    pub progress: watch::Receiver<Progress>,
}

impl Hold {
    pub const NO_DATABASE: usize = usize::MAX;
    /// The `database` of a request that waits for a shard lock.
    pub const LOCK: usize = usize::MAX - 3;

    /// A hold that concerns no database, and is released when `event` completes.
    pub fn until(event: impl Future<Output = ()> + Send + 'static) -> Self {
        let (sender, progress) = watch::channel(None);
        tokio::spawn(async move {
            event.await;
            sender.send_replace(Some(Ok(())));
        });
        Self { database: Self::NO_DATABASE, progress }
    }

    /// Waits until the request can run again. Safe to cancel.
    pub async fn released(&mut self) {
        // If the creating thread has panicked, the request finds the database missing and starts another attempt.
        drop(self.progress.wait_for(Option::is_some).await);
    }

    /// The request's error, if the attempt has failed.
    pub fn failure(&self) -> Option<ReplyError> {
        self.progress.borrow().clone()?.err()
    }
}
