//! `WAIT`, `WAITAOF` and `FAILOVER`.

use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_cluster_routing::replica_fsyncs::ReplicaFsyncs;
use hypercache_command::context::wait::{Unserved, milliseconds};
use hypercache_command::spec::{Flags, Group, Merge, NodeCommand, Route, Spec, Tip};
use hypercache_command::{Call, Flow, ReplyError, error};
use hypercache_config::PlacementGroup;
use hypercache_persistence_files::Log;
use hypercache_persistence_files::log::{LogFailure, Sequence};
use hypercache_resp::{Args, Cursor, ReplyWriter};
use hypercache_session::parked::{Parked, Waiting};
use hypercache_session::{Session, Slot};
use hypercache_store::Store;

use crate::background::{ParkedReply, can_wait};
use crate::handler::admin_after_load;
use crate::{Context, Handler, NodeState, Outcome};

pub const COMMANDS: &[Spec] = &[
    admin_after_load("FAILOVER", -1, &Handler::new(failover)).with(Flags::STALE).doc(
        "6.2.0",
        "Not supported: failover in a cluster is automatic.",
        "[TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]",
        "O(1)",
    ),
    waiting("WAIT", 3, &Handler::new(wait))
        .node_tag(NodeCommand::Wait)
        .route(Route::Holders(Merge::Least))
        .tips(&[Tip::AllShards, Tip::AggMin])
        .doc(
            "3.0.0",
            "Blocks until numreplicas replicas acknowledge the connection's writes or the timeout expires \
             (milliseconds; 0 waits forever). Returns the number of acknowledgements.",
            "numreplicas timeout",
            "O(1)",
        ),
    waiting("WAITAOF", 4, &Handler::new(wait_aof))
        .node_tag(NodeCommand::WaitAof)
        .route(Route::Holders(Merge::Least))
        .tips(&[Tip::AllShards, Tip::AggMin])
        .doc(
            "7.2.0",
            "Blocks until the connection's writes are synced to the WAL or the timeout expires \
             (milliseconds; 0 waits forever). Returns the local and replica acknowledgement counts.",
            "numlocal numreplicas timeout",
            "O(1)",
        ),
];

const fn waiting(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    Spec::node(name, arity, handler)
        .without(Flags::LOADING.and(Flags::STALE))
        .group(Group::Generic)
        .without_group_category()
        .category("connection")
}

/// How often `WAIT` polls the replica acknowledgements.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

const NO_FAILOVER: ReplyError = ReplyError::err("No failover in progress.");
const NO_REPLICAS: ReplyError = ReplyError::err("FAILOVER requires connected replicas.");
const NOT_SUPPORTED: ReplyError =
    ReplyError::err("FAILOVER is not supported; use REPLICAOF NO ONE on the replica");
const WRONG_TIMEOUT: ReplyError = ReplyError::err("FAILOVER timeout must be greater than 0");
const NOT_LOCAL: ReplyError = ReplyError::err("value is out of range, value must between 0 and 1");
const NEGATIVE: ReplyError = ReplyError::err("value is out of range, must be positive");
const NO_AOF: ReplyError =
    ReplyError::err("WAITAOF cannot be used when numlocal is set but appendonly is disabled.");

fn check_primary(node: &NodeState, store: usize, command: &str) -> Result<(), ReplyError> {
    let refusal = || ReplyError::text(format!("{command} cannot be used with replica instances."));
    if node.registry.following.covers(store) { Err(refusal()) } else { Ok(()) }
}

/// `WAIT`: counts the replicas that have all writes to the store so far. A client that asks for more replicas than
/// exist waits until its timeout.
fn wait(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (call, session, node) = (cx.call, &mut *cx.session, cx.node);
    check_primary(node, session.store, "WAIT")?;
    let mut cursor = Cursor::at(args, 1);
    let (replicas, timeout) = (cursor.integer()?, milliseconds(&mut cursor)?);
    let group = node.registry.selected(session.selected()).map_or(PlacementGroup::sharded(1), Store::group);
    let replication = node.durability.replication();
    let marks =
        replication.and_then(|replication| Some((Arc::clone(replication), replication.marks(group)?)));
    // In a cluster only members count, because a Redis replica plays no part in a failover.
    let primary = Arc::clone(&node.redis_replication.primary);
    let position = replication.is_none().then(|| primary.request_acknowledgements()).flatten();
    if marks.is_none() && position.is_none() {
        return Ok(wait_for(replicas > 0, timeout, Unserved::Zero, call, session, reply));
    }
    let count = move || match (&marks, &position) {
        (Some((replication, marks)), _) => replication.reached(marks),
        (None, position) => position.as_ref().map_or(0, |position| primary.acknowledgements(position)),
    };
    let wanted = usize::try_from(replicas).unwrap_or(0);
    let reached = count();
    if reached >= wanted || !can_wait(session) {
        reply.count(reached);
        return Ok(Flow::Continue);
    }
    let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    let mut answer = ParkedReply::park(call, session, Some(Unserved::Zero));
    tokio::spawn(async move {
        let mut poll = tokio::time::interval(POLL_INTERVAL);
        // The client may disconnect or be unblocked.
        while answer.parked.while_waiting(|| ()).is_some() {
            let reached = count();
            if reached >= wanted || deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                answer.reply.count(reached);
                return answer.finish(Ok(Flow::Continue), Duration::ZERO);
            }
            poll.tick().await;
        }
    });
    Ok(Flow::Wait)
}

/// `WAITAOF`. The local count covers all stores. The replica count covers the selected store, as in `WAIT`.
fn wait_aof(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (call, session, node) = (cx.call, &mut *cx.session, cx.node);
    let mut cursor = Cursor::at(args, 1);
    let local = cursor.integer()?;
    if !(0..=1).contains(&local) {
        return Err(NOT_LOCAL);
    }
    let replicas = cursor.integer()?;
    if replicas < 0 {
        return Err(NEGATIVE);
    }
    let timeout = milliseconds(&mut cursor)?;
    check_primary(node, session.store, "WAITAOF")?;
    let logs = node.registry.all().any(|store| store.persistence_mode().logs());
    let Some(log) = node.durability.log().filter(|_| logs) else {
        if local > 0 {
            return Err(NO_AOF);
        }
        return Ok(wait_for(replicas > 0, timeout, Unserved::TwoZeros, call, session, reply));
    };
    // In a cluster, the client's writes may have arrived through a remote session or from the previous leader.
    let written = if node.router.is_some() { log.appended() } else { session.last_logged() };
    let cluster = node.router.as_ref().zip(node.durability.replication());
    let fsyncs = (cluster.zip(node.registry.selected(session.selected())))
        .and_then(|((router, replication), store)| ReplicaFsyncs::new(router, replication, store));
    let wanted = (local > 0, usize::try_from(replicas).unwrap_or(usize::MAX));
    let wait = FsyncWait { log: Arc::clone(log), written, fsyncs, wanted };
    let counts = wait.counts();
    if counts.0 >= wanted.0 && counts.1 >= wanted.1 || !can_wait(session) {
        write_counts(counts, reply);
        return Ok(Flow::Continue);
    }
    let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    tokio::spawn(wait.answer(ParkedReply::park(call, session, Some(Unserved::TwoZeros)), deadline));
    Ok(Flow::Wait)
}

/// What a `WAITAOF` waits for.
struct FsyncWait {
    log: Arc<Log>,
    written: Sequence,
    /// None if no replica can fsync the writes.
    fsyncs: Option<ReplicaFsyncs>,
    /// `numlocal` and `numreplicas`.
    wanted: (bool, usize),
}

impl FsyncWait {
    /// Whether this node has fsynced the writes, and how many replicas have.
    fn counts(&self) -> (bool, usize) {
        (self.log.synced() >= self.written, self.fsyncs.as_ref().map_or(0, ReplicaFsyncs::count))
    }

    /// Requests the fsyncs, and returns the counts once they suffice.
    async fn reached(&self) -> Result<(bool, usize), LogFailure> {
        let local = async { if self.wanted.0 { self.log.until_synced(self.written).await } else { Ok(()) } };
        let replicas = async {
            match (&self.fsyncs, self.wanted.1) {
                (Some(fsyncs), wanted) => Ok(fsyncs.wait_for(wanted).await),
                (None, 0) => Ok(0),
                (None, _) => pending().await,
            }
        };
        let ((), replicas) = tokio::try_join!(local, replicas)?;
        Ok((self.log.synced() >= self.written, replicas))
    }

    /// Answers when the counts suffice, or with those at the deadline.
    async fn answer(self, mut answer: ParkedReply, deadline: Option<Instant>) {
        let expired = async {
            match deadline {
                Some(deadline) => tokio::time::sleep_until(deadline.into()).await,
                None => pending().await,
            }
        };
        let counts = tokio::select! {
            biased;
            // The client has gone, or was unblocked.
            () = answer.parked.answered() => return,
            reached = self.reached() => reached,
            () = expired => Ok(self.counts()),
        };
        let written = counts.map(|counts| write_counts(counts, &mut answer.reply)).map_err(|failure| {
            let text = format!("Errors writing to the AOF file: {failure}");
            ReplyError::with_prefix("MISCONF", text)
        });
        answer.finish(written.map(|()| Flow::Continue), Duration::ZERO);
    }
}

fn write_counts((local, replicas): (bool, usize), reply: &mut ReplyWriter) {
    reply.array(2);
    reply.integer(local.into());
    reply.count(replicas);
}

/// Blocks the client if it wants `more` replicas than exist and may block. Otherwise replies with zero counts.
fn wait_for(
    more: bool,
    timeout: Option<Duration>,
    unserved: Unserved,
    call: &Call<'_>,
    session: &mut Session,
    reply: &mut ReplyWriter,
) -> Flow {
    if !more || !can_wait(session) {
        unserved.write(reply);
        return Flow::Continue;
    }
    // A timeout that overflows the clock means no timeout.
    let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    session.park(Waiting::new(Arc::new(Parked::new(call, Some(unserved))), deadline, Slot::EMPTY));
    Flow::Wait
}

/// `FAILOVER`: validates the arguments, and always returns an error.
fn failover(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    if args.len() == 2 && args[1].eq_ignore_ascii_case(b"ABORT") {
        return Err(NO_FAILOVER);
    }
    read_failover(args)?;
    Err(if cx.node.redis_replication.primary.replicas().is_empty() { NO_REPLICAS } else { NOT_SUPPORTED })
}

fn read_failover(args: Args<'_>) -> Result<(), ReplyError> {
    let mut cursor = Cursor::at(args, 1);
    let (mut timeout, mut target, mut force) = (false, false, false);
    while cursor.remaining() > 0 {
        if !timeout && cursor.remaining() > 1 && cursor.word("TIMEOUT") {
            if cursor.integer()? <= 0 {
                return Err(WRONG_TIMEOUT);
            }
            timeout = true;
        } else if !target && cursor.remaining() > 2 && cursor.word("TO") {
            cursor.required()?;
            cursor.integer()?;
            target = true;
        } else if !force && cursor.word("FORCE") {
            force = true;
        } else {
            return Err(error::SYNTAX);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use hypercache_command::Flow;
    use hypercache_config::{Compression, Fsync, PersistenceMode};
    use hypercache_persistence_files::Log;
    use hypercache_persistence_files::disk::RealDisk;
    use hypercache_persistence_files::log::{AppendOptions, LogOptions};
    use hypercache_session::parked::Answer;

    use crate::fixture::Fixture;

    fn refused(lines: &[(&str, &str)]) {
        let mut fixture = Fixture::new();
        for (line, answer) in lines {
            assert_eq!(fixture.raw(line), format!("-ERR {answer}\r\n"), "{line}");
        }
    }

    #[test]
    fn waiting_for_zero_replicas_returns_immediately() {
        let mut fixture = Fixture::new();
        for line in ["WAIT 0 0", "WAIT -1 1000", "wait 0 1000"] {
            assert_eq!((fixture.raw(line).as_str(), fixture.flow), (":0\r\n", Flow::Continue), "{line}");
        }
        assert_eq!(fixture.raw("WAITAOF 0 0 0"), "*2\r\n:0\r\n:0\r\n");
    }

    #[test]
    fn waiting_for_replicas_blocks_and_can_be_unblocked() {
        for line in ["WAIT 1 0", "WAITAOF 0 1 0"] {
            let mut fixture = Fixture::new();
            assert_eq!((fixture.raw(line).as_str(), fixture.flow), ("", Flow::Wait), "{line}");
            let waiting = fixture.session.unpark().unwrap();
            assert!(waiting.deadline.is_none() && waiting.parked.unblock(false), "{line}");
            assert!(matches!(waiting.parked.take(), Some(Answer::Unserved)), "{line}");
        }
        let mut fixture = Fixture::new();
        fixture.raw("WAIT 1 100");
        assert!(fixture.session.unpark().unwrap().deadline.is_some());
    }

    #[tokio::test]
    async fn waitaof_blocks_until_the_write_is_fsynced() {
        let directory = tempfile::tempdir().unwrap();
        let mut fixture = Fixture::with(|config| {
            config.stores[0].persistence.mode = PersistenceMode::AofOnly;
        });
        let (disk, options) = (Arc::new(RealDisk), LogOptions::default());
        let log = Arc::new(Log::open(disk, directory.path(), 7, options, 1, b"stores", None).unwrap());
        fixture.node.durability.set_log(Arc::clone(&log));
        assert_eq!(fixture.raw("WAITAOF 1 0 0"), "*2\r\n:1\r\n:0\r\n");
        let handling = AppendOptions { store: 0, fsync: Fsync::Never, compression: Compression::None };
        let sequence = log.append(b"record", handling);
        fixture.session.note_logged(sequence, Fsync::Never);
        assert_eq!((fixture.raw("WAITAOF 1 0 0").as_str(), fixture.flow), ("", Flow::Wait));
        let waiting = fixture.session.unpark().unwrap();
        waiting.over().await;
        let Some(Answer::Ran { reply, .. }) = waiting.parked.take() else { panic!("it was not answered") };
        assert_eq!(reply, b"*2\r\n:1\r\n:0\r\n");
        assert!(log.synced() >= sequence);
        // There is no replica, but the reply still reports the local fsync.
        assert_eq!((fixture.raw("WAITAOF 1 1 1").as_str(), fixture.flow), ("", Flow::Wait));
        let waiting = fixture.session.unpark().unwrap();
        waiting.over().await;
        let Some(Answer::Ran { reply, .. }) = waiting.parked.take() else { panic!("it was not answered") };
        assert_eq!(reply, b"*2\r\n:1\r\n:0\r\n");
    }

    #[test]
    fn wait_does_not_block_in_a_transaction_or_script() {
        let mut fixture = Fixture::new();
        fixture.raw("MULTI");
        fixture.raw("WAIT 1 0");
        fixture.raw("WAITAOF 0 1 0");
        assert_eq!(fixture.raw("EXEC"), "*2\r\n:0\r\n*2\r\n:0\r\n:0\r\n");
        assert_eq!(fixture.raw_parts(&["EVAL", "return redis.call('wait', '1', '0')", "0"]), ":0\r\n");
    }

    #[test]
    fn invalid_arguments_return_redis_errors() {
        refused(&[
            ("WAIT x 0", "value is not an integer or out of range"),
            ("WAIT 1 x", "timeout is not an integer or out of range"),
            ("WAIT 0 -1", "timeout is negative"),
            ("WAITAOF 2 0 0", "value is out of range, value must between 0 and 1"),
            ("WAITAOF 0 -1 0", "value is out of range, must be positive"),
            ("WAITAOF 0 0 -1", "timeout is negative"),
            ("WAITAOF 1 0 0", "WAITAOF cannot be used when numlocal is set but appendonly is disabled."),
        ]);
    }

    #[test]
    fn failover_always_returns_an_error() {
        refused(&[
            ("FAILOVER", "FAILOVER requires connected replicas."),
            ("FAILOVER TO h 1 FORCE TIMEOUT 5", "FAILOVER requires connected replicas."),
            ("FAILOVER ABORT", "No failover in progress."),
            ("FAILOVER TIMEOUT 0", "FAILOVER timeout must be greater than 0"),
            ("FAILOVER TO h", "syntax error"),
            ("FAILOVER TO h p", "value is not an integer or out of range"),
            ("FAILOVER FORCE FORCE", "syntax error"),
        ]);
    }
}
