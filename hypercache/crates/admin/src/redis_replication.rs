//! The commands of Redis's replication protocol: `REPLICAOF`, `SYNC`, `PSYNC` and `REPLCONF`.

use std::sync::Arc;

use hypercache_command::args::integer;
use hypercache_command::spec::{Flags, NodeCommand, Spec};
use hypercache_command::{Flow, ReplyError, error};
use hypercache_config::ServerAddress;
use hypercache_redis_link::follower::Route;
use hypercache_redis_link::primary::{NODE_CAPABILITY, Options, Registration, Request};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::session::ReplyMode;
use hypercache_store::Registry;
use hypercache_store::feed::Position;

use crate::handler::{admin, admin_after_load, ok};
use crate::{Context, Handler, Outcome, background, role, source_sentinel};

const REPLICA_OF: &str = "Replaces all data by that of a Redis or Valkey primary and follows it, or stops following and accepts writes. With GUARD, the link survives restarts, and is held if the primary later loses its data. With INTO, a guarded link replaces only that store, by one database. FORCE stops following although data may be missing.";

/// The table entries.
pub const COMMANDS: &[Spec] = &[
    entry("PSYNC", -3, &Handler::new(psync)).with(Flags::NO_MULTI.and(Flags::NO_RULES)).doc(
        "2.8.0",
        "Starts or continues the replication stream of a Redis replica.",
        "replicationid offset",
        "O(N) where N is the size of all data, for a full sync",
    ),
    admin("REPLCONF", -1, &Handler::new(configure))
        .node_tag(NodeCommand::ReplConf)
        .with(Flags::ALLOW_BUSY.and(Flags::NO_RULES))
        .doc(
            "3.0.0",
            "Configures the connection of a Redis replica.",
            "[option value [option value ...]]",
            "O(1)",
        ),
    entry("REPLICAOF", -3, &Handler::new(replica_of))
        .node_tag(NodeCommand::ReplicaOf)
        .with(Flags::STALE)
        .doc("5.0.0", REPLICA_OF, "<host port [GUARD | DB database INTO store] | NO ONE [FORCE]>", "O(1)"),
    entry("SLAVEOF", 3, &Handler::new(replica_of)).with(Flags::STALE).doc(
        "1.0.0",
        "An alias of REPLICAOF, without its options.",
        "<host port | NO ONE>",
        "O(1)",
    ),
    entry("SYNC", 1, &Handler::new(sync))
        .node_tag(NodeCommand::Sync)
        .with(Flags::NO_MULTI.and(Flags::NO_RULES))
        .doc(
            "1.0.0",
            "Sends an RDB file of all data, followed by the replication stream.",
            "",
            "O(N) where N is the size of all data",
        ),
];

const fn entry(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    admin_after_load(name, arity, handler).with(Flags::NO_ASYNC_LOADING)
}

const INVALID_PORT: ReplyError = ReplyError::err("Invalid master port");
const INVALID_HOST: ReplyError = ReplyError::err("Invalid master host");
const NOT_A_REPLICA: ReplyError =
    ReplyError::err("SYNC and PSYNC need a connection that receives no other messages");
const MEMBER: ReplyError =
    ReplyError::err("this node is a replica within its cluster, which chooses the leader by itself");
const NO_FAILOVER: ReplyError = ReplyError::err("PSYNC FAILOVER is not supported");

/// The content of `Session::replica`.
#[derive(Default)]
struct Handshake {
    options: Options,
    registration: Option<Registration>,
}

fn replica_of(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let is_release = args[1].eq_ignore_ascii_case(b"NO") && args[2].eq_ignore_ascii_case(b"ONE");
    let has_option =
        args.len() == 4 && args[3].eq_ignore_ascii_case(if is_release { b"FORCE" } else { b"GUARD" });
    let route = if is_release { None } else { route(args, &cx.node.registry)? };
    if args.len() > 3 && !has_option && route.is_none() {
        return Err(ReplyError::arity("REPLICAOF"));
    }
    if is_release && cx.node.registry.following.link() == 0 && role::is_replica(cx.session, cx.node) {
        return Err(MEMBER);
    }
    let primary = if is_release { None } else { Some(address(args)?) };
    if cx.session.in_transaction && args.len() == 3 {
        source_sentinel::reconfigure(cx, primary)?;
        return ok(reply);
    }
    let follower = Arc::clone(&cx.node.redis_replication.follower);
    let Some(primary) = primary else {
        if !follower.cancel_orders() {
            return ok(reply);
        }
        return background::run(cx, move |_, reply| follower.release(has_option).map(|()| reply.ok()));
    };
    background::run(cx, move |_, reply| {
        reply.simple(if follower.follow(&primary, has_option, route.as_ref())? {
            "OK"
        } else {
            "OK Already connected to specified master"
        });
        Ok(())
    })
}

/// Parses `DB database INTO store`.
fn route(args: Args<'_>, registry: &Registry) -> Result<Option<Route>, ReplyError> {
    if args.len() != 7 || !args[3].eq_ignore_ascii_case(b"DB") || !args[5].eq_ignore_ascii_case(b"INTO") {
        return Ok(None);
    }
    let database = usize::try_from(integer(&args[4])?).map_err(|_| error::DB_OUT_OF_RANGE)?;
    let store = registry.find(&args[6]).ok_or(error::UNKNOWN_STORE)?;
    Ok(Some(Route { database, store: store.name(), index: store.index() }))
}

fn address(args: Args<'_>) -> Result<ServerAddress, ReplyError> {
    let port = integer(&args[2]).ok().and_then(|port| u16::try_from(port).ok()).ok_or(INVALID_PORT)?;
    str::from_utf8(&args[1]).ok().and_then(|host| ServerAddress::new(host, port)).ok_or(INVALID_HOST)
}

/// `REPLCONF`.
fn configure(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if args.len().is_multiple_of(2) {
        return Err(error::SYNTAX);
    }
    let client = cx.session.client.id;
    let options = &mut cx.session.replica.get_or_insert_with(Handshake::default).options;
    for (name, value) in (1..args.len()).step_by(2).map(|at| (&args[at], &args[at + 1])) {
        let text = String::from_utf8_lossy(value);
        match &name.to_ascii_lowercase()[..] {
            // `ACK` and `GETACK` have no reply.
            b"ack" => {
                if let Ok(offset) = text.parse() {
                    cx.node.redis_replication.primary.acknowledge(client, offset);
                }
                return Ok(Flow::Continue);
            }
            b"getack" => return Ok(Flow::Continue),
            b"listening-port" => {
                options.port = u16::try_from(integer(value)?).map_err(|_| error::NOT_AN_INTEGER)?
            }
            b"ip-address" => options.host = Some(ServerAddress::new(&text, 0).ok_or(error::SYNTAX)?.host),
            b"rdb-only" => options.is_rdb_only = integer(value)? != 0,
            b"rdb-filter-only" if value.is_empty() || value.eq_ignore_ascii_case(b"functions") => {
                (options.omits_keys, options.omits_functions) = (true, value.is_empty());
            }
            // Only Valkey announces its version.
            b"version" => options.valkey_major = text.split('.').next().and_then(|major| major.parse().ok()),
            b"capa" => options.is_node |= text == NODE_CAPABILITY,
            _ => {
                let name: String = name.escape_ascii().take(64).map(char::from).collect();
                return Err(ReplyError::text(format!("Unrecognized REPLCONF option: {name}")));
            }
        }
    }
    ok(reply)
}

fn sync(cx: &mut Context<'_>, _: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    serve(cx, Request::Sync)
}

fn psync(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    if args.len() > 3 {
        return Err(NO_FAILOVER);
    }
    // The argument is the number of the next byte, counted from 1.
    let offset = u64::try_from(integer(&args[2])?).ok().and_then(|next| next.checked_sub(1));
    let position =
        offset.map(|offset| Position { id: String::from_utf8_lossy(&args[1]).into_owned(), offset });
    serve(cx, Request::Psync(position))
}

/// From here on the connection carries only the RDB file and the stream.
fn serve(cx: &mut Context<'_>, request: Request) -> Outcome {
    let session = &mut *cx.session;
    if session.client.is_replica() {
        return Ok(Flow::Continue);
    }
    if session.receives() || session.for_peer || !session.may_wait() {
        return Err(NOT_A_REPLICA);
    }
    if session.routing.outbox.is_some() {
        return Ok(Flow::Hold);
    }
    let handshake = session.replica.get_or_insert_with(Handshake::default);
    let primary = &cx.node.redis_replication.primary;
    handshake.registration = Some(primary.serve(&session.client, handshake.options.clone(), request)?);
    session.client.set_replica();
    session.reply_mode = ReplyMode::Off;
    Ok(Flow::Continue)
}

#[cfg(test)]
mod tests {
    use crate::fixture::Fixture;

    #[test]
    fn a_primary_stays_one() {
        let mut fixture = Fixture::new();
        for command in ["REPLICAOF NO ONE", "slaveof no one", "REPLCONF listening-port 6380 capa eof"] {
            assert_eq!(fixture.raw(command), "+OK\r\n");
        }
        for (command, error) in [
            ("SLAVEOF 127.0.0.1 65536", "Invalid master port"),
            ("REPLICAOF NO TWO", "Invalid master port"),
            ("REPLICAOF redis://a 1", "Invalid master host"),
            ("REPLICAOF a 1 NOW", "wrong number of arguments for 'replicaof' command"),
            ("REPLICAOF NO ONE GUARD", "wrong number of arguments for 'replicaof' command"),
            ("REPLCONF listening-port", "syntax error"),
            ("REPLCONF colour blue", "Unrecognized REPLCONF option: colour"),
            ("PSYNC ? x", "value is not an integer or out of range"),
            ("REPLAPPLY 1 k 0 XGROUP CREATECONSUMER k g c", "REPLAPPLY is an internal command"),
        ] {
            assert_eq!(fixture.raw(command), format!("-ERR {error}\r\n"));
        }
        assert_eq!(fixture.raw("ROLE"), "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n");
    }
}
