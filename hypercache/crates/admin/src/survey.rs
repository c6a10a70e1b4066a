//! Runs a `survey::Query` for an admin command, and parks the client until the nodes have replied.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use hypercache_cluster::survey::{Missing, Query, Scope, Survey, describe};
use hypercache_command::error::Cause;
use hypercache_command::families::top_keys::NO_NODE_FILTER;
use hypercache_command::{Flow, ReplyError};
use hypercache_resp::{Args, ReplyWriter};
use tokio::runtime::Handle;

use crate::background::{ParkedReply, can_park, require_wait};
use crate::{Context, Outcome};

/// Splits off a trailing `NODE name`. Returns the number of arguments before it, and the name.
pub(super) fn node_option(args: Args<'_>) -> (usize, Option<String>) {
    match args.len() {
        count @ 4.. if args[count - 2].eq_ignore_ascii_case(b"NODE") => {
            (count - 2, Some(String::from_utf8_lossy(&args[count - 1]).into_owned()))
        }
        count => (count, None),
    }
}

/// Fails if a change did not reach every node.
pub(super) fn require_all(missing: &[Missing]) -> Result<(), ReplyError> {
    if missing.is_empty() {
        return Ok(());
    }
    Err(ReplyError::text(format!("{}; the command ran on the other nodes", describe(missing)))
        .caused_by(Cause::Server))
}

/// Asks `node`, or else every node, and replies with `write`. Cluster clients ask each node themselves, so on their port
/// the default is this node.
pub(super) fn run<Q: Query>(
    cx: &mut Context<'_>,
    (query, source): (Q, &Arc<Q::Source>),
    node: Option<&str>,
    reply: &mut ReplyWriter,
    write: impl FnOnce(Survey<Q::Reply>, &mut ReplyWriter) -> Result<(), ReplyError> + Send + 'static,
) -> Outcome {
    if cx.node.cluster.is_some() && can_park(cx.session) && (node.is_some() || !cx.session.redirected()) {
        return run_parked(cx, (query, source), node, reply, write);
    }
    run_here(cx, (query, source), node, reply, write)
}

/// Answers for this node, on the client's thread.
fn run_here<Q: Query>(
    cx: &Context<'_>,
    (query, source): (Q, &Arc<Q::Source>),
    node: Option<&str>,
    reply: &mut ReplyWriter,
    write: impl FnOnce(Survey<Q::Reply>, &mut ReplyWriter) -> Result<(), ReplyError>,
) -> Outcome {
    if node.is_some() {
        return Err(NO_NODE_FILTER);
    }
    let own = query.answer(source).map_err(ReplyError::text)?;
    write(Survey { replies: vec![(cx.node.config.node.id.clone(), own)], missing: Vec::new() }, reply)?;
    Ok(Flow::Continue)
}

/// As `run`, but it asks every node on any port, and does not hold up an I/O thread.
pub(super) fn run_parked<Q: Query>(
    cx: &mut Context<'_>,
    (query, source): (Q, &Arc<Q::Source>),
    node: Option<&str>,
    reply: &mut ReplyWriter,
    write: impl FnOnce(Survey<Q::Reply>, &mut ReplyWriter) -> Result<(), ReplyError> + Send + 'static,
) -> Outcome {
    require_wait(cx)?;
    if cx.node.cluster.is_none() && Handle::try_current().is_err() {
        // `node::executor` needs no runtime.
        return run_here(cx, (query, source), node, reply, write);
    }
    if cx.session.routing.outbox.is_some() {
        // The forwarded commands before it in the pipeline finish first.
        return Ok(Flow::Hold);
    }
    let scope = Scope::all(&cx.node.config.node.id, cx.node.cluster.as_deref()).filter(node);
    let asking = scope.map_err(|error| ReplyError::text(error.to_string()))?.ask(query, Arc::clone(source));
    let mut answer = ParkedReply::park(cx.call, cx.session, None);
    // Boxed, so that the code of a task is not compiled for each query.
    let task: Pin<Box<dyn Future<Output = ()> + Send>> = Box::pin(async move {
        let survey = asking.await;
        let began = Instant::now();
        let result = if survey.replies.is_empty() {
            Err(ReplyError::text(describe(&survey.missing)).caused_by(Cause::Server))
        } else {
            write(survey, &mut answer.reply).map(|()| Flow::Continue)
        };
        answer.finish(result, began.elapsed());
    });
    tokio::spawn(task);
    Ok(Flow::Wait)
}
