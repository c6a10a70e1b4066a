//! Captures a partition that this node leads, with the copy-on-write mechanism of snapshots.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_command::context::{Locks, Place, Places};
use hypercache_data::keyspace::capture::DAMAGED;
use hypercache_persistence_files::backup::frame::{Encoder, KeyBlock, Kind};
use hypercache_persistence_files::snapshot::parcel::{CaptureChunk, ShardCapture};
use hypercache_session::pending_commit::PendingCommit;
use hypercache_store::captures::{Claim, Scope, Work};
use hypercache_store::clock::unix_millis;
use hypercache_store::pressure::Level;
use hypercache_store::streams::Partition;
use hypercache_store::{Registry, Store};
use hypercache_system::background::Yielder;
use tokio::sync::mpsc;

use crate::outbox::{Outbox, STALL_TIMEOUT, Sender};
use crate::{ImageError, Pages, Priority, Source};

/// The size of a page.
const PAGE_BYTES: usize = 1 << 20;
/// The size of a page under memory pressure. Several pages are in flight to the reader at a time.
const SMALL_PAGE_BYTES: usize = 128 << 10;
/// Entries captured during one hold of a shard's lock.
const ENTRIES_PER_STEP: usize = 64;
/// How long one attempt waits for a shard's lock.
const LOCK_TIMEOUT: Duration = Duration::from_millis(10);
/// Old values that writes have set aside may use this much memory, or a quarter of the data if that is more.
const BUFFER_BYTES_MIN: u64 = 64 << 20;

impl Source {
    /// Begins to capture a partition. On a standalone node, the only partition has all keys.
    pub fn capture(&self, partition: Partition, only: Option<String>, priority: Priority) -> Pages {
        let (sender, pages) = mpsc::channel(1);
        let source = self.clone();
        tokio::spawn(async move {
            let result = source.send_pages(partition, only, priority, &sender).await.map(|()| Bytes::new());
            // The reader may be gone.
            drop(sender.send_timeout(result, STALL_TIMEOUT).await);
        });
        pages
    }

    async fn send_pages(
        &self,
        partition: Partition,
        only: Option<String>,
        priority: Priority,
        sender: &Sender,
    ) -> Result<(), ImageError> {
        // If the claim fails, the caller repeats the request. The backup keeps its place in the queue meanwhile.
        let claim = self.registry.captures.try_claim(Work::Backup, self.scope_of(partition));
        let (source, claim) = (self.clone(), claim.ok_or(ImageError::Busy)?);
        self.registry.note_backup();
        self.registry.note_held();
        let begun = tokio::task::spawn_blocking(move || source.begin(partition, only, claim, || {})).await;
        let (mut capture, due) = begun.map_err(ImageError::failed)??;
        // Like a reply, the image must not contain a write that a failover could undo.
        let committed = tokio::time::timeout(STALL_TIMEOUT, self.durability.committed(&due)).await;
        committed.map_err(ImageError::failed)?.map_err(ImageError::failed)?;
        let mut outbox = Outbox::new(sender.clone(), self.registry.captures.clone(), self.data_dir.clone());
        capture.yielder = (priority == Priority::Background).then(Yielder::begin);
        let send = move || capture.send_to(&mut outbox).and_then(|()| outbox.finish());
        tokio::task::spawn_blocking(send).await.map_err(ImageError::failed)?
    }

    /// The keys that a capture of this partition has to claim.
    pub fn scope_of(&self, partition: Partition) -> Scope {
        if self.view.is_some() { Scope::Partition(partition) } else { Scope::Node }
    }

    /// Starts the capture of every shard of the partition at one moment, at which `at_start` runs.
    pub(super) fn begin(
        &self,
        partition: Partition,
        only: Option<String>,
        claim: Claim,
        at_start: impl FnOnce(),
    ) -> Result<(Capture, PendingCommit), ImageError> {
        let registry = &*self.registry;
        if self.durability.loading.is_active() {
            return Err(ImageError::failed("the node is loading its data"));
        }
        if usize::from(partition.number) >= partition.group.partitions(registry.partitions()) {
            return Err(ImageError::failed("there is no such partition"));
        }
        let epoch = registry.epoch();
        let shards = registry.shards_of(partition);
        let is_included = |store: &&Store| self.view.is_none() || store.group() == partition.group;
        let places: Places = registry
            .named()
            .filter(is_included)
            .filter(|store| only.as_ref().is_none_or(|name| store.name() == *name))
            .flat_map(|store| shards.clone().map(|shard| Place { store: store.index(), shard, hash: 0 }))
            .collect();
        let mut locks =
            Locks::of_places(registry, places.clone()).map_err(|error| ImageError::failed(error.text))?;
        if registry.has_frozen_store() || registry.epoch() != epoch || only.is_some() && places.is_empty() {
            return Err(ImageError::failed("a store is being created, dropped or migrated"));
        }
        if !self.leads(partition) {
            return Err(ImageError::failed("the partition's leader is changing"));
        }
        let mut capture = Capture::new(Arc::clone(&self.registry), claim);
        let mut due = PendingCommit::default();
        for (number, place) in (0..).zip(places) {
            let store = registry.get(place.store).ok_or_else(store_dropped)?;
            let shard = locks.shard(place).ok_or_else(store_dropped)?;
            capture.packing.begin(number, shard).map_err(|_| ImageError::Busy)?;
            capture.shards.push(CapturedShard { store: store.shared_as(), place, is_complete: false });
            let section = registry.section(store, place.shard);
            if let Some(awaited) = registry.streams().and_then(|streams| streams.unconfirmed(section)) {
                due.add_replicated(awaited);
            }
        }
        at_start();
        Ok((capture, due))
    }

    /// Whether this node may serve reads of a partition whose shards are locked.
    fn leads(&self, partition: Partition) -> bool {
        let Some(view) = &self.view else { return true };
        let now = Instant::now();
        let leader = view.map().get(partition).and_then(|partition| partition.leader);
        leader.is_some()
            && leader == view.me()
            && view.may_serve_at(now)
            && self.registry.streams().is_none_or(|streams| streams.leads(partition))
    }
}

fn store_dropped() -> ImageError {
    ImageError::failed("a store was dropped")
}

struct CapturedShard {
    /// The ID of the shard's store when the capture began.
    store: u64,
    place: Place,
    is_complete: bool,
}

/// A capture in progress. It stays valid if the node stops leading the partition.
pub(super) struct Capture {
    registry: Arc<Registry>,
    packing: ShardCapture,
    claim: Claim,
    time: u64,
    shards: Vec<CapturedShard>,
    /// The first shard that is not complete.
    current: usize,
    encoder: Encoder,
    buffer_limit: u64,
    /// Only at background priority.
    yielder: Option<Yielder>,
}

impl Capture {
    fn new(registry: Arc<Registry>, claim: Claim) -> Self {
        Self {
            buffer_limit: BUFFER_BYTES_MIN.max(registry.used_bytes() / 4),
            registry,
            packing: ShardCapture::new(rand::random(), &claim.control),
            claim,
            time: unix_millis(),
            shards: Vec::new(),
            current: 0,
            encoder: Encoder::default(),
            yielder: None,
        }
    }

    /// Encodes the whole image and releases the claim. Blocks the thread.
    fn send_to(mut self, outbox: &mut Outbox) -> Result<(), ImageError> {
        let mut frames = Vec::new();
        while let Some(parcel) = self.next_parcel()? {
            self.encode(parcel, &mut frames, outbox)?;
            if frames.len() >= self.page_bytes() {
                self.send(&mut frames, outbox)?;
            }
        }
        self.encoder.push(Kind::End, &[], &mut frames);
        self.send(&mut frames, outbox)
    }

    fn page_bytes(&self) -> usize {
        if self.registry.pressure.level() == Level::Normal { PAGE_BYTES } else { SMALL_PAGE_BYTES }
    }

    /// The next parcel that has entries, or none at the end. Blocks the thread.
    pub(super) fn next_parcel(&mut self) -> Result<Option<CaptureChunk>, ImageError> {
        let mut progressed = Instant::now();
        loop {
            while let Some(parcel) = self.packing.next() {
                match parcel {
                    CaptureChunk::Finished(shard) => self.shards[shard as usize].is_complete = true,
                    CaptureChunk::Lost(_) => return self.check().and(Err(store_dropped())),
                    CaptureChunk::Damaged => return Err(ImageError::failed(DAMAGED)),
                    entries => return Ok(Some(entries)),
                }
            }
            while self.shards.get(self.current).is_some_and(|shard| shard.is_complete) {
                self.current += 1;
            }
            let Some(shard) = self.shards.get(self.current) else { return Ok(None) };
            let place = shard.place;
            if let Some(yielder) = &mut self.yielder {
                yielder.step();
            }
            if self.step(place) {
                progressed = Instant::now();
            } else if progressed.elapsed() > STALL_TIMEOUT {
                return Err(ImageError::failed("timed out waiting for a shard"));
            } else {
                // Either a script holds the lock, or the keys were flushed and the freeing thread is capturing them.
                std::thread::sleep(Duration::from_millis(1));
            }
        }
    }

    /// The index that a parcel's store had when the capture began.
    pub(super) fn store_index(&self, shard: u32) -> usize {
        self.shards[shard as usize].place.store
    }

    /// Fails if the capture was cancelled, or if the old values that writes have set aside take too much memory.
    pub(super) fn check(&self) -> Result<(), ImageError> {
        if let Some(reason) = self.claim.cancellation() {
            return Err(ImageError::Failed(format!("the capture was cancelled ({reason})")));
        }
        if self.packing.waiting_bytes() > self.buffer_limit {
            return Err(ImageError::failed("keys change faster than the backup reads them"));
        }
        Ok(())
    }

    fn encode(
        &mut self,
        parcel: CaptureChunk,
        frames: &mut Vec<u8>,
        outbox: &mut Outbox,
    ) -> Result<(), ImageError> {
        match parcel {
            CaptureChunk::Entries { shard, bytes } => {
                let payload = KeyBlock::encode(self.shards[shard as usize].store, self.time, &bytes);
                self.encoder.push(Kind::Keys, &payload.map_err(ImageError::failed)?, frames);
            }
            CaptureChunk::Large { shard, entry } => {
                let (mut encoder, origin) = (self.encoder, (self.shards[shard as usize].store, self.time));
                let sent = encoder.stream_large(origin, &entry, &mut |piece| {
                    frames.extend_from_slice(piece);
                    if frames.len() < self.page_bytes() {
                        return Ok(());
                    }
                    self.send(frames, outbox).map_err(io::Error::other)
                });
                sent.map_err(ImageError::failed)?;
                self.encoder = encoder;
            }
            CaptureChunk::Finished(_) | CaptureChunk::Lost(_) | CaptureChunk::Damaged => {}
        }
        Ok(())
    }

    /// Captures more of a shard, which `SWAPDB` may have moved to another store. Returns whether the shard was found.
    fn step(&self, place: Place) -> bool {
        self.registry.get(place.store).into_iter().chain(self.registry.all()).any(|store| {
            let locked = store.keyspace().try_lock_for(place.shard, LOCK_TIMEOUT);
            locked.is_some_and(|mut shard| self.packing.step(&mut shard, ENTRIES_PER_STEP))
        })
    }

    /// Moves `frames` into the outbox. Waits for a slow reader, unless the capture was asked to hurry or the old values
    /// fill half of their buffer. In those cases the pages are spooled.
    fn send(&self, frames: &mut Vec<u8>, outbox: &mut Outbox) -> Result<(), ImageError> {
        let is_hurried = || {
            self.check()?;
            self.registry.note_backup();
            Ok(self.claim.control.is_hurried() || self.packing.waiting_bytes() > self.buffer_limit / 2)
        };
        let mut frames = Bytes::from(std::mem::take(frames));
        while !frames.is_empty() {
            outbox.send(&frames.split_to(frames.len().min(2 * PAGE_BYTES)), is_hurried)?;
        }
        Ok(())
    }
}
