//! Copies of a cluster's nodes.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::{fs, mem};

use crate::{Cluster, ClusterBuilder, Outcome};

impl Cluster {
    /// Nodes with the same names, options and secret, on their own ports and directories. None is started.
    pub fn lookalike(&self) -> Self {
        let founders = self.options.founders.or(Some(self.options.size));
        let options =
            ClusterBuilder { size: self.size(), founders, has_faults: false, ..self.options.clone() };
        // Another thread of the same test would otherwise wait for this cluster to end.
        Self::new(options, self.turn.clone())
    }

    /// Exchanges the gossip and RPC ports of a stopped node with those of its stopped namesake in another cluster.
    pub fn swap_node_ports(&mut self, index: usize, other: &mut Self) {
        assert!(!self.is_running(index) && !other.is_running(index), "{} is running", Self::name(index));
        let (own, theirs) = (&mut self.slots[index], &mut other.slots[index]);
        mem::swap(&mut own.gossip, &mut theirs.gossip);
        mem::swap(&mut own.rpc, &mut theirs.rpc);
        self.route_through_proxies();
        other.route_through_proxies();
    }

    /// The gossip addresses of all nodes.
    pub fn seeds(&self) -> Vec<SocketAddr> {
        self.slots.iter().map(|slot| slot.gossip.address()).collect()
    }

    /// Copies a node's data directory to a new path. A running node is frozen meanwhile, as for a volume snapshot.
    pub fn copy_data_to(&self, index: usize, target: &Path) {
        let running = self.is_running(index).then(|| &self[index]).inspect(|node| node.freeze());
        Outcome::of(Command::new("cp").arg("-a").arg(self.data_dir(index)).arg(target)).success();
        running.inspect(|node| node.resume());
    }

    /// Puts a copy back into the directories of a stopped node, as `rsync --delete` does.
    pub fn roll_back(&self, index: usize, copy: &Path) {
        assert!(!self.is_running(index), "{} is running", Self::name(index));
        Outcome::of(Command::new("find").arg(self.data_dir(index)).args(["-type", "f", "-delete"])).success();
        Outcome::of(Command::new("cp").arg("-R").arg(copy.join(".")).arg(self.data_dir(index))).success();
    }

    /// Replaces the data directory of a stopped node with a copy of another directory.
    pub fn copy_data_from(&self, index: usize, source: &Path) {
        assert!(!self.is_running(index), "{} is running", Self::name(index));
        drop(fs::remove_dir_all(self.data_dir(index)));
        Outcome::of(Command::new("cp").arg("-R").arg(source).arg(self.data_dir(index))).success();
    }
}
