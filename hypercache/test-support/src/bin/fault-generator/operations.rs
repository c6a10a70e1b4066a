//! The table of operations and faults.

mod admin;
mod bulk;
mod clients;
mod clocks;
mod copies;
mod drills;
mod faults;
mod identity;
mod indexes;
mod membership;
mod memory;
pub mod processes;
mod readers;
mod redis;
mod rules;
pub mod scheduled;
mod soak;

use std::time::Duration;

use hypercache_test_support::{Disk, Impairment};

use self::Effect::*;
use self::Trait::*;
use crate::jobs;
use crate::load::hold;
use crate::run::Run;
use crate::scenario::Scenario;
use crate::shape::Size;

/// What an operation does to the nodes. The guarantees of a schedule follow from these.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// All nodes keep serving.
    Online,
    /// Nodes stop gracefully, one at a time, and return.
    Restart,
    /// A node gives its partitions away and stops.
    Leave,
    /// A node is impaired, but keeps its memory.
    Fault,
    /// A node is killed.
    Crash,
    /// All nodes are killed.
    Outage,
}

/// What else the checks and the other operations must know about an operation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Trait {
    /// Deletes all keys. At most one per schedule.
    Erases,
    /// Ends a member's identity, so that two such operations could destroy the quorum. At most one per schedule.
    RemovesMember,
    /// Changes a store's placement. At most one per schedule.
    Migrates,
    /// The nodes start on the last release. At most one per schedule.
    Upgrades,
    /// May overlap with an upgrade, because the last release has no known bug in it.
    WorksOnRelease,
    /// Moves partitions between nodes.
    Moves,
    /// Justifies `-MISCONF`.
    BreaksDisk,
    /// Justifies `-BUSY`.
    Blocks,
    /// The node does not answer health checks.
    Silences,
    /// Leaves out the data types that Redis cannot load.
    NeedsCoreTypes,
    /// Turns compression off, so fewer keys fit.
    Expands,
    /// The nodes start with a backup schedule.
    SchedulesBackups,
    /// Replaces the keys with those of a Redis primary, which leaves the search indexes in place.
    FollowsRedis,
    /// Uses search indexes. At most one per schedule.
    Searches,
    /// Changes the cold keys, which the fill then includes. At most one per schedule.
    ChangesColdKeys,
    /// Removes keys, and then recovers them.
    Rewinds,
    /// Each of the first nodes has its own file system.
    MountsVolumes,
    /// Fails the same nodes so often that they wait minutes before they lead again.
    FailsRepeatedly,
    /// Adds a few megabytes of keys to the fill.
    AddsKeys,
    /// Must be the only step of its schedule.
    RunsAlone,
}

/// Receives the node that the step's role selects, and the step's duration. Undoes its faults before it returns.
type Action = fn(&Run<'_>, usize, Duration);

pub struct Operation {
    pub name: &'static str,
    pub summary: &'static str,
    pub effect: Effect,
    pub run: Action,
    /// Whether the operation is possible, and has a defined result, in a scenario.
    pub applies: fn(&Scenario) -> bool,
    /// How often it is drawn, relative to the others. With 0, it is not among the drawn steps.
    pub weight: usize,
    /// How often it is drawn as the first step of a seed from `MISTAKE_SEEDS`, relative to the other mistakes.
    pub mistake_weight: usize,
    traits: &'static [Trait],
}

impl Operation {
    const fn new(name: &'static str, summary: &'static str, effect: Effect, run: Action) -> Self {
        Self { name, summary, effect, run, applies: |_| true, weight: 2, mistake_weight: 0, traits: &[] }
    }

    const fn when(self, applies: fn(&Scenario) -> bool) -> Self {
        Self { applies, ..self }
    }

    const fn with(self, traits: &'static [Trait]) -> Self {
        Self { traits, ..self }
    }

    const fn weight(self, weight: usize) -> Self {
        Self { weight, ..self }
    }

    const fn mistake(self, mistake_weight: usize) -> Self {
        Self { weight: 0, mistake_weight, ..self }
    }

    pub fn has(&self, wanted: Trait) -> bool {
        self.traits.contains(&wanted)
    }
}

fn is_clustered(scenario: &Scenario) -> bool {
    scenario.shape.is_clustered()
}

/// Whether the other nodes have every acknowledged write of a node that loses its files.
fn survives_a_lost_disk(scenario: &Scenario) -> bool {
    scenario.shape.factor >= 3 && scenario.guarantees_data()
}

/// Requires a single disruption: with factor 2, another fault could leave the node as the only in-sync replica.
fn survives_a_rollback(scenario: &Scenario) -> bool {
    let shape = &scenario.shape;
    shape.factor >= 2 && shape.has_wal() && scenario.disruptions() == 1 && !scenario.has(Moves)
}

/// Without its Raft log, a node cannot prove that its data is current. With factor 2, another fault could leave the
/// node as the only in-sync replica, and the partition would then wait for an operator.
fn survives_a_lost_raft_log(scenario: &Scenario) -> bool {
    is_clustered(scenario)
        && scenario.shape.has_wal()
        // The operation adds a named store, which would take the index of a database.
        && scenario.shape.databases == 1
        && (scenario.shape.factor != 2 || scenario.disruptions() == 1)
}

/// A volume holds only a small store, and its directory cannot be deleted.
fn fits_volumes(scenario: &Scenario) -> bool {
    scenario.shape.has_wal() && scenario.shape.memory_mb <= 16 && !scenario.has(RemovesMember)
}

/// With less data, a store does not begin to compress.
fn has_cold_values(scenario: &Scenario) -> bool {
    scenario.shape.is_compressible() && scenario.shape.fill >= 30
}

pub const OPERATIONS: &[Operation] = &[
    Operation::new("restart", "Stops a node gracefully and starts it again", Restart, processes::restart)
        .weight(3),
    Operation::new(
        "rolling-restart",
        "Restarts each node, waiting only for readiness",
        Restart,
        processes::roll,
    )
    .when(is_clustered),
    Operation::new(
        "stop-busy-workers",
        "Restarts a node six times while 16 of its clients take jobs",
        Restart,
        jobs::stop_busy_workers,
    )
    .when(|it| is_clustered(it) && it.shape.has_wal() && it.counts_jobs())
    .weight(0),
    Operation::new("upgrade", "A rolling restart from the last release", Restart, processes::upgrade)
        // The release runs out of memory in a full sync and at the large size, and its replicas take no snapshots.
        .when(|it| {
            it.shape.size != Size::Large && it.shape.fill <= 60 && it.shape.persistence != "snapshot_only"
        })
        .with(&[Upgrades, WorksOnRelease])
        .weight(4),
    Operation::new("kill", "Kills a node and starts it again", Crash, processes::kill)
        .with(&[Silences, WorksOnRelease])
        .weight(3),
    Operation::new("kill-all", "Kills all nodes, and starts this one last", Outage, processes::kill_all),
    Operation::new(
        "stop-all",
        "Stops all nodes together, and starts this one last",
        Outage,
        processes::stop_all,
    )
    .when(|it| is_clustered(it) && it.shape.has_wal() && it.disruptions() == 1)
    .mistake(3),
    Operation::new("wipe", "Kills a node and deletes its data directory", Crash, processes::wipe)
        .when(survives_a_lost_disk)
        .with(&[Silences, RemovesMember]),
    Operation::new(
        "kill-all-wipe",
        "Kills all nodes and deletes one data directory",
        Outage,
        processes::kill_all_wipe,
    )
    .when(survives_a_lost_disk)
    .with(&[RemovesMember]),
    Operation::new(
        "lose-raft-log",
        "Restarts a node without its Raft log",
        Restart,
        membership::lose_raft_log,
    )
    .when(survives_a_lost_raft_log)
    .with(&[RemovesMember])
    .weight(1),
    Operation::new("freeze", "Stops a process with SIGSTOP", Fault, faults::freeze)
        .with(&[Silences, WorksOnRelease])
        .weight(3),
    Operation::new("isolate", "Cuts a node off from its peers", Fault, faults::isolate)
        .when(is_clustered)
        .with(&[WorksOnRelease]),
    Operation::new("mute", "Drops what a node sends to its peers", Fault, faults::mute)
        .when(is_clustered)
        .weight(1),
    Operation::new("deafen", "Drops what a node's peers send to it", Fault, faults::deafen)
        .when(is_clustered)
        .weight(1),
    Operation::new("cut-link", "Drops what a node sends to the leader", Fault, faults::cut_link)
        .when(is_clustered),
    Operation::new("cut-pair", "Cuts both directions between a node and the leader", Fault, faults::cut_pair)
        .when(is_clustered)
        .weight(0),
    Operation::new("split", "Cuts two of five nodes off from the others", Fault, faults::split)
        .when(|it| it.shape.factor == 5)
        .weight(0),
    Operation::new("cut-all", "Cuts every node off from all others", Fault, faults::cut_all)
        .when(is_clustered)
        .weight(0),
    Operation::new("slow-network", "Delays what a node sends to its peers", Fault, |run, node, duration| {
        faults::impair(run, node, duration, Impairment::Slow);
    })
    .when(is_clustered)
    .weight(0),
    Operation::new("lossy-network", "A node loses a tenth of its packets", Fault, |run, node, duration| {
        faults::impair(run, node, duration, Impairment::Lossy);
    })
    .when(is_clustered)
    .weight(0),
    Operation::new(
        "power-loss",
        "Kills a node and discards its unsynced writes",
        Crash,
        processes::lose_power,
    )
    .when(|it| {
        fits_volumes(it) && (it.shape.fsync == "always" || it.shape.factor >= 3 && it.disruptions() == 1)
    })
    .with(&[Silences, MountsVolumes])
    .weight(0),
    Operation::new("power-loss-all", "The same on all nodes", Outage, processes::lose_all_power)
        .when(|it| fits_volumes(it) && it.shape.fsync == "always")
        .with(&[MountsVolumes])
        .weight(0),
    Operation::new("fill-disk", "Another file takes a node's free space", Fault, faults::fill_disk)
        .when(fits_volumes)
        .with(&[BreaksDisk, MountsVolumes])
        .weight(0),
    Operation::new("disk-full", "Writes fail with ENOSPC", Fault, |run, node, duration| {
        faults::break_disk(run, node, duration, Disk::Full);
    })
    .with(&[BreaksDisk]),
    Operation::new("write-errors", "Writes fail with EIO", Fault, |run, node, duration| {
        faults::break_disk(run, node, duration, Disk::FailingWrites);
    })
    .with(&[BreaksDisk])
    .weight(1),
    Operation::new("fsync-errors", "fsync fails with EIO", Fault, |run, node, duration| {
        faults::break_disk(run, node, duration, Disk::FailingFsync);
    })
    .with(&[BreaksDisk]),
    Operation::new("fsync-stall", "fsync blocks", Fault, |run, node, duration| {
        faults::break_disk(run, node, duration, Disk::StalledFsync);
    })
    .with(&[BreaksDisk]),
    Operation::new("clock-ahead", "A node's clock is two days ahead", Online, clocks::ahead)
        .when(clocks::applies)
        .mistake(3),
    Operation::new("clock-behind", "A node's clock is two days behind", Online, clocks::behind)
        .when(clocks::applies)
        .mistake(2),
    Operation::new("clock-step", "All clocks step, and a lock is taken", Online, clocks::common_step)
        .when(clocks::applies)
        // Keys and sessions of other operations would expire.
        .with(&[RunsAlone])
        .mistake(2),
    Operation::new("snapshot", "BGSAVE on every node, again and again", Online, admin::snapshot)
        .when(|it| it.shape.is_persistent())
        .with(&[WorksOnRelease])
        .weight(5),
    Operation::new("backup", "Takes a backup, and later checks its content", Online, admin::backup).weight(3),
    Operation::new(
        "scheduled-backups",
        "The nodes back up every second, throughout",
        Online,
        scheduled::backups,
    )
    .with(&[SchedulesBackups])
    .weight(0),
    Operation::new("slow-backup", "Begins to download a partition, and stalls", Online, admin::slow_backup),
    Operation::new("restore", "Takes a backup and restores it with --replace", Online, admin::restore)
        // A full store may not fit its own limit again.
        .when(|it| it.shape.fill < 100)
        .with(&[Erases])
        .weight(4),
    Operation::new("merge", "Adds the keys of another node with restore --merge", Online, admin::merge)
        // A merge refuses to evict, and a cluster that follows Redis refuses writes.
        .when(|it| it.shape.fill <= 60 && !it.has(FollowsRedis))
        .with(&[AddsKeys]),
    Operation::new("flush", "FLUSHALL", Online, admin::flush).with(&[Erases, WorksOnRelease]),
    Operation::new("bulk", "BULK DELETE and BULK EXPIRE, for the duration", Online, bulk::jobs)
        // The operation's keys must fit, and must not return with a backup.
        .when(|it| !it.shape.refuses() && !it.has(Erases))
        .weight(4),
    Operation::new(
        "rules",
        "RULE SET delays the load for the duration, and denies a prefix",
        Online,
        rules::limit,
    ),
    Operation::new(
        "indexes",
        "Creates, searches and drops indexes, for the duration",
        Online,
        indexes::indexes,
    )
    .with(&[Searches, WorksOnRelease])
    .weight(0),
    Operation::new("scans", "The four scans, spread over the duration", Online, readers::scans).weight(0),
    Operation::new(
        "invalidation",
        "Writes to a key that a client of another node caches",
        Online,
        readers::invalidation,
    )
    .weight(0),
    Operation::new("alter", "STORE ALTER of the key filter and the persistence", Online, admin::alter)
        .with(&[WorksOnRelease]),
    Operation::new("compression", "Changes value_compression, again and again", Online, admin::compression)
        .when(|it| it.shape.is_compressible() && it.shape.compression != "forced")
        .with(&[Expands])
        .weight(8),
    Operation::new("migrate", "STORE ALTER of the sharding and the factor", Online, admin::migrate)
        // The nodes hold the old and the new replicas.
        .when(|it| {
            is_clustered(it) && it.shape.fill <= 30 && !(it.has(AddsKeys) && it.shape.size == Size::Small)
        })
        .with(&[Migrates, Moves])
        .weight(6),
    Operation::new("join", "Adds a node and rebalances", Online, membership::join)
        .when(is_clustered)
        .with(&[Moves]),
    Operation::new("leave", "Replaces a node: join, leave, stop and remove", Leave, membership::leave)
        // A new replica may fill only 95 % of a node, so a full store that cannot evict fits nowhere.
        .when(|it| is_clustered(it) && !it.shape.refuses())
        .with(&[RemovesMember, Moves]),
    Operation::new("drain", "A node leaves, and joins again", Online, membership::drain)
        .when(|it| it.shape.factor < it.shape.nodes && it.shape.fill <= 30 && !it.has(Migrates))
        .with(&[RemovesMember, Moves])
        .weight(0),
    Operation::new("drill", "Copies of a majority start with their own seeds", Online, copies::drill)
        .when(|it| is_clustered(it) && !it.has(RemovesMember))
        .with(&[WorksOnRelease])
        .mistake(3),
    Operation::new("clone", "A copy of a node starts with the cluster's seeds", Online, copies::clone)
        // The copy would replace its original if a disruption took the original away.
        .when(|it| is_clustered(it) && it.disruptions() == 0)
        .mistake(2),
    Operation::new(
        "roll-back",
        "Kills all nodes, and puts back an earlier copy of one",
        Outage,
        processes::roll_back,
    )
    .when(survives_a_rollback)
    .with(&[Silences])
    .mistake(2),
    Operation::new(
        "roll-back-running",
        "The same with a copy of the running node",
        Outage,
        processes::roll_back_running,
    )
    .when(survives_a_rollback)
    .with(&[Silences])
    .mistake(2),
    Operation::new(
        "reuse-address",
        "A staging cluster gets a node's previous address",
        Restart,
        identity::reuse_address,
    )
    // Network faults apply to the previous address.
    .when(|it| is_clustered(it) && it.shape.has_wal() && it.disruptions() == 1 && !it.has(Moves))
    .mistake(3),
    Operation::new(
        "namesake",
        "An empty node has the name of one that restarts",
        Restart,
        identity::namesake,
    )
    // Each node has the only copy of some partitions.
    .when(|it| {
        let is_needed = it.shape.factor == 1 && it.shape.is_sharded() && it.shape.has_wal();
        is_clustered(it) && is_needed && it.shape.partitions >= 16 && it.disruptions() == 1 && !it.has(Moves)
    })
    .mistake(2),
    Operation::new("slow-script", "A script writes for half of the duration", Online, clients::slow_script)
        .with(&[Blocks]),
    Operation::new(
        "cold-transaction",
        "One MULTI changes a small field of each cold key",
        Online,
        memory::cold_transaction,
    )
    .when(has_cold_values)
    .with(&[ChangesColdKeys])
    .weight(6),
    Operation::new("cold-script", "The same in one script", Online, memory::cold_script)
        .when(has_cold_values)
        .with(&[ChangesColdKeys, Blocks])
        .weight(5),
    Operation::new(
        "cold-rename",
        "One MULTI or script renames or copies each cold key",
        Online,
        memory::cold_rename,
    )
    .when(has_cold_values)
    .with(&[ChangesColdKeys, Blocks])
    .weight(5),
    Operation::new(
        "cold-expand",
        "The same with APPEND and HPEXPIREAT, which expand it",
        Online,
        memory::cold_expand,
    )
    // This operation fills any store, and only the checks for a full store allow for the effects.
    .when(|it| has_cold_values(it) && it.shape.fill == 100 && !it.has(NeedsCoreTypes))
    .with(&[ChangesColdKeys, Blocks])
    .weight(8),
    Operation::new(
        "expiring-burst",
        "Keys with a TTL fill the store, and expire",
        Online,
        memory::expiring_burst,
    )
    // Another operation could take the room.
    .when(|it| it.shape.refuses() && !is_clustered(it))
    .with(&[RunsAlone])
    .weight(0),
    Operation::new(
        "swap-uncompressed",
        "SWAPDB, and value-compression no",
        Online,
        memory::swap_uncompressed,
    )
    // The other operations expect their keys in database 0.
    .when(|it| it.shape.databases > 1 && !is_clustered(it))
    .with(&[RunsAlone])
    .weight(0),
    Operation::new(
        "large-values",
        "Writes and deletes values of 1/12 of the limit",
        Online,
        memory::large_values,
    )
    // A cluster needs more free memory for such a write, and a cache would evict for it.
    .when(|it| !is_clustered(it) && !it.shape.evicts() && it.shape.fill <= 60)
    .with(&[RunsAlone])
    .weight(0),
    Operation::new("soak", "Rounds of workloads and faults, checked for leaks", Outage, soak::soak)
        .when(|it| is_clustered(it) && it.shape.has_wal())
        .with(&[Erases, Silences, FailsRepeatedly, RunsAlone])
        .weight(0),
    Operation::new("idle", "Only the steady load, for the duration", Online, |run, _, duration| {
        hold(run, duration)
    })
    .weight(0),
    Operation::new(
        "copied-backups",
        "A copy of the node backs up to its destination",
        Restart,
        drills::share_destination,
    )
    .when(|it| !is_clustered(it) && it.shape.has_wal())
    .with(&[SchedulesBackups, RunsAlone])
    .mistake(1),
    Operation::new(
        "undo-flush",
        "FLUSHALL, two snapshots on one node, and --recover-to",
        Outage,
        drills::undo_flush,
    )
    // Another operation could take snapshots on the other nodes.
    .when(|it| it.shape.factor >= 3 && it.shape.persistence == "aof_only")
    .with(&[Rewinds, RunsAlone])
    .mistake(1),
    Operation::new("undo-drop", "SWAPDB, STORE DROP, and --recover-to", Outage, drills::undo_drop)
        .when(|it| it.shape.factor >= 3 && it.shape.persistence == "aof_only")
        .with(&[Rewinds, RunsAlone])
        .weight(0),
    Operation::new("waitaof", "WAITAOF counts the replicas", Online, clients::waitaof)
        .when(|it| it.shape.has_wal() && it.shape.fsync != "never" && !it.shape.refuses())
        .weight(1),
    Operation::new("tracking", "A client-side cache reads its own writes", Online, clients::tracking)
        .weight(1),
    Operation::new("redis-replica", "Redis follows the leader", Online, redis::replica)
        .when(|it| !it.shape.is_sharded() && !it.shape.has_orders && !it.has(Migrates))
        .with(&[NeedsCoreTypes])
        .weight(4),
    Operation::new("redis-primary", "Follows Redis, and then cuts over", Online, redis::primary)
        .when(|it| it.guarantees_data() && !it.has(NeedsCoreTypes))
        .with(&[Erases, FollowsRedis]),
    Operation::new(
        "redis-failover",
        "Follows Redis through a failover, and cuts over",
        Online,
        redis::failover,
    )
    .when(|it| it.guarantees_data() && !it.has(NeedsCoreTypes))
    .with(&[Erases, FollowsRedis])
    .weight(1),
    Operation::new(
        "redis-empty",
        "Follows Redis until it returns empty, and cuts over",
        Online,
        redis::empty_primary,
    )
    .when(|it| it.guarantees_data() && !it.has(NeedsCoreTypes))
    .with(&[Erases, FollowsRedis])
    .weight(1),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_have_distinct_names() {
        let mut names = std::collections::BTreeSet::new();
        for operation in OPERATIONS {
            assert!(names.insert(operation.name), "{}", operation.name);
        }
    }
}
