//! A command that stalls reaches the slow log and the evidence for `DIAGNOSE`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_command::context::Effects;
use hypercache_command::error::OUT_OF_MEMORY;
use hypercache_command::table::table;
use hypercache_command::{Call, Execution, ReplyError};
use hypercache_command_engine::Executor;
use hypercache_command_engine::observed::*;
use hypercache_command_engine::profiler::command_log::LogKind;
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};
use hypercache_session::session::Frontend;
use hypercache_session::{Client, Session};

use crate::fixture::Fixture;

/// Takes at least this many milliseconds, and returns this result.
struct Sleeper(u64, Result<Effects, ReplyError>);

impl Executor for Sleeper {
    fn execute(
        &self,
        _: &Call<'_>,
        session: &mut Session,
        _: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        std::thread::sleep(Duration::from_millis(self.0));
        session.called = self.1.is_ok();
        self.1.clone().map(|effects| Execution { effects, ..Execution::default() })
    }
}

#[test]
fn each_kind_of_stall_is_logged_and_remembered() {
    let for_lock = Effects { lock_wait_ns: 500_000_000, ..Effects::default() };
    let for_memory = Effects { eviction_ns: 500_000_000, ..Effects::default() };
    for (line, defers, sleeper) in [
        ("SET k v", false, Sleeper(520, Ok(for_lock))),
        ("SET k v", true, Sleeper(520, Ok(for_lock))),
        ("EXEC", false, Sleeper(520, Ok(for_lock))),
        ("SET k v", false, Sleeper(520, Ok(for_memory))),
        ("SET k v", true, Sleeper(520, Err(OUT_OF_MEMORY))),
    ] {
        let node = Fixture::new();
        let (state, words) = (&node.node, line.split(' ').collect::<Vec<_>>());
        let executor = Observed::new(sleeper, state.telemetry.clone(), Arc::clone(&state.profiler));
        let address = ([127, 0, 0, 1], 1).into();
        let client = Arc::new(Client::new(1, address, address));
        let mut session = Session::new(client, Frontend::Resp, state.authenticator.anonymous(), 1);
        let (args, received) = (OwnedArgs::new(&words), Instant::now());
        session.begin_batch(received);
        session.defers = defers;
        let call = Call { command: table().resolve(args.view()), args: args.view(), received, position: 0 };
        drop(executor.execute(&call, &mut session, &mut ReplyWriter::new(Protocol::Resp2)));
        executor.settle(&mut session);

        let entries = state.profiler.log.of(LogKind::Slow).newest(2);
        assert!(entries.len() == 1 && entries[0].value >= 490_000, "{line}: {entries:?}");
        assert_eq!(state.profiler.stalls.recent(received).len(), 1, "{line}");
    }
}
