//! `FT.CREATE`, `FT.DROPINDEX` and `FT._LIST`. They change only a store's definitions, which each node's indexes
//! follow.

mod definitions;
pub mod flush;

use std::time::Instant;

use hypercache_cluster::features;
use hypercache_command::families::search::no_such_index;
use hypercache_command::spec::{Flags, Group, NodeCommand, Spec, StoreAccess};
use hypercache_command::{Flow, ReplyError, search};
use hypercache_config::index::{Rejected, is_too_large};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_search::Definition;
use hypercache_store::indexes::StoredIndex;

use crate::bulk_jobs::Task;
use crate::indexes::definitions::Definitions;
use crate::shared_state::Editor;
use crate::store::clustered::OUTDATED;
use crate::{Context, Handler, NodeState, Outcome, background, delete_documents};

const fn entry(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    Spec::node(name, arity, handler)
        .group(Group::Search)
        .with(Flags::HTTP)
        .without(Flags::LOADING)
        .stores(StoreAccess::Selected)
}

/// The entry of a command that changes definitions. It has no `WRITE` flag, because a node that follows a Redis primary
/// accepts the command.
const fn change(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    entry(name, arity, handler)
        .with(Flags::NOSCRIPT.and(Flags::NO_MULTI).and(Flags::MAY_REPLICATE))
        .category("write")
}

pub const COMMANDS: &[Spec] = &[
    change("FT.CREATE", -5, &Handler::new(create)).with(Flags::PROBE).node_tag(NodeCommand::FtCreate).doc(
        "8.0.0",
        "Creates a search index over the hashes or JSON documents of the selected store.",
        "index [ON <HASH | JSON>] [PREFIX count prefix [prefix ...]] [option [option ...]] SCHEMA field [field ...]",
        "O(1); existing keys are indexed in the background",
    ),
    change("FT.DROPINDEX", -2, &Handler::new(drop_index)).dangerous()
        .with(Flags::PROBE).node_tag(NodeCommand::FtDropIndex).doc(
        "8.0.0",
        "Deletes a search index. With DD, also deletes its keys.",
        "index [DD]",
        "O(1); with DD, O(N) where N is the number of keys in the store",
    ),
    entry("FT._LIST", 1, &Handler::new(list)).category("admin").doc(
        "8.0.0",
        "Returns the names of the search indexes of the selected store.",
        "",
        "O(N) where N is the number of indexes",
    ),
];

fn create(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    if is_too_large(args.from(1).iter()) {
        return Err(ReplyError::text(Rejected::TooLarge.to_string()));
    }
    let index = StoredIndex { id: rand::random(), args: args.from(1).iter().map(<[u8]>::to_vec).collect() };
    let is_mixed =
        cx.node.cluster.as_ref().is_some_and(|it| it.metadata().feature_level < features::SAFE_DEFAULTS);
    if parse(&index)?.idle_max.is_some() && is_mixed {
        return Err(OUTDATED);
    }
    let (definitions, editor) = (Definitions::selected(cx)?, Editor::of(cx.session));
    background::park(cx, move |_, reply| {
        let is_added = definitions.add(&index, &editor)?;
        let is_the_same = is_added || definitions.all().iter().any(|known| known.args == index.args);
        let is_unconfirmed = is_the_same && definitions.claim_change(index.name());
        // Some Redis Cluster clients send the command to every node, and expect each one to succeed.
        if is_added || is_unconfirmed && editor.is_cluster_client {
            reply.ok();
            return Ok(());
        }
        // Some libraries compare the whole message, so it has no error code.
        Err(ReplyError::with_prefix("", Rejected::Exists.to_string()))
    })
}

fn parse(index: &StoredIndex) -> Result<Definition, ReplyError> {
    Definition::parse(index.arguments().view()).map_err(|error| ReplyError::text(error.to_string()))
}

fn drop_index(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    // redis-py 4.6 to 5.3 sends an empty argument in place of `DD`.
    let deletes_keys = match args.get(2).filter(|option| !option.is_empty()) {
        _ if args.len() > 3 => return Err(ReplyError::arity("ft.dropindex")),
        Some(option) if !option.eq_ignore_ascii_case(b"DD") => {
            return Err(ReplyError::err("Unknown argument"));
        }
        option => option.is_some(),
    };
    let (definitions, editor) = (Definitions::selected(cx)?, Editor::of(cx.session));
    let found: Vec<_> = definitions.all().into_iter().filter(|index| index.name() == &args[1]).collect();
    let mut deletion = None;
    if let Some(index) = found.first() {
        cx.node.authenticator.check_index(cx.call, cx.session, index)?;
        if deletes_keys {
            deletion = Some(delete_documents::prepare(cx, &parse(index)?)?);
        }
    }
    background::park(cx, move |args, reply| {
        let name = &args[1];
        deletion.map_or(Ok(()), Task::run_to_end)?;
        let is_removed = definitions.remove(&found, "command", &editor)?;
        let is_unconfirmed = definitions.claim_change(name);
        if is_removed || is_unconfirmed && editor.is_cluster_client {
            reply.ok();
            return Ok(());
        }
        Err(no_such_index(args))
    })
}

/// Drops the `TEMPORARY` indexes that are no longer used. Blocks the thread.
pub fn drop_idle(node: &NodeState) {
    for store in node.registry.all().filter(|store| store.has_indexes()) {
        // Every search reaches every leader of the store, so one of them decides.
        let decides = node.router.as_ref().is_none_or(|router| {
            let (view, has_lease) = (&router.view, router.view.may_serve_at(Instant::now()));
            has_lease && view.map().leader(store.group(), 0).map(|leader| leader.id) == view.me()
        });
        // A replica does not see the searches at its primary.
        let idle = search::take_idle(store, decides && !node.registry.following.covers(store.index()));
        if !idle.is_empty() {
            // After a failure the index stays for another period.
            Definitions::of(node, store).remove(&idle, "timeout", &Editor::of_configuration()).ok();
        }
    }
}

fn list(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if cx.session.routing.outbox.is_some() {
        // A forwarded script that precedes this command in the pipeline may flush the store.
        return Ok(Flow::Hold);
    }
    let mut indexes = Definitions::selected(cx)?.all();
    indexes.retain(|index| !cx.session.flushed_indexes.contains(&index.id));
    reply.set(indexes.len());
    for name in indexes.iter().map(StoredIndex::name) {
        // Redis returns simple strings, which cannot hold every name.
        match std::str::from_utf8(name) {
            Ok(text) if !text.contains(char::is_control) => reply.simple(text),
            _ => reply.bulk(name),
        }
    }
    Ok(Flow::Continue)
}
