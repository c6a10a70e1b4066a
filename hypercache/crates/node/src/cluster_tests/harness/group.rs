//! A cluster that replicates, and the changes of its leaders.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_cluster::map::{MemberStatus, PartitionId};
use hypercache_cluster::metadata::Change;
use hypercache_cluster::stores::{FoundingConfig, Rules};
use hypercache_cluster::{ClusterMap, NodeId, features};
use hypercache_config as config;
use hypercache_config::Config;
use parking_lot::Mutex;

use super::cluster::{NODES, initial_leader};
use super::metadata::{Raft, RaftClient};
use super::{Cluster, Fault, PARTITIONS, until};

#[derive(derive_more::Deref)]
pub struct Group {
    #[deref]
    pub cluster: Cluster,
    pub raft: Arc<Mutex<Raft>>,
    pub factor: u8,
}

impl Group {
    /// Starts a cluster with sharded stores, whose leaders drop late replicas.
    pub async fn start(factor: u8, change: impl Fn(&mut Config)) -> Self {
        let cluster = Cluster::without_map(|config| {
            config.stores.iter_mut().for_each(|store| store.replication_factor = factor);
            change(config);
        })
        .await;
        let stores = &cluster.configs[0].stores;
        let groups = stores.iter().enumerate().map(|(index, store)| store.group(index));
        let placements = groups.map(|group| {
            let replicas = |first| (first..).take(group.factor().into()).map(initial_leader).collect();
            (group, (0..group.partitions(PARTITIONS)).map(replicas).collect())
        });
        let form = Change::Form {
            members: cluster.map.members.values().cloned().collect(),
            placements: placements.collect(),
            common: FoundingConfig { partitions: PARTITIONS, stores: stores.iter().map(Rules::of).collect() },
        };
        let mut group = Self { cluster, raft: Arc::default(), factor };
        group.raft.lock().metadata.feature_level = features::SUPPORTED;
        (0..NODES).for_each(|node| group.join(node));
        group.apply(form);
        group.cluster.map = group.map();
        group.until_in_sync(factor.into()).await;
        group
    }

    /// Like `start`, but a replica leaves the in-sync set only if it has stopped or is isolated, or after `drop_late_replicas`.
    pub async fn sharded(factor: u8, change: impl Fn(&mut Config)) -> Self {
        let group = Self::start(factor, change).await;
        group.raft.lock().keeps_late_replicas = true;
        group.until_settled().await;
        group
    }

    /// Like `unsharded_with`, with three replicas.
    pub async fn unsharded() -> Self {
        Self::unsharded_with(3, |_| {}).await
    }

    /// Like `sharded`, with two unsharded stores: databases 0 and 1. The stores share one partition. Node 0 leads that
    /// partition, and node 1 is the next leader.
    pub async fn unsharded_with(factor: u8, change: impl Fn(&mut Config)) -> Self {
        Self::sharded(factor, |config| {
            let default = config::Store { sharded: false, ..config.stores[0].clone() };
            config.stores = vec![default.clone(), config::Store { name: "db1".to_owned(), ..default }];
            change(config);
        })
        .await
    }

    /// Lets a node's process follow the map and make proposals.
    pub(super) fn join(&self, node: u32) {
        let (view, mut raft) = (&self.views[node as usize], self.raft.lock());
        raft.views.insert(NodeId(node), Arc::clone(view));
        view.show(raft.metadata.map.clone());
        drop(raft);
        self.replication(NodeId(node)).begin(Arc::new(RaftClient(Arc::clone(&self.raft), Arc::clone(view))));
    }

    pub fn map(&self) -> ClusterMap {
        self.raft.lock().metadata.map.clone()
    }

    pub fn apply(&self, change: Change) {
        self.raft.lock().apply(change).unwrap();
    }

    /// Lets leaders drop the replicas that do not acknowledge in time.
    pub fn drop_late_replicas(&self) {
        self.raft.lock().keeps_late_replicas = false;
    }

    /// The partition of a key in the default store.
    pub fn partition_of(&self, key: &str) -> PartitionId {
        let group = self.configs[0].stores[0].group(0);
        let slot = hypercache_data::keyspace::slot::slot_of(key.as_bytes());
        let number = hypercache_cluster::map::partition_of(slot, group.partitions(PARTITIONS));
        PartitionId { group, number: number.try_into().unwrap() }
    }

    pub fn is_led_by(&self, key: &str, node: NodeId) -> bool {
        self.map().get(self.partition_of(key)).unwrap().leader == Some(node)
    }

    pub async fn until(&self, holds: impl Fn(&ClusterMap) -> bool) {
        until("the map is as expected", || holds(&self.map())).await;
    }

    /// Waits until each partition has a leader and `nodes` in-sync replicas.
    pub async fn until_in_sync(&self, nodes: usize) {
        self.until(|map| {
            map.partitions().all(|(_, partition)| {
                let current = partition.in_sync.iter().filter(|node| partition.is_current(**node));
                partition.leader.is_some() && partition.in_sync.len() == nodes && current.count() == nodes
            })
        })
        .await;
    }

    /// Waits until each leader in the map accepts commands, and knows whether it has enough in-sync replicas.
    pub async fn until_leaders_serve(&self) {
        self.until(|map| {
            map.partitions().all(|(id, partition)| {
                let Some(leader) = partition.leader.map(|node| self.replication(node)) else { return true };
                leader.stream(id).is_some_and(|stream| stream.leads()) && !leader.has_stale_replica_count(map)
            })
        })
        .await;
    }

    /// Waits until a leader has too few in-sync replicas to accept writes.
    pub async fn until_refusing_writes(&self, node: u32) {
        let leader = self.replication(NodeId(node));
        until("the leader lacks replicas", || leader.streams().any(|stream| stream.is_short())).await;
    }

    /// Waits until all replicas are in sync, and the preferred leaders serve.
    pub async fn until_settled(&self) {
        self.until(|map| map.partitions().all(|(_, it)| it.leader == it.replicas.first().copied())).await;
        self.until_in_sync(self.factor.into()).await;
        self.until_leaders_serve().await;
    }

    /// Makes a node the preferred leader of each partition of which it has a replica. The handover begins when the present
    /// leader has led for two seconds.
    pub fn prefer(&self, node: u32) {
        let mut raft = self.raft.lock();
        for (id, partition) in raft.metadata.map.clone().partitions() {
            let mut replicas = partition.replicas.clone();
            replicas.sort_by_key(|replica| *replica != NodeId(node));
            raft.apply(Change::Place { partition: id, generation: partition.generation, replicas }).unwrap();
        }
    }

    /// Like `prefer`, for the second replica of one key's partition.
    pub fn swap_roles(&self, key: &str) {
        let (id, map) = (self.partition_of(key), self.map());
        let (mut replicas, generation) = map.get(id).map(|it| (it.replicas.clone(), it.generation)).unwrap();
        replicas.swap(0, 1);
        self.apply(Change::Place { partition: id, generation, replicas });
    }

    /// Like `prefer`, and waits for the handovers.
    pub async fn hand_over_to(&self, node: u32) {
        self.prefer(node);
        self.until_settled().await;
    }

    /// Marks a node down, which gives its partitions to other replicas.
    pub fn mark_down(&self, node: u32) {
        self.apply(Change::Down { nodes: vec![NodeId(node)], term: 0 });
    }

    /// Cuts a node off, ends its lease and marks it down, at a moment when all replicas are in sync. On a busy machine, a
    /// leader may have dropped the replica that has to take over.
    pub async fn isolate(&self, node: u32) {
        until("all replicas are in sync", || {
            let mut raft = self.raft.lock();
            let is_in_sync = raft.metadata.map.missing_replicas() == 0;
            if is_in_sync {
                self.network.faults.lock().insert(NodeId(node), Fault::Unreachable);
                self.network.reset_connections(node);
                raft.views.remove(&NodeId(node));
                self.views[node as usize].end_lease();
                raft.apply(Change::Down { nodes: vec![NodeId(node)], term: 0 }).unwrap();
            }
            is_in_sync
        })
        .await;
    }

    /// Like `isolate`, and waits until the new leaders serve.
    pub async fn fail_over(&self, node: u32) {
        self.isolate(node).await;
        self.until_leaders_serve().await;
    }

    /// Reconnects an isolated node and marks it up.
    pub fn reconnect(&self, node: u32) {
        self.network.faults.lock().remove(&NodeId(node));
        self.join(node);
        self.apply(Change::Stand { node: NodeId(node), standing: MemberStatus::Up });
        self.renew_lease(node);
    }

    pub fn renew_lease(&self, node: u32) {
        self.views[node as usize].lease_until(Instant::now() + Duration::from_secs(3600));
    }
}
