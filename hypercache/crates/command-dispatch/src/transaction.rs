//! Transaction commands, and the queueing of commands after `MULTI`. `Dispatch` runs the queue on `EXEC`.

use std::sync::Arc;

use hypercache_command::context::Place;
use hypercache_command::spec::{Access, Flags, Group, Keys, NodeCommand, Run, SessionCommand, Spec};
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_command_engine::Engine;
use hypercache_command_engine::lock_waits::impatience;
use hypercache_config::Eviction;
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::Session;
use hypercache_session::pending_commit::PendingCommit;
use hypercache_session::transaction::Transaction;
use hypercache_session::watch::WatchList;
use hypercache_store::{Registry, Selected, Store};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::connection::LimitReached;

use crate::Admin;
use crate::handler::{Context, Handler, Outcome, ok};

pub const COMMANDS: &[Spec] = &[
    entry("DISCARD", 1, &Handler::new(discard)).session_tag(SessionCommand::Discard).doc(
        "2.0.0",
        "Discards a transaction.",
        "",
        "O(N), when N is the number of queued commands",
    ),
    Spec::session("EXEC", 1, &Handler::new(exec))
        .session_tag(SessionCommand::Exec)
        .group(Group::Transactions)
        .with(Flags::SKIP_SLOWLOG)
        .doc(
            "1.2.0",
            "Executes all commands in a transaction.",
            "",
            "Depends on commands in the transaction",
        ),
    entry("MULTI", 1, &Handler::new(multi)).session_tag(SessionCommand::Multi).doc(
        "1.2.0",
        "Starts a transaction.",
        "",
        "O(1)",
    ),
    entry("UNWATCH", 1, &Handler::new(unwatch)).session_tag(SessionCommand::Unwatch).doc(
        "2.2.0",
        "Forgets about watched keys of a transaction.",
        "",
        "O(1)",
    ),
    entry("WATCH", -2, &Handler::new(watch))
        .session_tag(SessionCommand::Watch)
        .keys(Keys::ALL)
        .access(Access::METADATA)
        .doc(
            "2.2.0",
            "Monitors changes to keys to determine the execution of a transaction.",
            "key [key ...]",
            "O(1) for every key",
        ),
];

const fn entry(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    Spec::session(name, arity, handler).group(Group::Transactions).with(Flags::ALLOW_BUSY.and(Flags::FAST))
}

/// A generous limit on the number of commands in one transaction.
const QUEUED_MAX: usize = 1 << 20;

/// Queues a command for `EXEC`, unless the queue would exceed `bytes_max`.
pub fn queue(
    call: &Call<'_>,
    session: &mut Session,
    (engine, admin): (&Engine, &dyn Admin),
    bytes_max: usize,
    reply: &mut ReplyWriter,
) -> Result<Execution, ReplyError> {
    let (queued, bytes) = session.transaction.as_ref().map_or((0, 0), |all| (all.queued.len(), all.bytes));
    let full = |text: &'static str| {
        let (client, client_id) = (session.client.address, session.client.id);
        LimitReached { client, client_id, reason: "transaction" }.emit();
        Err(ReplyError::err(text))
    };
    let selected = session.transaction.as_ref().and_then(|all| all.selected).unwrap_or(session.selected());
    let admitted = if runs_only_alone(call, admin) {
        Err(ReplyError::err("Command not allowed inside a transaction"))
    } else if session.link == 0 && queued >= QUEUED_MAX {
        full("too many commands in one transaction")
    } else if session.link == 0 && bytes + Transaction::measure(call.args) > bytes_max {
        full("too many bytes in one transaction")
    } else if let Some(Err(refused)) = session.transaction.as_ref().map(|all| all.check_memory(call.args)) {
        Err(refused.into())
    } else if evicts_elsewhere(&engine.registry, selected.index) {
        // Only the leader can evict, so the leader checks the memory limit when it receives the transaction.
        Ok(None)
    } else {
        match engine.evict_in(selected, call, session) {
            // The commands that wait to be forwarded may free the memory.
            Err(_) if session.routing.outbox.is_some() => {
                return Ok(Execution { flow: Flow::Hold, ..Execution::default() });
            }
            evicted => evicted,
        }
    };
    if admitted.is_err() {
        session.fail_transaction();
    }
    let effects = admitted?.unwrap_or_default();
    if let Some(transaction) = &mut session.transaction {
        transaction.push(call.command, call.args);
        transaction.selected = selected_by(&engine.registry, call).or(transaction.selected);
    }
    note(session);
    reply.simple("QUEUED");
    Ok(Execution { queued: true, effects, ..Execution::default() })
}

/// Whether `EXEC` could not run a command, which must therefore abort the transaction.
#[inline]
fn runs_only_alone(call: &Call<'_>, admin: &dyn Admin) -> bool {
    let flags = call.command.spec.flags;
    match call.command.spec.run {
        Run::Script(command) if command.changes_libraries() => admin.shares_libraries(),
        // With options. A Sentinel sends the plain form in a transaction.
        Run::Node(NodeCommand::ReplicaOf) => call.args.len() > 3,
        // A write without a data handler, such as `MIGRATE`, takes its own locks.
        Run::Node(_) => flags.has_any(Flags::NO_MULTI.and(Flags::WRITE)),
        _ => flags.has(Flags::NO_MULTI),
    }
}

/// The store that a command selects, if it is a valid `SELECT`.
#[inline]
pub(crate) fn selected_by(registry: &Registry, call: &Call<'_>) -> Option<Selected> {
    let is_select = matches!(call.command.spec.run, Run::Session(SessionCommand::Select));
    is_select.then(|| registry.find(call.args.get(1)?))?.map(Store::selected)
}

/// Whether a store may evict keys, and another node may run the transaction.
fn evicts_elsewhere(registry: &Registry, store: usize) -> bool {
    registry.get(store).is_some_and(|store| {
        let is_spread = store.group().is_sharded() && registry.streams().is_some();
        store.eviction() != Eviction::None && (is_spread || !registry.leads(store, 0))
    })
}

fn multi(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if cx.session.transaction.is_some() {
        return Err(ReplyError::err("MULTI calls can not be nested"));
    }
    cx.session.transaction = Some(Transaction::default());
    note(cx.session);
    ok(reply)
}

fn discard(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if cx.session.transaction.is_none() {
        return Err(ReplyError::err("DISCARD without MULTI"));
    }
    cx.session.end_transaction();
    ok(reply)
}

/// `EXEC` outside a transaction. The dispatcher runs a queued transaction itself, because it owns the engine.
fn exec(_: &mut Context<'_>, _: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    Err(ReplyError::err("EXEC without MULTI"))
}

fn watch(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (session, registry, listener) = (&mut *cx.session, &cx.node.registry, &*cx.node.notifier);
    if session.transaction.is_some() {
        return Err(ReplyError::err("WATCH inside MULTI is not allowed"));
    }
    let (store, now) = (session.selected(), session.now());
    // Watching a key twice has no effect, so the command can be postponed halfway.
    let _impatience = impatience(session);
    let watched = session.watched.get_or_insert_with(|| WatchList::new(Arc::clone(registry)));
    watched.add(store, args.from(1), now, listener)?;
    if let Some((streams, store)) = registry.streams().zip(registry.selected(store)) {
        // Writes from before the `WATCH` do not abort the transaction, so a later read at a replica must see them. The
        // reply therefore waits until the replicas have acknowledged those writes.
        let mut due = PendingCommit::default();
        let sections =
            args.from(1).iter().map(|key| registry.section(store, Place::within(store, key).shard));
        sections.filter_map(|section| streams.unconfirmed(section)).for_each(|it| due.add_replicated(it));
        session.await_commit(due);
    }
    note(session);
    ok(reply)
}

fn unwatch(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.session.watched = None;
    note(cx.session);
    ok(reply)
}

fn note(session: &Session) {
    let queued = session.transaction.as_ref().map(|transaction| transaction.queued.len());
    let bytes = session.transaction.as_ref().map_or(0, Transaction::held_bytes);
    session.client.note_queued(bytes);
    session.client.note_transaction(queued, session.watched.as_ref().map_or(0, WatchList::len));
}
