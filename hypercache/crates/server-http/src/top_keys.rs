//! Ranks the keys of all nodes, which `HOTKEYS TOP` cannot do on a connection that may not wait.

use hypercache_cluster::survey::Survey;
use hypercache_command::families::top_keys::{Ranking, TopKeys};
use hypercache_diagnosis::top_keys;
use hypercache_resp::frame::{Frame, FrameLimits, decode};
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};
use hypercache_store::Store;

use crate::context::RequestContext;
use crate::problem::Problem;
use crate::survey;

/// Runs `HOTKEYS TOP` on the nodes that it covers. Returns the query, and each node's part.
pub async fn ask(
    context: &RequestContext,
    selected: &Store,
    args: &OwnedArgs,
) -> Result<(TopKeys, Survey<Ranking>), Problem> {
    let (state, viewer) = (&context.state, context.viewer());
    let (query, store) = TopKeys::parse(args.view(), &state.registry, selected)?;
    // The local command checks the permissions for this store and counts the request.
    context.runner(store).run(["HOTKEYS", "TOP", "COUNT", "1"]).await?;
    let candidates = top_keys::candidates(&query, &viewer);
    let rankings = survey::ask(state, (candidates, &state.registry), query.node.as_deref()).await?;
    Ok((query, rankings))
}

/// The reply that a RESP client would get.
pub async fn reply(context: &RequestContext, selected: &Store, args: &OwnedArgs) -> Result<Frame, Problem> {
    let (query, mut rankings) = ask(context, selected, args).await?;
    let mut reply = ReplyWriter::new(Protocol::Resp3);
    top_keys::write(&query, &mut rankings, &context.viewer(), &mut reply);
    match decode(reply.bytes(), &FrameLimits::default()) {
        Ok(Some((frame, _))) => Ok(frame),
        _ => Err(Problem::internal("cannot decode a command's reply")),
    }
}
