//! Replication from a Redis primary, and to Redis replicas.

use std::net::SocketAddr;

use crate::catalogue;
use crate::changes::ChangeKind;
use crate::event::events;

events! {
    INFO Node ["database"] ["start"] success "primary.link_started"
    "This node follows Redis primary {primary}"
    LinkStarted<'a> {
        primary: &'a str as "hypercache.primary",
    }
    changes |it| ChangeKind::ReplicaOf.of(it.primary, &format!("REPLICAOF {}", it.primary));

    INFO Node ["database"] ["creation"] success "primary.synced"
    "A full sync from Redis primary {primary} loaded {keys:#} in {duration_ns}"
    LinkSynced<'a> {
        primary: &'a str as "hypercache.primary",
        keys: u64 as "hypercache.keys",
        /// The size of the RDB file.
        bytes: u64 as "hypercache.bytes",
        duration_ns: u64 as "event.duration",
    } => |_event| catalogue::PRIMARY_SYNCS.of(&["full"]).increment(1);

    INFO Node ["database"] ["connection"] success "primary.resumed"
    "Redis primary {primary} accepted a partial resync"
    LinkResumed<'a> {
        primary: &'a str as "hypercache.primary",
    } => |_event| catalogue::PRIMARY_SYNCS.of(&["partial"]).increment(1);

    WARN Node ["database"] ["error"] failure "primary.link_lost"
    "The link to Redis primary {primary} is down, and this node will retry" [": {message}"]
    LinkLost<'a> {
        primary: &'a str as "hypercache.primary",
        message: &'a str as "error.message",
    };

    /// The primary has sent something that cannot be applied. The link waits for an operator.
    ERROR Node ["database"] ["error"] failure "primary.link_stopped"
    "The link to Redis primary {primary} stopped" [": {message}"]
    LinkStopped<'a> {
        primary: &'a str as "hypercache.primary",
        message: &'a str as "error.message",
    };

    /// The primary has lost its data. The link keeps this server's data and waits for an operator.
    ERROR Node ["database"] ["error"] failure "primary.link_held"
    "The link to Redis primary {primary} is held, because the primary seems to have lost its data" [": {message}"]
    LinkHeld<'a> {
        /// The primary.
        primary: &'a str as "hypercache.primary",
        /// The key counts, and what to do.
        message: &'a str as "error.message",
    };

    /// The configuration or a Sentinel names a primary whose data would replace this server's own.
    WARN Node ["database"] ["denied"] failure "primary.declined"
    "This node does not follow Redis primary {primary}" [": {message}"]
    LinkDeclined<'a> {
        /// The primary.
        primary: &'a str as "hypercache.primary",
        /// Why, and how to follow it anyway.
        message: &'a str as "error.message",
    } => |_event| catalogue::PRIMARY_DECLINED.of(&[]).increment(1);

    /// Metadata of the primary has no equivalent. Each kind is logged once.
    WARN Node ["database"] ["info"] unknown "primary.detail_dropped"
    "Metadata from Redis primary {primary} was dropped: {message}"
    LinkDetailDropped<'a> {
        primary: &'a str as "hypercache.primary",
        message: &'a str as "event.reason",
    };

    /// `REPLICAOF NO ONE` has taken effect.
    INFO Node ["database"] ["end"] success "primary.released"
    "This node stopped following Redis primary {primary}, and accepts writes"
    LinkReleased<'a> {
        primary: &'a str as "hypercache.primary",
    }
    changes |_it| ChangeKind::ReplicaOf.of("", "REPLICAOF NO ONE");

    /// A replica or a backup has received the data, or continues where it was interrupted.
    INFO Node ["database"] ["connection"] success "redis_replica.synced"
    "Redis replica {client} completed a {kind} sync"
    RedisReplicaSynced<'a> {
        client: SocketAddr as "client.address",
        /// `full` or `partial`.
        kind: &'a str as "event.reason",
        /// The size of the RDB file.
        bytes: u64 as "hypercache.bytes",
    } => |event| catalogue::REDIS_REPLICA_SYNCS.of(&[event.kind]).increment(1);

    /// This node does not serve a replica or a backup. Each reason is logged once for a replica that keeps asking.
    WARN Node ["database"] ["denied"] failure "redis_replica.refused"
    "Redis replica {client} was refused" [": {message}"]
    RedisReplicaRefused<'a> {
        client: SocketAddr as "client.address",
        message: &'a str as "error.message",
    };

    WARN Node ["database"] ["error"] failure "redis_replica.dropped"
    "Redis replica {client} was disconnected" [": {message}"]
    RedisReplicaDropped<'a> {
        client: SocketAddr as "client.address",
        message: &'a str as "error.message",
    };
}
