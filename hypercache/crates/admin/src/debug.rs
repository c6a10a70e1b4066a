//! `DEBUG`. The subcommands that work on data are in `command::families::debug`.

use std::time::Duration;

use hypercache_command::args::float;
use hypercache_command::families::debug;
use hypercache_command::families::debug::FLAGS;
use hypercache_command::spec::{Flags, Group, Spec};
use hypercache_command::{Flow, ReplyError, error};
use hypercache_resp::{Args, Protocol, ReplyWriter};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::lifecycle::DebugLogged;

use crate::handler::ok;
use crate::{Context, Handler, Outcome};

pub const COMMANDS: &[Spec] = &[Spec::container("DEBUG", Group::Server, DEBUG)
    .with(FLAGS.and(Flags::ACL_ANY_ARGUMENT))
    .container_doc("1.0.0", "A container for debugging commands.")];

const DEBUG: &[Spec] = &[
    node("COMPRESSION", -3, &Handler::new(compression)).with(Flags::NO_MULTI).doc(
        "8.8.0",
        "Makes this node compress every value as soon as it is written, or damages a compressed value on this node.",
        "<FORCE | DAMAGE key>",
        "O(N) where N is the size of all data",
    ),
    debug::DIGEST,
    debug::DIGEST_VALUE,
    node("ERROR", 3, &Handler::new(error)).doc(
        "1.0.0",
        "Returns the message as an error.",
        "message",
        "O(1)",
    ),
    Spec::help("5.0.0").with(FLAGS),
    node("LOADAOF", 2, &Handler::new(load_aof)).with(Flags::NO_MULTI).doc(
        "1.0.0",
        "Empties the stores that have a WAL and reloads them from disk.",
        "",
        "O(N) where N is the size of the data",
    ),
    node("LOG", 3, &Handler::new(log)).doc("1.0.0", "Writes the message to the log.", "message", "O(1)"),
    debug::OBJECT,
    node("PANIC", 2, &Handler::new(panic)).doc(
        "1.0.0",
        "Triggers a panic. The connection is closed and the node keeps running.",
        "",
        "O(1)",
    ),
    node("PAUSE-CRON", 3, &Handler::new(pause_cron)).doc(
        "7.2.0",
        "Pauses (1) or resumes (0) the background tasks that run every second.",
        "switch",
        "O(1)",
    ),
    node("PROTOCOL", 3, &Handler::new(protocol)).doc(
        "6.0.0",
        "Returns an example reply of the given RESP type.",
        "type",
        "O(1)",
    ),
    debug::RELOAD,
    node("SET-ACTIVE-EXPIRE", 3, &Handler::new(set_active_expire)).doc(
        "1.0.0",
        "Enables (1) or disables (0) active expiry. When it is disabled, keys expire only on access.",
        "switch",
        "O(1)",
    ),
    node("SLEEP", 3, &Handler::new(sleep)).doc(
        "1.0.0",
        "Blocks this connection's thread for the given number of seconds.",
        "seconds",
        "O(1)",
    ),
];

const fn node(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    Spec::node(name, arity, handler).with(FLAGS)
}

const UNKNOWN_TYPE: ReplyError = ReplyError::err(
    "Wrong protocol type name. Please use one of the following: string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false",
);
const NOT_IN_RESP2: ReplyError = ReplyError::err("RESP2 is not supported by this command");

fn compression(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let registry = &cx.node.registry;
    match args.len() {
        3 if args[2].eq_ignore_ascii_case(b"FORCE") => registry.force_compression(),
        4 if args[2].eq_ignore_ascii_case(b"DAMAGE") => {
            let keyspace = registry.selected(cx.session.selected()).ok_or(error::NO_STORE)?.keyspace();
            let key = keyspace.hashed(&args[3]);
            if !keyspace.lock(keyspace.shard_of(key.hash)).damage(key) {
                return Err(ReplyError::err("the key has no compressed value on this node"));
            }
        }
        _ => return Err(error::SYNTAX),
    }
    ok(reply)
}

/// `DEBUG ERROR`. The message includes the error code.
fn error(_: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let text = String::from_utf8_lossy(&args[2]);
    let (prefix, rest) = text.split_once(' ').unwrap_or((&text, ""));
    // A line break in the error code would corrupt the protocol. The writer sanitizes the rest.
    reply.error(&prefix.replace(['\r', '\n'], " "), rest);
    Ok(Flow::Continue)
}

fn load_aof(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if let Some(storage) = cx.node.durability.storage() {
        storage.reload(&cx.node.durability.loading)?;
    }
    ok(reply)
}

fn log(_: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    DebugLogged { message: &String::from_utf8_lossy(&args[2]) }.emit();
    ok(reply)
}

/// `DEBUG PANIC`. Simulates a bug; only the calling connection is closed.
fn panic(_: &mut Context<'_>, _: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    panic!("DEBUG PANIC was called")
}

/// `DEBUG SLEEP`. Blocks the I/O thread, and with it all of the thread's connections.
fn sleep(_: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let seconds = float(&args[2])?;
    std::thread::sleep(Duration::try_from_secs_f64(seconds).unwrap_or_default());
    ok(reply)
}

fn set_active_expire(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.node.settings.set_active_expire(is_on(args));
    ok(reply)
}

fn pause_cron(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.node.settings.set_housekeeping(!is_on(args));
    ok(reply)
}

fn is_on(args: Args<'_>) -> bool {
    hypercache_data::value::number::decimal(&args[2]).is_some_and(|number| number != 0)
}

fn protocol(_: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let new = reply.protocol() == Protocol::Resp3;
    match args[2].to_ascii_lowercase().as_slice() {
        b"string" => reply.bulk("Hello World"),
        b"integer" => reply.integer(12345),
        b"double" => reply.double(f64::from(3141) / 1000.0),
        b"bignum" if new => reply.raw(b"(1234567999999999999999999999999999999\r\n"),
        b"bignum" => reply.bulk("1234567999999999999999999999999999999"),
        b"null" => reply.null(),
        b"array" => {
            reply.array(3);
            (0..3).for_each(|number| reply.integer(number));
        }
        b"set" => {
            reply.set(3);
            (0..3).for_each(|number| reply.integer(number));
        }
        b"map" => {
            reply.map(3);
            for number in 0..3 {
                reply.integer(number);
                reply.boolean(number == 1);
            }
        }
        b"attrib" => {
            if new {
                reply.raw(b"|1\r\n");
                reply.bulk("key-popularity");
                reply.array(2);
                reply.bulk("key:123");
                reply.integer(90);
            }
            reply.bulk("Some real reply following the attribute");
        }
        b"push" if new => {
            reply.push(2);
            reply.bulk("server-cpu-usage");
            reply.integer(42);
            reply.bulk("Some real reply following the push reply");
        }
        b"push" => return Err(NOT_IN_RESP2),
        b"verbatim" => reply.verbatim("txt", "This is a verbatim\nstring"),
        b"true" => reply.boolean(true),
        b"false" => reply.boolean(false),
        _ => return Err(UNKNOWN_TYPE),
    }
    Ok(Flow::Continue)
}

#[cfg(test)]
mod tests {
    use hypercache_config::DebugCommand;
    use hypercache_resp::Protocol;

    use crate::fixture::Fixture;

    fn allowed() -> Fixture {
        Fixture::with(|config| config.security.enable_debug_command = DebugCommand::Local)
    }

    #[test]
    fn debug_is_rejected_unless_enabled() {
        let refused = "-ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", \
                       you can run it from a local connection, otherwise you need to set this option in the \
                       configuration file, and then restart the server.\r\n";
        let mut fixture = Fixture::new();
        for line in ["DEBUG SLEEP 0", "DEBUG OBJECT a", "DEBUG DIGEST"] {
            assert_eq!(fixture.raw(line), refused, "{line}");
        }
        assert_eq!(
            fixture.raw("CONFIG GET enable-debug-command"),
            "*2\r\n$20\r\nenable-debug-command\r\n$2\r\nno\r\n"
        );
        assert_eq!(allowed().raw("DEBUG SLEEP 0.001"), "+OK\r\n");
    }

    #[test]
    fn debug_protocol_returns_each_resp_type() {
        let mut fixture = allowed();
        assert_eq!(fixture.raw("DEBUG PROTOCOL push"), "-ERR RESP2 is not supported by this command\r\n");
        assert_eq!(fixture.raw("DEBUG PROTOCOL double"), "$5\r\n3.141\r\n");
        fixture.protocol(Protocol::Resp3);
        for (word, answer) in [
            ("string", "$11\r\nHello World\r\n"),
            ("bignum", "(1234567999999999999999999999999999999\r\n"),
            ("null", "_\r\n"),
            ("set", "~3\r\n:0\r\n:1\r\n:2\r\n"),
            ("map", "%3\r\n:0\r\n#f\r\n:1\r\n#t\r\n:2\r\n#f\r\n"),
            ("TRUE", "#t\r\n"),
            ("verbatim", "=29\r\ntxt:This is a verbatim\nstring\r\n"),
        ] {
            assert_eq!(fixture.raw(&format!("DEBUG PROTOCOL {word}")), answer, "{word}");
        }
        assert!(fixture.raw("DEBUG PROTOCOL attrib").starts_with("|1\r\n$14\r\nkey-popularity\r\n*2\r\n"));
        assert!(fixture.raw("DEBUG PROTOCOL push").starts_with(">2\r\n"));
        assert!(fixture.raw("DEBUG PROTOCOL other").starts_with("-ERR Wrong protocol type name."));
    }

    #[test]
    fn debug_returns_custom_errors_and_toggles_background_tasks() {
        let mut fixture = allowed();
        assert_eq!(fixture.raw_parts(&["DEBUG", "ERROR", "MY\r\nERR a\nb"]), "-MY  ERR a b\r\n");
        assert_eq!(fixture.raw_parts(&["DEBUG", "ERROR", "alone"]), "-alone\r\n");
        fixture.raw("DEBUG SET-ACTIVE-EXPIRE 0");
        fixture.raw("DEBUG PAUSE-CRON 1");
        let settings = std::sync::Arc::clone(&fixture.node.settings);
        assert!(!settings.active_expire() && !settings.housekeeping());
        fixture.raw("DEBUG SET-ACTIVE-EXPIRE 1");
        fixture.raw("DEBUG PAUSE-CRON 0");
        assert!(settings.active_expire() && settings.housekeeping());
        assert_eq!(fixture.raw("DEBUG LOG hello"), "+OK\r\n");
        assert!(fixture.raw("DEBUG RESTART").starts_with("-ERR unknown subcommand 'RESTART'"));
        assert_eq!(fixture.raw("DEBUG SLEEP x"), "-ERR value is not a valid float\r\n");
    }
}
