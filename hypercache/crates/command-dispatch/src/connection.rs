//! Connection commands: `AUTH`, `ECHO`, `HELLO`, `PING`, `QUIT`, `RESET` and `SELECT`.

use hypercache_command::args::integer;
use hypercache_command::spec::{Flags, Secrets, SessionCommand, Spec, StoreAccess, Tip, argument};
use hypercache_command::{Flow, ReplyError, error};
use hypercache_resp::{Args, Cursor, Protocol, ReplyWriter};
use hypercache_security::acl::log::DenialContext;
use hypercache_session::Session;
use hypercache_session::pubsub::broker::Subscriptions;
use hypercache_session::session::{Choice, ReplyMode};
use hypercache_store::Selected;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::security::AuthenticationSucceeded;

use crate::handler::{Context, Handler, Outcome, ok};
use crate::{Services, client, modules};

const ALWAYS_ALLOWED: Flags = Flags::ALLOW_BUSY.and(Flags::FAST).and(Flags::NO_AUTH);

pub const COMMANDS: &[Spec] = &[
    Spec::session("AUTH", -2, &Handler::new(auth))
        .session_tag(SessionCommand::Auth)
        .with(ALWAYS_ALLOWED)
        .secrets(Secrets::From(1))
        .with(Flags::PROBE.and(Flags::SENTINEL))
        .doc(
            "1.0.0",
            "Authenticates the connection.",
            "[username] password",
            "O(N) where N is the number of passwords defined for the user",
        ),
    Spec::session("ECHO", 2, &Handler::new(echo))
        .session_tag(SessionCommand::Echo)
        .with(Flags::HTTP.and(Flags::DIAGNOSTIC))
        .without(Flags::NOSCRIPT)
        .with(Flags::FAST)
        .doc("1.0.0", "Returns the given string.", "message", "O(1)"),
    Spec::session("HELLO", -1, &Handler::new(hello))
        .session_tag(SessionCommand::Hello)
        .with(ALWAYS_ALLOWED.and(Flags::SENTINEL))
        .secrets(Secrets::AfterAuth(2))
        .with(Flags::PROBE.and(Flags::DIAGNOSTIC))
        .doc(
            "6.0.0",
            "Handshakes with the server.",
            "[protover [AUTH username password] [SETNAME clientname]]",
            "O(1)",
        ),
    Spec::session("PING", -1, &Handler::new(ping))
        .session_tag(SessionCommand::Ping)
        .with(Flags::HTTP.and(Flags::DIAGNOSTIC))
        .without(Flags::NOSCRIPT.and(Flags::LOADING).and(Flags::STALE))
        .with(Flags::FAST.and(Flags::SUBSCRIBED))
        .tips(&[Tip::AllShards, Tip::AllSucceeded])
        .with(Flags::PROBE.and(Flags::SENTINEL))
        .doc("1.0.0", "Returns the server's liveliness response.", "[message]", "O(1)"),
    Spec::session("QUIT", -1, &Handler::new(quit))
        .session_tag(SessionCommand::Quit)
        .with(ALWAYS_ALLOWED.and(Flags::SUBSCRIBED).and(Flags::DIAGNOSTIC).and(Flags::SENTINEL))
        .doc("1.0.0", "Closes the connection.", "", "O(1)"),
    Spec::session("RESET", 1, &Handler::new(reset))
        .session_tag(SessionCommand::Reset)
        .with(ALWAYS_ALLOWED.and(Flags::SUBSCRIBED))
        .doc("6.2.0", "Resets the connection.", "", "O(1)"),
    Spec::session("SELECT", 2, &Handler::new(select))
        .session_tag(SessionCommand::Select)
        .without(Flags::NOSCRIPT)
        .with(Flags::FAST)
        .with(Flags::NAMES_DATABASE)
        .stores(StoreAccess::Named(argument::<1>))
        .doc("1.0.0", "Changes the selected store, by index or by name.", "index", "O(1)"),
];

const PROTOCOL_NOT_SUPPORTED: ReplyError = ReplyError::new("NOPROTO", "unsupported protocol version");

fn auth(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (user, password) = match args.len() {
        2 => (None, &args[1]),
        3 => (Some(&args[1]), &args[2]),
        _ => return Err(error::SYNTAX),
    };
    authenticate(user, password, "AUTH", cx.session, cx.node)?;
    ok(reply)
}

fn authenticate(
    user: Option<&[u8]>,
    password: &[u8],
    method: &'static str,
    session: &mut Session,
    node: &Services,
) -> Result<(), ReplyError> {
    let (client, client_id) = (session.client.address, session.client.id);
    match node.authenticator.authenticate(client.ip(), user, password) {
        Ok(user) => {
            AuthenticationSucceeded { client, client_id, user: user.name(), method }.emit();
            node.authenticator.log_in(session, user);
            Ok(())
        }
        Err(refusal) => {
            let scene = if session.in_transaction { DenialContext::Multi } else { DenialContext::TopLevel };
            node.authenticator.note_refusal(refusal, (&session.client, &node.clients), method, user, scene);
            Err(refusal.reply())
        }
    }
}

fn hello(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mut cursor = Cursor::at(args, 1);
    let mut protocol = cx.session.protocol();
    if let Some(version) = cursor.next() {
        let number = integer(version)
            .map_err(|_| ReplyError::err("Protocol version is not an integer or out of range"))?;
        protocol = match number {
            2 => Protocol::Resp2,
            3 => Protocol::Resp3,
            _ => return Err(PROTOCOL_NOT_SUPPORTED),
        };
    }
    let (mut credentials, mut name) = (None, None);
    while cursor.remaining() > 0 {
        if cursor.remaining() > 2 && cursor.word("AUTH") {
            credentials = Some((cursor.required()?, cursor.required()?));
        } else if cursor.remaining() > 1 && cursor.word("SETNAME") {
            name = Some(cursor.required()?);
        } else {
            let option = String::from_utf8_lossy(cursor.next().unwrap_or_default()).into_owned();
            return Err(ReplyError::text(format!("Syntax error in HELLO option '{option}'")));
        }
    }
    if let Some((user, password)) = credentials {
        authenticate(Some(user), password, "HELLO", cx.session, cx.node)?;
    }
    if cx.session.user.is_none() && cx.node.authenticator.required() {
        return Err(ReplyError::new(
            "NOAUTH",
            "HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
        ));
    }
    if let Some(name) = name {
        client::rename(name, cx.session)?;
    }
    cx.session.set_protocol(protocol);
    reply.set_protocol(protocol);
    greet(cx, reply);
    Ok(Flow::Continue)
}

fn greet(Context { session, node, admin, .. }: &Context<'_>, reply: &mut ReplyWriter) {
    let zone = node.settings.zone();
    reply.map(7 + usize::from(!zone.is_empty()) - usize::from(session.on_sentinel_port()));
    reply.field("server").bulk("redis");
    reply.field("version").bulk(node.redis_version.to_string());
    reply.field("proto").integer(session.protocol().number());
    reply.field("id").number(session.client.id);
    reply.field("mode").bulk(session.mode());
    if session.on_sentinel_port() {
        reply.field("modules").array(0);
    } else {
        reply.field("role").bulk(if admin.is_replica(session) { "replica" } else { "master" });
        reply.bulk("modules");
        modules::write_list(reply);
    }
    if !zone.is_empty() {
        reply.field("availability_zone").bulk(zone);
    }
}

fn ping(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if cx.session.client.is_sentinel() {
        cx.admin.admit_sentinel(cx.session)?;
    }
    match args.len() {
        // A subscriber expects arrays only.
        1 | 2 if cx.session.has_subscribed() && cx.session.protocol() == Protocol::Resp2 => {
            reply.array(2);
            reply.bulk("pong");
            reply.bulk(args.get(1).unwrap_or_default());
        }
        1 => reply.simple("PONG"),
        2 => reply.bulk(&args[1]),
        _ => return Err(ReplyError::arity("PING")),
    }
    Ok(Flow::Continue)
}

fn select(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let store = cx.node.registry.find(&args[1]).ok_or(error::DB_OUT_OF_RANGE)?;
    cx.session.select(store.selected());
    ok(reply)
}

fn reset(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (session, node) = (&mut *cx.session, cx.node);
    session.select(Selected::DEFAULT);
    session.choice = Choice::Open;
    session.end_transaction();
    session.pushes.monitoring = None;
    session.pushes.tracked = None;
    Subscriptions::of(session, &node.broker).clear();
    session.set_protocol(Protocol::Resp2);
    reply.set_protocol(Protocol::Resp2);
    session.reply_mode = ReplyMode::On;
    session.routing.reads_replicas = false;
    session.set_user(node.authenticator.anonymous());
    session.set_trace(None);
    session.client.set_no_evict(false);
    session.client.set_no_touch(false);
    session.set_name(None);
    session.labels.set(session.client.labels().bytes());
    reply.simple("RESET");
    Ok(Flow::Continue)
}

fn echo(_: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.bulk(&args[1]);
    Ok(Flow::Continue)
}

fn quit(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.session.client.leave();
    reply.ok();
    Ok(Flow::Close)
}
