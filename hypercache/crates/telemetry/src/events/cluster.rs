//! Events about cluster membership, Raft, gossip and peer connections.

use std::net::SocketAddr;

use crate::catalogue;
use crate::changes::ChangeKind;
use crate::event::events;

events! {
    /// The cluster cannot form yet, or has not admitted this node. Logged when the number of nodes changes.
    INFO Node ["network"] ["info"] unknown "cluster.waiting"
    "This node is waiting for other nodes; it sees {nodes} of {expected}"
    ClusterWaiting {
        /// The live nodes, including this one.
        nodes: usize as "hypercache.cluster.nodes",
        expected: usize as "hypercache.cluster.expected_nodes",
    };

    INFO Node ["configuration"] ["creation"] success "cluster.formed"
    "The cluster formed with {nodes:#} and {partitions:#}"
    ClusterFormed {
        nodes: usize as "hypercache.cluster.nodes",
        partitions: usize as "hypercache.cluster.partitions",
    };

    /// There are enough nodes, but one of them did not join.
    WARN Node ["configuration"] ["creation" "error"] failure "cluster.not_formed"
    "The cluster did not form, and this node will retry" [": {message}"]
    ClusterNotFormed<'a> {
        message: &'a str as "error.message",
    };

    /// The founders hold different data, and choosing one of them could lose keys. Nothing was changed.
    ERROR Node ["configuration"] ["creation" "error"] failure "cluster.data_conflict"
    "The cluster cannot form, because the nodes hold conflicting data" [": {message}"]
    DataConflict<'a> {
        /// The nodes and partitions.
        message: &'a str as "error.message",
    };

    /// This node has keys that the running cluster does not know. It exits without changing them.
    ERROR Node ["configuration"] ["denied"] failure "cluster.join_refused"
    "This node does not join the cluster, because its keys would be lost"
    JoinRefused<'a> {
        /// What the operator can do.
        message: &'a str as "error.message",
    };

    /// These seeds may belong to a cluster already. To form one without them, remove them from `cluster.seeds`.
    INFO Node ["network"] ["info"] unknown "cluster.seeds_awaited"
    "This node does not form a cluster until these seeds answer: {addresses}"
    SeedsAwaited<'a> {
        addresses: &'a str as "hypercache.cluster.address",
    };

    /// Repeated every minute.
    WARN Node ["network"] ["info"] failure "cluster.not_found"
    "This node cannot find enough nodes through its seeds" [": {message}"]
    ClusterNotFound<'a> {
        message: &'a str as "error.message",
    };

    /// The same step as in `hypercache cluster status`. Logged when it has held for 5 seconds, and then every minute.
    WARN Node ["configuration"] ["info"] failure "cluster.next_step"
    "The cluster needs an operator ({reason})" [": {message}"]
    NextStepAdvised<'a> {
        /// The kind of step, such as `start-nodes` or `force-quorum`.
        reason: &'static str as "event.reason",
        /// What is wrong, what to do, and the risk.
        message: &'a str as "error.message",
    };

    /// The node has moved, or its data directory is a copy.
    WARN Node ["network"] ["change"] unknown "cluster.address_changed"
    "This node's data directory was last used at an address other than {address}"
    AddressChanged<'a> {
        address: &'a str as "hypercache.cluster.address",
        message: &'a str as "error.message",
    };

    /// This process exits, and the other one stays.
    ERROR Node ["configuration"] ["denied"] failure "cluster.duplicate_found"
    "Another process at {address} has this node's ID"
    DuplicateFound<'a> {
        address: &'a str as "hypercache.cluster.address",
        /// What the operator can do.
        message: &'a str as "error.message",
    };

    /// The Raft leader logs it.
    INFO Node ["configuration"] ["change"] success "cluster.forked"
    "The cluster of {nodes:#} started at new addresses, and is now separate from any at the old ones"
    ClusterForked {
        nodes: usize as "hypercache.cluster.nodes",
    };

    /// This node's Raft state was incomplete, or older than a forced quorum. The node keeps its keys and a copy of
    /// the Raft files.
    WARN Node ["database"] ["change"] success "cluster.raft_state_discarded"
    "This node discarded its Raft state, and left a copy in {path}" [": {message}"]
    RaftStateDiscarded<'a> {
        /// The directory with the copy.
        path: &'a str as "file.path",
        message: &'a str as "error.message",
    };

    INFO Node ["configuration"] ["change"] success "cluster.node_admitted"
    "{node} joined the cluster"
    NodeAdmitted<'a> {
        node: &'a str as "hypercache.cluster.node",
    }
    changes |it| ChangeKind::Membership.of(it.node, &format!("the admission of {}", it.node));

    /// The offset exceeds `cluster.max_clock_offset`.
    WARN Node ["process"] ["error"] failure "cluster.clock_skewed"
    "This node uses the cluster time and hands over its partitions" [": {message}"]
    ClockSkewed<'a> {
        message: &'a str as "error.message",
    };

    INFO Node ["process"] ["change"] success "cluster.clock_recovered"
    "This node's clock agrees with the cluster again"
    ClockRecovered {};

    /// Some replicas fit on no node.
    WARN Node ["configuration"] ["denied"] failure "cluster.memory_missing"
    "Partitions stay under-replicated, because the nodes lack {bytes} of memory for their replicas"
    MemoryMissing {
        bytes: u64 as "hypercache.bytes",
    };

    WARN Node ["configuration"] ["denied"] failure "cluster.node_not_admitted"
    "{node} was not admitted to the cluster" [": {message}"]
    NodeNotAdmitted<'a> {
        node: &'a str as "hypercache.cluster.node",
        message: &'a str as "error.message",
    };

    /// A node has stopped or does not respond. Keys that only it holds are unavailable.
    WARN Node ["network"] ["change"] failure "cluster.node_down"
    "{node} is down after a {reason:#}"
    NodeDown<'a> {
        node: &'a str as "hypercache.cluster.node",
        /// One of: `planned_stop`, `failure`.
        reason: &'static str as "event.reason",
    }
    changes |it| ChangeKind::Failover.of(it.node, &format!("the {} of {}", it.reason.replace('_', " "), it.node));

    INFO Node ["network"] ["change"] success "cluster.node_up"
    "{node} is up"
    NodeUp<'a> {
        node: &'a str as "hypercache.cluster.node",
    }
    changes |it| ChangeKind::Membership.of(it.node, &format!("the return of {}", it.node));

    /// An operator has drained, resumed or removed a node.
    INFO Audit ["configuration"] ["change"] success "cluster.member_changed"
    "User {user} changed {node} from {old} to {new}"
    MemberChanged<'a> {
        node: &'a str as "hypercache.cluster.node",
        old: &'a str as "hypercache.config.old",
        new: &'a str as "hypercache.config.new",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
    }
    changes |it| ChangeKind::Membership
        .of(it.node, &format!("the change of {} from {} to {}", it.node, it.old, it.new))
        .by(it.client, None, it.user);

    WARN Audit ["configuration"] ["denied"] failure "cluster.member_change_refused"
    "A change of {node} by user {user} was rejected" [": {message}"]
    MemberChangeRefused<'a> {
        node: &'a str as "hypercache.cluster.node",
        message: &'a str as "error.message",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
    };

    /// The node with the last replica of some keys has returned without them, or was replaced.
    ERROR Node ["database"] ["change" "error"] failure "cluster.data_lost"
    "Data was lost: {node} had the last in-sync replica of {partitions:#}"
    DataLost<'a> {
        node: &'a str as "hypercache.cluster.node",
        partitions: usize as "hypercache.cluster.partitions",
    };

    /// The Raft leader logs it.
    INFO Node ["database"] ["change"] unknown "cluster.partitions_led"
    "The leader changed for {partitions:#}, leaving {unserved} without a leader"
    PartitionsLed {
        /// The partitions whose leader has changed.
        partitions: usize as "hypercache.cluster.partitions",
        /// The partitions that have no leader now.
        unserved: usize as "hypercache.cluster.unserved_partitions",
    };

    /// The Raft leader logs it.
    INFO Node ["database"] ["change"] unknown "cluster.replicas_changed"
    "The in-sync replicas of {partitions:#} changed, with {missing} now missing"
    ReplicasChanged {
        partitions: usize as "hypercache.cluster.partitions",
        /// The replicas that are out of sync, or whose node is down.
        missing: usize as "hypercache.cluster.missing_replicas",
    };

    /// The Raft leader logs it.
    INFO Node ["configuration"] ["change"] success "cluster.partitions_placed"
    "The Raft leader reassigned {partitions:#}"
    PartitionsPlaced {
        partitions: usize as "hypercache.cluster.partitions",
    };

    INFO Node ["network"] ["change"] success "cluster.leader_changed"
    "{node} became the Raft leader in term {term}"
    LeaderChanged<'a> {
        /// The new leader.
        node: &'a str as "hypercache.cluster.node",
        term: u64 as "hypercache.cluster.term",
    } => |_event| catalogue::CLUSTER_LEADER_CHANGES.of(&[]).increment(1);

    INFO Node ["network"] ["change"] unknown "cluster.leader_lost"
    "This node knows of no Raft leader in term {term}"
    LeaderLost {
        term: u64 as "hypercache.cluster.term",
    } => |_event| catalogue::CLUSTER_LEADER_CHANGES.of(&[]).increment(1);

    DEBUG Node ["network"] ["connection" "start"] success "peer.connected"
    "The {lane} connection to {name} is open"
    PeerConnected<'a> {
        name: &'a str as "hypercache.cluster.node",
        /// Its ID.
        node: u32 as "hypercache.cluster.node_number",
        lane: &'static str as "hypercache.cluster.lane",
    };

    /// Logged again only if the reason changes.
    WARN Node ["network"] ["connection" "end"] failure "peer.lost"
    "The {lane} connection to {name} failed" [": {message}"]
    PeerLost<'a> {
        name: &'a str as "hypercache.cluster.node",
        /// Its ID.
        node: u32 as "hypercache.cluster.node_number",
        lane: &'static str as "hypercache.cluster.lane",
        message: &'a str as "error.message",
    };

    WARN Node ["network" "authentication"] ["denied"] failure "peer.refused"
    "A peer connection from {address} was rejected" [": {message}"]
    PeerRefused<'a> {
        address: SocketAddr as "client.address",
        message: &'a str as "error.message",
    };

    WARN Node ["network" "authentication"] ["denied"] failure "peer.refuses"
    "The handshake with {name} at {address} was rejected by one side" [": {message}"]
    PeerRefuses<'a> {
        name: &'a str as "hypercache.cluster.node",
        /// Its ID.
        node: u32 as "hypercache.cluster.node_number",
        address: &'a str as "hypercache.cluster.address",
        message: &'a str as "error.message",
    };

    WARN Node ["network" "authentication"] ["denied"] failure "gossip.stranger_ignored"
    "A gossip datagram from {address}, outside the cluster, was dropped" [": {message}"]
    ForeignDatagramDropped<'a> {
        address: SocketAddr as "client.address",
        message: &'a str as "error.message",
    };

    ERROR Node ["network"] ["error"] failure "gossip.failed"
    "Gossip failed to start" [": {message}"]
    GossipFailed<'a> {
        message: &'a str as "error.message",
    };

    /// This node takes no part in the Raft group until Raft has restarted.
    ERROR Node ["database"] ["error"] failure "consensus.failed"
    "Raft failed and is restarting" [": {message}"]
    ConsensusFailed<'a> {
        message: &'a str as "error.message",
    };

    INFO Node ["database"] ["change"] success "store.followed"
    "Store {store} was {change} on this node, to match the cluster"
    StoreFollowed<'a> {
        store: &'a str as "hypercache.store",
        /// One of: made, altered, swapped, migrated, dropped.
        change: &'static str as "hypercache.change",
    };

    /// Every node logs it.
    INFO Node ["database"] ["start"] success "store.migration_started"
    "The migration of store {store} to {placement} started"
    ReshardingStarted<'a> {
        /// The store; for the numbered databases, the first of them.
        store: &'a str as "hypercache.store",
        /// The replication factor and sharding that it will have.
        placement: &'a str as "hypercache.config.new",
    };

    /// Every node logs it.
    INFO Node ["database"] ["end"] success "store.migration_finished"
    "The migration of store {store} to {placement} finished"
    ReshardingFinished<'a> {
        /// The store; for the numbered databases, the first of them.
        store: &'a str as "hypercache.store",
        /// Its replication factor and sharding.
        placement: &'a str as "hypercache.config.new",
    };

    /// A migration has ended, and the store keeps its placement and its keys. Every node logs it.
    WARN Node ["database"] ["end"] failure "store.migration_cancelled"
    "The migration of store {store} was cancelled" [": {message}"]
    ReshardingCancelled<'a> {
        /// The store; for the numbered databases, the first of them.
        store: &'a str as "hypercache.store",
        message: &'a str as "error.message",
    };

    /// Keys could not be copied for some seconds, or a freeze was lifted. The migration continues.
    WARN Node ["database"] ["error"] failure "store.migration_delayed"
    "The migration of store {store} is delayed" [": {message}"]
    ReshardingDelayed<'a> {
        /// The store; for the numbered databases, the first of them.
        store: &'a str as "hypercache.store",
        message: &'a str as "error.message",
    };

    ERROR Node ["database"] ["error"] failure "store.not_followed"
    "This node failed to apply the cluster's change" [" of store {store}"] ", and will retry" [": {message}"]
    StoreNotFollowed<'a> {
        store: &'a str as "hypercache.store",
        message: &'a str as "error.message",
    };
}
