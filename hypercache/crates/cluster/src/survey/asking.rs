//! Sends a query to its targets. Only the conversions are generic, so the other code is compiled once, not per query
//! type.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};

use crate::peers::{CallError, Kind, Request};
use crate::refusal::{Reason, Refusal};
use crate::survey::{Absence, Query, Target, run_blocking};

/// A `Query` and its source, without their types.
struct Question {
    kind: Kind,
    blocks: bool,
    body: Box<dyn Fn() -> Result<Bytes, String> + Send + Sync>,
    answer: Box<dyn Fn() -> Result<Reply, String> + Send + Sync>,
}

enum Reply {
    Own(Box<dyn Any + Send>),
    Encoded(Bytes),
}

/// Asks the targets concurrently. Returns each one's reply, or the reason why it has none.
pub(super) async fn ask_targets<Q: Query>(
    targets: Vec<Target>,
    query: Q,
    source: Arc<Q::Source>,
    timeout: Duration,
) -> Vec<Result<Q::Reply, Absence>> {
    let sent = query.clone();
    let question = Question {
        kind: Q::KIND,
        blocks: Q::BLOCKS,
        body: Box::new(move || sent.body()),
        answer: Box::new(move || Ok(Reply::Own(Box::new(query.answer(&source)?)))),
    };
    let decode = |reply: Result<Reply, Absence>| match reply? {
        Reply::Own(own) => Ok(*own.downcast().expect("the query has made this reply")),
        Reply::Encoded(body) => {
            serde_json::from_slice(&body).map_err(|error| format!("invalid reply: {error}").into())
        }
    };
    ask_all(targets, question, timeout).await.into_iter().map(decode).collect()
}

/// Asks the targets concurrently. The future is boxed, because the code of an `async fn` is compiled into each crate
/// that awaits it.
fn ask_all(
    targets: Vec<Target>,
    question: Question,
    timeout: Duration,
) -> BoxFuture<'static, Vec<Result<Reply, Absence>>> {
    let question = Arc::new(question);
    let ask = |target| {
        let asking = tokio::time::timeout(timeout, ask(target, Arc::clone(&question), timeout));
        async { asking.await.unwrap_or_else(|_| Err("did not respond".to_owned().into())) }
    };
    Box::pin(join_all(targets.into_iter().map(ask)))
}

async fn ask(target: Target, question: Arc<Question>, deadline: Duration) -> Result<Reply, Absence> {
    let (peers, node) = match target {
        Target::Local if question.blocks => return Ok(run_blocking(move || (question.answer)()).await?),
        Target::Local => return Ok((question.answer)()?),
        Target::Unavailable(reason) => return Err(reason),
        Target::Peer(peers, node) => (peers, node),
    };
    let request = Request::new(question.kind, (question.body)()?, deadline);
    match peers.call(node, request).await {
        Ok(body) => Ok(Reply::Encoded(body)),
        Err(CallError::Unreachable(_)) => Err("unreachable".to_owned().into()),
        Err(CallError::Lost(_)) => Err("did not respond".to_owned().into()),
        Err(CallError::Refused(Refusal { reason: Reason::Unsupported, .. })) => Err(Absence::OlderVersion),
        Err(CallError::Refused(refusal)) => Err(refusal.text.into()),
    }
}
