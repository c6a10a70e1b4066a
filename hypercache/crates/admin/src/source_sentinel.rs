//! What a real Sentinel sees of a node that follows its primary. `sentinel` is the opposite: this node as a Sentinel.
//!
//! A Sentinel ends a failover only when every reachable replica reports a working link to the promoted replica, and it
//! reconfigures `parallel-syncs` replicas at a time. A node that cannot be promoted must not delay the Sentinel.

use std::time::{Duration, Instant};

use hypercache_command::ReplyError;
use hypercache_config::ServerAddress;
use hypercache_redis_link::follower::{Order, Phase, Report, Status};
use hypercache_session::session::sentinel::{Expectation, SentinelState};
use hypercache_session::{CloseReason, Session};

use crate::{Context, NodeState, role};

/// How long a failover is expected after the link has failed. Sentinel's default `down-after-milliseconds` is 30
/// seconds.
const FAILOVER_WINDOW: Duration = Duration::from_secs(90);

const LEFT: ReplyError =
    ReplyError::err("this server was cut over; set replica-priority above 0 to let a Sentinel monitor it");
const NOT_RECONFIGURED: ReplyError = ReplyError::err("the server was not reconfigured, so its clients stay");

/// Runs `REPLICAOF` inside a transaction, which is how a Sentinel sends it. `primary` is none for `NO ONE`.
pub(super) fn reconfigure(cx: &mut Context<'_>, primary: Option<ServerAddress>) -> Result<(), ReplyError> {
    let (follower, is_sentinel) = (&cx.node.redis_replication.follower, cx.session.client.is_sentinel());
    let may_promote = is_sentinel || follower.settings.lock().priority > 0;
    let release = if may_promote { Order::Promote } else { Order::CutOver };
    let result = follower.obey(primary.clone().map_or(release, Order::Follow));
    if is_sentinel {
        let dialogue =
            SentinelState { ordered: primary, has_failed: result.is_err(), expectation: Expectation::Over };
        cx.session.sentinel = Some(Box::new(dialogue));
    }
    result
}

/// Fails for the `CLIENT KILL` that follows a Sentinel's failed command.
pub(super) fn admit_kill(session: &Session) -> Result<(), ReplyError> {
    let has_failed = session.sentinel.as_ref().is_some_and(|dialogue| dialogue.has_failed);
    if has_failed && session.in_transaction { Err(NOT_RECONFIGURED) } else { Ok(()) }
}

/// Disconnects a Sentinel after a cut-over, so that it treats the node like a replica that was shut down.
pub(super) fn admit_ping(session: &Session, node: &NodeState) -> Result<(), ReplyError> {
    if node.redis_replication.follower.has_left_sentinels() {
        session.client.disconnect(CloseReason::Killed);
        return Err(LEFT);
    }
    Ok(())
}

/// Disconnects a Sentinel whose command was refused because a replica is loading its data. The Sentinel would otherwise
/// wait for a reconfiguration that was refused too.
pub fn note_refusal(session: &Session, node: &NodeState) {
    let follower = &node.redis_replication.follower;
    if node.durability.loading.is_active()
        && session.client.is_sentinel()
        && (follower.primary().is_some() || follower.has_left_sentinels())
    {
        session.client.disconnect(CloseReason::Killed);
    }
}

/// The link status to report to this client. For a Sentinel, a node that lacks some of the data reports priority 0. A
/// node with priority 0 always reports a working link to its most recently assigned primary.
pub(super) fn report(session: &Session, node: &NodeState) -> Option<Report> {
    let report = role::followed(session, node);
    if !session.client.is_sentinel() {
        return report;
    }
    let ordered = session.sentinel.as_ref().and_then(|dialogue| dialogue.ordered.clone());
    let mut report = match ordered {
        Some(primary) if report.as_ref().is_none_or(|report| report.primary != primary) => Report {
            primary,
            status: Status::default(),
            owner: None,
            priority: 0,
            is_announced: false,
            is_complete: false,
        },
        _ => report?,
    };
    if !can_be_promoted(&report) {
        (report.priority, report.status.phase) = (0, Phase::Connected);
    }
    Some(report)
}

fn can_be_promoted(report: &Report) -> bool {
    report.priority > 0 && report.is_complete
}

/// Whether to answer `INFO` with null, because a reconfiguration is expected. A Sentinel then asks again at each tick
/// of its timer, and sees the reconfiguration immediately instead of a second later.
pub(super) fn withholds_info(session: &mut Session, node: &NodeState) -> bool {
    let follower = &node.redis_replication.follower;
    if !session.client.is_sentinel() {
        return false;
    }
    if follower.has_left_sentinels() {
        // The Sentinel would answer `role:master` with another attempt to make the node a replica.
        return true;
    }
    let Some(Report { primary, status, .. }) = follower.report().filter(|report| !can_be_promoted(report))
    else {
        return false;
    };
    let is_linked = matches!(status.phase, Phase::Sync | Phase::Connected);
    // A primary that hangs keeps its connections open, but its offset cannot be measured.
    let is_healthy = status.phase == Phase::Sync || is_linked && status.lag.is_some();
    let expectation = &mut session.sentinel.get_or_insert_default().expectation;
    *expectation = match std::mem::take(expectation) {
        Expectation::Unknown if is_linked => Expectation::No,
        Expectation::No if !is_healthy => Expectation::Since(primary, Instant::now()),
        Expectation::Since(_, since) if since.elapsed() > FAILOVER_WINDOW => Expectation::Over,
        Expectation::Since(failed, _) if is_healthy && failed == primary => Expectation::No,
        Expectation::Over if is_healthy => Expectation::No,
        unchanged => unchanged,
    };
    matches!(expectation, Expectation::Since(..))
}
