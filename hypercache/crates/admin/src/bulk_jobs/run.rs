//! Runs one job on its thread: scans the slot ranges in order, and changes the matching keys in small batches.

use std::net::SocketAddr;
use std::panic;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_cluster::survey::{Query as _, describe};
use hypercache_cluster_routing::local::LocalClient;
use hypercache_command::ReplyError;
use hypercache_command::error::Cause;
use hypercache_command::families::why::job_client_name;
use hypercache_resp::OwnedArgs;
use hypercache_session::Session;
use hypercache_session::identity::Identity;
use hypercache_store::slices::Slices;
use hypercache_store::{Selected, Store};
use hypercache_system::background::Yielder;
use hypercache_telemetry::events::bulk::{BulkEnded, BulkStarted};
use hypercache_telemetry::{Event as _, TraceContext, catalogue, nanoseconds, operation};
use tokio::runtime::Handle;

use crate::bulk_jobs::job::{Progress, Stop};
use crate::bulk_jobs::scan::{Cursor, Epoch, Page, Scan};
use crate::bulk_jobs::status::Announcement;
use crate::bulk_jobs::{Action, BulkJobs, Job, Request, State, permission, scan};

/// The keys of one `UNLINK`, which holds their shard's lock.
const KEYS_PER_COMMAND: usize = 16;
/// The keys whose changes are committed together. Other clients' replies can wait for the same commit.
const KEYS_PER_BATCH: u64 = 64;
/// A slow job has smaller batches, about this many per second.
const BATCHES_PER_SECOND: u64 = 20;
const BATCHES_PER_PAGE: u64 = 4;
/// The most keys that a job scans per second, unless a client waits for it.
const SCAN_RATE: u64 = 1_000_000;
/// A job that is behind its rate may catch up by at most this long.
const CATCH_UP: Duration = Duration::from_millis(2);

/// How long a step is retried, as during a failover.
const PATIENCE: Duration = Duration::from_secs(60);
/// The longest wait for pages to be reclaimed. Other writes can fragment memory as fast as it is reclaimed.
const RECLAIM_TIME_MAX: Duration = Duration::from_secs(600);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);

/// A job and the client that started it.
pub struct Task {
    jobs: Arc<BulkJobs>,
    /// The record at the start.
    pub(super) job: Job,
    store: Selected,
    swaps: u32,
    user: Arc<Identity>,
    address: SocketAddr,
    client_name: String,
    trace: Option<TraceContext>,
}

impl Task {
    pub(super) fn new(
        jobs: Arc<BulkJobs>,
        job: Job,
        (session, user): (&Session, Arc<Identity>),
        store: &Store,
    ) -> Self {
        let client = &session.client;
        let client_name = job_client_name(&job.id, client.id, client.labels().name.as_deref());
        let (address, trace) = (client.address, session.trace().cloned());
        Self { jobs, job, store: session.selected(), swaps: store.swaps(), user, address, client_name, trace }
    }

    /// Runs the job on this thread.
    ///
    /// # Errors
    /// The job has not finished, so matching keys may be left.
    pub fn run_to_end(self) -> Result<(), ReplyError> {
        self.jobs.table.add_own(self.job.clone())?;
        let reason = match self.run() {
            Some(Job { state: State::Done, .. }) => return Ok(()),
            Some(Job { error: Some(reason), .. }) => reason,
            _ => "the job was cancelled".to_owned(),
        };
        Err(ReplyError::text(format!("not all keys were deleted: {reason}")))
    }

    /// Runs a job that is in the table, and reports its end. Returns its last record.
    pub(super) fn run(self) -> Option<Job> {
        let node = &self.jobs.node;
        let ended = node.telemetry.scope(|| {
            let start = || operation::BULK_JOB.start();
            let (span, began) =
                (self.trace.as_ref().map_or_else(start, |trace| trace.scope(start)), Instant::now());
            let shown = node.telemetry.redaction().key(Some(&self.job.request.pattern));
            let pattern = shown.value();
            span.scope(|| self.log_start(pattern.as_deref()));
            // A new client ID, because `CLIENT TRACKING NOLOOP` would hide the changes from the client that started the
            // job.
            let (client, user) = ((node.clients.next_id(), self.address), (Some(Arc::clone(&self.user)), 0));
            let mut runtime = None;
            let ran = self.jobs.local.with_client(client, user, |client| {
                client.act_in(self.store, &self.client_name);
                let result = panic::catch_unwind(AssertUnwindSafe(|| Run::new(&self, client).all_ranges()));
                runtime = Some(Handle::current());
                result.unwrap_or_else(|_| Err(failed("internal error; see the node's log")))
            });
            let result = ran.unwrap_or_else(|error| Err(failed(error.text)));
            let is_refused = matches!(result, Err(Stop::Refused(_)));
            let job = self.jobs.table.update(&self.job.id, |job| {
                job.end(result);
                job.clone()
            })?;
            span.scope(|| self.log_end(&job, pattern.as_deref(), began.elapsed()));
            match &job.error {
                Some(_) if is_refused => span.refuse(),
                Some(reason) => span.fail("incomplete", reason),
                None if job.state == State::Done => span.succeed(),
                None => drop(span),
            }
            if let Some(runtime) = runtime {
                runtime.block_on(announce(Arc::clone(&self.jobs), job.clone()));
            }
            Some(job)
        });
        self.jobs.table.release();
        ended
    }

    fn log_start(&self, pattern: Option<&str>) {
        let Job { id, store, user, request, .. } = &self.job;
        let (action, seconds, nx) = (request.action.word(), request.action.seconds(), request.action.is_nx());
        BulkStarted {
            id,
            action,
            pattern,
            seconds,
            nx,
            dry_run: request.dry_run,
            store,
            user,
            client: self.address,
        }
        .emit();
    }

    fn log_end(&self, job: &Job, pattern: Option<&str>, took: Duration) {
        BulkEnded {
            id: &job.id,
            action: job.request.action.word(),
            pattern,
            dry_run: job.request.dry_run,
            state: job.state.word(),
            matched: job.progress.matched,
            changed: job.progress.changed,
            message: job.error.as_deref(),
            duration_ns: nanoseconds(took),
            store: &job.store,
            user: &job.user,
            client: self.address,
        }
        .emit();
    }
}

fn failed(reason: impl Into<String>) -> Stop {
    Stop::Failed(reason.into())
}

fn refused(reason: impl Into<String>) -> Stop {
    Stop::Refused(reason.into())
}

/// Sends a job's record to all nodes. Stops the job if any node has reported the job as interrupted.
async fn announce(jobs: Arc<BulkJobs>, job: Job) {
    let id = job.id.clone();
    let survey = jobs.all_nodes().ask(Announcement(job), Arc::clone(&jobs)).await;
    if survey.replies.iter().any(|(_, is_accepted)| !is_accepted) {
        let reason = format!("interrupted: {} was marked down, so matching keys may be left", jobs.name);
        jobs.table.stop(&id, failed(reason), Duration::ZERO);
    }
}

/// The state of one slot range.
struct Range {
    epoch: Epoch,
    /// None once the range is finished.
    next: Option<Cursor>,
    progress: Progress,
    /// The memory that the TTLs of the range's matching keys add.
    growth: u64,
}

impl Range {
    fn new(page: &Page) -> Self {
        let progress = Progress { total: page.size, ..Progress::default() };
        Self { epoch: page.epoch, next: Some(Cursor::default()), progress, growth: 0 }
    }

    /// Restarts the scan in the epoch of `page`. Keys that were already changed stay counted only if the new scan
    /// cannot match them again.
    fn restart(&mut self, page: &Page, request: &Request, is_counting: bool) {
        let before = std::mem::replace(self, Self::new(page)).progress;
        if !is_counting && (request.action == Action::Delete || request.action.is_nx()) {
            let scanned = if request.action == Action::Delete { before.changed } else { 0 };
            self.progress = Progress { scanned, total: scanned + page.size, ..before };
        }
    }
}

/// Why a step did not succeed.
enum StepError {
    /// The step can be retried.
    Transient(String),
    Final(String),
}

struct Run<'a> {
    task: &'a Task,
    client: &'a mut LocalClient,
    ranges: Vec<Range>,
    slices: Slices,
    /// The earliest time of the next step.
    due: Instant,
    announced: Instant,
    /// `UNLINK`, which a Redis replica runs without blocking, unless the user may only run `DEL`.
    delete: &'static str,
    /// Whether this pass only counts the keys, as in a dry run.
    is_counting: bool,
    /// Whether the leaders are asked to reclaim pages for the TTLs.
    is_reclaiming: bool,
}

impl<'a> Run<'a> {
    fn new(task: &'a Task, client: &'a mut LocalClient) -> Self {
        let now = Instant::now();
        Self {
            task,
            client,
            ranges: Vec::new(),
            slices: Slices::begin(),
            due: now,
            announced: now,
            delete: "DEL",
            is_counting: false,
            is_reclaiming: false,
        }
    }

    /// Returns once every range was finished in its present epoch.
    fn all_ranges(mut self) -> Result<(), Stop> {
        let Task { jobs, job, .. } = self.task;
        Handle::current().block_on(announce(Arc::clone(jobs), job.clone()));
        let mut pages = Vec::new();
        for range in 0..jobs.node.registry.partitions() {
            pages.push(self.retry(|run| run.scan(range, None))?);
        }
        if pages.iter().any(|page| page.room.is_some()) || job.request.dry_run {
            self.is_counting = true;
            self.pass(&pages)?;
            self.require_room(&pages)?;
            self.is_counting = false;
        }
        if job.request.dry_run { Ok(()) } else { self.pass(&pages) }
    }

    /// Fails if a leader lacks the memory for the counted TTLs, even after it has released the space of deleted keys.
    fn require_room(&mut self, pages: &[Page]) -> Result<(), Stop> {
        let growth = self.ranges.iter().map(|range| range.growth).sum();
        let (keys, began) = (pages.iter().map(|page| page.size).sum(), Instant::now());
        self.is_reclaiming = true;
        for (range, page) in pages.iter().enumerate() {
            let mut latest = page.room.clone();
            while let Some(room) = latest
                && let Err(reason) = room.check(growth, keys)
            {
                if !room.is_reclaiming || began.elapsed() >= RECLAIM_TIME_MAX {
                    return Err(refused(reason));
                }
                self.report(Some("memory is being reclaimed for the TTLs".to_owned()));
                latest = self.retry(|run| run.scan(range, None))?.room;
            }
        }
        self.is_reclaiming = false;
        Ok(())
    }

    /// Processes the ranges from these first pages on.
    fn pass(&mut self, pages: &[Page]) -> Result<(), Stop> {
        self.ranges = pages.iter().map(Range::new).collect();
        self.report(None);
        while self.ranges.iter().any(|range| range.next.is_some()) {
            for range in 0..self.ranges.len() {
                while self.ranges[range].next.is_some() {
                    self.step(range)?;
                }
            }
            (0..self.ranges.len()).try_for_each(|range| self.step(range))?;
        }
        self.check()
    }

    /// Processes the next page of a range. For a finished range, it only checks the epoch.
    fn step(&mut self, index: usize) -> Result<(), Stop> {
        let (request, Range { epoch, next, .. }) = (&self.task.job.request, &self.ranges[index]);
        let from = next.map(|cursor| (*epoch, cursor));
        let page = self.retry(|run| run.scan(index, from))?;
        let range = &mut self.ranges[index];
        if page.epoch != range.epoch {
            range.restart(&page, request, self.is_counting);
            return Ok(());
        }
        range.next = page.next;
        range.progress.scanned += page.scanned;
        range.progress.matched += page.matched;
        range.progress.matched_bytes += page.matched_bytes;
        range.growth += page.growth;
        self.report(None);
        self.pace(page.scanned, request.documents.is_none().then_some(SCAN_RATE));
        if request.dry_run {
            self.pace(page.matched, request.rate);
        }
        for keys in page.keys.chunks(self.batch_size() as usize) {
            let mut counted = 0;
            self.retry(|run| {
                let result = run.change(keys);
                // A retried `EXPIRE` reports the same keys again, so the count is capped at the batch size.
                let changed = run.client.take_sum().min(keys.len() as u64 - counted);
                counted += changed;
                run.ranges[index].progress.changed += changed;
                catalogue::BULK_KEYS.of(&[request.action.word()]).increment(changed);
                run.report(None);
                result
            })?;
            self.pace(keys.len() as u64, request.rate);
        }
        Ok(())
    }

    fn batch_size(&self) -> u64 {
        self.task
            .job
            .request
            .rate
            .map_or(KEYS_PER_BATCH, |rate| (rate / BATCHES_PER_SECOND).clamp(1, KEYS_PER_BATCH))
    }

    /// Gets a page from the leader of a range.
    fn scan(&self, range: usize, from: Option<(Epoch, Cursor)>) -> Result<Page, StepError> {
        let Task { jobs, job, store, .. } = self.task;
        let matches_max = self.batch_size() * BATCHES_PER_PAGE;
        let request = Request { dry_run: self.is_counting, ..job.request.clone() };
        let scan = Scan {
            store: job.store.clone(),
            range,
            request,
            from,
            matches_max,
            reclaims: self.is_reclaiming,
        };
        let Some(cluster) = &jobs.node.cluster else {
            return scan.answer(jobs).map_err(StepError::Transient);
        };
        let map = Arc::clone(&cluster.view().map());
        let leader =
            jobs.node.registry.selected(*store).and_then(|store| scan::partition(&map, store, range)?.leader);
        let leader = leader.ok_or_else(|| StepError::Transient("a partition has no leader".to_owned()))?;
        if leader == cluster.me() {
            return scan.answer(jobs).map_err(StepError::Transient);
        }
        let name = map.name_of(leader);
        let scope =
            jobs.all_nodes().filter(Some(&name)).map_err(|error| StepError::Transient(error.to_string()))?;
        let mut survey = Handle::current().block_on(scope.ask(scan, Arc::clone(jobs)));
        match survey.replies.pop() {
            Some((_, page)) => Ok(page),
            None => Err(StepError::Transient(describe(&survey.missing))),
        }
    }

    /// Changes a batch of keys, and waits until that is acknowledged.
    fn change(&mut self, keys: &[Vec<u8>]) -> Result<(), StepError> {
        let action = self.task.job.request.action;
        let (name, size) =
            if action == Action::Delete { (self.delete, KEYS_PER_COMMAND) } else { ("EXPIRE", 1) };
        let seconds = action.seconds().map(|seconds| seconds.to_string());
        let options = seconds.as_deref().into_iter().chain(action.is_nx().then_some("NX")).map(str::as_bytes);
        let (mut yielder, mut args) = (Yielder::begin(), OwnedArgs::default());
        let sent = keys.chunks(size).try_for_each(|keys| {
            args.clear();
            args.push(name.as_bytes());
            keys.iter().map(Vec::as_slice).chain(options.clone()).for_each(|argument| args.push(argument));
            yielder.step();
            self.client.send(args.view())
        });
        let flushed = self.client.flush();
        flushed.and(sent).map_err(|failure| {
            let reason = format!("{} {}", failure.error.prefix, failure.error.text).trim_start().to_owned();
            // A WAL failure is final: a retry would change no key, so its success would not prove that the first
            // attempt was persisted.
            if failure.error.is(Cause::WalFailure) {
                StepError::Final(reason)
            } else {
                StepError::Transient(reason)
            }
        })
    }

    /// Repeats a step until it succeeds. Before each attempt, it checks that the job may continue.
    fn retry<T>(&mut self, mut attempt: impl FnMut(&mut Self) -> Result<T, StepError>) -> Result<T, Stop> {
        let Task { jobs, job, .. } = self.task;
        let mut failing_since = None;
        loop {
            jobs.table.sleep(&job.id, self.due.saturating_duration_since(Instant::now()))?;
            self.check()?;
            let reason = if jobs.node.pause.holds(!job.request.dry_run) {
                failing_since = None;
                "CLIENT PAUSE is active".to_owned()
            } else {
                match attempt(self) {
                    Ok(result) => return Ok(result),
                    Err(StepError::Final(reason)) => return Err(failed(reason)),
                    Err(StepError::Transient(reason)) => reason,
                }
            };
            if failing_since.get_or_insert_with(Instant::now).elapsed() >= PATIENCE {
                return Err(failed(format!("no progress for {} seconds: {reason}", PATIENCE.as_secs())));
            }
            self.report(Some(reason));
            self.due = Instant::now() + RETRY_INTERVAL;
        }
    }

    /// Fails if the store or the user is no longer what the job was started with.
    fn check(&mut self) -> Result<(), Stop> {
        let Task { jobs, job, store, swaps, user, .. } = self.task;
        let store = jobs.node.registry.selected(*store).ok_or_else(|| refused("the store was dropped"))?;
        if store.swaps() != *swaps {
            return Err(refused("SWAPDB replaced the keys of the store"));
        }
        if !job.request.dry_run && jobs.node.registry.following.covers(store.index()) {
            return Err(refused("the node became a read-only replica"));
        }
        let account = &jobs.node.authenticator.users.of(Some(user)).account;
        if user.is_gone() || !account.is_enabled() || !permission::may_run(account, &job.request, store) {
            return Err(refused("the user was deleted or disabled, or lost a permission that the job needs"));
        }
        let may_unlink = permission::may_write(account, "UNLINK", &job.request, store);
        self.delete = if may_unlink { "UNLINK" } else { "DEL" };
        Ok(())
    }

    /// Delays the next step by the time that `keys` take at `rate`, and limits the CPU use on a busy node.
    fn pace(&mut self, keys: u64, rate: Option<u64>) {
        let now = Instant::now();
        let cost = rate.map_or(Duration::ZERO, |rate| Duration::from_nanos(keys * 1_000_000_000 / rate));
        self.due = self.due.max(now.checked_sub(CATCH_UP).unwrap_or(now)) + cost;
        self.slices.step(Duration::ZERO);
    }

    /// Updates the job's record, and announces it from time to time.
    fn report(&mut self, waiting: Option<String>) {
        let Task { jobs, job, .. } = self.task;
        let mut sum = Progress::default();
        for Range { progress, next, .. } in &self.ranges {
            sum.scanned += progress.scanned;
            sum.total += if next.is_some() { progress.total.max(progress.scanned) } else { progress.scanned };
            sum.matched += progress.matched;
            sum.changed += progress.changed;
            sum.matched_bytes += progress.matched_bytes;
        }
        let is_due = jobs.node.cluster.is_some() && self.announced.elapsed() >= ANNOUNCE_INTERVAL;
        let record = jobs.table.update(&job.id, |job| {
            (job.progress, job.waiting) = (sum, waiting);
            is_due.then(|| job.clone())
        });
        if let Some(record) = record.flatten() {
            self.announced = Instant::now();
            tokio::spawn(announce(Arc::clone(jobs), record));
        }
    }
}
