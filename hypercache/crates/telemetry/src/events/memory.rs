//! Events about the process's memory limit and memory pressure.

use crate::catalogue;
use crate::event::events;

events! {
    INFO Node ["process"] ["info"] success "memory.limit_found"
    "The process memory limit is {limit_bytes} ({source:#})"
    MemoryLimitFound<'a> {
        /// The process memory limit; 0 means none.
        limit_bytes: u64 as "hypercache.limit_bytes",
        /// One of: configured, cgroup_v2, cgroup_v1, machine, none.
        source: &'a str as "event.reason",
        /// The limit of all stores combined; 0 means none.
        data_limit_bytes: u64 as "hypercache.data_limit_bytes",
    };

    /// The memory limit of the container has changed while the node was running.
    INFO Node ["process"] ["change"] success "memory.limit_changed"
    "The process memory limit changed to {limit_bytes} ({source:#})"
    MemoryLimitChanged<'a> {
        /// The new process memory limit.
        limit_bytes: u64 as "hypercache.limit_bytes",
        /// One of: configured, cgroup_v2, cgroup_v1, machine.
        source: &'a str as "event.reason",
        /// The limit of all stores combined; 0 means none.
        data_limit_bytes: u64 as "hypercache.data_limit_bytes",
    };

    /// A request was refused because it would exceed the memory limit of this node, a replica or the client's node.
    WARN Node ["process"] ["denied"] failure "memory.reservation_refused"
    "A request was rejected, because {bytes} of memory are not free ({purpose})"
    ReservationRefused {
        /// One of: request, write, reply, script, table.
        purpose: &'static str as "event.reason",
        /// Bytes that the request needed.
        bytes: u64 as "hypercache.bytes",
        /// Resident bytes of the process.
        used_bytes: u64 as "hypercache.used_bytes",
        limit_bytes: u64 as "hypercache.limit_bytes",
    } => |e| catalogue::RESERVATIONS_REFUSED.of(&[e.purpose]).increment(1);

    WARN Node ["process"] ["change"] failure "memory.pressure_raised"
    "Memory pressure rose from {from} to {to}: the process uses {used_bytes} of {limit_bytes}"
    PressureRaised<'a> {
        from: &'a str as "hypercache.level_before",
        /// `elevated` or `high`.
        to: &'a str as "hypercache.level",
        /// Resident bytes of the process.
        used_bytes: u64 as "hypercache.used_bytes",
        allocated_bytes: u64 as "hypercache.allocated_bytes",
        data_bytes: u64 as "hypercache.data_bytes",
        limit_bytes: u64 as "hypercache.limit_bytes",
        /// How the node behaves from now on.
        changed: &'a str as "hypercache.changed",
        /// How long the previous level lasted.
        held_ns: u64 as "event.duration",
    } => |e| catalogue::MEMORY_PRESSURE_CHANGES.of(&[e.to]).increment(1);

    ERROR Node ["process"] ["change"] failure "memory.pressure_critical"
    "Memory pressure is critical, so writes are rejected: the process uses {used_bytes} of {limit_bytes}"
    PressureCritical<'a> {
        from: &'a str as "hypercache.level_before",
        to: &'a str as "hypercache.level",
        /// Resident bytes of the process.
        used_bytes: u64 as "hypercache.used_bytes",
        allocated_bytes: u64 as "hypercache.allocated_bytes",
        data_bytes: u64 as "hypercache.data_bytes",
        limit_bytes: u64 as "hypercache.limit_bytes",
        /// How the node behaves from now on.
        changed: &'a str as "hypercache.changed",
        /// How long the previous level lasted.
        held_ns: u64 as "event.duration",
    } => |e| catalogue::MEMORY_PRESSURE_CHANGES.of(&[e.to]).increment(1);

    INFO Node ["process"] ["change"] success "memory.pressure_eased"
    "Memory pressure fell from {from} to {to}: the process uses {used_bytes} of {limit_bytes}"
    PressureEased<'a> {
        from: &'a str as "hypercache.level_before",
        to: &'a str as "hypercache.level",
        /// Resident bytes of the process.
        used_bytes: u64 as "hypercache.used_bytes",
        allocated_bytes: u64 as "hypercache.allocated_bytes",
        data_bytes: u64 as "hypercache.data_bytes",
        limit_bytes: u64 as "hypercache.limit_bytes",
        /// How the node behaves from now on.
        changed: &'a str as "hypercache.changed",
        /// How long the previous level lasted.
        held_ns: u64 as "event.duration",
    } => |e| catalogue::MEMORY_PRESSURE_CHANGES.of(&[e.to]).increment(1);

    /// The process is near its limit, or rejects writes, because deletions have left its pages sparse. The node
    /// defragments them, and needs no more memory.
    WARN Node ["process"] ["info"] failure "memory.fragmented"
    "Fragmentation holds {bytes} under memory pressure, so this node is defragmenting"
    MemoryFragmented {
        /// The free bytes in partly used pages.
        bytes: u64 as "hypercache.bytes",
        /// Resident bytes of the process.
        used_bytes: u64 as "hypercache.used_bytes",
        data_bytes: u64 as "hypercache.data_bytes",
        limit_bytes: u64 as "hypercache.limit_bytes",
    };

    /// Happens when the process is near its memory limit.
    DEBUG Node ["process"] ["change"] success "memory.purged"
    "This node returned {bytes} of unused memory to the operating system"
    MemoryPurged {
        bytes: u64 as "hypercache.bytes",
        duration_ns: u64 as "event.duration",
    } => |e| catalogue::MEMORY_PURGED.of(&[]).increment(e.bytes);

    INFO Node ["process"] ["change"] success "memory.defragmented"
    "Defragmentation moved {keys:#} and freed {bytes} in {duration_ns}"
    MemoryDefragmented {
        /// The keys that were moved; 0 if only tables were defragmented.
        keys: u64 as "hypercache.keys",
        bytes: u64 as "hypercache.bytes",
        duration_ns: u64 as "event.duration",
    } => |e| catalogue::MEMORY_DEFRAGMENTED.of(&[]).increment(e.bytes);

    WARN Node ["network"] ["connection"] failure "memory.clients_shed"
    "This node disconnected {clients:#} to relieve {level} memory pressure"
    ClientsShed<'a> {
        level: &'a str as "hypercache.level",
        clients: usize as "hypercache.connections",
        /// The limit of all clients combined at this pressure level.
        limit_bytes: u64 as "hypercache.limit_bytes",
    };
}
