//! The Raft log. Reads use a copy in memory, and one task writes the file.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;

use hypercache_persistence_files::disk::Disk;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use tokio::sync::mpsc::error::SendError;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use crate::identity::FORMAT;
use crate::raft::file::{LogContents, LogError, LogFile, Record};
use crate::raft::forks::Outline;
use crate::raft::format::{Entry, LogPosition, Vote, log_id};
use crate::raft::{EntryOf, LogIdOf, Types, VoteOf, run_blocking};

const WRITER_STOPPED: &str = "the Raft log writer has stopped";

/// The log. Clones share it.
#[derive(Clone)]
pub struct RaftLog {
    contents: Arc<Mutex<LogContents>>,
    jobs: UnboundedSender<Job>,
}

struct Job {
    work: Work,
    done: Done,
}

enum Work {
    Append(Vec<Record>),
    Rewrite(LogContents),
}

/// How to signal that a write is synced.
enum Done {
    Flushed(IOFlushed<Types>),
    Waiting(oneshot::Sender<io::Result<()>>),
}

impl Done {
    fn complete(self, result: io::Result<()>) {
        match self {
            Self::Flushed(callback) => callback.io_completed(result),
            // The receiver may be gone.
            Self::Waiting(waiting) => drop(waiting.send(result)),
        }
    }
}

impl RaftLog {
    /// Opens a directory's log, and spawns its writer on the current runtime.
    pub fn open(disk: Arc<dyn Disk>, directory: &Path) -> Result<Self, LogError> {
        let (file, contents) = LogFile::open(Arc::clone(&disk), directory)?;
        let (jobs, received) = unbounded_channel();
        tokio::spawn(write(disk, file, received));
        Ok(Self { contents: Arc::new(Mutex::new(contents)), jobs })
    }

    /// Declares the current format. Every earlier write is on disk when this returns.
    pub async fn upgrade(&self) -> io::Result<()> {
        self.wait_for(self.apply(Record::Format(FORMAT))).await
    }

    /// The position of the last entry.
    pub fn last(&self) -> Option<crate::raft::format::LogPosition> {
        self.contents.lock().last()
    }

    pub(super) fn vote(&self) -> Option<Vote> {
        self.contents.lock().vote
    }

    /// Extends the outline of the applied entries to the end of the log.
    pub(super) fn outline(&self, mut applied: Outline) -> Outline {
        self.contents.lock().entries.values().for_each(|entry| applied.add(entry.place));
        applied
    }

    /// Applies a record in memory, and returns the work that persists it.
    fn apply(&self, record: Record) -> Work {
        self.contents.lock().take(record.clone());
        Work::Append(vec![record])
    }

    fn enqueue(&self, work: Work, done: Done) {
        if let Err(SendError(job)) = self.jobs.send(Job { work, done }) {
            job.done.complete(Err(io::Error::other(WRITER_STOPPED)));
        }
    }

    async fn wait_for(&self, work: Work) -> io::Result<()> {
        let (done, written) = oneshot::channel();
        self.enqueue(work, Done::Waiting(done));
        written.await.unwrap_or_else(|_| Err(io::Error::other(WRITER_STOPPED)))
    }
}

/// Writes until all senders are dropped. Queued appends are batched.
async fn write(disk: Arc<dyn Disk>, file: LogFile, mut jobs: UnboundedReceiver<Job>) {
    let mut file = Some(file);
    let mut failure: Option<String> = None;
    let mut next = None;
    loop {
        let job = match next.take() {
            Some(job) => Some(job),
            None => jobs.recv().await,
        };
        let Some(Job { mut work, done }) = job else { return };
        let mut waiting = vec![done];
        while let Work::Append(records) = &mut work
            && let Ok(job) = jobs.try_recv()
        {
            let Work::Append(more) = job.work else {
                next = Some(job);
                break;
            };
            records.extend(more);
            waiting.push(job.done);
        }
        let written = match file.take().filter(|_| failure.is_none()) {
            None => Ok(()),
            Some(mut open) => {
                let writing = run_blocking(&*disk, move || {
                    let written = match work {
                        Work::Rewrite(contents) => open.rewrite(&contents),
                        Work::Append(records) => open.append(&records),
                    };
                    (open, written)
                });
                writing.await.and_then(|(open, written)| {
                    file = Some(open);
                    written
                })
            }
        };
        // After a failure the file's contents are unknown, so every write fails until it is reopened.
        failure = failure.or_else(|| written.err().map(|error| error.to_string()));
        for done in waiting {
            done.complete(failure.as_ref().map_or(Ok(()), |reason| Err(io::Error::other(reason.clone()))));
        }
    }
}

impl RaftLogReader<Types> for RaftLog {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<EntryOf>, io::Error> {
        let entries: Vec<Entry> =
            self.contents.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect();
        entries.into_iter().map(|entry| entry.entry().map_err(io::Error::other)).collect()
    }

    /// Bounds the size of an append, which has to be answered within one heartbeat.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<EntryOf>, io::Error> {
        const BATCH_BYTES: usize = 64 << 10;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for (_, entry) in self.contents.lock().entries.range(start..end) {
            bytes += serde_json::to_vec(entry).map_err(io::Error::other)?.len();
            if bytes > BATCH_BYTES && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        entries.into_iter().map(|entry| entry.entry().map_err(io::Error::other)).collect()
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf>, io::Error> {
        Ok(self.contents.lock().vote.map(VoteOf::from))
    }
}

impl RaftLogStorage<Types> for RaftLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let contents = self.contents.lock();
        Ok(LogState { last_purged_log_id: log_id(contents.purged), last_log_id: log_id(contents.last()) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf) -> Result<(), io::Error> {
        self.wait_for(self.apply(Record::Vote(vote.into()))).await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = EntryOf> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let record = Record::Entries(entries.into_iter().map(|entry| Entry::from(&entry)).collect());
        self.enqueue(self.apply(record), Done::Flushed(callback));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf>) -> Result<(), io::Error> {
        self.wait_for(self.apply(Record::Cut(last.map_or(0, |last| last.index() + 1)))).await
    }

    async fn purge(&mut self, up_to: LogIdOf) -> Result<(), io::Error> {
        let contents = {
            let mut contents = self.contents.lock();
            contents.take(Record::Purged(LogPosition::from(&up_to)));
            contents.clone()
        };
        self.wait_for(Work::Rewrite(contents)).await
    }
}
