//! The period during which a node votes for no other Raft leader.
//!
//! The leader relies on being the only one for a while after a quorum has answered it (`lease`). Each of its messages states that
//! period, because nodes can differ in `cluster.election_timeout`. A node persists the period, so that it holds across a restart.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::identity::Identity;

/// See the module.
#[derive(Debug)]
pub struct VoteGuard {
    identity: Arc<Identity>,
    /// For how long others are to be silent where this node leads.
    own: Duration,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Up to then it votes for nobody, and asks nobody to vote for it.
    until: Instant,
    /// The longest time that leaders may still rely on, and when they do not any more.
    longest: Duration,
    longest_until: Instant,
}

impl VoteGuard {
    /// That of a node which has just started, and may have promised something before. If it leads it relies on `own`.
    pub fn new(identity: Arc<Identity>, own: Duration) -> Self {
        let promised = identity.silence().or_else(|| identity.pledge().map(|_| own)).unwrap_or_default();
        let until = Instant::now() + promised;
        let state = State { until, longest: promised, longest_until: until };
        Self { identity, own, state: Mutex::new(state) }
    }

    /// For how long others are to be silent where this node leads.
    pub fn own(&self) -> Duration {
        self.own
    }

    /// Promises it to a leader from now on; on disk when this returns.
    ///
    /// # Errors
    /// In words: the disk refuses.
    pub fn promise(&self, time: Duration) -> Result<(), String> {
        let (mut state, now) = (self.state.lock(), Instant::now());
        if time >= state.longest || state.longest_until <= now {
            if self.identity.silence() != Some(time) {
                self.identity.promise_silence(time)?;
            }
            (state.longest, state.longest_until) = (time, now + time);
        }
        state.until = state.until.max(now + time);
        Ok(())
    }

    /// Whether it is to be silent now.
    pub fn is_kept(&self) -> bool {
        Instant::now() < self.state.lock().until
    }

    /// After this time nobody relies any more on having been the only leader until now.
    pub fn longest(&self) -> Duration {
        self.state.lock().longest.max(self.own)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use hypercache_persistence::disk::faulty::FaultyDisk;
    use hypercache_persistence::disk::faulty::Tear;

    use super::*;

    fn start(disk: &FaultyDisk) -> VoteGuard {
        let identity = Identity::open(Arc::new(disk.clone()), Path::new("/cluster"), || 1).unwrap();
        VoteGuard::new(Arc::new(identity), SHORT)
    }

    const SHORT: Duration = Duration::from_millis(400);
    const LONG: Duration = Duration::from_secs(3);

    #[tokio::test(start_paused = true)]
    async fn what_was_promised_is_kept_by_the_next_process_too() {
        let disk = FaultyDisk::default();
        let silence = start(&disk);
        assert!(!silence.is_kept(), "it has never heard a leader");
        silence.promise(LONG).unwrap();
        tokio::time::sleep(SHORT).await;
        silence.promise(SHORT).unwrap();
        let disk = disk.crash(Tear::All);
        let silence = start(&disk);
        tokio::time::sleep(LONG - SHORT).await;
        assert!(silence.is_kept() && silence.longest() == LONG);
        tokio::time::sleep(SHORT).await;
        assert!(!silence.is_kept());
        // Nobody relies on the long one any more.
        silence.promise(SHORT).unwrap();
        assert_eq!(silence.longest(), SHORT);
        let silence = start(&disk.crash(Tear::All));
        tokio::time::sleep(SHORT).await;
        assert!(!silence.is_kept());
    }
}
