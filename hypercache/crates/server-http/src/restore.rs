//! Receives the keys of a restore. They are written with ordinary commands, so they are routed, persisted and replicated.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use hypercache_backup::rpc;
use hypercache_cluster::survey::Scope;
use hypercache_command::error::LOADING;
use hypercache_command::table::table;
use hypercache_config::{STORES_MAX, database};
use hypercache_resp::OwnedArgs;
use hypercache_resp::frame::{Frame, FrameLimits, decode};
use hypercache_security::acl::Selector;
use hypercache_store::Store;
use hypercache_store::pressure::Reserved;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::security::CommandDenied;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::context::{Context, RequestContext};
use crate::openapi::errors::{Conflict, Unavailable};
use crate::problem::Problem;
use crate::{body, context};

/// The largest body. `network.http_max_body` does not apply, because one value can be larger than that.
pub const BODY_BYTES_MAX: usize = 1 << 30;

/// The commands with which a merge inspects keys, and stages a large value under a temporary name.
const MERGE_COMMANDS: [&str; 8] =
    ["RESTORE", "EXISTS", "MEMORY", "EXPIRE", "PERSIST", "RENAME", "RENAMENX", "UNLINK"];

/// A user who may run these commands on every key of a store may back it up.
const OWNER_COMMANDS: [&str; 4] = ["scan", "dbsize", "dump", "del"];

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct OnlyQuery {
    /// Limits the request to the store with this name or index.
    pub only: Option<String>,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct KeysQuery {
    /// The store's name or database number. The user's starting store if omitted.
    store: Option<String>,
    /// Also accept the other commands of a merge, and return the replies. `RESTORE` of an existing key returns null.
    merge: bool,
    /// The bytes that the restore has yet to write to a node, as `index:bytes` for each store, separated by commas. Other
    /// writes may not use that memory. It is released by an empty value, or 30 seconds after the last request.
    reserve: Option<String>,
    /// The only store that the restore writes. It takes the place of `store` and `reserve`.
    only: Option<String>,
}

/// Writes a batch of keys of a restore. Succeeds only if every write was acknowledged.
#[utoipa::path(
    post,
    path = "/api/admin/restore/keys",
    request_body(description = "`RESTORE` commands in RESP.", content(("application/octet-stream"))),
    responses(
        (status = 200, description = "With `merge`, the replies in RESP.", content(("application/octet-stream"))),
        (status = 204, description = "Every key was written."),
        Conflict, Unavailable,
    )
)]
pub async fn keys(context: Context<KeysQuery>, headers: HeaderMap, body: Body) -> Result<Response, Problem> {
    let KeysQuery { store, merge, reserve, only } = context.query()?;
    let store = match admit(&context, &headers, "restore", only.as_deref()).await? {
        Some(store) => store,
        None => context.store(only.as_deref().or(store.as_deref()))?,
    };
    let state = &context.state;
    let reserved = parse_reserved(reserve.as_deref().unwrap_or_default())
        .ok_or_else(|| Problem::bad_request("reserve must be index:bytes pairs, separated by commas"))?;
    // A node that misses an announcement applies its usual limits.
    let nodes = Scope::all(&state.node, state.cluster.as_deref());
    if only.is_some() {
        if !merge && store.is_announcement_due() {
            nodes.ask(rpc::RestoringStore(store.name()), Arc::clone(&state.registry)).await;
        }
    } else if (!merge || reserve.is_some()) && state.registry.pressure.is_announcement_due(&reserved) {
        nodes.ask(rpc::Restoring(reserved), Arc::clone(&state.registry)).await;
        state.registry.pressure.note_announcement();
    }
    let allowed = if merge { &MERGE_COMMANDS[..] } else { &["RESTORE"] };
    let commands = parse(&body::read(body, BODY_BYTES_MAX).await?, allowed);
    let commands =
        commands.ok_or_else(|| Problem::bad_request("the body must be RESTORE commands in RESP"))?;
    let is_fatal = |problem: &Problem| !merge || problem.code != "BUSYKEY";
    let replies = context.runner(store).exempt().run_batch(commands.into_iter(), is_fatal).await;
    let replies = replies
        .into_iter()
        .map(|it| it.or_else(|problem| if is_fatal(&problem) { Err(problem) } else { Ok(Frame::Null) }));
    let (replies, mut array) = (replies.collect::<Result<_, _>>()?, Vec::new());
    if !merge {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    Frame::Array(replies).encode(hypercache_resp::Protocol::Resp3, &mut array);
    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], array).into_response())
}

fn parse_reserved(text: &str) -> Option<Reserved> {
    let pair = |pair: &str| {
        let (index, bytes) = pair.split_once(':')?;
        Some((index.parse().ok().filter(|index| *index < STORES_MAX)?, bytes.parse().ok()?))
    };
    text.split_terminator(',').map(pair).collect()
}

fn parse(mut body: &[u8], allowed: &[&str]) -> Option<Vec<OwnedArgs>> {
    let limits = FrameLimits { bulk_bytes: BODY_BYTES_MAX, ..FrameLimits::default() };
    let mut commands = Vec::new();
    while !body.is_empty() {
        let (Frame::Array(parts), length) = decode(body, &limits).ok()?? else { return None };
        body = &body[length..];
        let bulk = |part: Frame| if let Frame::Bulk(bytes) = part { Some(bytes) } else { None };
        let parts: Vec<_> = parts.into_iter().map(bulk).collect::<Option<_>>()?;
        let name = parts.first()?;
        if !allowed.iter().any(|allowed| name.eq_ignore_ascii_case(allowed.as_bytes())) {
            return None;
        }
        commands.push(OwnedArgs::new(parts));
    }
    Some(commands)
}

/// Admits a backup or a restore of all stores, or of the store `only`. Returns that store. Only an unrestricted user may
/// leave it out, or name one that does not exist.
pub async fn admit<'a>(
    context: &'a RequestContext,
    headers: &HeaderMap,
    operation: &'static str,
    only: Option<&str>,
) -> Result<Option<&'a Store>, Problem> {
    context::reject_web_pages(headers)?;
    let (state, is_limited) = (&context.state, !is_unrestricted(context));
    if is_limited && only.is_none() {
        let detail = "without --store, backup, restore, import and export need a user without restrictions (+@all ~* &*)";
        return Err(deny(context, operation, detail));
    }
    if state.durability.loading.is_active() {
        return Err(LOADING.into());
    }
    if state.cluster.as_ref().is_some_and(|cluster| !cluster.has_metadata()) {
        return Err(unavailable("the cluster is forming"));
    }
    let Some(name) = only else { return Ok(None) };
    let number = database::number_in(name).map_or_else(|| name.to_owned(), |number| number.to_string());
    let find = || {
        let database = || state.registry.find(number.as_bytes()).filter(|store| store.is_database());
        state.registry.find(name.as_bytes()).or_else(database)
    };
    if !is_limited {
        return Ok(find());
    }
    if find().is_none() && state.registry.unused_database(number.as_bytes()).is_some() {
        // Such a user cannot create stores in a restore. `SELECT` checks its permissions and creates the database.
        context.runner(context.default_store()).run_internal(["SELECT", &number]).await?;
    }
    let Some(store) = find().filter(|store| state.authenticator.may_see(context.caller.user.as_ref(), store))
    else {
        let detail = format!("the user may not use store {name}, or that store must be created first");
        return Err(deny(context, operation, detail));
    };
    require(context, operation, store, &[]).map(|()| Some(store))
}

pub fn is_unrestricted(context: &RequestContext) -> bool {
    context.caller.user.as_ref().is_some_and(|user| user.is_unrestricted())
}

/// Checks that one selector of the user allows all keys of a store, `OWNER_COMMANDS` and `further` commands.
pub fn require(
    context: &RequestContext,
    operation: &'static str,
    store: &Store,
    further: &[&str],
) -> Result<(), Problem> {
    let commands = [&OWNER_COMMANDS, further].concat();
    let suffices = |selector: &Selector| {
        let allows =
            |name: &&str| table().find(name.as_bytes()).is_some_and(|it| selector.allows(it.id, None));
        selector.allows_store(store)
            && selector.reads_pattern("*")
            && selector.writes_pattern(b"*")
            && commands.iter().all(allows)
    };
    if context
        .state
        .authenticator
        .users
        .of(context.caller.user.as_ref())
        .account
        .selectors()
        .iter()
        .any(suffices)
    {
        return Ok(());
    }
    let detail = format!("the user needs full rights to store {}: ~* +{}", store.name(), commands.join(" +"));
    Err(deny(context, operation, detail))
}

/// Logs a denial, and returns its response.
pub fn deny(context: &RequestContext, operation: &'static str, detail: impl Into<String>) -> Problem {
    let (user, client, client_id) = context.caller.audited();
    CommandDenied { client, client_id, user, command: operation, reason: "command", scene: "toplevel" }
        .emit();
    Problem::new(StatusCode::FORBIDDEN, "NOPERM", detail.into())
}

pub fn unavailable(detail: impl Into<String>) -> Problem {
    Problem::unavailable("UNAVAILABLE", detail)
}
