//! How far a cluster node has caught up with the cluster's users and function libraries.
//!
//! A starting node cannot know which passwords were revoked or required while it was down. Until a quorum has confirmed
//! its users, the node holds requests briefly and then refuses all but diagnostics. A running node does the same if it
//! cannot apply a change to the cluster metadata.

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::time::Duration;

use hypercache_command::error::{LOADING, NotRun};
use hypercache_command::spec::{Flags, Run, SessionCommand};
use hypercache_command::{Call, Command, ReplyError};
use hypercache_session::hold::Hold;
use hypercache_session::{CloseReason, Session};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long a request waits for the node to catch up.
const WAIT: Duration = Duration::from_secs(3);

/// The reply while the node does not have the cluster's users.
const NOT_CAUGHT_UP: ReplyError = ReplyError::new(
    "CLUSTERDOWN",
    "this node has not reached a quorum since it started, so it does not know the cluster's users yet",
)
.not_run_because(NotRun::NoLeader);
/// The reply while the node lacks a change that other nodes have applied.
const OUTDATED: ReplyError = ReplyError::new(
    "CLUSTERDOWN",
    "this node cannot apply the latest cluster-wide change; use another node, and see this one's log",
);
/// The `Hold::database` of a request that waits here.
const CATCH_UP_HOLD: usize = usize::MAX - 3;

/// The state of this node's users, or of its libraries.
#[derive(Debug, Clone, Copy, Default)]
pub struct Progress {
    /// Whether the node has started and does not know yet what the cluster has.
    pub is_behind: bool,
    /// Whether the node follows the cluster metadata, instead of having users or libraries of its own.
    pub is_shared: bool,
    /// The last revision that the node has applied or failed to apply.
    pub revision: u64,
}

/// Connects the tasks that follow the cluster metadata with the requests that depend on them.
#[derive(Debug, Default)]
pub struct CatchUp {
    /// Whether `users`, `libraries` or `metadata` is behind. Every command reads this flag.
    is_behind: AtomicBool,
    /// Held while `is_behind` is recomputed.
    updating: Mutex<()>,
    /// When the wait after startup ends, and whether the node has had the cluster's users before.
    start: OnceLock<(Instant, bool)>,
    /// Whether the node knows that the cluster has formed, and so may have other passwords than its
    /// configuration.
    cluster_exists: AtomicBool,
    /// The state of the users.
    pub users: watch::Sender<Progress>,
    /// The state of the libraries.
    pub libraries: watch::Sender<Progress>,
    /// Whether a running node has fallen behind the metadata as a whole.
    pub metadata: watch::Sender<Progress>,
    /// Held during an edit, so that edits on this node do not conflict with one another.
    pub editing: Mutex<()>,
    /// Clients whose own edit is in progress. They are not disconnected before they have its reply.
    pub editors: Mutex<BTreeSet<u64>>,
}

impl CatchUp {
    /// Starts to hold requests. Must be called before the node accepts clients.
    pub fn begin(&self, has_had_users: bool) {
        self.start.get_or_init(|| (Instant::now() + WAIT, has_had_users));
        self.set(&self.users, true);
        self.set(&self.libraries, true);
    }

    /// Holds requests again, until `end` is called for `metadata`.
    pub fn fall_behind(&self) {
        self.set(&self.metadata, true);
    }

    /// Stops accepting logins by the node's own configuration.
    pub fn note_cluster_exists(&self) {
        self.cluster_exists.store(true, Release);
    }

    /// Lets the requests through that wait for `progress`, which is `users`, `libraries` or `metadata`.
    pub fn end(&self, progress: &watch::Sender<Progress>) {
        self.set(progress, false);
    }

    fn set(&self, progress: &watch::Sender<Progress>, is_behind: bool) {
        let _updating = self.updating.lock();
        progress.send_modify(|progress| progress.is_behind = is_behind);
        let all = [&self.users, &self.libraries, &self.metadata];
        self.is_behind.store(all.iter().any(|progress| progress.borrow().is_behind), Release);
    }

    /// The error for a request that depends on the users, if they may be out of date.
    pub fn refusal(&self) -> Option<ReplyError> {
        match () {
            () if self.is_done() => None,
            () if self.users.borrow().is_behind => Some(NOT_CAUGHT_UP),
            () => self.metadata.borrow().is_behind.then_some(OUTDATED),
        }
    }

    /// Whether the node has caught up. A standalone node always has.
    #[inline(always)]
    pub fn is_done(&self) -> bool {
        !self.is_behind.load(Acquire)
    }

    /// Whether the node has what a command needs.
    pub fn is_complete_for(&self, command: &Command) -> bool {
        self.is_done() || self.awaited(command).is_none()
    }

    fn awaited(&self, command: &Command) -> Option<&watch::Sender<Progress>> {
        if self.users.borrow().is_behind {
            return Some(&self.users);
        }
        if self.metadata.borrow().is_behind && !is_safe_when_outdated(command) {
            return Some(&self.metadata);
        }
        let needs_libraries = command.has_or_inherits(Flags::USES_LIBRARIES);
        (needs_libraries && self.libraries.borrow().is_behind).then_some(&self.libraries)
    }

    /// Returns whether a command can run. If not, the caller must hold the command. A connection waits only once.
    ///
    /// # Errors
    /// The node has not caught up in time.
    #[cold]
    pub fn admit(&self, call: &Call<'_>, session: &mut Session) -> Result<bool, ReplyError> {
        let (Some(awaited), Some(&(grace, has_had_users))) = (self.awaited(call.command), self.start.get())
        else {
            return Ok(true);
        };
        let logs_in = match call.command.spec.run {
            Run::Session(SessionCommand::Auth) => true,
            Run::Session(SessionCommand::Hello) => {
                call.args.iter().any(|word| word.eq_ignore_ascii_case(b"AUTH"))
            }
            _ => false,
        };
        let has = |flag| call.command.spec.flags.has(flag) || call.command.has_or_inherits(flag);
        // A node that waits for a cluster to form has only its configured users.
        let is_first = !has_had_users && !self.cluster_exists.load(Acquire);
        let is_bare =
            call.args.len() == 1 || call.args.len() == 2 && call.args[1].eq_ignore_ascii_case(b"TEXT");
        let is_diagnostic = has(Flags::DIAGNOSTIC) || has(Flags::DIAGNOSTIC_IF_BARE) && is_bare;
        let is_allowed = if logs_in { is_first } else { is_diagnostic };
        if is_allowed && (Instant::now() >= grace || !logs_in && !has_had_users) {
            return Ok(true);
        }
        let has_waited = |hold: &Hold| hold.database == CATCH_UP_HOLD && hold.failure().is_some();
        if !is_allowed && session.hold.as_deref().is_some_and(has_waited) {
            let error = self.refusal().unwrap_or(LOADING);
            note_refusal(call.command, session, &error);
            return Err(error);
        }
        if session.routing.outbox.is_some() {
            // The command comes back here once the forwarded commands before it are answered.
            return Ok(false);
        }
        let (mut awaited, (sender, progress)) = (awaited.subscribe(), watch::channel(None));
        let deadline = if is_allowed { grace } else { Instant::now() + WAIT };
        tokio::spawn(async move {
            let in_time =
                timeout_at(deadline, awaited.wait_for(|progress| !progress.is_behind)).await.is_ok();
            sender.send_replace(Some(if in_time || is_allowed { Ok(()) } else { Err(NOT_CAUGHT_UP) }));
        });
        session.hold = Some(Box::new(Hold { database: CATCH_UP_HOLD, progress }));
        Ok(false)
    }

    /// Waits for the users on behalf of an HTTP request, as `admit` does for a command.
    pub async fn wait_for_users(&self, is_diagnostic: bool) {
        let deadline = match self.start.get() {
            Some(_) if !is_diagnostic => Instant::now() + WAIT,
            Some(&(grace, true)) => grace,
            _ => return,
        };
        for mut awaited in [self.users.subscribe(), self.metadata.subscribe()] {
            drop(timeout_at(deadline, awaited.wait_for(|progress| !progress.is_behind)).await);
        }
    }
}

/// Keeps the commands that follow a refused one from running in the wrong transaction or database.
fn note_refusal(command: &Command, session: &mut Session, error: &ReplyError) {
    match command.spec.run {
        Run::Session(SessionCommand::Exec) => session.end_transaction(),
        // Unlike the other refusals, `OUTDATED` is not temporary.
        Run::Session(SessionCommand::Select)
            if session.transaction.is_none() && error.not_run().is_none() =>
        {
            let mut nothing = session.selected();
            nothing.incarnation = 0;
            session.select(nothing);
            session.client.disconnect(CloseReason::Killed);
        }
        _ => session.fail_transaction(),
    }
}

/// Whether a command may run on an outdated node. If such a command were refused, the client and the node would
/// disagree on whether a transaction is open.
fn is_safe_when_outdated(command: &Command) -> bool {
    use SessionCommand::{Discard, Multi, Reset, Unwatch};
    matches!(command.spec.run, Run::Session(Discard | Multi | Reset | Unwatch))
}
