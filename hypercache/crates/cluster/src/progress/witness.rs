//! Each node sends its progress to the voters, which persist it and return it after the node's restart. Every quorum
//! includes a voter, whichever nodes hold the replicas. No write waits for this exchange, and an idle node sends
//! nothing.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use hypercache_persistence_files::disk::{Disk, DiskFile, append_all};
use hypercache_persistence_files::manifest;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::peers::{Answer, Kind, Request, Respond};
use crate::progress::Progress;
use crate::survey::encode;
use crate::{Cluster, NodeId, Peers, Shared};

/// Each line has a node's ID and its progress. The last line of a node counts.
const FILE: &str = "progress.log";
/// At this size the file is rewritten.
const FILE_BYTES_MAX: usize = 256 << 10;
const DEADLINE: Duration = Duration::from_millis(500);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long a starting node waits for a voter that is up but does not answer.
const START_TIMEOUT: Duration = Duration::from_secs(2);

/// The body of a `Kind::Progress` request. The response is the sender's recorded progress.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
enum Message {
    Read,
    Record(Progress),
}

type Recorded = BTreeMap<NodeId, Progress>;

/// Records the progress of the other nodes.
pub(crate) struct Witness(watch::Sender<Recorded>);

impl Witness {
    /// Reads the file in a node's `identity::DIRECTORY`, and spawns its writer.
    pub(crate) fn open(disk: Arc<dyn Disk>, directory: PathBuf) -> Self {
        let bytes = disk.read(&directory.join(FILE), u32::MAX.into()).unwrap_or_default();
        // A crash can tear any line that was not synced.
        let lines = bytes.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok());
        let (recorded, changes) = watch::channel(lines.collect::<Vec<_>>().into_iter().collect());
        tokio::spawn(Writer { disk, directory, file: None, saved: Recorded::new() }.run(changes));
        Self(recorded)
    }
}

impl Respond for Witness {
    fn respond(&self, from: NodeId, request: Request) -> Answer<String> {
        let message = serde_json::from_slice(&request.body).map_err(|error| error.to_string());
        if let Ok(Message::Record(progress)) = message {
            self.0.send_if_modified(|recorded| recorded.insert(from, progress) != Some(progress));
        }
        let recorded = self.0.borrow().get(&from).copied().unwrap_or_default();
        Box::pin(std::future::ready(message.and_then(|_| encode(&recorded))))
    }
}

struct Writer {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    /// The open file, and the bytes appended to it. None if the file must be rewritten.
    file: Option<(Arc<dyn DiskFile>, usize)>,
    saved: Recorded,
}

impl Writer {
    async fn run(mut self, mut changes: watch::Receiver<Recorded>) {
        while changes.changed().await.is_ok() {
            let recorded = changes.borrow_and_update().clone();
            let writing = tokio::task::spawn_blocking(move || {
                // The next change retries. The WAL and the Raft log report a disk that fails.
                drop(self.write(recorded));
                self
            });
            let Ok(writer) = writing.await else { return };
            self = writer;
        }
    }

    fn write(&mut self, recorded: Recorded) -> io::Result<()> {
        let file = self.file.take().filter(|(_, appended)| *appended < FILE_BYTES_MAX);
        let mut lines = Vec::new();
        for entry in recorded.iter().filter(|(node, now)| file.is_none() || self.saved.get(node) != Some(now))
        {
            serde_json::to_writer(&mut lines, &entry)?;
            lines.push(b'\n');
        }
        self.file = Some(if let Some((file, appended)) = file {
            append_all(&*file, &lines)?;
            (file, appended + lines.len())
        } else {
            manifest::replace(&*self.disk, &self.directory, FILE, &lines)?;
            (self.disk.open(&self.directory.join(FILE))?, 0)
        });
        self.saved = recorded;
        Ok(())
    }
}

impl Shared {
    fn other_voters(&self) -> impl Iterator<Item = NodeId> {
        self.raft_group.view().voters.into_iter().filter(|node| *node != self.identity.node())
    }

    async fn call_witness(&self, node: NodeId, message: Message) -> Option<Progress> {
        let request = Request::json(Kind::Progress, &message, DEADLINE);
        serde_json::from_slice(&self.wire.call(node, request).await.ok()?).ok()
    }

    /// Repeats a call to the witness `node` until the call succeeds. Pauses while that node is down.
    async fn reach_witness(&self, node: NodeId, message: impl Fn() -> Message) -> Progress {
        loop {
            let map = Arc::clone(&self.view.map());
            if !map.is_live(node) {
                self.view.newer_than(map.version).await;
            } else if let Some(recorded) = self.call_witness(node, message()).await {
                return recorded;
            } else {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// The tasks that send this node's progress, by witness.
pub struct Publisher {
    shared: Arc<Shared>,
    progress: watch::Sender<Progress>,
    on_recorded: Arc<dyn Fn(Progress) + Send + Sync>,
    tasks: BTreeMap<NodeId, JoinHandle<()>>,
}

impl Publisher {
    /// Sends a new value to all voters. Returns whether it is new.
    pub fn publish(&mut self, progress: Progress) -> bool {
        let is_new = self.progress.send_if_modified(|sent| std::mem::replace(sent, progress) != progress);
        let members = &Arc::clone(&self.shared.view.map()).members;
        self.tasks.extract_if(.., |node, _| !members.contains_key(node)).for_each(|(_, task)| task.abort());
        for node in self.shared.other_voters().filter(|node| members.contains_key(node)) {
            self.tasks.entry(node).or_insert_with(|| {
                let (shared, on_recorded) = (Arc::clone(&self.shared), Arc::clone(&self.on_recorded));
                let mut progress = self.progress.subscribe();
                progress.mark_changed();
                tokio::spawn(async move {
                    on_recorded(shared.reach_witness(node, || Message::Read).await);
                    while progress.changed().await.is_ok() {
                        shared.reach_witness(node, || Message::Record(*progress.borrow())).await;
                    }
                })
            });
        }
        is_new
    }

    /// Waits for a Raft heartbeat, so that an idle node needs no wake-up of its own.
    pub async fn next_heartbeat(&self) {
        self.shared.raft_group.next_heartbeat().await;
    }
}

impl Cluster {
    /// The furthest progress of this node that the reachable voters have recorded.
    pub async fn recorded_progress(&self) -> Progress {
        let shared = &self.shared;
        let read = |node| async move {
            loop {
                let recorded = shared.call_witness(node, Message::Read).await;
                let is_up = shared.view.map().is_live(node) && shared.live_nodes().contains_key(&node);
                if recorded.is_some() || !is_up {
                    return recorded;
                }
                sleep(RETRY_INTERVAL).await;
            }
        };
        let answers = join_all(shared.other_voters().map(|node| timeout(START_TIMEOUT, read(node)))).await;
        answers.into_iter().flatten().flatten().max().unwrap_or_default()
    }

    /// Creates the publisher of this node's progress. `on_recorded` receives each voter's recorded progress, before
    /// this process overwrites that record.
    pub fn progress_publisher(&self, on_recorded: impl Fn(Progress) + Send + Sync + 'static) -> Publisher {
        Publisher {
            shared: Arc::clone(&self.shared),
            progress: watch::Sender::default(),
            on_recorded: Arc::new(on_recorded),
            tasks: BTreeMap::new(),
        }
    }
}
