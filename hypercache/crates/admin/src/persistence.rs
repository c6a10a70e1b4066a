//! Snapshot commands: `SAVE`, `BGSAVE`, `BGREWRITEAOF` and `LASTSAVE`.

use std::sync::Arc;

use hypercache_command::spec::{Flags, Spec, Tip};
use hypercache_command::{Flow, ReplyError, error};
use hypercache_persistence::{Reason, Storage};
use hypercache_resp::{Args, ReplyWriter};

use crate::handler::{admin_after_load, ok};
use crate::{Context, Handler, NodeState, Outcome, background};

pub const COMMANDS: &[Spec] = &[
    admin_after_load("BGREWRITEAOF", 1, &Handler::new(background_rewrite_aof))
        .with(Flags::NO_ASYNC_LOADING)
        .with(Flags::WRITES_FILES.and(Flags::HTTP))
        .doc(
            "1.0.0",
            "Writes a snapshot of all data in the background and removes the WAL segments that it covers.",
            "",
            "O(1)",
        ),
    admin_after_load("BGSAVE", -1, &Handler::new(background_save))
        .with(Flags::NO_ASYNC_LOADING)
        .with(Flags::WRITES_FILES)
        .doc("1.0.0", "As `SAVE`, but in the background.", "[SCHEDULE]", "O(1)"),
    Spec::node("LASTSAVE", 1, &Handler::new(report_last_save))
        .with(Flags::FAST)
        .category("admin")
        .dangerous()
        .tips(&[Tip::Nondeterministic])
        .doc(
            "1.0.0",
            "Returns the Unix timestamp of the last save, or of startup if there has been none.",
            "",
            "O(1)",
        ),
    admin_after_load("SAVE", 1, &Handler::new(save))
        .with(Flags::NO_ASYNC_LOADING)
        .with(Flags::NO_MULTI)
        .with(Flags::WRITES_FILES)
        .doc(
            "1.0.0",
            "Writes a snapshot of all data and replies when it is on disk, without blocking other \
         clients. A node that is started like `redis-server` also writes its RDB file. Any other fails if \
         persistence is disabled.",
            "",
            "O(N) where N is the number of keys",
        ),
];

const RUNNING: ReplyError = ReplyError::err("Background save already in progress");
const REWRITING: ReplyError = ReplyError::err("Background append only file rewriting already in progress");

/// The node's on-disk storage, or the error for a node without persistence.
fn storage<'a>(node: &'a NodeState, args: Args<'_>) -> Result<&'a Arc<Storage>, ReplyError> {
    node.durability.storage_in_use().ok_or_else(|| {
        let name = String::from_utf8_lossy(&args[0]).to_ascii_uppercase();
        ReplyError::text(format!("{name} is not available: persistence is disabled on this node"))
    })
}

fn background_rewrite_aof(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let storage = storage(cx.node, args)?;
    let status = match storage.running().map(|running| running.reason) {
        Some(Reason::Rewrite) => return Err(REWRITING),
        Some(_) => "Background append only file rewriting scheduled",
        None => "Background append only file rewriting started",
    };
    storage.schedule(Reason::Rewrite);
    reply.simple(status);
    Ok(Flow::Continue)
}

fn background_save(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if !is_background_save(args) {
        return Err(error::SYNTAX);
    }
    if let Some(file) = cx.node.rdb_file.get() {
        file.request().ok_or(RUNNING)?.spawn().map_err(refusal)?;
        reply.simple("Background saving started");
        return Ok(Flow::Continue);
    }
    let storage = storage(cx.node, args)?;
    let status = match storage.running() {
        None => "Background saving started",
        Some(_) if args.len() > 1 => "Background saving scheduled",
        Some(_) => return Err(RUNNING),
    };
    storage.schedule(Reason::Command);
    reply.simple(status);
    Ok(Flow::Continue)
}

fn report_last_save(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.number(last_save(cx.node));
    Ok(Flow::Continue)
}

/// The Unix time in seconds of the last complete RDB file, or of the last successful snapshot if the node writes no such file.
/// As in Redis, it is the node's start time until the first save.
pub fn last_save(node: &NodeState) -> u64 {
    if let Some(file) = node.rdb_file.get() {
        return file.status().saved_at.unwrap_or(node.started_unix);
    }
    let round = node.durability.storage().and_then(|storage| storage.last_success());
    round.map_or(node.started_unix, |ended_at| ended_at / 1000)
}

/// `SAVE`. Blocks only the calling client.
fn save(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if let Some(file) = cx.node.rdb_file.get() {
        let save = file.request().ok_or(RUNNING)?;
        return background::on_thread("save", cx.call, cx.session, reply, |_, reply| {
            save.run().map_err(refusal)?;
            ok(reply)
        });
    }
    let storage = storage(cx.node, args)?;
    if storage.running().is_some() {
        return Err(RUNNING);
    }
    if !cx.session.may_wait() {
        storage.try_snapshots(&storage.persistent_stores(), Reason::Command).map_err(refusal)?;
        return ok(reply);
    }
    let storage = Arc::clone(storage);
    background::on_thread("save", cx.call, cx.session, reply, move |_, reply| {
        storage.save(&storage.persistent_stores(), Reason::Command).map_err(refusal)?;
        ok(reply)
    })
}

fn refusal(error: impl ToString) -> ReplyError {
    ReplyError::text(error.to_string())
}

fn is_background_save(args: Args<'_>) -> bool {
    args.len() == 1 || args.len() == 2 && args[1].eq_ignore_ascii_case(b"SCHEDULE")
}

#[cfg(test)]
mod tests {
    use hypercache_config::PersistenceMode;
    use hypercache_session::parked::Answer;

    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn save_commands_fail_without_persistence() {
        let mut fixture = Fixture::new();
        for (line, answer) in [
            ("SAVE", "-ERR SAVE is not available: persistence is disabled on this node\r\n"),
            ("bgsave", "-ERR BGSAVE is not available: persistence is disabled on this node\r\n"),
            ("BGSAVE schedule", "-ERR BGSAVE is not available: persistence is disabled on this node\r\n"),
            ("BGSAVE SCHEDULE NOW", "-ERR syntax error\r\n"),
            ("BGSAVE LATER", "-ERR syntax error\r\n"),
            ("BGREWRITEAOF", "-ERR BGREWRITEAOF is not available: persistence is disabled on this node\r\n"),
            ("SAVE NOW", "-ERR wrong number of arguments for 'save' command\r\n"),
        ] {
            assert_eq!(fixture.raw(line), answer, "{line}");
        }
    }

    #[test]
    fn lastsave_is_the_start_time_before_any_snapshot() {
        let mut fixture = Fixture::new();
        assert_eq!(fixture.raw("LASTSAVE"), ":1700000000\r\n");
        assert!(fixture.text("INFO persistence").contains("rdb_last_save_time:1700000000\r\n"));
    }

    #[test]
    fn snapshots_are_taken_when_a_client_asks_for_them() {
        let mut fixture = Fixture::with(|config| {
            config.stores[0].persistence.mode = PersistenceMode::SnapshotOnly;
        });
        fixture.node.open_storage(None).unwrap();
        fixture.raw("SET a 1");
        assert!(fixture.text("INFO persistence").contains("rdb_changes_since_last_save:1\r\n"));
        assert_eq!((fixture.raw("SAVE").as_str(), fixture.flow), ("", Flow::Wait), "only the caller blocks");
        let waiting = fixture.session.unpark().unwrap();
        let answer = loop {
            if let Some(answer) = waiting.parked.take() {
                break answer;
            }
            std::thread::yield_now();
        };
        let Answer::Ran { reply, .. } = answer else { panic!("SAVE did not run") };
        assert_eq!(reply, b"+OK\r\n");
        let info = fixture.text("INFO persistence");
        for line in ["rdb_changes_since_last_save:0", "rdb_saves:1", "rdb_last_bgsave_status:ok"] {
            assert!(info.contains(&format!("{line}\r\n")), "{line}: {info}");
        }
        assert_ne!(fixture.raw("LASTSAVE"), ":1700000000\r\n");
        assert_eq!(fixture.raw("BGSAVE"), "+Background saving started\r\n");
        assert!(
            fixture.text("INFO persistence").contains("rdb_bgsave_in_progress:1\r\n"),
            "a scheduled save is in progress"
        );
        assert_eq!(fixture.raw("BGREWRITEAOF"), "+Background append only file rewriting started\r\n");
    }
}
