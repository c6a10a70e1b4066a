//! Rebuilds each partition's replication backlog from the end of the WAL. After a crash of all nodes, the new leader
//! can then send replicas the few entries that they lack instead of a full sync.
//!
//! A WAL record for one partition holds the same requests as the replication entry, but with different store IDs. An
//! entry without a record changed nothing, so a no-op entry replaces it. After any other kind of record, the backlog
//! restarts empty.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use hypercache_base::budget::{BUDGET, Purpose};
use hypercache_cluster_replication::backlog::Backlog;
use hypercache_cluster_replication::positions::{MARK_INTERVAL, Mark};
use hypercache_cluster_replication::stream::BacklogLimits;
use hypercache_cluster_replication::verify;
use hypercache_command::context::Place;
use hypercache_command::table::table;
use hypercache_config::PlacementGroup;
use hypercache_data::value::number;
use hypercache_persistence_files::disk::Disk;
use hypercache_persistence_files::log::read;
use hypercache_persistence_files::log::read::{Item, Reader};
use hypercache_persistence_files::position::Notes;
use hypercache_persistence_files::record;
use hypercache_persistence_files::record::{ReplayInputs, Request, Requests};
use hypercache_store::Registry;
use hypercache_store::recorder::Sequence;
use hypercache_store::streams::Partition;

use crate::startup::overflow::large_bytes;

/// The number of records at the end of the WAL that are read.
const RECORDS: u64 = 100_000;
/// How many times a record is in memory while it is added: in the frame, in the growing entry, and in the backlog.
const COPIES: u64 = 4;

/// Reads the WAL in `directory`, whose next record is `next`. Returns none if it cannot be read.
pub(super) fn read(
    (disk, directory): (&Arc<dyn Disk>, &Path),
    (log_id, next): (u64, Sequence),
    registry: &Registry,
) -> Option<BTreeMap<Partition, Backlog>> {
    let segments = read::segments(&**disk, directory).ok()?;
    let from = next.saturating_sub(RECORDS).max(segments.first()?.first);
    let mut reader = Reader::of(Arc::clone(disk), segments, Some(log_id), from).ok()?;
    let mut backlogs = Backlogs::new(registry);
    while let Some(item) =
        reader.next_item_within(large_bytes(registry), |_, bytes| backlogs.admit(bytes)).ok()?
    {
        match item {
            Item::Header(_) => {}
            Item::Damage(_) => return None,
            Item::Block(block) => block.records().try_for_each(|(_, record)| backlogs.add(record))?,
        }
    }
    Some(backlogs.backlogs)
}

struct Backlogs<'a> {
    registry: &'a Registry,
    requests: Requests,
    backlogs: BTreeMap<Partition, Backlog>,
    no_op: Bytes,
}

impl<'a> Backlogs<'a> {
    fn new(registry: &'a Registry) -> Self {
        Self { registry, requests: Requests::default(), backlogs: BTreeMap::new(), no_op: verify::no_op() }
    }

    /// Whether there is memory for a large frame. If not, every backlog restarts after that frame.
    fn admit(&mut self, bytes: u64) -> bool {
        let fits = bytes <= BUDGET.free_bytes(Purpose::Write) as u64 / COPIES;
        if !fits {
            self.backlogs.clear();
        }
        fits
    }

    /// Takes the next record. Returns none if it is malformed.
    fn add(&mut self, record: &[u8]) -> Option<()> {
        let (registry, backlogs) = (self.registry, &mut self.backlogs);
        let (mut notes, mut entries) = (Notes::default(), BTreeMap::<Partition, Vec<u8>>::new());
        let translate = |request: Request<'_>| {
            let Some((store, partitions, has_keys)) = locate(registry, &request) else { return };
            match partitions[..] {
                [partition] if has_keys => {
                    let with = ReplayInputs { store, ..request.inputs };
                    record::push(entries.entry(partition).or_default(), with, request.args.iter());
                }
                // The request was not replicated as it is, so the entries of its partitions cannot be rebuilt.
                _ => backlogs.retain(|partition, _| !partitions.contains(partition)),
            }
        };
        self.requests.read_with_notes(record, translate, |note| notes.read(note)).ok()?;
        for ((id, number), note) in notes.positions {
            let partition = Partition { group: PlacementGroup::from_id(id), number };
            self.advance(partition, note.into(), entries.remove(&partition));
        }
        // A change without a position, such as one from a full sync, discards its partition's backlog.
        self.backlogs.retain(|partition, _| !entries.contains_key(partition));
        Some(())
    }

    /// Extends a partition's backlog up to `mark`, whose WAL record holds `entry`. If the backlog does not lead up to
    /// the mark, it restarts at the mark.
    fn advance(&mut self, partition: Partition, mark: Mark, entry: Option<Vec<u8>>) {
        let (known, to) = (self.backlogs.remove(&partition), mark.position);
        if !mark.resumable || mark.unlogged {
            return;
        }
        let leads_there = |backlog: &Backlog| {
            let gap = to.index.checked_sub(backlog.last().index);
            gap.is_some_and(|gap| (1..=MARK_INTERVAL).contains(&gap))
                || backlog.last() == to && entry.is_none()
        };
        let mut backlog = known.filter(leads_there).unwrap_or_else(|| {
            let mut backlog = Backlog::default();
            backlog.begin_at(to);
            backlog
        });
        let last = backlog.last();
        if last != to {
            // The first entry of an era always has a mark, so the entries in the gap belong to the backlog's last era.
            backlog.extend(last.era, (last.index + 1..to.index).map(|_| self.no_op.clone()));
            backlog.extend(
                to.era,
                [entry.map_or_else(|| self.no_op.clone(), |entry| Bytes::copy_from_slice(&entry))],
            );
            let limits = BacklogLimits::under(self.registry.pressure.limit().bytes, self.backlogs.len() + 1);
            backlog.trim(limits.normal, u64::MAX);
        }
        self.backlogs.insert(partition, backlog);
    }
}

/// The cluster-wide ID of a request's store, the partitions that it changes, and whether it names keys. None if the
/// store was dropped.
fn locate(registry: &Registry, request: &Request<'_>) -> Option<(u64, Vec<Partition>, bool)> {
    let (store, args) = (registry.all().find(|store| store.disk_id() == request.inputs.store)?, request.args);
    let of_key = |at: usize| registry.section(store, Place::within(store, &args[at]).shard).partition;
    let mut partitions: Vec<Partition> =
        table().resolve(args).spec.keys.positions(args).map(of_key).collect();
    partitions.dedup();
    let has_keys = !partitions.is_empty();
    if !has_keys {
        // `FLUSHDB PARTITION n`, or a request that may change any partition.
        let named = args.get(2).and_then(number::decimal).and_then(|number| u16::try_from(number).ok());
        let named = named.filter(|_| store.group().is_sharded());
        let numbers = (0..)
            .take(store.group().partitions(registry.partitions()))
            .filter(|number| named.is_none_or(|named| named == *number));
        partitions.extend(numbers.map(|number| Partition { group: store.group(), number }));
    }
    Some((store.shared_as(), partitions, has_keys))
}

#[cfg(test)]
mod tests {
    use hypercache_cluster_replication::backlog::Position;
    use hypercache_config::Config;
    use hypercache_data::keyspace::key::HashSeed;
    use hypercache_persistence_files::position;

    use super::*;

    /// `{a}` is in partition 15 of 16, and `{b}` in partition 3.
    const PARTITION: Partition = Partition { group: PlacementGroup::sharded(1), number: 15 };

    fn request(store: u64, line: &str) -> Vec<u8> {
        let (mut record, args) = (Vec::new(), line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        record::push(
            &mut record,
            ReplayInputs { store, now: 9, ..ReplayInputs::default() },
            args.into_iter(),
        );
        record
    }

    /// The backlog after these records, each with a request, a position, or both.
    fn backlog(records: &[(&str, Option<(u64, u64)>)]) -> Backlog {
        let config = Config::default();
        let registry = Registry::in_partitions(&config.stores, &config.cache, HashSeed(1), 16);
        registry.get(0).unwrap().set_disk_id(7);
        let mut backlogs = Backlogs::new(&registry);
        for (line, at) in records {
            let mut record = if line.is_empty() { Vec::new() } else { request(7, line) };
            if let Some((era, index)) = *at {
                let mark = Mark { position: Position { era, index }, resumable: true, ..Mark::default() };
                position::push(&mut record, 0, (PARTITION.group.id(), PARTITION.number), mark.into());
            }
            backlogs.add(&record).unwrap();
        }
        backlogs.backlogs.remove(&PARTITION).unwrap()
    }

    #[test]
    fn records_become_entries_and_gaps_do_nothing() {
        let backlog = backlog(&[
            ("SET {a} 1", Some((5, 10))),
            ("SET {b} 1", None),
            ("INCR {a}", Some((5, 12))),
            ("", Some((5, 12))),
            ("INCR {a}x", Some((6, 14))),
        ]);
        let (first, second) =
            (backlog.after(10, usize::MAX).unwrap(), backlog.after(13, usize::MAX).unwrap());
        assert_eq!(first.entries, [verify::no_op(), request(0, "INCR {a}").into(), verify::no_op()]);
        assert_eq!((first.era, second.era, second.entries), (5, 6, vec![request(0, "INCR {a}x").into()]));
        assert!(backlog.can_resume_from(Position { era: 5, index: 10 }));
        assert!(!backlog.can_resume_from(Position { era: 5, index: 9 }));
    }

    #[test]
    fn a_change_that_is_not_an_entry_starts_the_backlog_again() {
        for change in [
            ("FLUSHDB PARTITION 15", None),
            ("SET {a} 2", None),
            ("MSET {a} 2 {b} 2", Some((5, 11))),
            ("", Some((5, 11 + MARK_INTERVAL))),
        ] {
            let end = 12 + change.1.map_or(0, |(_, index)| index);
            let backlog = backlog(&[("SET {a} 1", Some((5, 10))), change, ("", Some((5, end)))]);
            assert_eq!(backlog.last(), Position { era: 5, index: end });
            assert!(!backlog.can_resume_from(Position { era: 5, index: 10 }), "{change:?}");
        }
    }
}
