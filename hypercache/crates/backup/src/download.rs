//! Copies every partition into an archive, for `hypercache backup` and for the scheduler.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::io::Read;

use hypercache_cluster::map::PartitionId;
use hypercache_config::PlacementGroup;
use hypercache_persistence_files::backup::catalog::{NodeMemory, StoreMemory};
use hypercache_persistence_files::backup::frame::{Decoder, Frame, FrameError, KeyBlock, Kind};
use hypercache_persistence_files::backup::inventory::NodeReport;
use hypercache_persistence_files::backup::{ArchiveWriter, Catalog, Output};

use crate::retry::{Failure, Retrying};

/// The most attempts at a backup. A backup starts over if the stores have changed.
const ATTEMPTS: usize = 5;

/// What a cluster or a standalone node holds.
pub struct Layout {
    pub catalog: Catalog,
    /// The number of partitions in each placement group.
    pub partitions: BTreeMap<PlacementGroup, usize>,
    /// The memory of all stores on all nodes, which is rarely less than the size of the archive.
    pub used_bytes: u64,
}

impl Layout {
    /// `replicas` and `nodes` come from an inventory, and supply the catalog's memory measurements.
    pub fn new(
        mut catalog: Catalog,
        replicas: &BTreeMap<PlacementGroup, Vec<Vec<String>>>,
        nodes: &BTreeMap<String, NodeReport>,
    ) -> Self {
        for store in &mut catalog.stores {
            let mut parts = nodes.values().map(|node| node.store(store.index).memory);
            store.memory = parts.try_fold(StoreMemory::default(), |sum, part| Some(sum + part?));
        }
        let limited = nodes.values().filter(|node| node.memory_limit != 0 && !catalog.is_partial);
        catalog.fullest_node = limited
            .map(|node| NodeMemory { data_bytes: node.used_bytes(), limit_bytes: node.memory_limit })
            .max();
        Self {
            catalog,
            partitions: replicas.iter().map(|(group, partitions)| (*group, partitions.len())).collect(),
            used_bytes: nodes.values().map(NodeReport::used_bytes).sum(),
        }
    }
}

/// Where the data of a backup comes from.
pub trait Origin: Retrying {
    /// Retries by itself.
    fn layout(&mut self) -> Result<Layout, String>;

    /// The frames of a point-in-time image.
    fn image(&mut self, partition: PartitionId) -> Result<impl Read, Failure>;
}

/// What an archive has.
#[derive(Debug, Clone, Copy)]
pub struct Totals {
    pub keys: u64,
    pub stores: usize,
    pub libraries: usize,
    pub bytes: u64,
}

/// Writes a complete archive. `layout` is a recent result of `Origin::layout`.
pub fn download(
    origin: &mut impl Origin,
    mut layout: Layout,
    output: &mut dyn Output,
) -> Result<Totals, String> {
    for _ in 0..ATTEMPTS {
        let totals = download_partitions(origin, &layout, output)?;
        // A key could have moved into a store that the catalog lacks.
        let after = origin.layout()?;
        if let Some(totals) = totals.filter(|_| identities(&layout.catalog) == identities(&after.catalog)) {
            return Ok(totals);
        }
        origin.report_retry("a store was created, dropped or swapped during the backup");
        layout = after;
    }
    Err("stores keep being created, dropped or swapped; try again later".to_owned())
}

fn identities(catalog: &Catalog) -> Vec<(u64, usize, &str)> {
    catalog.stores.iter().map(|store| (store.id, store.index, store.name.as_str())).collect()
}

/// Returns none if some keys belong to a store that the catalog lacks.
fn download_partitions(
    origin: &mut impl Origin,
    layout: &Layout,
    output: &mut dyn Output,
) -> Result<Option<Totals>, String> {
    let catalog = &layout.catalog;
    let mut writer = ArchiveWriter::new(output, catalog).map_err(unwritable)?;
    let groups = catalog.stores.iter().map(|store| Ok(store.parse()?.group(store.index)));
    let mut keys = 0;
    for group in groups.collect::<Result<BTreeSet<_>, String>>()? {
        let count = layout.partitions.get(&group).copied().filter(|count| *count > 0);
        let count = count.ok_or_else(|| format!("partition {} does not exist", group.partition_name(0)))?;
        for partition in (0..).take(count).map(|number| PartitionId { group, number }) {
            writer.checkpoint().map_err(unwritable)?;
            let copied = origin.retry(&format!("cannot read partition {partition}"), |origin| {
                match copy_image(origin.image(partition)?, catalog, &mut writer) {
                    Ok(count) => Ok(Ok(count)),
                    Err(CopyError::Read(failure)) => Err(failure),
                    Err(CopyError::Write(error)) => Ok(Err(error)),
                }
            })?;
            let Some(count) = copied.map_err(unwritable)? else { return Ok(None) };
            keys += count;
        }
    }
    let (stores, libraries) = (catalog.stores.len(), catalog.functions.libraries()?.len());
    Ok(Some(Totals { keys, stores, libraries, bytes: writer.finish().map_err(unwritable)? }))
}

fn unwritable(error: io::Error) -> String {
    format!("cannot write the archive: {error}")
}

enum CopyError {
    Read(Failure),
    Write(io::Error),
}

impl From<FrameError> for CopyError {
    fn from(error: FrameError) -> Self {
        Self::Read(error.into())
    }
}

/// Replaces what follows the writer's checkpoint with an image, and returns the number of its keys.
fn copy_image(
    mut image: impl Read,
    catalog: &Catalog,
    writer: &mut ArchiveWriter<'_>,
) -> Result<Option<u64>, CopyError> {
    writer.rewind().map_err(CopyError::Write)?;
    let (mut decoder, mut keys) = (Decoder::default(), 0);
    loop {
        let frame = decoder.open(&mut image)?;
        let prefix = match frame.kind {
            Kind::Keys => copy_frame(frame, writer)?,
            Kind::End => break frame.finish()?,
            Kind::Catalog => {
                return Err(CopyError::Read(Failure::Permanent("unexpected catalog frame".to_owned())));
            }
        };
        // Decoding the values now shows that a restore can decode them too.
        let (id, count) = KeyBlock::count(&prefix)?;
        if catalog.stores.iter().all(|store| store.id != id) {
            return Ok(None);
        }
        keys += count;
    }
    // The partition is complete. The end of the image is read only so that the connection can be reused.
    drop(image.read(&mut [0]));
    Ok(Some(keys))
}

/// Copies a frame to the archive and verifies it. Returns the beginning of its payload.
fn copy_frame(mut frame: Frame<impl Read>, writer: &mut ArchiveWriter<'_>) -> Result<Vec<u8>, CopyError> {
    let (mut prefix, mut buffer, mut read) = (Vec::new(), vec![0; 64 << 10], Ok(0));
    let written = writer.stream((frame.kind, frame.length), |sink| {
        loop {
            read = frame.read(&mut buffer);
            let Ok(count @ 1..) = read else { return Ok(()) };
            prefix.extend_from_slice(&buffer[..count.min(KeyBlock::PREFIX_BYTES - prefix.len())]);
            sink(&buffer[..count])?;
        }
    });
    written.map_err(CopyError::Write)?;
    read.map_err(FrameError::from)?;
    frame.finish()?;
    Ok(prefix)
}
