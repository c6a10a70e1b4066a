//! Parameters of the latency percentiles, the slot statistics and the client buffer limits.

use hypercache_command_engine::profiler::slots::Metrics;
use hypercache_config::redis_conf::values::MEMORY;
use hypercache_data::value::number;
use hypercache_session::limits::{CLASSES, ClientClass, OutputLimit};

use crate::NodeState;
use crate::config::parameter::{Parameter, settable, setter};
use crate::config::values::{Apply, integer, memory, number_of};

/// The parameter whose value may name only some classes of clients.
pub const OUTPUT_LIMITS: &str = "client-output-buffer-limit";

pub const PARAMETERS: &[Parameter] = &[
    settable("network.max_client_memory", client_memory, set_client_memory),
    settable(OUTPUT_LIMITS, output_limits, set_output_limits),
    settable(
        "cluster-slot-stats-enabled",
        |node| node.profiler.slots.metrics().to_string(),
        setter!(Metrics::parse, |node, metrics| node.profiler.set_slot_metrics(metrics)),
    ),
    settable("latency-tracking-info-percentiles", percentiles, set_percentiles),
];

fn percentiles(node: &NodeState) -> String {
    let all: Vec<String> = node.profiler.latency.percentiles().iter().map(f64::to_string).collect();
    all.join(" ")
}

/// Space-separated numbers from 0 to 100. An empty list disables the percentiles.
fn set_percentiles<'a>(node: &'a NodeState, value: &str) -> Result<Apply<'a>, String> {
    const COUNT_MAX: usize = 64;
    let mut found = Vec::new();
    for word in value.split_ascii_whitespace() {
        let percentile = number::float(word.as_bytes())
            .filter(|_| found.len() < COUNT_MAX)
            .ok_or("Invalid latency-tracking-info-percentiles parameters")?;
        if !(0.0..=100.0).contains(&percentile) {
            return Err(
                "latency-tracking-info-percentiles parameters should sit between [0.0,100.0]".to_owned()
            );
        }
        found.push(percentile);
    }
    Ok(Box::new(move || node.profiler.latency.set_percentiles(found)))
}

/// The class names that Redis reports, including the legacy `slave`.
const CLASS_NAMES: [&str; CLASSES.len()] = ["normal", "slave", "pubsub"];

fn output_limits(node: &NodeState) -> String {
    let shown = CLASSES.iter().zip(CLASS_NAMES).map(|(class, name)| {
        let OutputLimit { hard_bytes, soft_bytes, soft_seconds } = node.clients.pool.output_limit(*class);
        format!("{name} {hard_bytes} {soft_bytes} {soft_seconds}")
    });
    shown.collect::<Vec<_>>().join(" ")
}

/// Groups of four words: class, hard limit, soft limit and seconds. Other classes are unchanged.
fn set_output_limits<'a>(node: &'a NodeState, value: &str) -> Result<Apply<'a>, String> {
    const WRONG_VALUE: &str = "Error in hard, soft or soft_seconds setting in buffer limit configuration.";
    let words: Vec<&str> = value.split_ascii_whitespace().collect();
    if !words.len().is_multiple_of(4) {
        return Err("Wrong number of arguments in buffer limit configuration.".to_owned());
    }
    let mut changes: Vec<(ClientClass, OutputLimit)> = Vec::new();
    for group in words.as_chunks::<4>().0 {
        let class = class(group[0]).ok_or("Invalid client class specified in buffer limit configuration.")?;
        let bytes = |word: &str| memory(word, 0, i64::MAX).map_err(|_| WRONG_VALUE);
        let seconds = integer(group[3], 0, i64::MAX).map_err(|_| WRONG_VALUE)?;
        let limit = OutputLimit {
            hard_bytes: bytes(group[1])?,
            soft_bytes: bytes(group[2])?,
            soft_seconds: seconds.unsigned_abs(),
        };
        changes.push((class, limit));
    }
    Ok(Box::new(move || {
        changes.iter().for_each(|(class, limit)| node.clients.pool.set_output_limit(*class, *limit));
    }))
}

fn class(word: &str) -> Option<ClientClass> {
    if word.eq_ignore_ascii_case("replica") {
        return Some(ClientClass::Replica);
    }
    let known = CLASS_NAMES.iter().position(|name| word.eq_ignore_ascii_case(name))?;
    CLASSES.get(known).copied()
}

fn client_memory(node: &NodeState) -> String {
    match node.clients.pool.memory_setting() {
        percentage @ ..0 => format!("{}%", percentage.unsigned_abs()),
        bytes => bytes.to_string(),
    }
}

/// Bytes, or a percentage of `maxmemory`.
fn set_client_memory<'a>(node: &'a NodeState, value: &str) -> Result<Apply<'a>, String> {
    const NOT_EITHER: &str = "argument must be a memory or percent value";
    let setting = match value.strip_suffix('%').map(|digits| number::decimal(digits.as_bytes())) {
        None => number_of(MEMORY, value).map_err(|_| NOT_EITHER),
        Some(Some(percent @ 0..=100)) => Ok(-percent),
        Some(Some(101..)) => Err("percentage argument must be less or equal to 100"),
        Some(_) => Err(NOT_EITHER),
    }?;
    Ok(Box::new(move || {
        node.clients.pool.set_memory_setting(setting);
        node.limit_clients();
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    fn set(fixture: &mut Fixture, name: &str, value: &str) -> String {
        fixture.raw_parts(&["CONFIG", "SET", name, value])
    }

    #[test]
    fn output_limits_are_changed_class_by_class() {
        const NAME: &str = "client-output-buffer-limit";
        let mut fixture = Fixture::new();
        let shown = |fixture: &Fixture| output_limits(&fixture.node);
        assert_eq!(shown(&fixture), "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60");
        assert_eq!(set(&mut fixture, NAME, "normal 1mb 2kb 5 Replica 10 0 1"), "+OK\r\n");
        assert_eq!(shown(&fixture), "normal 1048576 2048 5 slave 10 0 1 pubsub 33554432 8388608 60");
        for (value, reason) in [
            ("normal 1 2", "Wrong number of arguments in buffer limit configuration."),
            ("master 1 2 3", "Invalid client class specified in buffer limit configuration."),
            ("normal x 2 3", "Error in hard, soft or soft_seconds setting in buffer limit configuration."),
            (
                "pubsub 1 2 3 normal 1 2 -3",
                "Error in hard, soft or soft_seconds setting in buffer limit configuration.",
            ),
        ] {
            let answer = set(&mut fixture, NAME, value);
            assert!(
                answer.starts_with("-ERR CONFIG SET failed") && answer.contains(reason),
                "{value}: {answer}"
            );
        }
        assert!(shown(&fixture).ends_with("pubsub 33554432 8388608 60"), "all or nothing");
    }

    #[test]
    fn maxmemory_clients_is_a_size_or_a_percentage() {
        const NAME: &str = "maxmemory-clients";
        let mut fixture = Fixture::new();
        for (value, wanted) in [("0", "0"), ("1kb", "1024"), ("5%", "5%"), ("100%", "100%"), ("0%", "0")] {
            assert_eq!(set(&mut fixture, NAME, value), "+OK\r\n");
            assert_eq!(client_memory(&fixture.node), wanted);
        }
        for (value, reason) in [
            ("101%", "percentage argument must be less or equal to 100"),
            ("-5", "argument must be a memory or percent value"),
            ("-1%", "argument must be a memory or percent value"),
            ("1.5%", "argument must be a memory or percent value"),
            ("x%", "argument must be a memory or percent value"),
        ] {
            assert!(set(&mut fixture, NAME, value).contains(reason), "{value}");
        }
    }
}
