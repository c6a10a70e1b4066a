//! `MEMORY`. `MEMORY USAGE` works on data and is in `command::families::memory_usage`.

use std::fmt::Write;

use hypercache_command::families::memory_usage;
use hypercache_command::spec::{Flags, Group, Spec, Tip};
use hypercache_command::{Flow, ReplyError};
use hypercache_diagnosis::accounting::Area;
use hypercache_resp::{Args, ReplyWriter};
use hypercache_store::compression::Stats;
use hypercache_store::pressure::Level;
use hypercache_system::allocator;

use crate::handler::ok;
use crate::info::{Memory, client_bytes};
use crate::{Context, Handler, Outcome};

pub const COMMANDS: &[Spec] = &[Spec::container("MEMORY", Group::Server, MEMORY)
    .container_doc("4.0.0", "A container for memory diagnostics commands.")];

const MEMORY: &[Spec] = &[
    Spec::node("DOCTOR", 2, &Handler::new(doctor))
        .with(Flags::HTTP)
        .tips(&[Tip::Nondeterministic, Tip::AllShards, Tip::SpecialResponse])
        .doc("4.0.0", "Outputs a memory problems report.", "", "O(1)"),
    Spec::help("4.0.0"),
    Spec::node("MALLOC-STATS", 2, &Handler::new(malloc_stats))
        .tips(&[Tip::Nondeterministic, Tip::AllShards, Tip::SpecialResponse])
        .doc("4.0.0", "Returns the allocator's statistics.", "", "O(1)"),
    Spec::node("PURGE", 2, &Handler::new(purge)).tips(&[Tip::AllShards, Tip::AllSucceeded]).doc(
        "4.0.0",
        "Asks the allocator to release memory.",
        "",
        "Depends on how much memory is allocated, could be slow",
    ),
    Spec::node("STATS", 2, &Handler::new(stats))
        .with(Flags::HTTP)
        .tips(&[Tip::Nondeterministic, Tip::AllShards, Tip::SpecialResponse])
        .doc("4.0.0", "Returns details about memory usage.", "", "O(N) where N is the number of stores"),
    memory_usage::USAGE,
];

const NO_PURGE: ReplyError = ReplyError::err("Error purging dirty pages");
/// `MEMORY DOCTOR` gives no diagnosis below this usage.
const DIAGNOSIS_BYTES_MIN: u64 = 5 << 20;
/// A difference below this size is not reported, whatever the ratio.
const SIGNIFICANT_BYTES: u64 = 10 << 20;
/// `MEMORY DOCTOR` reports client buffers whose average exceeds this size.
const CLIENT_BYTES: u64 = 200 << 10;

/// `MEMORY STATS`, with Redis's field names. Fields that do not apply are omitted or 0.
fn stats(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (session, node) = (&*cx.session, cx.node);
    let (memory, areas) = Memory::read(node);
    let used = memory.used;
    let peak = node.statistics.memory_peak(used);
    let dataset = node.registry.used_bytes().min(used);
    let (replicas, clients) = client_bytes(node);
    let mut stores = node.visible_stores(session);
    stores.retain(|store| store.census().keys > 0);
    let keys: usize = node.registry.all().map(|store| store.census().keys).sum();
    let scripts = node.scripting.census();
    let percent = |part: u64, total: u64| if total == 0 { 0.0 } else { 100.0 * part as f64 / total as f64 };
    reply.map(34 + stores.len());
    reply.field("peak.allocated").number(peak);
    reply.field("total.allocated").number(used);
    reply.field("startup.allocated").number(node.statistics.startup_bytes());
    reply.field("replication.backlog").number(areas.of(Area::Replication));
    reply.field("clients.slaves").number(replicas);
    reply.field("clients.normal").number(clients);
    reply.field("cluster.links").number(0);
    reply.field("aof.buffer").number(areas.of(Area::WalBuffers));
    reply.field("lua.caches").number(scripts.script_bytes);
    reply.field("functions.caches").number(scripts.function_bytes);
    for store in stores {
        reply.field(format!("db.{}", store.index())).map(2);
        reply.field("overhead.hashtable.main").number(store.keyspace().all_table_bytes());
        // Expiry times are counted with the main table.
        reply.field("overhead.hashtable.expires").number(0);
    }
    reply.field("overhead.total").number(used - dataset);
    reply.field("keys.count").number(keys);
    reply.field("keys.bytes-per-key").number(dataset.checked_div(keys as u64).unwrap_or(0));
    reply.field("dataset.bytes").number(dataset);
    reply.field("dataset.percentage").double(percent(dataset, used));
    reply.field("peak.percentage").double(percent(used, peak));
    reply.field("allocator.allocated").number(used);
    reply.field("allocator.active").number(memory.active);
    reply.field("allocator.resident").number(memory.resident_in_allocator);
    for (name, larger, smaller) in [
        ("allocator-fragmentation", memory.active, used),
        ("allocator-rss", memory.resident_in_allocator, memory.active),
        ("rss-overhead", memory.resident, memory.resident_in_allocator),
    ] {
        reply.field(format!("{name}.ratio")).double(ratio(larger, smaller));
        reply.field(format!("{name}.bytes")).integer(larger.wrapping_sub(smaller).cast_signed());
    }
    reply.field("fragmentation").double(ratio(memory.resident, used));
    reply.field("fragmentation.bytes").integer(memory.resident.wrapping_sub(used).cast_signed());
    reply.field("replication.dataset").number(node.registry.replica_bytes());
    reply.field("replication.buffers").number(areas.of(Area::SyncBuffers));
    write_compression(&node.registry.compression_stats(), reply);
    Ok(Flow::Continue)
}

fn write_compression(stats: &Stats, reply: &mut ReplyWriter) {
    reply.field("compression.keys").number(stats.keys);
    reply.field("compression.dictionaries.bytes").number(stats.dictionary_bytes);
    reply.field("compression.saved.bytes").number(stats.saved_bytes());
    reply.field("compression.estimated-saved.bytes").number(stats.estimated_saved_bytes);
    reply.field("compression.ratio").double(stats.ratio().unwrap_or(1.0));
}

fn ratio(larger: u64, smaller: u64) -> f64 {
    if smaller == 0 { 0.0 } else { larger as f64 / smaller as f64 }
}

fn doctor(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (memory, _) = Memory::read(cx.node);
    let peak = cx.node.statistics.memory_peak(memory.used);
    let clients = cx.node.clients.len().max(1) as u64;
    let held = cx.node.clients.pool.held_bytes() as u64;
    let pressure = &cx.node.registry.pressure;
    let is_fragmented = cx.node.registry.fragmented_bytes().is_some();
    let mut text = diagnosis(&memory, peak, held / clients, pressure.level(), is_fragmented);
    if pressure.level() >= Level::High && !is_fragmented {
        text += &format!("\n{}.\n", pressure.limit().remedy());
    }
    reply.verbatim("txt", &text);
    Ok(Flow::Continue)
}

fn diagnosis(memory: &Memory, peak: u64, bytes_per_client: u64, level: Level, is_fragmented: bool) -> String {
    if memory.used < DIAGNOSIS_BYTES_MIN && level == Level::Normal {
        return "This node uses too little memory for a useful diagnosis.\n".to_owned();
    }
    let exceeds = |larger: u64, smaller: u64, factor: f64| {
        ratio(larger, smaller) > factor && larger.saturating_sub(smaller) > SIGNIFICANT_BYTES
    };
    let mut found = Vec::new();
    match level {
        Level::Normal => {}
        _ if is_fragmented => found.push(
            "Fragmentation keeps the process near its memory limit (process_memory_limit in INFO memory). \
             The node is defragmenting, and needs no more memory.",
        ),
        Level::Critical => found.push(
            "The process has reached its memory limit (process_memory_limit in INFO memory) and is \
             rejecting writes. Raise that limit, or delete keys that PREFIXES shows to be a cache.",
        ),
        Level::Elevated | Level::High => found.push(
            "The process is near its memory limit (process_memory_limit in INFO memory). The mem_* fields \
             of INFO memory break down the usage.",
        ),
    }
    if ratio(peak, memory.used) > 1.5 {
        found.push(
            "Peak memory usage was more than 150% of current usage. Freed memory may still be resident; \
             MEMORY PURGE returns it to the operating system.",
        );
    }
    if exceeds(memory.resident, memory.used, 1.4) {
        found.push(
            "Resident memory (RSS) is much higher than used memory. This is harmless after a peak; \
             otherwise, changing value sizes are causing fragmentation.",
        );
    }
    if exceeds(memory.active, memory.used, 1.1) {
        found.push(
            "Allocator fragmentation is high, typically because keys were replaced by keys of other sizes. \
             Background defragmentation (active_defrag_running in INFO memory) compacts it.",
        );
    }
    if exceeds(memory.resident_in_allocator, memory.active, 1.1) {
        found.push(
            "The allocator is holding unused pages. MEMORY PURGE returns them to the operating system.",
        );
    }
    if bytes_per_client > CLIENT_BYTES {
        found.push(
            "Client buffers average more than 200 KiB per client. Find the clients with CLIENT LIST \
             (tot-mem, omem, qbuf), and limit them with client-output-buffer-limit and maxmemory-clients.",
        );
    }
    if found.is_empty() {
        return "No memory problems detected.\n".to_owned();
    }
    found.iter().fold(String::from("Memory problems detected:\n\n"), |text, line| text + "- " + line + "\n")
}

fn malloc_stats(_: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let states = allocator::States::read();
    if states.all().is_empty() {
        reply.bulk("Stats not supported for the current allocator");
        return Ok(Flow::Continue);
    }
    let mut text = String::from("Allocator: jemalloc\n");
    for (state, bytes) in states.all() {
        writeln!(text, "{state}: {bytes}").expect("writing to a string does not fail");
    }
    reply.verbatim("txt", &text);
    Ok(Flow::Continue)
}

/// `MEMORY PURGE`: returns the allocator's unused pages to the operating system.
fn purge(_: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if !allocator::purge() {
        return Err(NO_PURGE);
    }
    ok(reply)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn stats_are_consistent_name_value_pairs() {
        let mut fixture = Fixture::new();
        fixture.raw("SET a 1");
        let redis::Value::Array(parts) = fixture.value("MEMORY STATS") else { panic!("no list") };
        assert_eq!(parts.len(), 2 * 35);
        let value = |name: &str| {
            let at = parts.iter().position(|part| *part == redis::Value::BulkString(name.into())).unwrap();
            &parts[at + 1]
        };
        assert_eq!(value("keys.count"), &redis::Value::Int(1));
        assert_eq!(value("dataset.bytes"), value("keys.bytes-per-key"));
        let redis::Value::Array(store) = value("db.0") else { panic!("no store") };
        assert!(matches!(store[1], redis::Value::Int(1..)));
    }

    #[test]
    fn doctor_reports_each_problem() {
        let memory = |used, active, allocator, resident| Memory::of([used, active, allocator, resident]);
        let healthy = memory(100 << 20, 105 << 20, 110 << 20, 120 << 20);
        assert_eq!(diagnosis(&healthy, 120 << 20, 0, Level::Normal, false), "No memory problems detected.\n");
        assert!(diagnosis(&memory(1, 1, 1, 1), 1, 0, Level::Normal, false).contains("too little"));
        let unhealthy = diagnosis(
            &memory(100 << 20, 150 << 20, 200 << 20, 300 << 20),
            200 << 20,
            1 << 20,
            Level::High,
            false,
        );
        assert_eq!(unhealthy.matches("\n- ").count(), 6, "{unhealthy}");
    }
}
