//! Persists the gossip addresses of the other members, so that a restarted node finds them although its seeds are gone.
//!
//! The file applies only to a process with the same address and seeds as the process that wrote it. A node started from
//! a copy of the data directory has a different address or seeds, and so never contacts the original cluster. The
//! cluster metadata cannot replace this file: after a fork, it still has the original's address for each member that
//! was not copied.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use hypercache_persistence_files::disk::Disk;
use hypercache_persistence_files::manifest;
use serde::{Deserialize, Serialize};
use tokio::net::lookup_host;
use tokio::sync::watch;

use crate::NodeId;
use crate::gossip::{Gossip, LiveNodes, SEARCH};
use crate::map::{ClusterMap, Endpoint, Member};
use crate::metadata::ClusterMetadata;
use crate::raft::run_blocking;

const FILE: &str = "peers.json";
/// The size limit for reading the file.
const BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Content {
    /// The advertised gossip address and the seeds of the process that wrote the file.
    address: Endpoint,
    seeds: Vec<String>,
    peers: BTreeMap<NodeId, Endpoint>,
}

pub struct AddressBook {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    content: Content,
}

impl AddressBook {
    /// A missing or damaged file counts as empty, because the seeds are enough in most cases.
    pub fn open(disk: Arc<dyn Disk>, directory: PathBuf, address: Endpoint, seeds: Vec<String>) -> Self {
        let bytes = disk.read(&directory.join(FILE), BYTES_MAX).unwrap_or_default();
        let stored = serde_json::from_slice::<Content>(&bytes).ok();
        let stored = stored.filter(|stored| stored.address == address && stored.seeds == seeds);
        Self {
            disk,
            directory,
            content: stored.unwrap_or(Content { address, seeds, peers: BTreeMap::new() }),
        }
    }

    /// Keeps the file current, and contacts the members that gossip has not found while the node has no lease.
    pub async fn run(
        mut self,
        gossip: Arc<Gossip>,
        mut metadata_updates: watch::Receiver<Arc<ClusterMetadata>>,
    ) {
        let (me, mut live_nodes) = (gossip.id(), gossip.live_nodes());
        let has_lease = |nodes: &Arc<LiveNodes>| nodes.get(&me).is_some_and(|own| own.claim.has_lease);
        loop {
            let metadata = Arc::clone(&metadata_updates.borrow_and_update());
            let live = Arc::clone(&live_nodes.borrow_and_update());
            if metadata.map.has_formed() && !gossip.claim().is_moved {
                self.update(me, &metadata.map, &live).await;
            }
            if has_lease(&live) {
                tokio::select! {
                    biased;
                    changed = live_nodes.changed() => if changed.is_err() { return },
                    changed = metadata_updates.changed() => if changed.is_err() { return },
                }
                continue;
            }
            let missing = self.content.peers.iter().filter(|(node, _)| !live.contains_key(node));
            for at in missing.map(|(_, at)| at.clone()).collect::<Vec<_>>() {
                let found = lookup_host((at.host.as_str(), at.port)).await;
                found.into_iter().flatten().for_each(|address| gossip.contact(address));
            }
            if matches!(tokio::time::timeout(SEARCH, live_nodes.wait_for(has_lease)).await, Ok(Err(_))) {
                return;
            }
        }
    }

    /// A failed write is repeated after the next change of the cluster.
    async fn update(&mut self, me: NodeId, map: &ClusterMap, live: &LiveNodes) {
        let address = |(id, member): (&NodeId, &Member)| {
            let announced = live.get(id).filter(|node| node.endpoints.rpc == member.endpoints.rpc);
            let at = announced.map(|node| &node.gossip).or(self.content.peers.get(id))?;
            (*id != me).then(|| (*id, at.clone()))
        };
        let peers: BTreeMap<NodeId, Endpoint> = map.members.iter().filter_map(address).collect();
        if peers == self.content.peers {
            return;
        }
        let content = Content { peers, ..self.content.clone() };
        let Ok(text) = serde_json::to_vec_pretty(&content) else { return };
        let (disk, directory) = (Arc::clone(&self.disk), self.directory.clone());
        let write = move || manifest::replace(&*disk, &directory, FILE, &text);
        if matches!(run_blocking(&*self.disk, write).await, Ok(Ok(()))) {
            self.content = content;
        }
    }
}
