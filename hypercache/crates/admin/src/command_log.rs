//! `COMMANDLOG`: the logs of slow commands, large requests and large replies.

use std::cmp::Reverse;

use hypercache_cluster::survey::{Missing, Query, Survey};
use hypercache_command::ReplyError;
use hypercache_command::args::integer;
use hypercache_command::spec::{Flags, Group, Spec, Tip};
use hypercache_command_engine::profiler::Profiler;
use hypercache_command_engine::profiler::command_log::{LogEntry, LogKind};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_store::clock::unix_millis;
use serde::{Deserialize, Serialize};

use crate::{Context, Handler, Outcome, survey};

pub const COMMANDS: &[Spec] =
    &[Spec::container("COMMANDLOG", Group::Server, COMMANDLOG).with(Flags::HTTP).container_doc(
        "8.1.0",
        "A container for commands on the slow, large-request and large-reply logs, as in Valkey.",
    )];

const COMMANDLOG: &[Spec] = &[
    Spec::node("GET", -4, &Handler::new(get))
        .with(Flags::ADMIN)
        .tips(&[Tip::AllNodes, Tip::Nondeterministic])
        .doc(
            "8.1.0",
            "Returns the newest entries of a command log. A count of -1 returns all entries.",
            "count <SLOW | LARGE-REQUEST | LARGE-REPLY> [NODE name]",
            "O(N) where N is the number of entries returned",
        ),
    Spec::help("8.1.0"),
    Spec::node("LEN", 3, &Handler::new(len))
        .with(Flags::ADMIN)
        .tips(&[Tip::AllNodes, Tip::AggSum, Tip::Nondeterministic])
        .doc(
            "8.1.0",
            "Returns the number of entries in a command log.",
            "<SLOW | LARGE-REQUEST | LARGE-REPLY>",
            "O(1)",
        ),
    Spec::node("RESET", 3, &Handler::new(reset))
        .with(Flags::ADMIN)
        .tips(&[Tip::AllNodes, Tip::AllSucceeded])
        .doc(
            "8.1.0",
            "Clears all entries from a command log.",
            "<SLOW | LARGE-REQUEST | LARGE-REPLY>",
            "O(N) where N is the number of entries in the log",
        ),
];

const COUNT_TOO_SMALL: ReplyError = ReplyError::err("count should be greater than or equal to -1");
const UNKNOWN_KIND: ReplyError =
    ReplyError::err("type should be one of the following: slow, large-request, large-reply");

fn get(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (4, node) = survey::node_option(args) else { return Err(ReplyError::arity("commandlog|get")) };
    let action = Action::Get(count(&args[2])?);
    run(cx, kind(&args[3])?, action, node.as_deref(), reply)
}

fn len(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    run(cx, kind(&args[2])?, Action::Len, None, reply)
}

fn reset(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    run(cx, kind(&args[2])?, Action::Reset, None, reply)
}

fn kind(word: &[u8]) -> Result<LogKind, ReplyError> {
    match &word.to_ascii_lowercase()[..] {
        b"slow" => Ok(LogKind::Slow),
        b"large-request" => Ok(LogKind::LargeRequest),
        b"large-reply" => Ok(LogKind::LargeReply),
        _ => Err(UNKNOWN_KIND),
    }
}

/// Parses a number of entries, where -1 means all.
pub(super) fn count(argument: &[u8]) -> Result<usize, ReplyError> {
    match integer(argument).map_err(|_| COUNT_TOO_SMALL)? {
        -1 => Ok(usize::MAX),
        number => usize::try_from(number).map_err(|_| COUNT_TOO_SMALL),
    }
}

/// A subcommand of `COMMANDLOG` or `SLOWLOG`.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum Action {
    Get(usize),
    Len,
    Reset,
}

/// Reads or clears a node's command log.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LogQuery {
    kind: LogKind,
    action: Action,
}

/// The length of a node's log, and the requested entries.
#[derive(Debug, Serialize, Deserialize)]
pub struct LogReply {
    len: usize,
    entries: Vec<Entry>,
}

/// The fields of a `LogEntry` that RESP replies have.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Entry {
    id: u64,
    time: u64,
    value: u64,
    args: Vec<Box<[u8]>>,
    client: String,
    client_name: String,
}

impl Query for LogQuery {
    const NAME: &'static str = "command-log";
    type Source = Profiler;
    type Reply = LogReply;

    fn answer(&self, profiler: &Profiler) -> Result<LogReply, String> {
        let log = profiler.log.of(self.kind);
        let entry = |LogEntry { id, time, value, args, client, client_name, .. }| Entry {
            id,
            time,
            value,
            args,
            client,
            client_name,
        };
        let mut entries = Vec::new();
        match self.action {
            Action::Get(count) => entries.extend(log.newest(count).into_iter().map(entry)),
            Action::Len => {}
            Action::Reset => log.clear(),
        }
        Ok(LogReply { len: log.len(), entries })
    }
}

/// Runs a subcommand on the nodes that it covers.
pub(super) fn run(
    cx: &mut Context<'_>,
    kind: LogKind,
    action: Action,
    node: Option<&str>,
    reply: &mut ReplyWriter,
) -> Outcome {
    let query = (LogQuery { kind, action }, &cx.node.profiler);
    let names = cx.node.names.clone();
    survey::run(cx, query, node, reply, move |logs, reply| {
        match action {
            Action::Get(count) => {
                let mut entries = merge(logs, count);
                for name in entries.iter_mut().filter_map(|entry| entry.args.first_mut()) {
                    if let Some(new) = names.new_name(name) {
                        *name = new.as_bytes().into();
                    }
                }
                write(entries, reply);
            }
            Action::Len => {
                reply.count(logs.missing.len() + logs.replies.iter().map(|(_, log)| log.len).sum::<usize>())
            }
            Action::Reset => {
                survey::require_all(&logs.missing)?;
                reply.ok();
            }
        }
        Ok(())
    })
}

/// The newest `count` entries. Redis's reply has no place for a warning, so each node that did not reply is reported as
/// an extra entry at the top.
fn merge(logs: Survey<LogReply>, count: usize) -> Vec<Entry> {
    let is_merged = logs.replies.len() > 1;
    let mut entries: Vec<_> = logs.replies.into_iter().flat_map(|(_, log)| log.entries).collect();
    if is_merged {
        entries.sort_by_key(|entry| Reverse(entry.time));
    }
    let notice = |Missing { node, reason }| Entry {
        time: unix_millis(),
        args: ["(missing node)", node.as_str(), &reason.to_string()]
            .map(|word| word.as_bytes().into())
            .into(),
        // Some client libraries parse this field as an address.
        client: "0.0.0.0:0".to_owned(),
        ..Entry::default()
    };
    logs.missing.into_iter().map(notice).chain(entries).take(count).collect()
}

fn write(entries: Vec<Entry>, reply: &mut ReplyWriter) {
    reply.array(entries.len());
    for Entry { id, time, value, args, client, client_name } in entries {
        reply.array(6);
        reply.number(id);
        reply.number(time / 1000);
        reply.number(value);
        reply.strings(args);
        reply.bulk(client);
        reply.bulk(client_name);
    }
}

#[cfg(test)]
mod tests {
    use crate::fixture::Fixture;

    fn logged(fixture: &mut Fixture, line: &str) -> Vec<String> {
        let redis::Value::Array(entries) = fixture.value(line) else { panic!("{line} is not a list") };
        let mut found = Vec::new();
        for entry in entries {
            let (_, _, _, args, client, _): (u64, u64, u64, Vec<String>, String, String) =
                redis::from_redis_value(entry).unwrap();
            assert_eq!(client, "127.0.0.1:1001");
            found.push(args.join(" "));
        }
        found
    }

    #[test]
    fn the_slow_log_respects_its_threshold_and_length() {
        let mut fixture = Fixture::new();
        assert_eq!(fixture.raw("SLOWLOG LEN"), ":0\r\n");
        fixture.raw("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 3");
        fixture.raw("SLOWLOG RESET");
        for line in ["SET a 1", "GET a", "LPUSH a 1", "NONSENSE", "GET", "AUTH x"] {
            fixture.raw(line);
        }
        assert_eq!(logged(&mut fixture, "SLOWLOG GET"), ["AUTH (redacted)", "LPUSH a 1", "GET a"]);
        assert_eq!(logged(&mut fixture, "SLOWLOG GET 1"), ["SLOWLOG GET"]);
        assert_eq!(logged(&mut fixture, "COMMANDLOG GET 1 slow"), ["SLOWLOG GET 1"]);
        fixture.raw("CONFIG SET slowlog-log-slower-than -1");
        assert_eq!(fixture.raw("SLOWLOG RESET"), "+OK\r\n");
        fixture.raw("GET a");
        assert_eq!(fixture.raw("COMMANDLOG LEN SLOW"), ":0\r\n");
    }

    #[test]
    fn a_transaction_is_logged_by_its_commands() {
        let mut fixture = Fixture::new();
        fixture.raw("CONFIG SET slowlog-log-slower-than 0");
        fixture.raw("SLOWLOG RESET");
        for line in ["MULTI", "SET a 1", "INCR a", "EXEC"] {
            fixture.raw(line);
        }
        assert_eq!(logged(&mut fixture, "SLOWLOG GET -1"), ["INCR a", "SET a 1", "MULTI", "SLOWLOG RESET"]);
    }

    #[test]
    fn large_requests_and_replies_have_their_own_logs() {
        let mut fixture = Fixture::new();
        fixture.raw("CONFIG SET commandlog-request-larger-than 1000 commandlog-reply-larger-than 2000");
        let long = "x".repeat(2500);
        fixture.raw(&format!("SET a {long}"));
        fixture.raw("GET a");
        let shown = format!("SET a {}... (2372 more bytes)", &long[..128]);
        assert_eq!(logged(&mut fixture, "COMMANDLOG GET -1 large-request"), [shown]);
        assert_eq!(logged(&mut fixture, "COMMANDLOG GET 5 LARGE-REPLY"), ["GET a"]);
        assert_eq!(fixture.raw("COMMANDLOG RESET large-reply"), "+OK\r\n");
        assert_eq!(fixture.raw("COMMANDLOG LEN large-reply"), ":0\r\n");
        assert_eq!(fixture.raw("COMMANDLOG LEN large-request"), ":1\r\n");
    }

    #[test]
    fn invalid_arguments_return_redis_errors() {
        let mut fixture = Fixture::new();
        for (line, answer) in [
            ("SLOWLOG GET -2", "-ERR count should be greater than or equal to -1\r\n"),
            ("SLOWLOG GET x", "-ERR count should be greater than or equal to -1\r\n"),
            ("SLOWLOG LEN 1", "-ERR wrong number of arguments for 'slowlog|len' command\r\n"),
            (
                "COMMANDLOG LEN fast",
                "-ERR type should be one of the following: slow, large-request, large-reply\r\n",
            ),
        ] {
            assert_eq!(fixture.raw(line), answer, "{line}");
        }
        assert!(fixture.raw("SLOWLOG GET 1 2").starts_with("-ERR unknown subcommand or wrong number"));
        assert!(fixture.raw("SLOWLOG HELP").contains("RESET"));
    }
}
