//! Parks a client whose command is forwarded alone, and completes the routing when its wait ends.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use hypercache_base::budget::tables::{Held, Table};
use hypercache_command::context::wait::Unserved;
use hypercache_command::spec::Flags;
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_session::parked::{Answer, Parked, Waiting};
use hypercache_session::pending_commit::PendingCommit;
use hypercache_session::transaction::Transaction;
use hypercache_session::{Session, Slot};
use hypercache_store::{Registry, Selected};

use crate::forward::command::ForwardedCommand;
use crate::forward::memory::COPIES;
use crate::plan::{Anchor, Join, Part};
use crate::waits::is_wait;
use crate::{Outbox, RemoteSession, Router, blocking};

/// What happens when the wait of a session ends; the type in `Waiting::router`.
enum AfterWait {
    /// A command that has not run is forwarded.
    Resend(Arc<Router>),
    /// The connection selects the store in which its forwarded transaction ended. The cell is set once the transaction
    /// has run.
    Select(Arc<OnceLock<Selected>>),
}

/// Lets `resend` forward the command that the session now waits for on this node.
#[cold]
pub(super) fn allow_resend(router: &Arc<Router>, call: &Call<'_>, session: &mut Session) {
    if session.may_forward(call)
        && let Some(mut waiting) = session.unpark()
    {
        waiting.router = Slot::new(AfterWait::Resend(Arc::clone(router)));
        session.park(waiting);
    }
}

/// Completes the routing of a command whose wait has ended. It forwards a blocked command or a queued script that has not
/// run, because this node stopped leading its keys. Returns whether the session waits again; if not, `ended` has the reply.
#[inline]
pub fn resend(ended: &Waiting, session: &mut Session) -> bool {
    let router = match ended.router.get::<AfterWait>() {
        Some(AfterWait::Resend(router)) => router,
        Some(AfterWait::Select(selected)) => {
            selected.get().into_iter().for_each(|store| session.select(*store));
            return false;
        }
        None => return false,
    };
    let call = ended.parked.call();
    if !ended.parked.error().is_some_and(|error| blocking::can_resend(&call, &error)) {
        return false;
    }
    let mut part = Part::new(router.view.me(), Anchor::Keys);
    part.requests.extend(blocking::with_remaining_timeout(call.command, call.args, call.received.elapsed()));
    // The command's memory was already admitted, so the limit is not checked again.
    let mut held = Held::new(Table::Sessions);
    held.set(blocked_bytes(&call));
    wait(router, &call, session, (vec![part], Join::One), held);
    true
}

/// Whether a connection is closed instead of getting this error. On an unsharded store, a command with an unknown outcome
/// ends its connection, as the crash of a single server would. Client libraries recover from that, but not from an error reply.
pub fn closes_connection(error: &ReplyError, session: &Session, registry: &Registry) -> bool {
    error.is_outcome_unknown() && registry.get(session.store).is_some_and(|store| !store.group().is_sharded())
}

/// The memory that a command keeps on this node while it is blocked on another.
pub(super) fn blocked_bytes(call: &Call<'_>) -> usize {
    if call.command.spec.flags.has(Flags::BLOCKING) { COPIES * Transaction::measure(call.args) } else { 0 }
}

/// Parks the client until the other nodes have replied. `held` has the command's `blocked_bytes`.
pub(super) fn wait(
    router: &Arc<Router>,
    call: &Call<'_>,
    session: &mut Session,
    (parts, join): (Vec<Part>, Join),
    held: Held,
) -> Execution {
    let outbox = Outbox::new(router, Arc::clone(&router.view.map()), session);
    // Without a leader, the remote session starts on this node and moves once a leader is elected.
    let node = parts.first().and_then(|part| part.to).or(router.view.me());
    let Some(node) = node.filter(|_| call.command.spec.flags.has(Flags::BLOCKING)) else {
        let outbox = if is_wait(call.command) { outbox.blocking() } else { outbox };
        return park(call, session, outbox, ForwardedCommand::new(call, parts, join), None, None);
    };
    let outbox = outbox.with_remote_session(RemoteSession::new(router, node), true).blocking();
    let unserved = call.command.spec.unserved;
    let blocked = (Arc::clone(&router.blocked), held);
    park(call, session, outbox, ForwardedCommand::new(call, parts, join), Some((unserved, blocked)), None)
}

/// Parks the client until the forwarded command has its reply. If the command is a transaction and has run, the
/// connection then selects the store `selects`. For a blocking command, `blocking` holds the reply to a timeout, a
/// reference to `Router::blocked`, and the command's reserved memory.
pub(crate) fn park(
    call: &Call<'_>,
    session: &mut Session,
    mut outbox: Outbox,
    forwarded: ForwardedCommand,
    blocking: Option<(Unserved, (Arc<()>, Held))>,
    selects: Option<Selected>,
) -> Execution {
    let (unserved, blocked) = blocking.unzip();
    let selection = selects.map(|store| (store, Arc::new(OnceLock::new())));
    let after = selection.as_ref().map(|(_, selected)| AfterWait::Select(Arc::clone(selected)));
    let parked = Arc::new(Parked::forwarded(call, unserved, !forwarded.is_wholly_repeatable()));
    let waited_for = Arc::clone(&parked);
    outbox.push(forwarded);
    tokio::spawn(async move {
        tokio::select! {
            delivered = outbox.deliver_for(&waited_for) => {
                drop(blocked);
                waited_for.answer_if(|| {
                    let mut delivered = delivered.into_iter().next()?;
                    waited_for.remote.get_or_init(|| std::mem::take(&mut delivered.remote));
                    let (result, took) = (delivered.result(), Duration::ZERO);
                    let has_run = |reply: &Bytes| reply.starts_with(b"*") && !reply.starts_with(b"*-");
                    if let Some((store, selected)) = selection.filter(|_| delivered.reply.as_ref().is_ok_and(has_run)) {
                        selected.get_or_init(|| store);
                    }
                    Some(Answer::Ran { reply: delivered.reply.unwrap_or_default().into(), result, took, due: PendingCommit::default() })
                });
            }
            // The client has disconnected or was unblocked, and the command has no effect that the client could miss.
            () = waited_for.answered() => {}
        }
    });
    session.called = true;
    let mut waiting = Waiting::new(parked, None, Slot::EMPTY);
    waiting.router = after.map_or(Slot::EMPTY, Slot::new);
    session.park(waiting);
    Execution { flow: Flow::Wait, ..Execution::default() }
}
