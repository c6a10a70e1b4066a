//! Replays the WAL on several threads. Each owns some of the shards and sees the records in order.

use std::panic;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::Arc;
use std::sync::Barrier;
use std::thread;

use crossbeam_channel::Receiver;
use crossbeam_channel::Sender;
use hashbrown::HashMap;

use crate::allocator;
use crate::config::RecoverTo;
use crate::config::Recovery;
use crate::engine::replay::Destination;
use crate::engine::replay::Replay;
use crate::engine::replay::ReplayError;
use crate::engine::replay::Scope;
use crate::persistence::Manifest;
use crate::persistence::log::read;
use crate::persistence::log::read::Block;
use crate::persistence::log::read::Damage;
use crate::persistence::log::read::Ending;
use crate::persistence::log::read::Item;
use crate::persistence::log::read::Reader;
use crate::persistence::log::segment;
use crate::persistence::log::segment::Segment;
use crate::persistence::position::Notes;
use crate::persistence::record;
use crate::persistence::record::Malformed;
use crate::recovery::startup::Found;
use crate::recovery::startup::Opening;
use crate::recovery::startup::RecoveryError;
use crate::store::recorder::Sequence;
use crate::telemetry::Event;
use crate::telemetry::TraceContext;
use crate::telemetry::events::persistence::DamageFound;

/// Records that are handed out together, at least: with few, handing them out takes longer than making them.
const RECORDS_MIN: usize = 1024;
/// Bytes that are enough, however few records they are.
const BYTES_MIN: u64 = 1 << 20;
/// Portions that may wait for a thread.
const AHEAD: usize = 8;
/// A log of fewer bytes is done with before threads have started.
const ALONE_BYTES_MAX: u64 = 64 << 10;

/// A portion of the log.
#[derive(Default)]
struct Portion {
    blocks: Vec<Block>,
    /// Which thread has each record, in order; none: nobody needs it. It ends where nothing more is wanted.
    threads: Vec<Option<usize>>,
    bytes: u64,
    /// A record changes several shards: one thread makes all while the others wait.
    together: bool,
}

impl Portion {
    fn is_full(&self) -> bool {
        self.threads.len() >= RECORDS_MIN || self.bytes >= BYTES_MIN
    }

    /// The records that a thread has.
    fn records_of(&self, number: usize) -> impl Iterator<Item = (&Block, Sequence, &[u8])> {
        let in_block = |block| Block::records(block).map(move |(sequence, record)| (block, sequence, record));
        let is_own = move |thread: &Option<usize>| thread.is_some_and(|own| self.together || own == number);
        let records = self.blocks.iter().flat_map(in_block).zip(&self.threads);
        records.filter(move |(_, thread)| is_own(thread)).map(|(record, _)| record)
    }
}

/// The first record that is not wanted, if one came, and what each thread has made.
type Replayed = (Result<Option<Sequence>, RecoveryError>, Vec<Result<Made, RecoveryError>>);

/// What became of some records.
#[derive(Debug, Default)]
struct Made {
    records: u64,
    refused: u64,
}

impl Opening<'_> {
    /// Makes the changes of the log, which has these segments, again that the stores do not have. The number of the next record.
    pub(super) fn replay_log(
        &self,
        manifest: &Manifest,
        (folder, segments): (&Path, Vec<Segment>),
        destinations: &HashMap<u64, Destination>,
        found: &mut Found,
    ) -> Result<Sequence, RecoveryError> {
        let needed = destinations.values().map(|there| there.covered).min();
        let from = needed.filter(|covered| *covered != Sequence::MAX).map_or(0, |covered| covered + 1);
        let bytes = segment::bytes_of(&segments);
        let mut reader = Reader::of(Arc::clone(&self.disk), segments, Some(manifest.log_id), from)?;
        let (read, made) = if bytes < ALONE_BYTES_MAX {
            self.replay_alone(&mut reader, destinations, found)
        } else {
            self.replay_together(&mut reader, destinations, found)
        };
        for made in made {
            let Made { records, refused } = made?;
            found.records += records;
            found.damages += refused;
        }
        if let Some(unwanted) = read? {
            return Ok(unwanted);
        }
        if let Some(Ending::Torn(tail)) = reader.ending() {
            found.cut_bytes = tail.bytes;
            read::cut(&*self.disk, folder, tail)
                .map_err(|error| RecoveryError::Disk { path: tail.path.clone(), error })?;
        }
        Ok(reader.next_sequence())
    }

    /// Reads the log, and then makes its changes.
    fn replay_alone(
        &self,
        reader: &mut Reader,
        destinations: &HashMap<u64, Destination>,
        found: &mut Found,
    ) -> Replayed {
        let (sender, portions) = crossbeam_channel::unbounded();
        let read = self.read_log(reader, &[sender], destinations, found);
        (read, vec![self.make_changes(0, &portions, &Barrier::new(1), destinations)])
    }

    /// Makes the changes of the log on all cores while it is read.
    fn replay_together(
        &self,
        reader: &mut Reader,
        destinations: &HashMap<u64, Destination>,
        found: &mut Found,
    ) -> Replayed {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let barrier = Barrier::new(threads);
        thread::scope(|scope| {
            let start = |number| {
                let (sender, portions) = crossbeam_channel::bounded(AHEAD);
                let (telemetry, barrier) = (self.telemetry, &barrier);
                let work =
                    move || telemetry.scope(|| self.make_changes(number, &portions, barrier, destinations));
                let trace = TraceContext::current();
                let traced = move || match trace {
                    Some(trace) => trace.scope(work),
                    None => work(),
                };
                (sender, scope.spawn(traced))
            };
            let (senders, workers): (Vec<_>, Vec<_>) = (0..threads).map(start).unzip();
            let read = self.read_log(reader, &senders, destinations, found);
            drop(senders);
            let join = |worker: thread::ScopedJoinHandle<'_, _>| {
                worker.join().unwrap_or_else(|cause| panic::resume_unwind(cause))
            };
            (read, workers.into_iter().map(join).collect())
        })
    }

    /// Reads the log and hands it out. The first record that is not wanted, if one came.
    fn read_log(
        &self,
        reader: &mut Reader,
        threads: &[Sender<Arc<Portion>>],
        destinations: &HashMap<u64, Destination>,
        found: &mut Found,
    ) -> Result<Option<Sequence>, RecoveryError> {
        let mut replay = Replay::new(self.registry, destinations);
        let mut portion = Portion::default();
        let hand_out = |portion: &mut Portion| {
            let portion = Arc::new(std::mem::take(portion));
            for thread in threads {
                // They take all that comes, whatever becomes of it.
                drop(thread.send(Arc::clone(&portion)));
            }
        };
        let mut unwanted = None;
        while let Some(item) = reader.next_item()? {
            match item {
                Item::Header(_) => {}
                Item::Damage(damage) => {
                    found.damages += 1;
                    self.tell_damage_of_log(damage)?;
                }
                Item::Block(block) => {
                    unwanted = self.add(block, &mut portion, (&mut replay, &mut found.notes), threads.len());
                    if portion.is_full() {
                        hand_out(&mut portion);
                    }
                    if unwanted.is_some() {
                        break;
                    }
                }
            }
        }
        hand_out(&mut portion);
        Ok(unwanted)
    }

    /// Adds records to a portion and finds out who has them. The first that is not wanted, if there is one.
    fn add(
        &self,
        block: Block,
        portion: &mut Portion,
        (replay, notes): (&mut Replay<'_>, &mut Notes),
        threads: usize,
    ) -> Option<Sequence> {
        let mut unwanted = None;
        for (sequence, record) in block.records() {
            if self.is_later(sequence, record) {
                unwanted = Some(sequence);
                break;
            }
            let scope = replay.scope(sequence, record, notes);
            portion.together |= scope == Scope::Several;
            portion.threads.push(match scope {
                Scope::Nothing => None,
                Scope::Shard(store, shard) => Some((store + shard) % threads),
                Scope::Several => Some(0),
            });
        }
        portion.bytes += block.bytes();
        portion.blocks.push(block);
        unwanted
    }

    fn make_changes(
        &self,
        number: usize,
        portions: &Receiver<Arc<Portion>>,
        barrier: &Barrier,
        destinations: &HashMap<u64, Destination>,
    ) -> Result<Made, RecoveryError> {
        let mut replay = Replay::new(self.registry, destinations);
        let (mut made, mut outcome) = (Made::default(), Ok(()));
        for portion in portions {
            if portion.together {
                barrier.wait();
            }
            // Who has failed keeps step with the others and changes nothing more; who panics would leave them waiting.
            if outcome.is_ok() && (!portion.together || number == 0) {
                let make = || self.make_portion(number, &portion, &mut replay, &mut made);
                outcome = panic::catch_unwind(AssertUnwindSafe(make)).unwrap_or(Err(RecoveryError::Panicked));
            }
            if portion.together {
                barrier.wait();
            }
            if number == 0 {
                self.loading.advance(portion.bytes, portion.threads.len() as u64);
            }
        }
        outcome.map(|()| made)
    }

    fn make_portion(
        &self,
        number: usize,
        portion: &Portion,
        replay: &mut Replay<'_>,
        made: &mut Made,
    ) -> Result<(), RecoveryError> {
        for (block, sequence, record) in portion.records_of(number) {
            // A flush, such as that of a full sync, spans shards.
            let before = portion.together.then(|| self.registry.held_bytes());
            let applied = replay.apply(sequence, record);
            if let Some(before) = before {
                allocator::purge_after_freeing(before.saturating_sub(self.registry.held_bytes()));
            }
            let Err(error) = applied else {
                made.records += 1;
                continue;
            };
            if let ReplayError::Malformed(newer @ Malformed::Version(_)) = error {
                // A repair would discard the record.
                return Err(RecoveryError::Disk {
                    path: block.path.clone(),
                    error: std::io::Error::other(newer),
                });
            }
            // Its bytes are whole, and yet it cannot be done again: what follows may rely on it.
            made.refused += 1;
            self.tell_damage_of_log(Damage {
                path: block.path.clone(),
                offset: block.offset,
                reason: format!("record {sequence}: {error}"),
                missing: sequence..sequence + 1,
            })?;
        }
        Ok(())
    }

    /// Whether a record is behind the moment that was asked for.
    fn is_later(&self, sequence: Sequence, record: &[u8]) -> bool {
        match self.settings.recover_to {
            None => false,
            Some(RecoverTo::Record(last)) => sequence > last,
            Some(RecoverTo::Time(time)) => record::time(record).is_some_and(|made_at| made_at > time),
        }
    }

    /// Tells of damage in the log, which is an error where nothing may be left out.
    pub(super) fn tell_damage_of_log(&self, damage: Damage) -> Result<(), RecoveryError> {
        let Damage { path, offset, reason, .. } = damage;
        DamageFound { file: &path.to_string_lossy(), offset, message: &reason }.emit();
        if self.settings.recovery == Recovery::Strict {
            return Err(RecoveryError::Damaged { path, offset, reason });
        }
        Ok(())
    }
}
