//! `WATCH` and `EXEC` in a cluster: a transaction runs on the node that leads all its keys.

use std::sync::Arc;

use crate::client::Session;
use crate::client::Slot;
use crate::client::transaction::Queued;
use crate::client::watch::WatchList;
use crate::command::Call;
use crate::command::Execution;
use crate::command::ReplyError;
use crate::command::spec::Run;
use crate::command::spec::SessionCommand;
use crate::engine::transaction;
use crate::resp::OwnedArgs;
use crate::resp::ReplyWriter;
use crate::routing::Outbox;
use crate::routing::RemoteSession;
use crate::routing::Router;
use crate::routing::forward::command::ForwardedCommand;
use crate::routing::plan::Anchor;
use crate::routing::plan::CROSS_SLOT;
use crate::routing::plan::DOWN;
use crate::routing::plan::Join;
use crate::routing::plan::NOT_SERVED;
use crate::routing::plan::Owners;
use crate::routing::plan::Part;
use crate::routing::plan::Planner;
use crate::routing::routed::park;

/// `EXEC` where another node has the keys, or will have them; none where this one runs it.
pub fn exec(
    router: &Arc<Router>,
    call: &Call<'_>,
    session: &mut Session,
    is_moving: bool,
    reply: &mut ReplyWriter,
) -> Result<Option<Execution>, ReplyError> {
    let Some(transaction) = session.transaction.as_ref().filter(|transaction| !transaction.spoiled) else {
        return Ok(None);
    };
    let map = Arc::clone(&router.view().map());
    let planner = router.planner(&map);
    if has_lost_watch(&planner, session) {
        session.end_transaction();
        session.called = true;
        reply.null_array();
        return Ok(Some(Execution::default()));
    }
    let mut owners = planner.owners_of_all(&transaction.queued, session.store);
    if let Some(visit) = session.remote.get::<RemoteSession>() {
        owners = owners.and(visit.node(&map));
    }
    if watches_here(session) {
        owners = owners.and(planner.me);
    }
    let may_serve = router.view().may_serve_at(call.received);
    let lacks_leader =
        |queued: &Queued| planner.lacks_leader(queued.command, queued.args.view(), session.store);
    let placed = match owners {
        Owners::NoKeys => return Ok(None),
        Owners::One(Some(node)) if Some(node) != planner.me => movable(&transaction.queued).map(|()| node),
        Owners::One(Some(_)) if may_serve && !is_moving && session.remote.is_none() => return Ok(None),
        Owners::One(Some(_)) if !may_serve && !router.expects_lease() => Err(DOWN),
        // A forwarded transaction would not see the keys that are watched here.
        Owners::One(Some(_)) if watches_here(session) => return Ok(Some(router.hold(&map, session))),
        Owners::One(Some(node)) => movable(&transaction.queued).map(|()| node),
        Owners::Several if !transaction.queued.iter().any(lacks_leader) => Err(CROSS_SLOT),
        Owners::One(None) | Owners::Several => Err(NOT_SERVED),
    };
    if placed.as_ref().is_err_and(|refusal| router.expects_leader(&map, refusal)) {
        return Ok(Some(router.hold(&map, session)));
    }
    let (queued, visit) = (session.transaction.take(), session.remote.take::<RemoteSession>());
    session.end_transaction();
    let node = placed.map_err(|error| transaction::aborted(&error))?;
    let queued = queued.map(|transaction| transaction.queued).unwrap_or_default();
    let mut part = Part::new(Some(node), if visit.is_some() { Anchor::Node } else { Anchor::Keys });
    part.requests.push(OwnedArgs::new(["MULTI"]));
    part.requests.extend(queued.into_iter().map(|queued| queued.args));
    part.requests.push(call.args.to_owned());
    let outbox = Outbox::new(router, map, session).all_or_none();
    let outbox = match visit {
        Some(visit) => outbox.with_visit(*visit, false),
        None => outbox,
    };
    Ok(Some(park(call, session, outbox, ForwardedCommand::new(call, vec![part], Join::One), None)))
}

/// `WATCH` where another node has the keys; none where this one watches them.
pub fn watch(
    router: &Arc<Router>,
    call: &Call<'_>,
    session: &mut Session,
    reply: &mut ReplyWriter,
) -> Result<Option<Execution>, ReplyError> {
    let map = Arc::clone(&router.view().map());
    let planner = router.planner(&map);
    let redirected = session.redirected.then(|| router.redirect(&map, call, session.store)).flatten();
    let placed = match (redirected, planner.owners(call.command, call.args, session.store)) {
        (Some(Err(refusal)), _) => Err(refusal),
        (Some(Ok(())), _) | (None, Owners::NoKeys) => return Ok(None),
        (None, Owners::One(Some(node))) => Ok(node),
        (None, _) if planner.lacks_leader(call.command, call.args, session.store) => Err(NOT_SERVED),
        (None, _) => Err(CROSS_SLOT),
    };
    if placed.as_ref().is_err_and(|refusal| router.expects_leader(&map, refusal)) {
        return Ok(Some(router.hold(&map, session)));
    }
    let node = placed?;
    if has_lost_watch(&planner, session) {
        // `EXEC` returns null whatever else is watched.
        session.remote = Slot::new(RemoteSession::lost(router));
        session.called = true;
        reply.ok();
        return Ok(Some(Execution::default()));
    }
    let is_here = Some(node) == planner.me;
    // All that is watched has to be where the transaction will run.
    if session.remote.get::<RemoteSession>().is_some_and(|visit| visit.node(&map) != Some(node))
        || !is_here && watches_here(session)
    {
        return Err(CROSS_SLOT);
    }
    let begins = session.remote.is_none();
    // Until this node has taken over, the command goes through its own forward handler, which retries.
    let is_ready = || planner.has_taken_over(call.command, call.args, session.store);
    if is_here && begins && (watches_here(session) || is_ready()) {
        return Ok(None);
    }
    let visit = session.remote.get_or_insert_with(|| RemoteSession::new(router, node));
    if let Some(store) = planner.registry.get(session.store) {
        let keys = call.args.from(1).iter();
        visit.watched.extend(keys.map(|key| (store.group(), store.keyspace().slot_of(key))));
    }
    let number = visit.number;
    let outbox = Outbox::new(router, map, session).during(number, begins);
    let part = Part::new(Some(node), if begins { Anchor::Keys } else { Anchor::Node });
    Ok(Some(park(call, session, outbox, ForwardedCommand::new(call, vec![part], Join::One), None)))
}

/// Whether a watched key has changed its leader, so that a write to it could have gone unnoticed.
fn has_lost_watch(planner: &Planner<'_>, session: &Session) -> bool {
    session.remote.get::<RemoteSession>().is_some_and(|visit| visit.node(planner.map).is_none())
        || session
            .watched
            .iter()
            .flat_map(WatchList::keys)
            .any(|(store, key)| planner.owner(store, key) != planner.me)
}

fn watches_here(session: &Session) -> bool {
    session.watched.as_ref().is_some_and(|watched| !watched.is_empty())
}

/// Whether another node may run what was queued: not where it would change the connection.
fn movable(queued: &[Queued]) -> Result<(), ReplyError> {
    let stays = queued.iter().find(|queued| {
        use SessionCommand::{Echo, Ping, Unwatch};
        matches!(queued.command.spec.run, Run::Session(command) if !matches!(command, Echo | Ping | Unwatch))
    });
    stays.map_or(Ok(()), |queued| {
        let name = &queued.command.name;
        Err(ReplyError::text(format!(
            "{name} cannot be used in a transaction that is forwarded to another node"
        )))
    })
}
