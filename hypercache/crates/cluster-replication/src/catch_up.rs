//! Sends a replica the entries that have left the backlog, from the spool.

use std::time::{Duration, Instant};

use hypercache_cluster::NodeId;
use hypercache_cluster::peers::{Kind, Request};
use hypercache_store::streams::Partition;
use hypercache_telemetry::events::replication::{SpoolOverrun, SpoolSent};
use hypercache_telemetry::operation::REPLICATION_CATCH_UP;
use hypercache_telemetry::{Event, nanoseconds};

use crate::message::{Message, PartitionEntries, ReplicaState};
use crate::stream::Stream;
use crate::{Replication, message};

const MESSAGE_BYTES: u64 = 1 << 20;
const DEADLINE: Duration = Duration::from_secs(60);

/// Sends the entries after `from` until the backlog has the next one. Returns the last entry that the replica then has,
/// or none if its position must be queried again. Blocks its thread.
pub fn send(
    replication: &Replication,
    partition: Partition,
    term: u64,
    to: NodeId,
    from: u64,
) -> Option<u64> {
    let (stream, began) = (replication.stream(partition)?, Instant::now());
    let (mut sent, mut bytes) = (from, 0);
    let mut next = read(stream, term, to, sent)?;
    if next.is_empty() {
        return Some(from);
    }
    let stores = replication.registry().names_where(|store| store.group() == partition.group);
    let running = REPLICATION_CATCH_UP.in_store(&stores).start();
    let _trace = running.attach();
    while let Some(last) = next.last().map(|it| it.run.after.index + it.run.entries.len() as u64) {
        let (count, body) = (next.len(), Message::Entries(next).write());
        bytes += body.len() as u64;
        replication.sent.entries.increment(last - sent);
        replication.sent.add_bytes(body.len() as u64);
        let _buffer = replication.buffers().hold(body.len());
        let request = Request::new(Kind::Copy, body, DEADLINE);
        let call = replication.handle.spawn(replication.peers().call(to, request));
        next = read(stream, term, to, last)?;
        let answers = message::read_states(replication.handle.block_on(call).ok()?.ok()?).ok()?;
        if answers.len() != count || !answers.iter().all(|answer| matches!(answer, ReplicaState::Has(_))) {
            return None;
        }
        sent = last;
        stream.confirm(to, term, sent, 0);
        if next.is_empty() {
            next = read(stream, term, to, sent)?;
        }
    }
    running.succeed();
    if sent > from {
        let duration_ns = nanoseconds(began.elapsed());
        SpoolSent { partition: &stream.name(), node: &to.name(), bytes, duration_ns }.emit();
    }
    Some(sent)
}

/// The next spooled entries after `index`. None if the term has ended or the disk fails.
fn read(stream: &Stream, term: u64, to: NodeId, index: u64) -> Option<Vec<PartitionEntries>> {
    let stored = stream.spool.lock().after(index, MESSAGE_BYTES);
    let generation = stream.state().generation;
    if !stream.is_open() || stream.term() != term {
        return None;
    }
    let portion = |run| PartitionEntries { partition: stream.partition, generation, run };
    let portions: Result<_, _> = stored.iter().map(|run| run.read_after(index).map(portion)).collect();
    let unreadable = |error: &std::io::Error| {
        stream.spool.lock().release_through(u64::MAX);
        SpoolOverrun { partition: &stream.name(), node: &to.name(), message: &error.to_string() }.emit();
    };
    portions.inspect_err(unreadable).ok()
}
