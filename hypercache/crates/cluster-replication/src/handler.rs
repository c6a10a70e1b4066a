//! Admits requests from leaders, and passes each request to the thread that runs the `receiver` for its sender.

use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Relaxed};

use bytes::Bytes;
use hypercache_cluster::NodeId;
use hypercache_cluster::host::Host;
use hypercache_cluster::peers::{Answer, Kind, Request, RespondShared};
use hypercache_cluster::refusal::Refusal;
use hypercache_command_engine::commit::wait_for_wal;
use tokio::runtime;
use tokio::sync::Semaphore;

use crate::message::Message;
use crate::{Replication, receiver};

/// The limit of queued messages from one node. A leader never has more in flight.
const WAITING_MAX: usize = 64;

/// The thread that handles one kind of message from one node.
pub(super) struct ReceiverThread {
    host: Host,
    /// Limits the queued messages.
    permits: Arc<Semaphore>,
    /// See `Apply::is_running`.
    pub(super) is_applying: Arc<AtomicBool>,
}

impl Replication {
    /// The receiver thread for a node and kind, or none if it cannot be started.
    fn follower(&self, from: NodeId, kind: Kind) -> Option<Arc<ReceiverThread>> {
        let mut followers = self.followers.lock();
        let thread = match followers.entry((from, kind as u8)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let host = Host::start(std::thread::Builder::new().name("follower".to_owned())).ok()?;
                let telemetry = self.deps.telemetry.clone();
                host.runtime.spawn(async move { telemetry.adopt_thread() });
                new.insert(Arc::new(ReceiverThread {
                    host,
                    permits: Arc::new(Semaphore::new(WAITING_MAX)),
                    is_applying: Arc::default(),
                }))
            }
        };
        Some(Arc::clone(thread))
    }
}

impl RespondShared for Replication {
    fn respond(self: Arc<Self>, from: NodeId, request: Request) -> Answer<Refusal> {
        let refused =
            |reason: String| -> Answer<Refusal> { Box::pin(std::future::ready(Err(reason.into()))) };
        if !self.has_begun.load(Acquire) {
            return refused("the node is still loading its data".to_owned());
        }
        let (bytes, buffer) = (request.body.len() as u64, self.buffers().hold(request.body.len()));
        self.received.add_bytes(bytes);
        if request.kind == Kind::Copy {
            self.transferred_bytes.fetch_add(bytes, Relaxed);
        }
        let message = match Message::read(request.body) {
            Ok(message) => message,
            Err(error) => return refused(error.to_string()),
        };
        if matches!(&message, Message::Entries(portions) if portions.is_empty()) && self.view().is_stopping()
        {
            return refused("the node is stopping".to_owned());
        }
        if matches!(message, Message::AwaitDrained) {
            return Box::pin(async move {
                self.stop.drained.cancelled().await;
                Ok(Bytes::new())
            });
        }
        let admitted = self
            .follower(from, request.kind)
            .and_then(|thread| Some((Arc::clone(&thread.permits).try_acquire_owned().ok()?, thread)));
        let Some((place, thread)) = admitted else {
            return refused("the replica has too many pending requests".to_owned());
        };
        let (replication, is_applying) = (Arc::clone(&self), Arc::clone(&thread.is_applying));
        // The tasks run in arrival order.
        let working = thread.host.runtime.spawn(async move {
            let before = replication.registry().held_bytes();
            let (answer, due) = if let Message::SyncEnd(_) = message {
                // Loading a staged image takes seconds, and this thread also serves the leader's other bulk requests.
                let replication = Arc::clone(&replication);
                let work =
                    move || receiver::work(&replication, from, &message, (request.trace, &is_applying));
                tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?
            } else {
                let worked = receiver::work(&replication, from, &message, (request.trace, &is_applying));
                drop(message);
                worked
            };
            drop((place, buffer));
            let grown = replication.registry().held_bytes().saturating_sub(before);
            replication.note_applied(from, grown.max(bytes));
            if let Some((wal, (sequence, fsync))) = replication.deps.durability.wal().zip(due.logged) {
                let written = wait_for_wal(wal, sequence, fsync).await;
                written.map_err(|failure| format!("cannot write the WAL: {failure}"))?;
            }
            Ok::<_, Refusal>(Bytes::from(answer))
        });
        Box::pin(async move { working.await.map_err(|_| "the replication request could not be processed")? })
    }

    fn home(&self, from: NodeId, kind: Kind) -> Option<runtime::Handle> {
        self.follower(from, kind).map(|thread| thread.host.runtime.clone())
    }
}
