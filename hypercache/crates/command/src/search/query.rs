//! Runs a command on an index over the shards that this node leads, and merges the parts of a sharded store.
//!
//! Each leader of a sharded store replies with its part as a bulk string, which none of the commands otherwise returns.

use std::time::{Duration, Instant};

use hypercache_base::budget::{BUDGET, Purpose};
use hypercache_config::setting::Slot;
use hypercache_data::keyspace::shard::Shard;
use hypercache_resp::{Args, Protocol, ReplyWriter};
use hypercache_search::{Activity, Aggregation, Hit, Matches, Request, Stats};
use hypercache_store::clock::unix_millis;
use hypercache_store::{Registry, Store};
use parking_lot::RwLockReadGuard;

use crate::context::Locks;
use crate::search::live::{FREE_BYTES_MIN, LOCK_WAIT, LiveIndex, State, Step};
use crate::search::page::{Page, Row};
use crate::search::shards::Shards;
use crate::search::{Failure, aggregation, catalog, cursors, index_name, page};

/// The most attempts of a search whose hits are removed or changed before they are read.
const ATTEMPTS: usize = 3;
/// How long a transaction or a script waits for another client's search.
const BLOCKED_MAX: Duration = Duration::from_millis(500);
/// The highest progress that `FT.INFO` reports while the index has not caught up with the store.
const PROGRESS_BEHIND: f64 = 0.99;

/// One command on an index.
pub struct Query<'a> {
    store: &'a Store,
    shards: Shards<'a>,
    /// Whether this node leads each shard. Without replicas, it also leads the empty shards of other nodes' partitions.
    led: Vec<bool>,
    is_sharded: bool,
    began: Instant,
    /// The time limit of the command. Zero means no limit.
    timeout: Duration,
    /// Whether returning the fields of a key counts as an access.
    touches: bool,
    /// Returns false once the client has disconnected.
    is_awaited: &'a dyn Fn() -> bool,
}

/// A parsed `FT.SEARCH` or `FT.AGGREGATE`.
enum Parsed {
    Search(Request),
    Aggregation(Aggregation),
}

impl Parsed {
    fn new(index: &LiveIndex, args: Args<'_>) -> Result<Self, Failure> {
        let options = args.from(2);
        Ok(if is(args, "FT.AGGREGATE") {
            Self::Aggregation(Aggregation::parse(&index.definition, options)?)
        } else {
            Self::Search(Request::parse(&index.definition, options)?)
        })
    }

    fn request(&self) -> &Request {
        let (Self::Search(request) | Self::Aggregation(Aggregation { request, .. })) = self;
        request
    }

    fn request_mut(&mut self) -> &mut Request {
        let (Self::Search(request) | Self::Aggregation(Aggregation { request, .. })) = self;
        request
    }
}

/// The hits that still match, each with its place in `encoded`.
struct Loaded {
    hits: Vec<(Hit, std::ops::Range<usize>)>,
    encoded: Vec<u8>,
}

impl<'a> Query<'a> {
    /// Creates a query. `locks` must hold either all shards of the store or no shard.
    pub fn new(registry: &Registry, store: &'a Store, locks: &'a mut Locks<'_>) -> Self {
        let keyspace = store.keyspace();
        let led = (0..keyspace.shards()).map(|shard| locks.led(registry, store, shard)).collect();
        let held = locks.shards_of(store.index()).collect();
        Self {
            store,
            shards: Shards { keyspace, held },
            led,
            is_sharded: registry.streams().is_some() && store.group().is_sharded(),
            began: Instant::now(),
            timeout: Duration::from_millis(registry.settings.get(const { Slot::of("search.timeout") })),
            touches: true,
            is_awaited: &|| true,
        }
    }

    /// Adapts the query to a client that was parked at `began`.
    #[must_use]
    pub fn for_client(self, began: Instant, touches: bool, is_awaited: &'a dyn Fn() -> bool) -> Self {
        Self { began, touches, is_awaited, ..self }
    }

    /// Runs the command, or this leader's part of it.
    pub fn run(mut self, args: Args<'_>, reply: &mut ReplyWriter) -> Result<(), Failure> {
        let is_locked = !self.shards.held.is_empty();
        // A transaction or a script can search a sharded store only in a cluster of one node.
        let is_part = self.is_sharded && !is_locked;
        let is_led = if is_part { self.led.contains(&true) } else { !self.led.contains(&false) };
        if !is_led || self.store.is_frozen() && !is_locked {
            return Err(Failure::NotLed);
        }
        let index = catalog::find(self.store, index_name(args).unwrap_or_default())?;
        if is(args, "FT.INFO") {
            return self.info(&index, is_part, reply);
        }
        if is(args, "FT.CURSOR") {
            // The cursor is on the node that has merged the parts, so each leader's part is empty.
            if is_part {
                reply.bulk("");
                return Ok(());
            }
            return aggregation::use_cursor(&index, args, reply);
        }
        let mut parsed = self.parse(&index, args)?;
        if is_part {
            parsed.request_mut().widen();
        }
        let began = Instant::now();
        let result = self.search(&index, &mut parsed, is_part, reply);
        let mut measurements = index.measurements.lock();
        measurements.duration.record(began.elapsed().as_secs_f64());
        measurements.timeouts += u64::from(matches!(result, Err(Failure::Timeout { .. })));
        result
    }

    fn parse(&mut self, index: &LiveIndex, args: Args<'_>) -> Result<Parsed, Failure> {
        let parsed = Parsed::new(index, args)?;
        self.timeout = parsed.request().timeout_ms.map_or(self.timeout, Duration::from_millis);
        Ok(parsed)
    }

    /// Waits for the index as a search does, but for half as long, and then reports the progress instead of failing.
    fn info(&mut self, index: &LiveIndex, is_part: bool, reply: &mut ReplyWriter) -> Result<(), Failure> {
        self.timeout /= 2;
        let progress_max = if self.catch_up(index).is_ok() { 1.0 } else { PROGRESS_BEHIND };
        self.timeout = Duration::ZERO;
        let mut stats = self.lock(index)?.stats(|shard| self.led[shard]);
        stats.queries = index.measurements.lock().queries;
        if progress_max < 1.0 {
            stats.documents = self.count_documents(index)?;
        }
        let progress = self.progress(index).min(progress_max);
        if is_part {
            reply.bulk([&progress.to_le_bytes()[..], &stats.encode()].concat());
        } else {
            write_info(index, &stats, progress, reply);
        }
        Ok(())
    }

    /// The number of documents that the index will have once it has caught up. Counting is much faster than indexing.
    fn count_documents(&self, index: &LiveIndex) -> Result<u64, Failure> {
        let (mut is_current, mut documents) = (vec![false; self.led.len()], 0);
        for shard in (0..self.led.len()).filter(|shard| self.led[*shard]) {
            is_current[shard] = self.read_shard(index, shard, |data| index.is_current(data, shard))?;
            let mut next = (!is_current[shard]).then(|| self.shards.keyspace.first_position(shard));
            while let Some(position) = next {
                next =
                    self.read_shard(index, shard, |data| index.count_from(data, position, &mut documents))?;
            }
        }
        Ok(documents + self.lock(index)?.stats(|shard| is_current[shard]).documents)
    }

    fn search(
        &mut self,
        index: &LiveIndex,
        parsed: &mut Parsed,
        is_part: bool,
        reply: &mut ReplyWriter,
    ) -> Result<(), Failure> {
        let is_large = matches!(parsed, Parsed::Aggregation(_));
        let request = parsed.request_mut();
        let mut attempts = 1;
        let (total, nearest, Loaded { hits, encoded }) = loop {
            let Matches { total, hits, nearest, .. } = self.find_sorted(index, request, is_large)?;
            let found = hits.len();
            let loaded = self.load(index, request, hits, reply.protocol())?;
            let lost = found - loaded.hits.len();
            let has_no_successor = found as u64 == total && request.knn().is_none();
            if lost == 0 || has_no_successor || attempts == ATTEMPTS {
                break (total - lost as u64, nearest, loaded);
            }
            attempts += 1;
        };
        // A part is copied twice on its way to the reply.
        let sent = |(hit, place): &(Hit, std::ops::Range<usize>)| 2 * (place.len() + 2 * hit.order.len());
        let part_bytes = if is_part { hits.iter().map(sent).sum() } else { 0 };
        BUDGET
            .check(Purpose::Reply, hits.len() * size_of::<Row<'_>>() + part_bytes)
            .map_err(Failure::Refused)?;
        let ranks: Vec<_> = hits.iter().filter(|_| is_part).map(|(hit, _)| hit.rank()).collect();
        let rows = hits.iter().enumerate().map(|(at, (hit, place))| Row {
            rank: ranks.get(at).map_or(&[], Vec::as_slice),
            order: &hit.order,
            distance: hit.distance.unwrap_or(0.0) as f32,
            encoded: &encoded[place.clone()],
        });
        let mut page = Page { total, nearest: nearest.map(|it| it as f32), rows: rows.collect() };
        page.rows.sort_by_key(|row| row.order);
        if is_part {
            reply.bulk(page.encode());
            return Ok(());
        }
        self.finish(index, parsed, &page, reply)
    }

    /// Writes the reply from the hits of all shards.
    fn finish(
        &self,
        index: &LiveIndex,
        parsed: &Parsed,
        page: &Page<'_>,
        reply: &mut ReplyWriter,
    ) -> Result<(), Failure> {
        index.measurements.lock().record(parsed.request(), page.nearest);
        if let Parsed::Aggregation(aggregation) = parsed {
            return aggregation::finish(index, aggregation, page, || self.check(index), reply);
        }
        page.write(parsed.request(), reply);
        Ok(())
    }

    /// As `find`, and reads the texts that the order depends on and that the index lacks.
    fn find_sorted(
        &mut self,
        index: &LiveIndex,
        request: &mut Request,
        is_large: bool,
    ) -> Result<Matches, Failure> {
        let keyspace = self.shards.keyspace;
        for _ in 0..ATTEMPTS {
            let matches = self.find(index, request, is_large)?;
            if matches.unsorted.is_empty() {
                return Ok(matches);
            }
            let mut unchecked_bytes = 0;
            for (key, shard) in matches.unsorted {
                let read = |data: &Shard| {
                    index.with_document(data.see(keyspace.hashed(&key)), data.time(unix_millis()), |it, _| {
                        Some(it)
                    })
                };
                let document = self.read_shard(index, shard, read)?.map_err(|_| Failure::Damaged(key))?;
                unchecked_bytes += document.map_or(0, |document| request.learn_text(&document));
                if unchecked_bytes >= FREE_BYTES_MIN {
                    BUDGET
                        .check(Purpose::Reply, std::mem::take(&mut unchecked_bytes))
                        .map_err(Failure::Refused)?;
                }
            }
        }
        // Only keys that were written during this command can still be out of order.
        self.find(index, request, is_large)
    }

    fn read_shard<R>(
        &self,
        index: &LiveIndex,
        shard: usize,
        mut read: impl FnMut(&Shard) -> R,
    ) -> Result<R, Failure> {
        loop {
            self.check(index)?;
            if let Some(result) = self.shards.read(shard, LOCK_WAIT, &mut read) {
                return Ok(result);
            }
        }
    }

    fn find(&mut self, index: &LiveIndex, request: &Request, is_large: bool) -> Result<Matches, Failure> {
        loop {
            self.catch_up(index)?;
            let state = self.lock(index)?;
            // A swap or a full sync may have restarted the build since.
            if self.progress(index) == 1.0 {
                state.require_whole(|shard| self.led[shard])?;
                let search =
                    |stop: &dyn Fn() -> bool| state.index.search(request, &|shard| self.led[shard], stop);
                return aggregation::supervise(|| self.check(index), is_large, search);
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
                // The index is new data, so memory is freed for it as for a write.
                Step::NoMemory => {
                    drop(BUDGET.charge(Purpose::Write, FREE_BYTES_MIN).map_err(|_| Failure::NoMemory)?);
                }
                Step::Worked => blocked_since = None,
                // A transaction or a script blocks other clients while it holds the shards, so limit its wait.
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
        BUDGET.check(Purpose::Reply, size_of_val(&*found)).map_err(Failure::Refused)?;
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

fn is(args: Args<'_>, command: &str) -> bool {
    args[0].eq_ignore_ascii_case(command.as_bytes())
}

fn write_info(index: &LiveIndex, stats: &Stats, progress: f64, reply: &mut ReplyWriter) {
    let (cursors, all_cursors) = (index.cursors.count(), cursors::count_all());
    let activity = Activity { progress, cursors, all_cursors, cursors_max: cursors::CURSORS_MAX };
    index.definition.write_info(stats, activity, reply);
}

/// Writes the reply to a command from the parts of all leaders. The timeout begins again.
pub fn merge(
    mut query: Query<'_>,
    args: Args<'_>,
    parts: &[&[u8]],
    reply: &mut ReplyWriter,
) -> Result<(), Failure> {
    let index = catalog::find(query.store, index_name(args).unwrap_or_default())?;
    if is(args, "FT.CURSOR") {
        return aggregation::use_cursor(&index, args, reply);
    }
    if is(args, "FT.INFO") {
        let (mut stats, mut progress) = (Stats::default(), 1.0);
        for mut part in parts.iter().copied() {
            progress = f64::from_le_bytes(page::take(&mut part).ok_or(Failure::Unreadable)?).min(progress);
            stats.add(Stats::decode(part, index.definition.field_count()).ok_or(Failure::Unreadable)?);
        }
        write_info(&index, &stats, progress, reply);
        return Ok(());
    }
    let parsed = query.parse(&index, args)?;
    BUDGET.check(Purpose::Reply, parts.iter().map(|part| 2 * part.len()).sum()).map_err(Failure::Refused)?;
    let pages =
        parts.iter().map(|part| Page::decode(part)).collect::<Option<_>>().ok_or(Failure::Unreadable)?;
    query.finish(&index, &parsed, &Page::merge(pages, parsed.request()), reply)
}

#[cfg(test)]
mod tests;
