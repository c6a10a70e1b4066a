//! Runs `FT.SEARCH` and `FT.INFO` over the shards that this node leads, and merges the parts of a sharded store.
//!
//! Each leader of a sharded store replies with its part as a bulk string, which neither command otherwise returns.

use std::time::Duration;
use std::time::Instant;

use crate::indexing::Hit;
use crate::indexing::Matches;
use crate::indexing::Request;
use crate::indexing::Stats;
use parking_lot::RwLockReadGuard;

use crate::clock::unix_millis;
use crate::keyspace::shard::Shard;
use crate::resp::Args;
use crate::resp::Protocol;
use crate::resp::ReplyWriter;
use crate::search::Failure;
use crate::search::catalog;
use crate::search::live::LOCK_WAIT;
use crate::search::live::LiveIndex;
use crate::search::live::State;
use crate::search::live::Step;
use crate::search::page;
use crate::search::page::Page;
use crate::search::page::Row;
use crate::search::shards::Shards;
use crate::store::Registry;
use crate::store::Store;

/// How often a search runs if its hits keep being removed or changed before they are read.
const ATTEMPTS: usize = 3;
/// How long `FT.INFO` works on an index that is being built, so that a small one is complete at once.
const INFO_BUILD_TIME: Duration = Duration::from_millis(50);
/// How long `FT.INFO` waits for the latest changes, and a transaction or a script for another client's search.
const BLOCKED_MAX: Duration = Duration::from_millis(500);
/// The progress that `FT.INFO` reports if its figures lack some changes.
const PROGRESS_BEHIND: f64 = 0.99;

/// One command on an index.
pub struct Query<'a> {
    store: &'a Store,
    shards: Shards<'a>,
    /// By shard, whether this node leads it. Without replicas that includes the empty shards of other nodes' partitions.
    led: Vec<bool>,
    is_sharded: bool,
    began: Instant,
    /// Zero means none.
    timeout: Duration,
    /// Whether returning the fields of a key counts as an access.
    touches: bool,
    /// False once the client has gone.
    is_awaited: &'a dyn Fn() -> bool,
}

/// The hits that still match, each with its place in `encoded`.
struct Loaded {
    hits: Vec<(Hit, std::ops::Range<usize>)>,
    encoded: Vec<u8>,
}

impl<'a> Query<'a> {
    /// `held` has all shards of the store, or none.
    pub fn new(registry: &Registry, store: &'a Store, held: Vec<&'a mut Shard>) -> Self {
        let keyspace = store.keyspace();
        Self {
            store,
            shards: Shards { keyspace, held },
            led: (0..keyspace.shards()).map(|shard| registry.leads(store, shard)).collect(),
            is_sharded: registry.streams().is_some() && store.group().is_sharded(),
            began: Instant::now(),
            timeout: registry.search_timeout(),
            touches: true,
            is_awaited: &|| true,
        }
    }

    /// For a client that was parked at `began`.
    #[must_use]
    pub fn for_client(self, began: Instant, touches: bool, is_awaited: &'a dyn Fn() -> bool) -> Self {
        Self { began, touches, is_awaited, ..self }
    }

    /// Runs `FT.SEARCH` or `FT.INFO`.
    pub fn run(mut self, args: Args<'_>, reply: &mut ReplyWriter) -> Result<(), Failure> {
        let is_locked = !self.shards.held.is_empty();
        // A transaction or a script can search a sharded store only in a cluster of one node.
        let is_part = self.is_sharded && !is_locked;
        let is_led = if is_part { self.led.contains(&true) } else { !self.led.contains(&false) };
        if !is_led || self.store.is_frozen() && !is_locked {
            return Err(Failure::NotLed);
        }
        let index = catalog::find(self.store, &args[1])?;
        if is_info(args) {
            return self.info(&index, is_part, reply);
        }
        let mut request = parse(&index, args)?;
        self.timeout = request.timeout_ms.map_or(self.timeout, Duration::from_millis);
        if is_part {
            request.widen();
        }
        let began = Instant::now();
        let result = self.search(&index, &request, is_part, reply);
        let mut measurements = index.measurements.lock();
        measurements.duration.record(began.elapsed().as_secs_f64());
        measurements.timeouts += u64::from(matches!(result, Err(Failure::Timeout { .. })));
        result
    }

    fn info(&mut self, index: &LiveIndex, is_part: bool, reply: &mut ReplyWriter) -> Result<(), Failure> {
        let usual = (self.began, self.timeout);
        let is_building = self.progress(index) < 1.0;
        (self.began, self.timeout) =
            (Instant::now(), if is_building { INFO_BUILD_TIME } else { BLOCKED_MAX });
        let progress_max = if self.catch_up(index).is_ok() { 1.0 } else { PROGRESS_BEHIND };
        (self.began, self.timeout) = usual;
        let stats = self.lock(index)?.index.stats(&|shard| self.led[shard]);
        let progress = self.progress(index).min(progress_max);
        if is_part {
            reply.bulk([&progress.to_le_bytes()[..], &stats.encode()].concat());
        } else {
            index.definition.write_info(&stats, progress, reply);
        }
        Ok(())
    }

    fn search(
        &mut self,
        index: &LiveIndex,
        request: &Request,
        is_part: bool,
        reply: &mut ReplyWriter,
    ) -> Result<(), Failure> {
        let mut attempts = 1;
        let (total, nearest, Loaded { hits, encoded }) = loop {
            let Matches { total, hits, nearest } = self.find(index, request)?;
            let found = hits.len();
            let loaded = self.load(index, request, hits, reply.protocol())?;
            let lost = found - loaded.hits.len();
            if lost == 0 || attempts == ATTEMPTS {
                break (total - lost as u64, nearest, loaded);
            }
            attempts += 1;
        };
        let rows = hits.iter().map(|(hit, place)| Row {
            key: &hit.key,
            order: &hit.order,
            distance: hit.distance.unwrap_or(0.0),
            encoded: &encoded[place.clone()],
        });
        let mut page = Page { total, nearest, rows: rows.collect() };
        page.rows.sort_by_key(|row| row.order);
        if is_part {
            reply.bulk(page.encode());
        } else {
            finish(index, request, &page, reply);
        }
        Ok(())
    }

    fn find(&mut self, index: &LiveIndex, request: &Request) -> Result<Matches, Failure> {
        loop {
            self.catch_up(index)?;
            let state = self.lock(index)?;
            // A swap or a full sync may have restarted the build since.
            if self.progress(index) == 1.0 {
                state.require_whole(|shard| self.led[shard])?;
                let stop = || self.check(index).is_err();
                let found = state.index.search(request, &|shard| self.led[shard], &stop);
                return found
                    .or_else(|error| self.check(index).and(Err(Failure::Invalid(error.to_string()))));
            }
        }
    }

    /// Applies every change and expiry that happened before the call.
    fn catch_up(&mut self, index: &LiveIndex) -> Result<(), Failure> {
        for shard in 0..self.led.len() {
            if self.led[shard] {
                self.repeat(index, |shards| index.follow_shard(shards, shard))?;
            }
        }
        let now = unix_millis();
        self.repeat(index, |shards| index.follow_expiry(shards, now))
    }

    fn repeat(&mut self, index: &LiveIndex, step: impl Fn(&mut Shards<'a>) -> Step) -> Result<(), Failure> {
        let mut blocked_since = None;
        loop {
            match step(&mut self.shards) {
                Step::Done => return Ok(()),
                Step::NoMemory => return Err(Failure::NoMemory),
                Step::Worked => blocked_since = None,
                // All other clients wait for the shards meanwhile.
                Step::Blocked if !self.shards.held.is_empty() => {
                    if blocked_since.get_or_insert_with(Instant::now).elapsed() >= BLOCKED_MAX {
                        return Err(Failure::InUse);
                    }
                }
                Step::Blocked => {}
            }
            self.check(index)?;
        }
    }

    fn lock<'i>(&self, index: &'i LiveIndex) -> Result<RwLockReadGuard<'i, State>, Failure> {
        loop {
            if let Some(state) = index.read() {
                return Ok(state);
            }
            self.check(index)?;
        }
    }

    /// Reads the hits from the store. A key that has changed since the search is judged by its current value.
    fn load(
        &mut self,
        index: &LiveIndex,
        request: &Request,
        found: Vec<Hit>,
        protocol: Protocol,
    ) -> Result<Loaded, Failure> {
        let (keyspace, touches) = (self.shards.keyspace, self.touches && request.has_content());
        let (mut hits, mut encoded) = (Vec::with_capacity(found.len()), ReplyWriter::new(protocol));
        encoded.expect_copies(2);
        encoded.guard(true);
        for hit in found {
            let start = encoded.len();
            let mut read = |data: &mut Shard| {
                let (key, now) = (keyspace.hashed(&hit.key), data.time(unix_millis()));
                let written = index.with_document(data.see(key), now, |document, value| {
                    let changed = if document.fingerprint() == hit.fingerprint {
                        None
                    } else {
                        Some(request.recheck(&hit, document)?)
                    };
                    request.write_hit(changed.as_ref().unwrap_or(&hit), value, now, &mut encoded);
                    Some(changed)
                });
                if touches && matches!(written, Ok(Some(_))) {
                    data.read(key, now);
                }
                written
            };
            let outcome = loop {
                self.check(index)?;
                if let Some(outcome) = self.shards.write(hit.shard, LOCK_WAIT, &mut read) {
                    break outcome.map_err(|_| Failure::Damaged(hit.key.clone()))?;
                }
            };
            if encoded.is_cut() {
                break;
            }
            hits.extend(outcome.map(|changed| (changed.unwrap_or(hit), start..encoded.len())));
        }
        encoded.end_guard(0).map_err(Failure::Reply)?;
        Ok(Loaded { hits, encoded: encoded.take() })
    }

    fn progress(&self, index: &LiveIndex) -> f64 {
        index.progress(|shard| self.led[shard])
    }

    /// Fails once the command has to end.
    fn check(&self, index: &LiveIndex) -> Result<(), Failure> {
        if index.is_dropped() {
            return Err(Failure::NoIndex);
        }
        if !(self.is_awaited)() {
            return Err(Failure::Abandoned);
        }
        if !self.timeout.is_zero() && self.began.elapsed() >= self.timeout {
            return Err(Failure::Timeout { progress: self.progress(index) });
        }
        Ok(())
    }
}

fn is_info(args: Args<'_>) -> bool {
    args[0].eq_ignore_ascii_case(b"FT.INFO")
}

fn parse(index: &LiveIndex, args: Args<'_>) -> Result<Request, Failure> {
    let options: Vec<&[u8]> = args.from(2).iter().collect();
    Request::parse(&index.definition, &options).map_err(|error| Failure::Invalid(error.to_string()))
}

fn finish(index: &LiveIndex, request: &Request, page: &Page<'_>, reply: &mut ReplyWriter) {
    if request.is_vector_query() {
        index.measurements.lock().record_nearest(page.nearest);
    }
    page.write(request, reply);
}

/// Writes the reply to a command from the parts of all leaders.
pub fn merge(store: &Store, args: Args<'_>, parts: &[&[u8]], reply: &mut ReplyWriter) -> Result<(), Failure> {
    let index = catalog::find(store, &args[1])?;
    if is_info(args) {
        let (mut stats, mut progress) = (Stats::default(), 1.0);
        for mut part in parts.iter().copied() {
            progress = f64::from_le_bytes(page::take(&mut part).ok_or(Failure::Unreadable)?).min(progress);
            stats.add(&Stats::decode(part).ok_or(Failure::Unreadable)?);
        }
        index.definition.write_info(&stats, progress, reply);
        return Ok(());
    }
    let request = parse(&index, args)?;
    let pages =
        parts.iter().map(|part| Page::decode(part)).collect::<Option<_>>().ok_or(Failure::Unreadable)?;
    finish(&index, &request, &Page::merge(pages, &request), reply);
    Ok(())
}
