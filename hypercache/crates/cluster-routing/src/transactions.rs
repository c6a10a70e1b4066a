//! `WATCH` and `EXEC` in a cluster: a transaction runs on the node that leads all its keys, or its unsharded store.

use std::sync::Arc;

use arc_swap::Guard;
use hypercache_command::spec::{NodeCommand, Run, SessionCommand};
use hypercache_command::{Call, Command, Execution, ReplyError};
use hypercache_config::PlacementGroup;
use hypercache_resp::{Args, OwnedArgs, ReplyWriter};
use hypercache_session::pubsub::broker::Subscriptions;
use hypercache_session::transaction::Queued;
use hypercache_session::watch::WatchList;
use hypercache_session::{Session, Slot};
use hypercache_store::Store;

use crate::forward::command::ForwardedCommand;
use crate::plan::{Anchor, CROSS_SLOT, DOWN, Join, NOT_SERVED, Owners, Part, Planner};
use crate::routed::{forward_later, held, park};
use crate::unsharded::common_group;
use crate::{Outbox, RemoteSession, Router};

/// Whether a session's transactions can be forwarded with the other commands of their pipeline, or run at a replica.
pub fn can_pipeline(router: &Router, session: &Session) -> bool {
    // With monitors, `MULTI` would be reported by this node and the other commands by the leader.
    session.may_wait()
        && session.link == 0
        && !session.redirected()
        && session.routing.remote.is_none()
        && !watches_here(session)
        && session.client.tracking.mode().is_none()
        && !router.monitors.any()
}

/// Adds a transaction to the outbox, if another node leads its unsharded store and it leaves the connection unchanged.
/// Otherwise returns none, and has no effect.
pub fn exec_later(
    router: &Arc<Router>,
    call: &Call<'_>,
    session: &mut Session,
    reply: &ReplyWriter,
) -> Option<Execution> {
    let queued =
        &session.transaction.as_ref().filter(|it| !it.has_failed && can_pipeline(router, session))?.queued;
    let map = match session.routing.outbox.get::<Outbox>() {
        Some(outbox) if outbox.is_full() => return None,
        Some(outbox) => Guard::from_inner(Arc::clone(outbox.map())),
        None => router.view.map(),
    };
    let planner = router.planner(&map);
    let leader = planner.remote_leader(session.store)?;
    movable(queued, false).and_then(|()| router.check_leader_not_busy(call, session)).ok()?;
    if check_stores(&planner, queued, session) != Ok(true)
        || planner.owners_of_all(requests(queued), session.store, Owners::NoKeys) != Owners::One(Some(leader))
    {
        return None;
    }
    requests(queued).for_each(|(command, args)| router.scripts.record(command, args));
    let queued = session.transaction.take()?.queued;
    session.end_transaction();
    let forwarded = as_forwarded(call, queued, Part::new(Some(leader), Anchor::Keys));
    Some(forward_later(router, Some(map), session, forwarded, reply))
}

/// An `EXEC` whose only part is the whole transaction.
fn as_forwarded(call: &Call<'_>, queued: Vec<Queued>, mut part: Part) -> ForwardedCommand {
    let commands = queued.into_iter().map(|queued| queued.args);
    part.requests =
        [OwnedArgs::new(["MULTI"])].into_iter().chain(commands).chain([call.args.to_owned()]).collect();
    ForwardedCommand::new(call, vec![part], Join::One)
}

/// Routes an `EXEC` whose keys another node leads, or is about to. Returns none if this node runs it.
pub fn exec(
    router: &Arc<Router>,
    call: &Call<'_>,
    session: &mut Session,
    is_moving: bool,
    reply: &mut ReplyWriter,
) -> Result<Option<Execution>, ReplyError> {
    let Some(transaction) = session.transaction.as_ref().filter(|transaction| !transaction.has_failed) else {
        return Ok(None);
    };
    if Subscriptions::are_unshared(session) && !is_moving {
        // The node that runs the transaction must first count the subscriptions made in the same pipeline.
        return Ok(Some(held()));
    }
    let map = Arc::clone(&router.view.map());
    let planner = router.planner(&map);
    if has_lost_watch(&planner, session) {
        session.end_transaction();
        session.called = true;
        reply.null_array();
        return Ok(Some(Execution::default()));
    }
    let is_unsharded = match check_stores(&planner, &transaction.queued, session) {
        Ok(is_unsharded) => is_unsharded,
        Err(error) => {
            session.end_transaction();
            return Err(error.aborting_transaction());
        }
    };
    let mut owners = Owners::NoKeys;
    if let Some(remote) = session.routing.remote.get::<RemoteSession>() {
        owners = owners.and(remote.node(&map));
    }
    if watches_here(session) {
        owners = owners.and(planner.me);
    }
    let owners = planner.owners_of_all(requests(&transaction.queued), session.store, owners);
    let may_serve = router.view.may_serve_at(call.received);
    let lacks_leader = || {
        let mut requests = planner.with_stores(requests(&transaction.queued), session.store);
        requests.any(|(command, args, store)| planner.lacks_leader(command, args, store))
    };
    let movable = || movable(&transaction.queued, is_unsharded);
    let placed = match owners {
        Owners::NoKeys => return Ok(None),
        Owners::One(Some(node)) if Some(node) != planner.me => movable().map(|()| node),
        Owners::One(Some(_)) if may_serve && !is_moving && session.routing.remote.is_none() => {
            let requests = requests(&transaction.queued).filter(|_| is_unsharded);
            let missing = requests.flat_map(|(command, args)| router.scripts.missing(command, args));
            return Ok(router.await_scripts(missing.collect(), session));
        }
        Owners::One(Some(_)) if !may_serve && !router.expects_lease() => Err(DOWN),
        // A forwarded transaction would not see the keys that are watched here.
        Owners::One(Some(_)) if watches_here(session) => return Ok(Some(router.hold(&map, session))),
        Owners::One(Some(node)) => movable().map(|()| node),
        Owners::Several if !lacks_leader() => Err(CROSS_SLOT),
        Owners::One(None) | Owners::Several => Err(NOT_SERVED),
    };
    if placed.as_ref().is_err_and(|refusal| router.expects_leader(&map, refusal)) {
        return Ok(Some(router.hold(&map, session)));
    }
    let (queued, remote) = (session.transaction.take(), session.routing.remote.take::<RemoteSession>());
    session.end_transaction();
    let node = placed.map_err(|error| error.aborting_transaction())?;
    let queued = queued.map(|transaction| transaction.queued).unwrap_or_default();
    if is_unsharded {
        requests(&queued).for_each(|(command, args)| router.scripts.record(command, args));
    }
    let last = requests(&queued)
        .fold(session.store, |store, (command, args)| planner.store_after(command, args, store));
    let selects = planner.registry.get(last).filter(|_| last != session.store).map(Store::selected);
    let part = Part::new(Some(node), if remote.is_some() { Anchor::Node } else { Anchor::Keys });
    let outbox = Outbox::new(router, map, session);
    let outbox = match remote {
        Some(remote) => outbox.with_remote_session(*remote, false),
        None => outbox,
    };
    Ok(Some(park(call, session, outbox, as_forwarded(call, queued, part), None, selects)))
}

fn requests(queued: &[Queued]) -> impl Iterator<Item = (&'static Command, Args<'_>)> + Clone {
    queued.iter().map(|queued| (queued.command, queued.args.view()))
}

/// The placement groups of the keys that a session watches.
fn watched_groups(planner: &Planner<'_>, session: &Session) -> impl Iterator<Item = PlacementGroup> {
    let here = session.watched.iter().flat_map(WatchList::keys).filter_map(|(store, _)| planner.group(store));
    let remote = session.routing.remote.get::<RemoteSession>().into_iter().flat_map(|remote| &remote.watched);
    here.chain(remote.map(|(group, _)| *group))
}

/// Checks that a transaction's commands can run in their stores, and those stores can be used together. Returns whether they
/// are unsharded.
fn check_stores(planner: &Planner<'_>, queued: &[Queued], session: &Session) -> Result<bool, ReplyError> {
    let requests = || planner.with_stores(requests(queued), session.store);
    let mut selected = requests().filter(|(.., store)| *store != session.store);
    selected.try_for_each(|(command, args, store)| planner.check_inner(command, args, store))?;
    let used =
        requests().flat_map(|(command, args, store)| planner.groups_of(command, args, store)).flatten();
    let mut groups = watched_groups(planner, session).chain(used).peekable();
    if groups.peek().is_none() {
        return Ok(requests().any(|(.., store)| planner.unsharded(store).is_some()));
    }
    common_group(groups).map(|group| group.is_some())
}

/// Routes a `WATCH` whose keys another node leads. Returns none if this node watches them.
pub fn watch(
    router: &Arc<Router>,
    call: &Call<'_>,
    session: &mut Session,
    reply: &mut ReplyWriter,
) -> Result<Option<Execution>, ReplyError> {
    let map = Arc::clone(&router.view.map());
    let planner = router.planner(&map);
    common_group(watched_groups(&planner, session).chain(planner.group(session.store)))?;
    let redirected = session.redirected().then(|| router.redirect(&map, call, session.store)).flatten();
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
        session.routing.remote = Slot::new(RemoteSession::lost(router));
        session.called = true;
        reply.ok();
        return Ok(Some(Execution::default()));
    }
    let is_here = Some(node) == planner.me;
    // All watched keys must be on the node that will run the transaction.
    if session.routing.remote.get::<RemoteSession>().is_some_and(|remote| remote.node(&map) != Some(node))
        || !is_here && watches_here(session)
    {
        return Err(CROSS_SLOT);
    }
    let begins = session.routing.remote.is_none();
    // Until this node has taken over, the command goes through its own forward handler, which retries.
    let is_ready = || planner.has_taken_over(call.command, call.args, session.store);
    if is_here && begins && (watches_here(session) || is_ready()) {
        return Ok(None);
    }
    let remote = session.routing.remote.get_or_insert_with(|| RemoteSession::new(router, node));
    if let Some((store, group)) = planner.registry.get(session.store).zip(planner.group(session.store)) {
        let keys = call.args.from(1).iter();
        remote.watched.extend(keys.map(|key| (group, store.keyspace().slot_of(key))));
        remote.stores.insert((session.store, group));
    }
    let number = remote.number;
    let outbox = Outbox::new(router, map, session).during(number, begins);
    let part = Part::new(Some(node), if begins { Anchor::Keys } else { Anchor::Node });
    let forwarded = ForwardedCommand::new(call, vec![part], Join::One);
    Ok(Some(park(call, session, outbox, forwarded, None, None)))
}

/// Whether a watched key has changed its leader, so that a write to it could have gone unnoticed.
fn has_lost_watch(planner: &Planner<'_>, session: &Session) -> bool {
    session.routing.remote.get::<RemoteSession>().is_some_and(|remote| remote.node(planner.map).is_none())
        || session
            .watched
            .iter()
            .flat_map(WatchList::keys)
            .any(|(store, key)| planner.owner(store, key) != planner.me)
}

fn watches_here(session: &Session) -> bool {
    session.watched.as_ref().is_some_and(|watched| !watched.is_empty())
}

/// Checks that another node can run the queued commands. It cannot run those that change the connection, or that
/// concern this node's clients.
fn movable(queued: &[Queued], is_unsharded: bool) -> Result<(), ReplyError> {
    let stays = queued.iter().find(|queued| match queued.command.spec.run {
        Run::Session(SessionCommand::Echo | SessionCommand::Ping | SessionCommand::Unwatch) => false,
        // In a sharded store, the commands after a `SELECT` may belong to another leader.
        Run::Session(SessionCommand::Select) => !is_unsharded,
        Run::Node(NodeCommand::ClientKill | NodeCommand::ClientList | NodeCommand::ClientUnblock) => true,
        run => matches!(run, Run::Session(_)),
    });
    stays.map_or(Ok(()), |queued| {
        let name = &queued.command.name;
        Err(ReplyError::text(format!(
            "{name} cannot be used in a transaction that is forwarded to another node"
        )))
    })
}
