//! `ROLE`, `SHUTDOWN` and `TIME`.

use hypercache_command::spec::{Flags, Spec, Tip};
use hypercache_command::{Flow, ReplyError, error};
use hypercache_persistence::durability::ShutdownSnapshots;
use hypercache_resp::{Args, Cursor, ReplyWriter};
use hypercache_store::clock::unix_time;

use crate::{Context, Handler, Outcome, role, sentinel};

pub const COMMANDS: &[Spec] = &[
    Spec::node("ROLE", 1, &Handler::new(role))
        .with(Flags::HTTP.and(Flags::DIAGNOSTIC))
        .with(Flags::FAST.and(Flags::NOSCRIPT))
        .category("admin")
        .dangerous()
        .with(Flags::PROBE.and(Flags::SENTINEL))
        .doc("2.8.12", "Returns the replication role.", "", "O(1)"),
    Spec::node("SHUTDOWN", -1, &Handler::new(shutdown))
        .with(Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::NO_MULTI).and(Flags::ALLOW_BUSY))
        .with(Flags::PERMISSION_ONLY)
        .doc(
            "1.0.0",
            "Shuts the node down after draining connections and flushing pending writes.",
            "[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]",
            "O(1)",
        ),
    Spec::node("TIME", 1, &Handler::new(time))
        .with(Flags::HTTP.and(Flags::DIAGNOSTIC))
        .with(Flags::FAST)
        .tips(&[Tip::Nondeterministic])
        .doc("2.6.0", "Returns the server time.", "", "O(1)"),
];

const NO_SHUTDOWN: ReplyError = ReplyError::err("No shutdown in progress.");
const NOTHING_TO_SAVE_TO: ReplyError =
    ReplyError::err("SHUTDOWN SAVE is not available: persistence is disabled on this node");

/// `TIME`. A clock that is set before 1970 is reported as 0.
fn time(_: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let now = unix_time();
    reply.strings([now.as_secs().to_string(), now.subsec_micros().to_string()]);
    Ok(Flow::Continue)
}

fn role(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if cx.session.on_sentinel_port() {
        sentinel::write_role(cx, reply);
    } else {
        role::write(cx.session, cx.node, reply);
    }
    Ok(Flow::Continue)
}

/// `SHUTDOWN`: asks the node to stop, and closes the connection without a reply.
fn shutdown(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    let mut cursor = Cursor::at(args, 1);
    let (mut save, mut abort, mut is_forced) = (None, false, false);
    while cursor.remaining() > 0 {
        if cursor.word("SAVE") && save != Some(false) {
            save = Some(true);
        } else if cursor.word("NOSAVE") && save != Some(true) {
            save = Some(false);
        } else if cursor.word("ABORT") {
            abort = true;
        } else if cursor.word("FORCE") {
            is_forced = true;
        } else if !cursor.word("NOW") {
            return Err(error::SYNTAX);
        }
    }
    let (file, is_persistent) = (cx.node.rdb_file.get(), cx.node.durability.storage_in_use().is_some());
    if let Some(file) = file.filter(|_| !abort && save == Some(true)) {
        // If a long script is running, the shutdown waits for the script and saves afterwards.
        if cx.node.registry.script_gate.overdue().is_none() {
            // As in Redis, the server continues to run if it cannot write the file.
            match file.save_before_stop() {
                // Writing the RDB file has also taken the snapshots.
                Ok(()) => save = None,
                Err(_) if is_forced => {}
                Err(error) => return Err(ReplyError::text(format!("Errors trying to SHUTDOWN: {error}"))),
            }
        }
        file.save_at_stop();
    }
    match (abort, save) {
        (true, _) if args.len() > 2 => Err(error::SYNTAX),
        (true, _) => Err(NO_SHUTDOWN),
        (false, Some(true)) if !is_persistent && file.is_none() => Err(NOTHING_TO_SAVE_TO),
        (false, save) => {
            if let Some(overdue) = cx.node.registry.script_gate.overdue().filter(|_| save.is_none()) {
                return Err(ReplyError::busy(overdue));
            }
            cx.node.durability.set_shutdown_snapshots(match save {
                None => ShutdownSnapshots::Unsaved,
                Some(true) => ShutdownSnapshots::All,
                Some(false) => ShutdownSnapshots::Nothing,
            });
            // A full channel means that a shutdown has already been requested.
            cx.node.stop.try_send("SHUTDOWN").ok();
            Ok(Flow::Close)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn a_standalone_node_is_a_master_without_replicas() {
        assert_eq!(Fixture::new().raw("ROLE"), "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n");
    }

    #[test]
    fn time_returns_seconds_and_microseconds() {
        let reply = Fixture::new().raw("TIME");
        let parts: Vec<&str> = reply.split("\r\n").collect();
        assert_eq!((parts[0], parts[1], parts[2].len()), ("*2", "$10", 10));
        assert!(parts[4].parse::<u32>().unwrap() < 1_000_000);
    }

    #[test]
    fn shutdown_stops_the_node_without_a_reply() {
        for line in ["SHUTDOWN", "SHUTDOWN NOSAVE", "shutdown now force nosave"] {
            let mut fixture = Fixture::new();
            assert_eq!((fixture.raw(line).as_str(), fixture.flow), ("", Flow::Close), "{line}");
            assert_eq!(fixture.asked_to_stop(), Some("SHUTDOWN"), "{line}");
        }
    }

    #[test]
    fn shutdown_rejects_invalid_or_unavailable_options() {
        let mut fixture = Fixture::new();
        for (line, answer) in [
            ("SHUTDOWN ABORT", "-ERR No shutdown in progress.\r\n"),
            ("SHUTDOWN ABORT NOW", "-ERR syntax error\r\n"),
            ("SHUTDOWN SAVE NOSAVE", "-ERR syntax error\r\n"),
            ("SHUTDOWN LATER", "-ERR syntax error\r\n"),
            (
                "SHUTDOWN SAVE",
                "-ERR SHUTDOWN SAVE is not available: persistence is disabled on this node\r\n",
            ),
        ] {
            assert_eq!((fixture.raw(line).as_str(), fixture.flow), (answer, Flow::Continue), "{line}");
        }
        assert_eq!(fixture.asked_to_stop(), None);
    }
}
