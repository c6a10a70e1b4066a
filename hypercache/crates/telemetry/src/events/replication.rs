//! Events about replication within the cluster.

use std::net::SocketAddr;

use crate::catalogue;
use crate::event::events;

events! {
    /// Only for replicated partitions.
    INFO Node ["database"] ["change"] success "replication.led"
    "This node became the leader of partition {partition}"
    PartitionLed<'a> {
        /// The replication factor and the number of the partition, as in all events of this file.
        partition: &'a str as "hypercache.cluster.partition",
        /// The number of leader changes.
        generation: u32 as "hypercache.cluster.generation",
        /// How long it took to learn the replicas' positions.
        duration_ns: u64 as "event.duration",
    };

    INFO Node ["database"] ["info"] unknown "replication.handover_delayed"
    "{node} has failed repeatedly, so it leads partition {partition} again only after {duration_ns}"
    HandOverDelayed<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        /// The preferred leader.
        node: &'a str as "hypercache.cluster.node",
        /// How long it must stay healthy first.
        duration_ns: u64 as "event.duration",
    };

    INFO Node ["database"] ["change"] success "replication.handed_over"
    "Partition {partition} was handed over to {node} in {duration_ns}"
    PartitionHandedOver<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        /// The new leader.
        node: &'a str as "hypercache.cluster.node",
        /// How long requests waited for the handover.
        duration_ns: u64 as "event.duration",
    };

    INFO Node ["database"] ["creation"] success "replication.copy_sent"
    "A full sync of partition {partition} sent {bytes} to {node} in {duration_ns}"
    FullSyncSent<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        /// The replica.
        node: &'a str as "hypercache.cluster.node",
        bytes: u64 as "hypercache.bytes",
        duration_ns: u64 as "event.duration",
    } watched true => |_event| catalogue::REPLICATION_FULL_SYNCS.of(&["sent"]).increment(1);

    WARN Node ["database"] ["creation"] failure "replication.copy_repeated"
    "The full sync of partition {partition} to {node} was repeated; the replica did not catch up after the \
     previous one"
    FullSyncRepeated<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        /// The replica.
        node: &'a str as "hypercache.cluster.node",
        bytes: u64 as "hypercache.bytes",
        duration_ns: u64 as "event.duration",
    } watched true => |_event| catalogue::REPLICATION_FULL_SYNCS.of(&["repeated"]).increment(1);

    INFO Node ["database"] ["change"] success "replication.spool_sent"
    "{node} received {bytes} of spooled writes for partition {partition} in {duration_ns}"
    SpoolSent<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        /// The replica.
        node: &'a str as "hypercache.cluster.node",
        bytes: u64 as "hypercache.bytes",
        duration_ns: u64 as "event.duration",
    } => |_event| catalogue::REPLICATION_CATCH_UPS.of(&[]).increment(1);

    WARN Node ["database"] ["error"] failure "replication.spool_overrun"
    "{node} will need a full sync of partition {partition}, because the writes that it lacks cannot be spooled"
    [": {message}"]
    SpoolOverrun<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        /// The replica.
        node: &'a str as "hypercache.cluster.node",
        message: &'a str as "error.message",
    };

    /// The leader delays its replies, because a replica would otherwise never catch up.
    WARN Node ["database"] ["change"] success "replication.throttled"
    "Writes to partition {partition} are slowed, so that a replica can catch up"
    WritesThrottled<'a> {
        partition: &'a str as "hypercache.cluster.partition",
    };

    /// A replica cannot store a full sync beside its old data, so it deletes that first.
    WARN Node ["database"] ["error"] failure "replication.staging_skipped"
    "The full sync of partition {partition} cannot be staged on disk, and replaces the data as it arrives"
    [": {message}"]
    StagingSkipped<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        message: &'a str as "error.message",
    };

    /// This node's disk fails or stalls, so healthy replicas take over its partitions.
    WARN Node ["database"] ["error"] failure "replication.disk_unhealthy"
    "This node hands its partitions to healthy replicas, because its disk writes fail or stall" [": {message}"]
    DiskUnhealthy<'a> {
        message: &'a str as "error.message",
    };

    WARN Node ["database"] ["error"] failure "replication.copy_failed"
    "The full sync of partition {partition} to {node} failed, and will be retried" [": {message}"]
    FullSyncFailed<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        /// The replica.
        node: &'a str as "hypercache.cluster.node",
        message: &'a str as "error.message",
    } watched true => |_event| catalogue::REPLICATION_FULL_SYNCS.of(&["failed"]).increment(1);

    INFO Node ["database"] ["creation"] success "replication.copy_taken"
    "A full sync of partition {partition} was received from {node}"
    FullSyncReceived<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        /// The leader.
        node: &'a str as "hypercache.cluster.node",
    } => |_event| catalogue::REPLICATION_FULL_SYNCS.of(&["taken"]).increment(1);

    ERROR Node ["database"] ["error"] failure "replication.differs"
    "The replica of partition {partition} diverged from its leader {node}, and a full sync will repair it"
    [": {message}"]
    ReplicaDiverged<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        /// The leader.
        node: &'a str as "hypercache.cluster.node",
        /// The number of keys that differ.
        message: &'a str as "error.message",
    };

    ERROR Node ["database"] ["error"] failure "replication.entry_refused"
    "An entry from {node} for partition {partition} cannot be applied, and a full sync will repair the replica"
    [": {message}"]
    EntryRefused<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        /// The leader.
        node: &'a str as "hypercache.cluster.node",
        message: &'a str as "error.message",
    };

    /// A partition has no leader, and cannot get one until a node returns or the operator accepts the loss.
    ERROR Node ["database"] ["error"] failure "replication.partition_unavailable"
    "Partition {partition} is unavailable to avoid data loss, and the cluster status shows the next step"
    [": {message}"]
    PartitionUnavailable<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        /// Which nodes are missing, and what the others hold.
        message: &'a str as "error.message",
    };

    /// This node leads a partition whose in-sync replicas had all restarted.
    INFO Node ["database"] ["change"] success "replication.partition_recovered"
    "Partition {partition} was recovered with {keys:#} from the replica with the highest position ({reason})"
    PartitionRecovered<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        /// `complete`, or `rewound` after `--recover-to`.
        reason: &'static str as "event.reason",
        keys: u64 as "hypercache.keys",
    } => |event| catalogue::CLUSTER_RECOVERIES.of(&[event.reason]).increment(1);

    /// This node leads a partition for which no replica could prove that it has every acknowledged write.
    ERROR Node ["database"] ["change" "error"] failure "replication.possible_data_loss"
    "Partition {partition} was recovered, but acknowledged writes may be lost ({reason})"
    PossibleDataLoss<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        /// `unsynced`, `restored`, `volatile` or `accepted`.
        reason: &'static str as "event.reason",
        keys: u64 as "hypercache.keys",
    } => |event| catalogue::CLUSTER_RECOVERIES.of(&[event.reason]).increment(1);

    WARN Audit ["database"] ["change"] success "replication.data_loss_accepted"
    "User {user} accepted data loss for {partitions:#}"
    DataLossAccepted<'a> {
        partitions: usize as "hypercache.cluster.partitions",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
    };

    ERROR Node ["database"] ["creation" "error"] success "replication.replica_set_aside"
    "The replica of partition {partition} may have writes that its leader lacks, and was set aside in {directory}"
    ReplicaSetAside<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        keys: u64 as "hypercache.keys",
        /// The copy of the data directory.
        directory: &'a str as "file.path",
    } => |_event| catalogue::REPLICATION_SET_ASIDE.of(&[]).increment(1);

    /// This node was started with `--recover-to`, but another replica of the partition was not.
    ERROR Node ["database"] ["error"] failure "replication.rewind_ignored"
    "Point-in-time recovery had no effect on partition {partition}, because another replica has later data; to \
     roll the cluster back, stop all nodes and start each with the same --recover-to"
    RewindIgnored<'a> {
        partition: &'a str as "hypercache.cluster.partition",
    };

    ERROR Node ["database"] ["error"] failure "replication.set_aside_failed"
    "The replica of partition {partition} cannot be set aside, and stays out of sync" [": {message}"]
    SetAsideFailed<'a> {
        partition: &'a str as "hypercache.cluster.partition",
        message: &'a str as "error.message",
    };
}
