//! Fuzzes `CF.LOADCHUNK` and `BF.LOADCHUNK`.

use std::sync::{Arc, LazyLock};

use hypercache_command_engine::Executor;
use hypercache_data::value::{bloom, cuckoo};
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};
use hypercache_session::Session;

use crate::engine;
use crate::source::Source;

/// A short header can declare a filter as large as a string. Larger filters than this would slow the test.
const DECLARED_MAX: usize = 4 << 20;

static EXECUTOR: LazyLock<Arc<dyn Executor>> = LazyLock::new(engine::executor);

/// Runs one command and returns its raw reply.
pub fn execute(
    parts: &[&[u8]],
    session: &mut Session,
    reply: &mut ReplyWriter,
    allocated: &impl Fn() -> u64,
) -> Vec<u8> {
    reply.clear(1 << 16);
    engine::run_checked(&**EXECUTOR, &OwnedArgs::new(parts), session, reply, allocated);
    reply.bytes().to_vec()
}

/// Checks that a filter loaded from any input keeps working within the memory limit. The first two bytes select the
/// kind of filter and the length of its header.
pub fn run(data: &[u8], allocated: impl Fn() -> u64) {
    engine::TELEMETRY.scope(|| load(data, &allocated));
}

/// The filter size that a header declares.
fn declared(kind: &str, header: &[u8]) -> usize {
    if kind == "BF" {
        bloom::form::Header::read(header).map_or(0, |header| header.link_bytes().sum())
    } else {
        cuckoo::form::Header::read(header).map_or(0, |header| header.table_bytes().sum())
    }
}

fn load(data: &[u8], allocated: &impl Fn() -> u64) {
    let mut source = Source::new(data);
    let kind = if source.once_in(2) { "BF" } else { "CF" };
    let length = source.byte().into();
    let (header, rest) = (source.bytes(length), source.bytes(usize::MAX));
    if declared(kind, header) > DECLARED_MAX {
        return;
    }
    let (mut session, mut reply) = (engine::session(1, 1), ReplyWriter::new(Protocol::Resp2));
    let mut run = |command: &str, more: &[&[u8]]| {
        let command = if command.starts_with('.') { format!("{kind}{command}") } else { command.to_owned() };
        let parts = [&[command.as_bytes(), b"filter"], more].concat();
        execute(&parts, &mut session, &mut reply, allocated)
    };
    run("DEL", &[]);
    run(".LOADCHUNK", &[b"1", header]);
    let end = (1 + rest.len()).to_string();
    run(".LOADCHUNK", &[end.as_bytes(), rest]);
    for (command, more) in [
        (".EXISTS", &[&b"a"[..]][..]),
        (".ADD", &[b"a"]),
        (".INFO", &[]),
        (".SCANDUMP", &[b"0"]),
        (".SCANDUMP", &[b"1"]),
        ("DUMP", &[]),
    ] {
        run(command, more);
    }
    if kind == "CF" {
        run(".DEL", &[b"a"]);
        run(".COUNT", &[b"a"]);
    }
}
