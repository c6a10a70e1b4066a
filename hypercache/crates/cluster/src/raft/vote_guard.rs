//! The period during which a node votes for no other Raft leader.
//!
//! The leader relies on being the only one for a while after a quorum has answered it (`lease`). Each of its messages
//! states that period, because nodes can differ in `cluster.election_timeout`. A node persists the period, so that it
//! holds across a restart.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::identity::Identity;
use crate::raft::change_identity;

#[derive(Debug)]
pub struct VoteGuard {
    identity: Arc<Identity>,
    /// The period that this node requires of others when it leads.
    own: Duration,
    state: Mutex<State>,
    /// Serializes promises, so that none relies on a persisted period that is being replaced.
    promising: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Debug)]
struct State {
    /// Until then, this node neither grants nor requests votes.
    until: Instant,
    /// The longest period that a leader may still rely on, and when it ends.
    longest: Duration,
    longest_until: Instant,
}

impl VoteGuard {
    /// Starts with the period that the previous process persisted. This node uses `own` when it leads.
    pub fn new(identity: Arc<Identity>, own: Duration) -> Self {
        let promised =
            identity.guard_period().or_else(|| identity.join_promise().map(|_| own)).unwrap_or_default();
        let until = Instant::now() + promised;
        let state = State { until, longest: promised, longest_until: until };
        Self { identity, own, state: Mutex::new(state), promising: Arc::default() }
    }

    pub fn own(&self) -> Duration {
        self.own
    }

    /// Persists the period and extends the guard by it.
    pub async fn promise(&self, time: Duration) -> Result<(), String> {
        let turn = Arc::clone(&self.promising).lock_owned().await;
        let is_longest = {
            let state = self.state.lock();
            time >= state.longest || state.longest_until <= Instant::now()
        };
        let _turn = if is_longest && self.identity.guard_period() != Some(time) {
            // The write owns the lock, because it outlives a cancelled request.
            change_identity(&self.identity, move |identity| {
                identity.persist_guard_period(time).map(|()| turn)
            })
            .await?
        } else {
            turn
        };
        let (mut state, now) = (self.state.lock(), Instant::now());
        if is_longest {
            (state.longest, state.longest_until) = (time, now + time);
        }
        state.until = state.until.max(now + time);
        Ok(())
    }

    /// Whether this node must not vote now.
    pub fn is_active(&self) -> bool {
        Instant::now() < self.state.lock().until
    }

    /// When the guard ends, unless it is extended.
    pub fn end(&self) -> Instant {
        self.state.lock().until
    }

    /// The longest time for which an earlier leader may still rely on being the only one.
    pub fn longest(&self) -> Duration {
        self.state.lock().longest.max(self.own)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use hypercache_fixtures::faulty_disk::{FaultyDisk, Tear};

    use super::*;

    fn start(disk: &FaultyDisk) -> VoteGuard {
        let identity = Identity::open(Arc::new(disk.clone()), Path::new("/cluster"), || 1).unwrap();
        VoteGuard::new(Arc::new(identity), SHORT)
    }

    const SHORT: Duration = Duration::from_millis(400);
    const LONG: Duration = Duration::from_secs(3);

    #[tokio::test(start_paused = true)]
    async fn the_guard_survives_a_restart() {
        let disk = FaultyDisk::default();
        let vote_guard = start(&disk);
        assert!(!vote_guard.is_active(), "the node has never had a leader");
        vote_guard.promise(LONG).await.unwrap();
        tokio::time::sleep(SHORT).await;
        vote_guard.promise(SHORT).await.unwrap();
        let disk = disk.crash(Tear::All);
        let vote_guard = start(&disk);
        tokio::time::sleep(LONG - SHORT).await;
        assert!(vote_guard.is_active() && vote_guard.longest() == LONG);
        tokio::time::sleep(SHORT).await;
        assert!(!vote_guard.is_active());
        // The long period has expired.
        vote_guard.promise(SHORT).await.unwrap();
        assert_eq!(vote_guard.longest(), SHORT);
        let vote_guard = start(&disk.crash(Tear::All));
        tokio::time::sleep(SHORT).await;
        assert!(!vote_guard.is_active());
    }
}
