//! Fuzzes a node's executor with sequences of commands.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use hypercache_command::table::table;
use hypercache_command::{Call, Flow};
use hypercache_command_engine::Executor;
use hypercache_config::{Config, Store};
use hypercache_node as node;
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};
use hypercache_session::identity::Identity;
use hypercache_session::parked::Answer;
use hypercache_session::session::Frontend;
use hypercache_session::{Client, Session};
use hypercache_telemetry::{NodeIdentity, Sent, Telemetry};

use crate::commands;
use crate::source::Source;

/// The time limit per command. It allows for a debug build on a busy machine.
const TIME_MAX: Duration = Duration::from_secs(20);
/// The allocation limit per command, in bytes. Generated sizes are either small or illegal.
const ALLOCATED_MAX: u64 = 256 << 20;
/// The maximum length of a sequence.
const COMMANDS_MAX: usize = 300;

/// Telemetry that writes no logs.
pub static TELEMETRY: LazyLock<Telemetry> = LazyLock::new(|| {
    let mut config = Config::default().telemetry;
    (config.log.stdout, config.log.files) = (false, false);
    let node = NodeIdentity { id: "fuzzed".to_owned(), version: "0" };
    let commands = table().all().iter().map(|command| command.name.clone()).collect();
    let stores = vec!["default".to_owned(), "second".to_owned()];
    let (telemetry, guard) = Telemetry::builder(&config, &node, commands, stores)
        .build()
        .expect("telemetry without outputs starts");
    // Keep it running until the process exits.
    std::mem::forget(guard);
    telemetry
});

/// The configuration of a node with two stores.
pub fn config() -> Config {
    let mut config = Config::without_persistence();
    config.cache.shards = 4;
    config.stores.push(Store { name: "second".to_owned(), ..config.stores[0].clone() });
    config
}

pub fn executor() -> Arc<dyn Executor> {
    node::executor(config(), TELEMETRY.clone()).expect("a thread can be started")
}

pub fn session(id: u64, seed: u64) -> Session {
    let nowhere = SocketAddr::from(([127, 0, 0, 1], 1));
    Session::new(
        Arc::new(Client::new(id, nowhere, nowhere)),
        Frontend::Resp,
        Some(Arc::new(Identity::new("default"))),
        seed,
    )
}

/// Runs `work` on a thread with the stack size of a node's threads, because script replies can nest thousands of levels
/// deep.
pub fn on_deep_stack(work: impl FnOnce() + Send) {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(32 << 20).spawn_scoped(scope, work);
        if let Err(panic) = thread.expect("a thread can be started").join() {
            std::panic::resume_unwind(panic);
        }
    });
}

/// Runs the commands generated from `data`. Checks that none panics, hangs, allocates too much or returns an incomplete
/// reply. `allocated` returns the total bytes that this thread has allocated.
pub fn run(data: &[u8], allocated: impl Fn() -> u64) {
    TELEMETRY.scope(|| stream(data, allocated));
}

fn stream(data: &[u8], allocated: impl Fn() -> u64) {
    let mut source = Source::new(data);
    let executor = executor();
    let seed = source.byte().into();
    let mut sessions = [session(1, seed), session(2, !seed)];
    let mut reply = ReplyWriter::new(Protocol::Resp2);
    for position in 0..COMMANDS_MAX {
        if source.is_empty() {
            return;
        }
        let session = &mut sessions[usize::from(source.once_in(8))];
        // Unblock the client. Check its reply if it has one, and otherwise abandon the command.
        if let Some(waiting) = session.unpark() {
            check_answer(waiting.parked.take());
        }
        let args = OwnedArgs::new(commands::command(&mut source));
        let flow = run_checked(&*executor, &args, session, &mut reply, &allocated);
        reply.clear(1 << 16);
        drop(session.client.mailbox.take());
        if flow == Flow::Close {
            let id = session.client.id + 2;
            *session = self::session(id, seed + position as u64);
        }
    }
}

/// Runs one command and checks its time, its allocations and its reply.
pub fn run_checked(
    executor: &dyn Executor,
    args: &OwnedArgs,
    session: &mut Session,
    reply: &mut ReplyWriter,
    allocated: &impl Fn() -> u64,
) -> Flow {
    let (began, before) = (Instant::now(), allocated());
    let flow = execute(executor, args, session, reply);
    await_script(session);
    let (took, bytes) = (began.elapsed(), allocated() - before);
    assert!(took < TIME_MAX, "{:?} took {took:?}", args.view());
    assert!(bytes < ALLOCATED_MAX, "{:?} allocated {bytes} bytes", args.view());
    check_complete(reply.bytes(), args);
    flow
}

fn execute(
    executor: &dyn Executor,
    args: &OwnedArgs,
    session: &mut Session,
    reply: &mut ReplyWriter,
) -> Flow {
    let command = table().resolve(args.view());
    let received = Instant::now();
    session.begin_batch(received);
    reply.set_protocol(session.protocol());
    let call = Call { command, args: args.view(), received, position: 0 };
    let flow = match executor.execute(&call, session, reply) {
        Ok(execution) => execution.flow,
        Err(error) => {
            reply.error(error.prefix, &error.text);
            Flow::Continue
        }
    };
    session.end_batch(1);
    session.emit_records(&TELEMETRY, Sent::default());
    flow
}

/// Waits for a script that runs on its own thread. A command that is blocked on keys stays blocked.
fn await_script(session: &mut Session) {
    let Some(waiting) = session.waiting().filter(|waiting| waiting.parked.unserved.is_none()) else { return };
    let (parked, began) = (Arc::clone(&waiting.parked), Instant::now());
    let answered = loop {
        if let Some(answer) = parked.take() {
            break answer;
        }
        assert!(began.elapsed() < TIME_MAX, "{:?} got no reply", parked.args.view());
        std::thread::sleep(Duration::from_micros(20));
    };
    session.unpark();
    check_answer(Some(answered));
}

fn check_answer(answer: Option<Answer>) {
    if let Some(Answer::Ran { reply, result: Ok(_), .. }) = answer {
        check_complete(&reply, &OwnedArgs::new(["(a blocked command)"]));
    }
}

/// Asserts that a reply consists of complete RESP values. Only subscription commands return several, or none.
fn check_complete(reply: &[u8], args: &OwnedArgs) {
    let beginning = || String::from_utf8_lossy(&reply[..reply.len().min(500)]).into_owned();
    assert!(is_complete(reply), "{:?} returned the incomplete reply {:?}", args.view(), beginning());
}

/// Scans iteratively, because script replies can nest to any depth.
fn is_complete(mut reply: &[u8]) -> bool {
    let mut missing = 0_usize;
    while !reply.is_empty() {
        let Some(end) = reply.windows(2).position(|pair| pair == b"\r\n") else { return false };
        let (header, mut rest) = (&reply[1..end], &reply[end + 2..]);
        let number = || std::str::from_utf8(header).ok().and_then(|text| text.parse::<i64>().ok());
        let inside = match (reply[0], number()) {
            (b'*' | b'~' | b'>', Some(count)) => usize::try_from(count).unwrap_or(0),
            (b'%', Some(count)) => 2 * usize::try_from(count).unwrap_or(0),
            (b'$' | b'=' | b'!', Some(length)) if length >= 0 => {
                let length = usize::try_from(length).unwrap_or(usize::MAX);
                let Some((_, after)) = rest.split_at_checked(length) else { return false };
                let Some(after) = after.strip_prefix(b"\r\n") else { return false };
                rest = after;
                0
            }
            (b'+' | b'-' | b',' | b'#' | b'_' | b'(', _) | (b':' | b'$', Some(_)) => 0,
            _ => return false,
        };
        missing = missing.saturating_sub(1) + inside;
        reply = rest;
    }
    missing == 0
}
