//! Counts the source's keys by type, and estimates the memory that they need on the target.
//!
//! Keys of one database, type and size class form a group. A sample of each group is decoded and measured as a node
//! would hold it, which gives the ratio between the target's size and the source's `MEMORY USAGE` for that group.

use std::collections::BTreeMap;

use bytes::Bytes;
use hypercache_config::PARTITIONS_MAX;
use hypercache_data::keyspace::entry::{Access, Entry};
use hypercache_data::keyspace::slot::{partition_of, slot_of};
use hypercache_data::rdb::file::describe_key;
use hypercache_data::rdb::module::is_importable;
use hypercache_data::rdb::payload;
use hypercache_data::value::hash::SharingEstimate;
use hypercache_data::value::limits::Limits;
use hypercache_persistence_files::backup::{Key, StoreInfo};
use hypercache_redis_link::follower::Route;
use hypercache_resp::OwnedArgs;

use crate::ProgressDisplay;
use crate::backup_restore::compression::Candidates;
use crate::backup_restore::survey::{KeySize, SLOT_BYTES, Survey, Usage};
use crate::migrate::error::Result;
use crate::migrate::peer::{Peer, Scan};
use crate::migrate::read::SizedKey;
use crate::migrate::{Migration, peer, read};

/// The key limit of a group's sample. A smaller sample would train a worse dictionary than a node has.
const SAMPLE_KEYS: u64 = 4096;
/// The byte limit of a group's sample.
const SAMPLE_BYTES: u64 = 2 << 20;
/// A hash table grows in steps, so it can have an empty slot for each key.
const TABLE_BYTES: u64 = SLOT_BYTES;
/// Covers the sampling error.
const MARGIN: f64 = 1.03;

#[derive(Default)]
struct Group {
    /// The sizes on the source. A key of unknown size counts as one byte.
    usage: Usage,
    /// The number of keys that were picked for the sample, and their total size on the source.
    picked: (u64, u64),
    /// The size of the measured keys on the source and on the target.
    measured: (u64, u64),
    /// The measured values that the target could compress.
    candidates: Candidates,
}

#[derive(Default)]
pub(super) struct Census {
    /// The number of keys of each type, and an example key.
    pub types: BTreeMap<String, (u64, String)>,
    /// A key that the target cannot load, with the reason.
    pub unreadable: Option<String>,
    /// The size and name of the largest value that can be read only as a whole.
    pub largest_whole: Option<(u64, String)>,
    pub has_unknown_sizes: bool,
    sharing: SharingEstimate,
    /// By database, type and the logarithm of the size.
    groups: BTreeMap<(u64, String, u32), Group>,
}

impl Migration<'_> {
    pub(super) fn take_census(&mut self) -> Result<Census> {
        let (mut census, display) = (Census::default(), ProgressDisplay::counting_keys());
        let (total, mut done) = (self.source.count_keys()?, 0);
        for database in self.source.databases()? {
            self.source.select(database)?;
            for index in 0..self.source.nodes.len() {
                let mut scan = Scan::default();
                while let Some(keys) = scan.next_page(&mut self.source.nodes[index])? {
                    self.check_deadline("checking the keys")?;
                    done += keys.len() as u64;
                    census.add(&mut self.source.nodes[index], database, keys)?;
                    display.show("checking", done.min(total), total);
                }
            }
        }
        Ok(census)
    }
}

impl Census {
    fn add(&mut self, node: &mut Peer, database: u64, keys: Vec<Bytes>) -> Result<()> {
        let types =
            node.pipeline(&keys.iter().map(|key| OwnedArgs::new([b"TYPE", &key[..]])).collect::<Vec<_>>())?;
        let (mut sample, mut sample_groups) = (Vec::new(), Vec::new());
        for (key, reply) in read::measure(node, keys)?.into_iter().zip(types) {
            let type_name = peer::bytes(reply)?.escape_ascii().to_string();
            if type_name == "none" {
                continue;
            }
            let describe = || describe_key(database as u32, &key.name);
            self.types.entry(type_name.clone()).or_insert_with(|| (0, describe())).0 += 1;
            if !is_importable(&type_name) {
                continue;
            }
            let bytes = weight(&key);
            self.has_unknown_sizes |= key.bytes.is_none();
            if key.is_large() && ["stream", "ReJSON-RL"].contains(&type_name.as_str()) {
                self.largest_whole = self.largest_whole.take().max(Some((bytes, describe())));
            }
            let id = (database, type_name, bytes.ilog2());
            let group = self.groups.entry(id.clone()).or_default();
            let partition = partition_of(slot_of(&key.name), PARTITIONS_MAX.trailing_zeros());
            group.usage.add(KeySize { bytes, partition, session_partition: partition });
            if group.picked.0 < SAMPLE_KEYS && group.picked.1 < SAMPLE_BYTES {
                group.picked = (group.picked.0 + 1, group.picked.1 + bytes);
                sample.push(key);
                sample_groups.push(id);
            }
        }
        let mut sample_groups = sample_groups.into_iter();
        for batch in read::batches(&sample) {
            for ((key, dumped), id) in
                batch.iter().zip(read::read(node, batch, false)?).zip(&mut sample_groups)
            {
                let Some(dumped) = dumped else { continue };
                match payload::value_of(&dumped.payload, &Limits::DEFAULT) {
                    Ok(value) => {
                        let access = Access { touched: 0, written: 0, hits: 0 };
                        let entry = Entry::again(&key.name, value.into(), dumped.deadline, access);
                        let Group { measured, candidates, .. } = self.groups.entry(id).or_default();
                        // Count all keys in one shard, because a sample is too small to show how values share shapes in
                        // many shards.
                        let saved = self.sharing.saved_bytes(database as usize, 0, entry.value());
                        let bytes = (entry.footprint() - saved) as u64;
                        *measured = (measured.0 + weight(key), measured.1 + bytes + SLOT_BYTES);
                        candidates.add(&Key { bytes, ..Key::of(&entry, 0) });
                    }
                    Err(error) => {
                        self.unreadable =
                            Some(format!("{}: {error}", describe_key(database as u32, &key.name)));
                    }
                }
            }
        }
        Ok(())
    }

    /// The estimate, in the form in which a restore describes its file. A route's database appears as its store.
    pub(super) fn take_survey(&mut self, route: Option<&Route>) -> Survey {
        let mut survey = Survey::default();
        for ((database, ..), group) in std::mem::take(&mut self.groups) {
            let Group { usage, measured: (theirs, ours), mut candidates, .. } = group;
            let index = route.map_or(database as usize, |route| route.index);
            let ratio = MARGIN * if theirs == 0 { 1.0 } else { ours as f64 / theirs as f64 };
            survey.usage.entry(index).or_default().add_scaled(&usage, ratio);
            *survey.table_bytes.entry(index).or_default() += usage.keys * TABLE_BYTES;
            candidates.extrapolate(&usage, (theirs as f64 / MARGIN) as u64);
            survey.candidates.entry(index).or_default().push(candidates);
        }
        survey.contents.stores = survey.usage.keys().copied().map(StoreInfo::of_database).collect();
        if let Some((route, store)) = route.zip(survey.contents.stores.first_mut()) {
            store.name.clone_from(&route.store);
        }
        survey
    }
}

fn weight(key: &SizedKey) -> u64 {
    key.bytes.unwrap_or(1).max(1)
}
