//! Loads a snapshot into a keyspace, on several threads.

use std::cell::Cell;
use std::cmp::Reverse;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::{panic, thread};

use crossbeam_channel::Sender;
use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::capture::Captured;
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::value::limits::Limits;
use parking_lot::Mutex;

use crate::snapshot::progress::Progress;
use crate::snapshot::read::blocks::{Piece, StoredBlock};
use crate::snapshot::read::{Damage, ReadError, Snapshot};

/// The length of each thread's queue of blocks.
const WAITING: usize = 8;
/// A smaller file is loaded on the calling thread, because that is faster than starting threads.
const ALONE_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loaded {
    /// The number of inserted keys.
    pub keys: u64,
    /// The corrupt parts in file order, whose keys are missing. Empty unless the file was opened for repair.
    pub damage: Vec<Damage>,
}

/// Keeps a load within a memory limit. The inserting threads call it while they hold no shard lock.
pub trait Admission: Sync {
    /// Blocks of more than this size are decoded one at a time.
    fn large_bytes(&self) -> u64;

    /// Called while a large value is decoded, when `done` of its `total` bytes have been read. If it returns false, the
    /// block is left out, and the caller must discard the load.
    fn during_block(&self, done: u64, total: u64) -> bool;

    fn after_block(&self);

    /// Called before a large block of `raw_bytes` is decoded in file order. If it returns false, the load is cancelled.
    fn before_large_block(&self, _raw_bytes: u64) -> bool {
        true
    }

    /// Whether the large blocks are loaded before all others, the largest first. That reads the file twice.
    fn is_largest_first(&self) -> bool {
        false
    }
}

struct Loader<'a> {
    snapshot: &'a Snapshot,
    keyspace: &'a Keyspace,
    limits: Limits,
    progress: &'a Progress,
    admission: Option<&'a dyn Admission>,
    /// Locked while a large block is loaded, so that only one is in progress. Its value cannot be evicted until it is
    /// inserted.
    large_block: Mutex<()>,
    /// Set after an error or a cancellation.
    is_over: AtomicBool,
    /// The first disk error of a thread that decodes.
    error: OnceLock<ReadError>,
}

/// Loads a snapshot into an empty keyspace. The calling thread reads the file, and `threads` other threads insert the
/// keys, including expired keys. `admission` keeps the load within a memory limit.
///
/// # Errors
/// Reading failed or was cancelled, or the file is corrupt and was not opened for repair. Some keys may already have
/// been inserted.
pub fn load(
    snapshot: &Snapshot,
    keyspace: &Keyspace,
    threads: usize,
    limits: Limits,
    progress: &Progress,
    admission: Option<&dyn Admission>,
) -> Result<Loaded, ReadError> {
    let loader = Loader {
        snapshot,
        keyspace,
        limits,
        progress,
        admission,
        large_block: Mutex::new(()),
        is_over: AtomicBool::new(false),
        error: OnceLock::new(),
    };
    let (large_keys, mut damage) = loader.load_largest()?;
    let (read, keys, found) =
        if snapshot.bytes() < ALONE_BYTES_MAX { loader.load_alone() } else { loader.load_on(threads.max(1)) };
    let keys = large_keys + keys;
    damage.extend(found);
    loader.error.into_inner().map_or(read, Err)?;
    damage.sort_by_key(|damage| damage.offset);
    match damage.first() {
        Some(first) if !snapshot.repairs() => Err(snapshot.damaged(first.clone())),
        _ => Ok(Loaded { keys, damage }),
    }
}

/// The result of reading, the number of inserted keys, and the corruption found.
type Outcome = (Result<(), ReadError>, u64, Vec<Damage>);

impl Loader<'_> {
    /// Whether a block is loaded by `load_largest`.
    fn is_early(&self, stored: &StoredBlock) -> bool {
        self.admission.is_some_and(|it| it.is_largest_first() && stored.block.raw > it.large_bytes())
    }

    /// Inserts the large blocks if `Admission::is_largest_first` is true. `read` reports the corrupt parts of the file
    /// afterwards.
    fn load_largest(&self) -> Result<(u64, Vec<Damage>), ReadError> {
        let (mut blocks, mut early) = (self.snapshot.blocks(), Vec::new());
        while self.admission.is_some_and(Admission::is_largest_first)
            && let Some(piece) = blocks.next_piece().map_err(|error| self.snapshot.disk_error(error))?
        {
            if let Piece::Block(stored) = piece
                && self.is_early(&stored)
            {
                early.push(stored);
            }
        }
        early.sort_by_key(|stored| Reverse(stored.block.raw));
        Ok(self.work(early))
    }

    /// Reads the file and then inserts its keys, on the calling thread.
    fn load_alone(&self) -> Outcome {
        let (sender, work) = crossbeam_channel::unbounded();
        let mut damage = Vec::new();
        let read = self.read(&[sender], &mut damage);
        let (keys, found) = self.work(work);
        damage.extend(found);
        (read, keys, damage)
    }

    /// Reads the file while `threads` other threads insert its keys.
    fn load_on(&self, threads: usize) -> Outcome {
        thread::scope(|scope| {
            let work = |_| {
                let (sender, work) = crossbeam_channel::bounded(WAITING);
                (sender, scope.spawn(|| self.work(work)))
            };
            let (senders, threads): (Vec<_>, Vec<_>) = (0..threads).map(work).unzip();
            let mut damage = Vec::new();
            let read = self.read(&senders, &mut damage);
            drop(senders);
            let mut keys = 0;
            for thread in threads {
                let (put, found) = thread.join().unwrap_or_else(|cause| panic::resume_unwind(cause));
                keys += put;
                damage.extend(found);
            }
            (read, keys, damage)
        })
    }

    /// Reads the file and assigns blocks to threads by shard, which keeps lock contention low.
    fn read(&self, threads: &[Sender<StoredBlock>], damage: &mut Vec<Damage>) -> Result<(), ReadError> {
        let mut blocks = self.snapshot.blocks();
        while !self.is_over.load(Relaxed) {
            if self.progress.is_cancelled() {
                self.is_over.store(true, Relaxed);
                return Err(ReadError::Cancelled);
            }
            match blocks.next_piece().map_err(|error| self.snapshot.disk_error(error))? {
                Some(Piece::Block(stored)) if self.is_early(&stored) => {}
                Some(Piece::Block(stored @ StoredBlock { block, offset, .. })) => {
                    self.progress.set_bytes(offset + block.stored);
                    let thread = &threads[block.shard as usize % threads.len()];
                    if thread.send(stored).is_err() {
                        // The thread has panicked. Joining it propagates the panic.
                        return Ok(());
                    }
                }
                Some(Piece::Damage(found)) => self.note(damage, found),
                None => return Ok(()),
            }
        }
        Ok(())
    }

    fn note(&self, damage: &mut Vec<Damage>, found: Damage) {
        damage.push(found);
        if !self.snapshot.repairs() {
            self.is_over.store(true, Relaxed);
        }
    }

    /// Inserts the entries of the received blocks. Returns their count and the corruption found.
    fn work(&self, work: impl IntoIterator<Item = StoredBlock>) -> (u64, Vec<Damage>) {
        let (mut keys, mut damage) = (0, Vec::new());
        for stored @ StoredBlock { block, offset, .. } in work {
            if self.is_over.load(Relaxed) {
                continue;
            }
            let if_large = self.admission.filter(|it| block.raw > it.large_bytes());
            let _turn = if_large.map(|_| self.large_block.lock());
            if if_large.is_some_and(|it| !it.is_largest_first() && !it.before_large_block(block.raw)) {
                self.error.get_or_init(|| ReadError::Cancelled);
                self.is_over.store(true, Relaxed);
                continue;
            }
            let is_admitted = Cell::new(true);
            let proceed = |done| {
                is_admitted.set(
                    is_admitted.get() && self.admission.is_none_or(|it| it.during_block(done, block.raw)),
                );
                is_admitted.get()
            };
            match self.snapshot.unpack(stored, &self.limits, &proceed) {
                _ if !is_admitted.get() => {}
                Ok(entries) => {
                    let (all, put) = (entries.len(), self.put(entries));
                    self.admission.inspect(|admission| admission.after_block());
                    keys += put as u64;
                    self.progress.add_keys(put as u64);
                    if put < all {
                        let reason = format!("{} duplicate keys", all - put);
                        self.note(&mut damage, Damage { offset, reason });
                    }
                }
                Err(ReadError::Damaged { damage: found, .. }) => self.note(&mut damage, found),
                Err(error) => {
                    self.error.get_or_init(|| error);
                    self.is_over.store(true, Relaxed);
                }
            }
        }
        (keys, damage)
    }

    /// Inserts entries, grouped by shard. Returns how many were new.
    fn put(&self, entries: Vec<Captured<Entry>>) -> usize {
        let (hasher, time) = (self.keyspace.hasher(), self.snapshot.head().time);
        let hashed = entries.into_iter().map(|captured| (hasher.hash(captured.entry.key()), captured));
        let mut hashed: Vec<_> = hashed.collect();
        let shard = |(hash, _): &(u64, Captured<Entry>)| self.keyspace.shard_of(*hash);
        if !hashed.is_sorted_by_key(shard) {
            hashed.sort_by_key(shard);
        }
        let mut put = 0;
        let mut rest = hashed.into_iter().peekable();
        while let Some(number) = rest.peek().map(shard) {
            let mut locked = self.keyspace.lock(number);
            while let Some((hash, captured)) = rest.next_if(|next| shard(next) == number) {
                put += usize::from(locked.put_back(hash, captured, time));
            }
        }
        put
    }
}
