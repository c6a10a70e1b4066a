//! Compares the members' wall clocks, and derives the *cluster time*: the median clock, if a majority agrees with it.
//!
//! Each node advances the cluster time with its monotonic clock. The node therefore has a reference time before its
//! wall clock jumps, and keeps that reference while no majority agrees. A node whose wall clock is too far from the
//! cluster time is *skewed*, and records this in the cluster map.
//!
//! When a majority of the clocks steps, the cluster time jumps, and a TTL that was started from the old time would be
//! off by the step. A node whose clock steps therefore holds its commands until it has asked the other members. A node
//! that finds a jump makes the other members adopt the new time before it continues.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use hypercache_base::epoch::since_epoch;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::{ClockRecovered, ClockSkewed};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::metadata::{Change, ClusterMetadata};
use crate::peers::{Answer, Kind, Request, Respond};
use crate::raft::ProposeError;
use crate::survey::encode;
use crate::{Cluster, NodeId, Peers, Shared};

/// The interval between two comparisons.
const INTERVAL: Duration = Duration::from_secs(1);
/// The interval between comparisons while the first lease waits for a result, or no majority agrees.
const SHORT_INTERVAL: Duration = Duration::from_millis(50);
/// The interval at which a node checks its own clock for a step. A leader whose own clock does not step relies on the
/// other nodes' checks.
const STEP_INTERVAL: Duration = Duration::from_millis(10);
/// How long a node whose clock has stepped waits for a majority of the clocks to do the same.
const STEP_WAIT: Duration = Duration::from_millis(500);
/// The longest time for which one step holds commands, if the other members are slow to answer.
const HOLD_MAX: Duration = Duration::from_secs(2);
/// The value of `ClockCheck::jumped_at` before the first jump.
const NEVER: i64 = i64::MIN;
/// How long a starting node looks for a majority before it settles for the earliest clock.
const MAJORITY_WAIT: Duration = Duration::from_secs(1);
/// A response that takes longer is ignored.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);
/// The timeout for a metadata change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(2);
/// A skewed clock recovers once its offset is within this percentage of the bound, so that a clock near the bound does
/// not flap.
const RECOVERY_PERCENT: i64 = 90;

/// A wall-clock time, as the Unix time in microseconds that the clock showed at `ClockCheck::began`.
type Origin = i64;

/// How this node's wall clock compares with the cluster time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Offset {
    /// Positive if the wall clock is ahead.
    pub micros: i64,
    /// Whether the offset exceeds `cluster.max_clock_offset`.
    pub is_skewed: bool,
}

/// The results of this node's comparisons.
#[derive(Debug)]
pub struct ClockCheck {
    began: Instant,
    state: Mutex<State>,
    /// When the cluster time last jumped, in microseconds since `began`.
    jumped_at: AtomicI64,
    /// Whether the first lease must still wait.
    is_pending: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct State {
    /// `cluster.max_clock_offset` in microseconds.
    bound: i64,
    /// The cluster time and this node's offset.
    latest: Option<(Origin, Offset)>,
    /// The start time of the latest comparison that found a majority. Comparisons can finish out of order.
    agreed_at: Option<Instant>,
    /// When this node noticed a step of its wall clock that `latest` does not account for yet.
    stepped_at: Option<Instant>,
}

impl Default for ClockCheck {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            state: Mutex::default(),
            jumped_at: AtomicI64::new(NEVER),
            is_pending: watch::Sender::new(false),
        }
    }
}

impl ClockCheck {
    /// Zero until the cluster time is known.
    pub fn offset(&self) -> Offset {
        self.state.lock().latest.map(|(_, offset)| offset).unwrap_or_default()
    }

    fn cluster_time(&self) -> Option<Origin> {
        self.state.lock().latest.map(|(origin, _)| origin)
    }

    /// Whether the cluster time has jumped less than `time` before `now`.
    #[inline]
    pub fn has_jumped_within(&self, time: Duration, now: Instant) -> bool {
        let at = self.jumped_at.load(Relaxed);
        at != NEVER && micros(now.saturating_duration_since(self.began)) < at + micros(time)
    }

    /// Blocks while a step of the wall clock is being compared with the other clocks.
    pub fn await_step(&self) {
        while self.step().is_some_and(|at| at.elapsed() < HOLD_MAX) {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// When a step of the wall clock was first noticed, if the clock has stepped since the last comparison.
    fn step(&self) -> Option<Instant> {
        let (own, mut state) = (self.wall_clock(), self.state.lock());
        let (time, offset) = state.latest?;
        let expected = if offset.is_skewed { time.saturating_add(offset.micros) } else { time };
        let has_stepped = own.abs_diff(expected) > state.bound.unsigned_abs();
        state.stepped_at = has_stepped.then(|| state.stepped_at.unwrap_or_else(Instant::now));
        state.stepped_at
    }

    /// If this node checks clocks, waits until this node knows the cluster time and the map records whether this node
    /// is skewed.
    pub(crate) async fn passed(&self) {
        drop(self.is_pending.subscribe().wait_for(|is_pending| !is_pending).await);
    }

    fn elapsed(&self) -> i64 {
        micros(self.began.elapsed())
    }

    /// Reads the wall clock. Retries if the thread was preempted during the read.
    fn wall_clock(&self) -> Origin {
        loop {
            let elapsed = self.elapsed();
            let now = micros(since_epoch(SystemTime::now()));
            if self.elapsed() - elapsed < 10_000 {
                return now - elapsed;
            }
        }
    }
}

fn micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX)
}

/// A node's times in microseconds. A response carries Unix times, which the receiver converts to `Origin` values.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Times {
    wall_clock: i64,
    cluster_time: Option<i64>,
}

/// Answers with this node's times. A request with a body announces a jump, and the body is the new cluster time.
struct TimeHandler(Weak<Checker>);

impl Respond for TimeHandler {
    fn respond(&self, _: NodeId, request: Request) -> Answer<String> {
        let checker = self.0.upgrade();
        Box::pin(async move {
            let checker = checker.ok_or("the node has stopped")?;
            if let Ok(announced) = serde_json::from_slice(&request.body) {
                // The comparison must outlast the request, which has a short deadline.
                drop(tokio::spawn(Arc::clone(&checker).verify_jump(announced)).await);
            }
            let check = checker.check();
            let elapsed = check.elapsed();
            encode(&Times {
                wall_clock: check.wall_clock().saturating_add(elapsed),
                cluster_time: check.cluster_time().map(|origin| origin.saturating_add(elapsed)),
            })
        })
    }
}

impl Cluster {
    /// Starts to compare clocks. `publish` receives the cluster time at an instant, in Unix microseconds. With a zero
    /// `offset_max`, the node only answers the others. This must precede `ready`.
    pub fn check_clocks(&self, offset_max: Duration, publish: fn(Instant, i64)) {
        let (shared, bound) = (Arc::clone(&self.shared), micros(offset_max));
        shared.view.clock.is_pending.send_replace(true);
        shared.view.clock.state.lock().bound = bound;
        let checker = Arc::new(Checker { shared, bound, publish, verifying: tokio::sync::Mutex::default() });
        self.answer(Kind::Clock, Arc::new(TimeHandler(Arc::downgrade(&checker))));
        self.spawn(checker.run());
    }
}

struct Checker {
    shared: Arc<Shared>,
    /// `cluster.max_clock_offset` in microseconds.
    bound: i64,
    publish: fn(Instant, i64),
    /// Lets one comparison serve all announcements of a jump.
    verifying: tokio::sync::Mutex<()>,
}

/// The result of asking the other members for their times.
struct Comparison {
    began: Instant,
    /// This node's wall clock.
    own: Origin,
    majority: Option<Origin>,
    /// Whether a quorum has answered.
    has_quorum: bool,
    /// The time for a node that has neither a majority nor a cluster time.
    fallback: Option<Origin>,
}

impl Checker {
    fn check(&self) -> &ClockCheck {
        &self.shared.view.clock
    }

    fn metadata(&self) -> Arc<ClusterMetadata> {
        Arc::clone(&self.shared.raft_group.metadata_updates().borrow())
    }

    async fn run(self: Arc<Self>) {
        let mut metadata_updates = self.shared.raft_group.metadata_updates();
        if metadata_updates.wait_for(|metadata| metadata.map.has_formed()).await.is_err() {
            return;
        }
        let began = Instant::now();
        loop {
            let stepped = async {
                while self.check().step().is_none() {
                    tokio::time::sleep(STEP_INTERVAL).await;
                }
            };
            tokio::select! {
                biased;
                () = stepped, if self.bound > 0 => self.confirm_step().await,
                () = self.round(began.elapsed() >= MAJORITY_WAIT) => {}
            }
        }
    }

    /// Compares the clocks, records in the map whether this node is skewed, and waits until the next round is due.
    async fn round(&self, has_waited: bool) {
        let (check, node) = (self.check(), self.shared.identity.node());
        let mut lacks_majority = false;
        if self.bound > 0 {
            let found = self.compare(ROUND_TRIP_MAX, has_waited).await;
            if check.step().is_some() {
                return;
            }
            lacks_majority = found.majority.is_none();
            self.announce_and_adopt(&found).await;
        }
        if self.bound == 0 || check.cluster_time().is_some() {
            let is_skewed = check.offset().is_skewed;
            let is_recorded = self.metadata().map.skewed.contains(&node) == is_skewed
                || self.shared.raft_group.propose(Change::Clock { node, is_skewed }, CHANGE_TIMEOUT).await
                    != Err(ProposeError::NoLeader);
            if is_recorded {
                check.is_pending.send_replace(false);
            }
        }
        let is_urgent = lacks_majority || *check.is_pending.borrow();
        tokio::time::sleep(if is_urgent { SHORT_INTERVAL } else { INTERVAL }).await;
    }

    /// Checks whether a majority of the clocks has stepped together with this node's clock. An already skewed clock
    /// gets only one comparison, so that an erratic clock cannot hold commands repeatedly.
    async fn confirm_step(&self) {
        let (check, began) = (self.check(), Instant::now());
        let was_skewed = check.offset().is_skewed;
        loop {
            let deadline = STEP_WAIT.checked_sub(began.elapsed()).unwrap_or(ROUND_TRIP_MAX);
            let found = self.compare(deadline, false).await;
            let wait = if found.has_quorum { STEP_WAIT.saturating_sub(2 * STEP_INTERVAL) } else { HOLD_MAX };
            let is_over = was_skewed || began.elapsed() >= wait;
            if is_over || self.is_jump(found.majority) || check.step().is_none() {
                return self.announce_and_adopt(&found).await;
            }
            tokio::time::sleep(STEP_INTERVAL).await;
        }
    }

    /// Follows a jump that another node has announced, if a majority confirms it. `announced` is in Unix microseconds.
    async fn verify_jump(self: Arc<Self>, announced: i64) {
        let announced = announced.saturating_sub(self.check().elapsed());
        let _turn = self.verifying.lock().await;
        if self.is_jump(Some(announced)) {
            let found = self.compare(ROUND_TRIP_MAX, false).await;
            if self.is_jump(found.majority) {
                self.adopt(&found);
            }
        }
    }

    /// Whether the cluster time is known, and `time` differs from it by more than the bound.
    fn is_jump(&self, time: Option<Origin>) -> bool {
        let times = time.zip(self.check().cluster_time());
        times.is_some_and(|(time, known)| time.abs_diff(known) > self.bound.unsigned_abs())
    }

    /// Announces a jump, if there is one, and then adopts the result. The other members must follow a jump first,
    /// because the commands that this node holds may be forwarded to them.
    async fn announce_and_adopt(&self, found: &Comparison) {
        if let Some(time) = found.majority.filter(|time| self.is_jump(Some(*time))) {
            let body = Bytes::from(time.saturating_add(self.check().elapsed()).to_string());
            let notify = |node| {
                let request =
                    Request { kind: Kind::Clock, body: body.clone(), deadline: ROUND_TRIP_MAX, trace: None };
                self.shared.wire.call(node, request)
            };
            let (metadata, me) = (self.metadata(), self.shared.identity.node());
            // A node that misses the announcement follows after its next comparison.
            drop(join_all(metadata.map.live().filter(|node| *node != me).map(notify)).await);
        }
        self.adopt(found);
    }

    /// Asks the other members for their times. Stops waiting for responses once a majority agrees on a new time.
    async fn compare(&self, deadline: Duration, has_waited: bool) -> Comparison {
        let (check, me, metadata) = (self.check(), self.shared.identity.node(), self.metadata());
        let (began, own, known) = (Instant::now(), check.wall_clock(), check.cluster_time());
        let others = || metadata.map.members.keys().copied().filter(|node| *node != me);
        let members = others().count() + 1;
        // A starting node's map is too old to show which members are down.
        let asked = others().filter(|node| known.is_none() || metadata.map.is_live(*node));
        let mut responses: FuturesUnordered<_> = asked.map(|node| self.ask(node, own, deadline)).collect();
        let mut times = BTreeMap::from([(me, Times { wall_clock: own, cluster_time: known })]);
        while let Some(response) = responses.next().await {
            times.extend(response);
            let majority = majority_time(&times, members, self.bound);
            if known.is_none() && majority.is_some() || self.is_jump(majority) {
                break;
            }
        }
        let voters = self.shared.raft_group.view().voters;
        let has_quorum = 2 * voters.iter().filter(|node| times.contains_key(node)).count() > voters.len();
        let majority = majority_time(&times, members, self.bound);
        let fallback = fallback_time(&times, has_waited && has_quorum);
        Comparison { began, own, majority, has_quorum, fallback }
    }

    async fn ask(&self, node: NodeId, own: Origin, deadline: Duration) -> Option<(NodeId, Times)> {
        let check = self.check();
        let request = Request { kind: Kind::Clock, body: Bytes::new(), deadline, trace: None };
        let sent = check.elapsed();
        let response = self.shared.wire.call(node, request).await.ok()?;
        let received = check.elapsed();
        let times: Times = serde_json::from_slice(&response).ok()?;
        // The node read its clock at some point of the round trip. Assuming the point that is closest to this node's
        // clock keeps latency from looking like an offset.
        let origin = |time: i64| own.clamp(time.saturating_sub(received), time.saturating_sub(sent));
        let times =
            Times { wall_clock: origin(times.wall_clock), cluster_time: times.cluster_time.map(origin) };
        (received - sent <= micros(ROUND_TRIP_MAX)).then_some((node, times))
    }

    /// Updates the cluster time and this node's offset, which releases the commands that a step holds.
    fn adopt(&self, found: &Comparison) {
        let check = self.check();
        let mut state = check.state.lock();
        let time = found.majority.or(state.latest.map(|(time, _)| time)).or(found.fallback);
        let Some(time) = time.filter(|_| state.agreed_at <= Some(found.began)) else { return };
        let offset = found.own.saturating_sub(time);
        let was_skewed = state.latest.is_some_and(|(_, offset)| offset.is_skewed);
        let bound = if was_skewed { self.bound / 100 * RECOVERY_PERCENT } else { self.bound };
        let is_skewed = offset.saturating_abs() > bound;
        if state.latest.is_some_and(|(known, _)| time.abs_diff(known) > self.bound.unsigned_abs()) {
            check.jumped_at.store(check.elapsed(), Relaxed);
        }
        (self.publish)(check.began, time);
        state.agreed_at = found.majority.map(|_| found.began).or(state.agreed_at);
        (state.latest, state.stepped_at) = (Some((time, Offset { micros: offset, is_skewed })), None);
        drop(state);
        match (was_skewed, is_skewed) {
            (false, true) => {
                let direction = if offset > 0 { "ahead of" } else { "behind" };
                let seconds = offset.unsigned_abs() as f64 / 1e6;
                let message = format!("the clock is {seconds:.1} s {direction} the cluster time");
                ClockSkewed { message: &message }.emit();
            }
            (true, false) => ClockRecovered {}.emit(),
            _ => {}
        }
    }
}

/// The median wall clock, if more than half of all `members` are within `bound` of it.
fn majority_time(times: &BTreeMap<NodeId, Times>, members: usize, bound: i64) -> Option<Origin> {
    let mut clocks: Vec<Origin> = times.values().map(|times| times.wall_clock).collect();
    clocks.sort_unstable();
    let median = *clocks.get(clocks.len().checked_sub(1)? / 2)?;
    let agreeing = clocks.iter().filter(|clock| clock.abs_diff(median) <= bound.unsigned_abs()).count();
    (2 * agreeing > members).then_some(median)
}

/// The time for a starting node that finds no majority: the cluster time of the running nodes, or else the earliest
/// wall clock, so that no key expires too soon.
fn fallback_time(times: &BTreeMap<NodeId, Times>, may_guess: bool) -> Option<Origin> {
    let established = times.values().filter_map(|times| times.cluster_time).min();
    established.or_else(|| times.values().map(|times| times.wall_clock).min().filter(|_| may_guess))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(clocks: &[i64]) -> BTreeMap<NodeId, Times> {
        let times = clocks.iter().map(|clock| Times { wall_clock: *clock, cluster_time: None });
        (0..).map(NodeId).zip(times).collect()
    }

    #[test]
    fn the_cluster_time_needs_a_majority_of_all_members() {
        for (clocks, members, expected) in [
            (&[7][..], 1, Some(7)),
            (&[0, 3, 900], 3, Some(3)),
            (&[0, 3, -900], 3, Some(0)),
            (&[0, 8, 16], 3, Some(8)),
            (&[0, 3], 3, Some(0)),
            (&[0], 3, None),
            (&[0, 900], 3, None),
            (&[0, 900], 2, None),
            (&[-900, 0, 900], 3, None),
            (&[0, 0, 900, 900], 4, None),
            (&[0, 0, 900], 5, None),
            (&[i64::MIN, 0, 1, 2, i64::MAX], 5, Some(1)),
        ] {
            assert_eq!(majority_time(&times(clocks), members, 10), expected, "{clocks:?} of {members}");
        }
    }

    #[test]
    fn without_a_majority_a_running_node_counts_before_the_earliest_clock() {
        let mut times = times(&[900, -900]);
        assert_eq!((fallback_time(&times, false), fallback_time(&times, true)), (None, Some(-900)));
        times.insert(NodeId(9), Times { wall_clock: 500, cluster_time: Some(5) });
        assert_eq!((fallback_time(&times, false), fallback_time(&times, true)), (Some(5), Some(5)));
    }
}
