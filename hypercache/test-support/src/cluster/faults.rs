//! Switches a cluster's faults on and off. A fault outlasts restarts of the node.

use crate::faults::shim::Shim;
use crate::{Cluster, Disk, Impairment, MemoryCgroup, Volume};

impl Cluster {
    /// Silently stops gossip and RPC traffic in one direction. Clients are not affected.
    pub fn cut(&self, from: usize, to: usize) {
        self.set_cut(from, to, true);
    }

    /// Cuts both directions between these nodes and all others.
    pub fn isolate(&self, group: &[usize]) {
        let crossing = self.pairs().filter(|(from, to)| group.contains(from) != group.contains(to));
        crossing.for_each(|(from, to)| self.cut(from, to));
    }

    /// Ends all cuts. As after a real outage, open connections deliver the delayed data.
    pub fn heal(&self) {
        self.pairs().for_each(|(from, to)| self.set_cut(from, to, false));
    }

    /// Ends the cut in one direction.
    pub fn heal_link(&self, from: usize, to: usize) {
        self.set_cut(from, to, false);
    }

    /// Impairs what a node sends to its peers, or ends that with `None`.
    pub fn impair(&self, index: usize, impairment: Option<Impairment>) {
        self.network.impair(index, impairment);
        self.pairs().for_each(|(from, to)| self.drop_datagrams(from, to));
    }

    /// Gives a node its own file system as its data directory, before its first start.
    pub fn mount_volume(&mut self, index: usize) {
        self.slots[index].volume = Some(Volume::create(&self.data_dir(index)));
    }

    /// A node's own file system, if it has one.
    pub fn volume(&self, index: usize) -> Option<&Volume> {
        self.slots[index].volume.as_ref()
    }

    /// Sets the behavior of the files in a node's data directory.
    pub fn set_disk(&self, index: usize, disk: Disk) {
        self.shim(index).set_disk(disk);
    }

    /// Puts a node's wall clock so many seconds ahead of the real time.
    pub fn set_clock(&self, index: usize, seconds: i32) {
        self.shim(index).set_clock(seconds);
    }

    /// Sets the limit of a node's memory cgroup. The first call must precede the node's start.
    pub fn limit_memory(&mut self, index: usize, bytes: u64) {
        assert!(
            self.slots[index].cgroup.is_some() || !self.is_running(index),
            "the node started without a cgroup"
        );
        self.slots[index].cgroup.get_or_insert_with(MemoryCgroup::create).set_limit(bytes);
    }

    /// A node's memory cgroup.
    pub fn cgroup(&self, index: usize) -> &MemoryCgroup {
        self.slots[index].cgroup.as_ref().expect("call limit_memory first")
    }

    pub(super) fn route_through_proxies(&mut self) {
        if self.options.has_faults {
            for (from, to) in self.pairs() {
                let target = self.slots[to].rpc.address();
                let proxy = self.network.proxy(from, to, target);
                self.shim(from).redirect(target.port(), proxy.port());
            }
        }
    }

    fn set_cut(&self, from: usize, to: usize, is_cut: bool) {
        self.network.set_cut(from, to, is_cut);
        self.drop_datagrams(from, to);
    }

    fn drop_datagrams(&self, from: usize, to: usize) {
        self.shim(from)
            .drop_datagrams(self.slots[to].gossip.number(), self.network.dropped_percent(from, to));
    }

    fn pairs(&self) -> impl Iterator<Item = (usize, usize)> + use<> {
        let size = self.size();
        (0..size).flat_map(move |from| (0..size).map(move |to| (from, to))).filter(|(from, to)| from != to)
    }

    fn shim(&self, index: usize) -> &Shim {
        self.slots[index].shim.as_ref().expect("build the cluster with faults()")
    }
}
