//! Reads the data for a backup from inside a node, so that the scheduler needs no user and no password.

use std::collections::BTreeMap;
use std::io;
use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use hypercache_cluster::map::PartitionId;
use hypercache_cluster::survey::Query as _;
use hypercache_config::PlacementGroup;
use hypercache_persistence_files::backup::catalog::Functions;
use hypercache_system::background::Yielder;

use crate::destination::{Interrupt, interruptible};
use crate::download::{Layout, Origin};
use crate::retry::{Failure, Retrying};
use crate::scheduler::{PATIENCE, Scheduler};
use crate::{ImageError, Pages, Priority, rpc};

#[derive(Clone, Copy)]
pub(super) struct LocalOrigin<'a> {
    pub scheduler: &'a Scheduler,
    pub interrupt: &'a Interrupt,
}

impl LocalOrigin<'_> {
    fn wait<T>(&self, future: impl Future<Output = T>) -> Result<T, String> {
        self.scheduler.runtime.block_on(interruptible(future, self.interrupt, Duration::ZERO))
    }

    fn read_layout(&self) -> Result<Layout, String> {
        let node = &self.scheduler.node;
        let registry = &node.source.registry;
        if let Some(cluster) = &node.cluster
            && cluster.stores_applied() < cluster.status().metadata.version
        {
            return Err("this node is updating its stores".to_owned());
        }
        registry.note_backup();
        let libraries = node.scripting.libraries().map_err(|error| error.text.into_owned())?;
        let catalog = crate::catalog(
            registry,
            node.cluster.is_some(),
            Functions::of_libraries(&libraries),
            (node.settings)(),
        );
        let Some(cluster) = &node.cluster else {
            let replicas = BTreeMap::from([(PlacementGroup::sharded(1), vec![Vec::new()])]);
            let nodes = BTreeMap::from([(String::new(), rpc::Report.answer(registry)?)]);
            return Ok(Layout::new(catalog, &replicas, &nodes));
        };
        let capacity = self.wait(crate::capacity(cluster, registry))??;
        Ok(Layout::new(catalog, &capacity.replicas, &capacity.nodes))
    }
}

impl Retrying for LocalOrigin<'_> {
    fn patience(&self) -> Duration {
        PATIENCE
    }

    /// Logs nothing: the node already logs the failover or the snapshot, and the last reason becomes the backup's
    /// error.
    fn report_retry(&self, _: &str) {}

    fn pause(&mut self, time: Duration, _: bool) -> Result<(), String> {
        self.wait(async { tokio::time::sleep(time).await })
    }
}

impl Origin for LocalOrigin<'_> {
    fn layout(&mut self) -> Result<Layout, String> {
        self.retry("cannot list the stores", |origin| origin.read_layout().map_err(Failure::Transient))
    }

    fn image(&mut self, partition: PartitionId) -> Result<impl Read, Failure> {
        let node = &self.scheduler.node;
        let opened = {
            let _context = node.runtime.enter();
            node.source.open(node.cluster.as_deref(), partition, None, Priority::Background)
        };
        let mut image = Image {
            origin: *self,
            pages: opened.map_err(|error| Failure::Transient(error.to_string()))?,
            page: Bytes::new(),
            yielder: Yielder::begin(),
        };
        match image.receive() {
            Ok(()) => Ok(image),
            Err(busy @ ImageError::Busy) => Err(Failure::Busy(busy.to_string())),
            Err(ImageError::Failed(reason)) => Err(Failure::Transient(reason)),
        }
    }
}

struct Image<'a> {
    origin: LocalOrigin<'a>,
    pages: Pages,
    page: Bytes,
    yielder: Yielder,
}

impl Image<'_> {
    fn receive(&mut self) -> Result<(), ImageError> {
        let page = self.origin.wait(self.pages.recv()).map_err(ImageError::Failed)?;
        self.page = page.unwrap_or_else(|| Err(ImageError::failed("the capture has ended early")))?;
        Ok(())
    }
}

impl Read for Image<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.yielder.step();
        if self.page.is_empty() {
            self.receive().map_err(io::Error::other)?;
        }
        let piece = self.page.split_to(buffer.len().min(self.page.len()));
        buffer[..piece.len()].copy_from_slice(&piece);
        Ok(piece.len())
    }
}
