//! Which entries a leader keeps for the replicas that are out of sync.

use std::ops::Range;
use std::time::{Duration, Instant};

use hypercache_cluster::NodeId;

use super::{BACKLOG_BYTES_MAX, Follower, State};
use crate::backlog::{Position, Run};

/// Replies stop waiting for a spooler that has been silent for this long.
const SPOOLER_TIMEOUT: Duration = Duration::from_millis(500);
/// A replica that has acknowledged nothing new for this long is not catching up.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

/// Exists while a replica that is out of sync can still resume.
#[derive(Debug)]
pub struct Retention {
    /// Distinguishes this period from earlier ones, whose spool is obsolete.
    pub id: u64,
    /// The backlog may drop the entries up to this one.
    pub released: u64,
    /// See `Spool::range`.
    pub spooled: Range<u64>,
    /// The throttle: no later entry is confirmed.
    pub ceiling: Option<u64>,
    /// The spool accepts entries, so a full backlog delays replies instead of dropping entries.
    pub(super) is_spooling: bool,
    /// When the spooler last set `ceiling` and `is_spooling`.
    pub(super) regulated_at: Instant,
}

impl Follower {
    /// The entry after which an out-of-sync replica needs all others; none if it is in sync or awaits a full sync.
    pub fn needed_after(&self) -> Option<u64> {
        self.image.or((!self.required && !self.is_lost).then_some(self.has))
    }

    /// Whether it receives a full sync, or has recently acknowledged entries.
    pub fn is_advancing(&self, now: Instant) -> bool {
        self.image.is_some() || self.has > 0 && now.duration_since(self.since) < PROGRESS_TIMEOUT
    }
}

impl State {
    /// The earliest of the replicas' `Follower::needed_after`.
    pub fn needed_after(&self) -> Option<u64> {
        self.followers.values().filter_map(Follower::needed_after).min()
    }

    /// Starts or ends the retention as the replicas need it.
    pub fn update_retention(&mut self) {
        if self.needed_after().is_none() {
            self.retention = None;
            return;
        }
        let retention = self.retention.get_or_insert_with(|| Retention {
            id: rand::random(),
            released: self.backlog.first() - 1,
            spooled: 0..0,
            ceiling: None,
            is_spooling: true,
            regulated_at: Instant::now(),
        });
        if retention.regulated_at.elapsed() >= SPOOLER_TIMEOUT {
            (retention.ceiling, retention.is_spooling) = (None, false);
        }
    }

    /// Whether the entry after `index` is in the spool.
    pub fn has_spooled(&self, index: u64) -> bool {
        self.retention.as_ref().is_some_and(|retention| retention.spooled.contains(&index))
    }

    /// Whether a replica at this position has the leader's history, and the backlog or the spool has its next entry.
    pub fn can_resume(&self, position: Position) -> bool {
        self.backlog.can_resume_from(position)
            || self.has_spooled(position.index) && self.backlog.knows(position)
    }

    /// The oldest entries that keep the backlog above its usual size.
    pub fn excess(&self, bytes_max: usize) -> Option<Run> {
        let retention = self.retention.as_ref().filter(|_| self.backlog.bytes() > self.limits.normal)?;
        let oldest = self.backlog.first() - 1;
        self.backlog.after(oldest, bytes_max).filter(|_| retention.released <= oldest)
    }

    /// The last entry that may be confirmed.
    pub(super) fn ceiling(&self) -> u64 {
        let Some(retention) = &self.retention else { return u64::MAX };
        let is_full = retention.is_spooling && self.backlog.bytes() > self.limits.syncing;
        retention.ceiling.unwrap_or(u64::MAX).min(if is_full { retention.released } else { u64::MAX })
    }

    /// Drops the entries that the backlog need not or cannot keep.
    pub fn trim(&mut self, confirmed: u64) {
        let released =
            self.retention.as_ref().map_or(confirmed, |retention| retention.released.min(confirmed));
        self.backlog.trim(self.limits.normal, released);
        if self.retention.as_ref().is_some_and(|retention| !retention.is_spooling) {
            self.backlog.trim(self.limits.syncing, confirmed);
        }
        self.backlog.trim(BACKLOG_BYTES_MAX, u64::MAX);
    }

    /// Marks the replicas for a full sync that lack an entry which is gone, and returns them. Without a spool, that
    /// includes those that make no progress, because their entries would take memory.
    pub fn lose_overrun_replicas(&mut self, lacks_spool: bool, now: Instant) -> Vec<NodeId> {
        let oldest = self.backlog.first() - 1;
        let Some(retention) = &mut self.retention else { return Vec::new() };
        let has_gap = retention.released < oldest;
        if has_gap {
            (retention.released, retention.spooled) = (oldest, 0..0);
        }
        let is_overrun = |follower: &Follower| {
            let is_idle = lacks_spool && !follower.is_advancing(now);
            follower
                .needed_after()
                .is_some_and(|needed| has_gap && needed < oldest || is_idle && needed <= oldest)
        };
        let overrun = self.followers.iter_mut().filter(|(_, follower)| is_overrun(follower));
        let lose = |(node, follower): (&NodeId, &mut Follower)| {
            if follower.image.is_some() || follower.has_synced {
                follower.overrun_syncs = follower.overrun_syncs.saturating_add(1);
            }
            follower.lose();
            *node
        };
        overrun.map(lose).collect()
    }
}
