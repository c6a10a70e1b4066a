//! The report of `LATENCY DOCTOR`: an analysis of the samples, with advice.

use std::fmt::Write;

use hypercache_command_engine::profiler::command_log::LogKind;
use hypercache_command_engine::profiler::latency::LatencySeries;

use crate::NodeState;

/// A slow log threshold above this many microseconds hides most latency spikes.
const SLOW_THRESHOLD_HIGH: u64 = 100_000;

pub fn report(node: &NodeState) -> String {
    let latency = &node.profiler.latency;
    let events = latency.events();
    if events.is_empty() && latency.threshold_ms() == 0 {
        return "Latency monitoring is disabled. Enable it with CONFIG SET latency-monitor-threshold \
             <milliseconds>, then run LATENCY DOCTOR again later.\n"
            .to_owned();
    }
    if events.is_empty() {
        return format!(
            "No latency spikes of {} ms or more have been observed since monitoring began.\n",
            latency.threshold_ms()
        );
    }
    let mut text = String::from("Latency spikes above the threshold, by event:\n\n");
    for (number, (name, series)) in events.iter().enumerate() {
        writeln!(text, "{}. {name}: {}", number + 1, figures(series))
            .expect("writing to a string does not fail");
    }
    text.push_str("\nRecommendations:\n\n");
    for advice in advices(node, &events.keys().copied().collect::<Vec<_>>()) {
        writeln!(text, "- {advice}").expect("writing to a string does not fail");
    }
    text
}

/// Formats the count, interval, mean, mean deviation and maximum of the samples.
fn figures(series: &LatencySeries) -> String {
    let samples = &series.samples;
    let count = samples.len().max(1) as f64;
    let mean = samples.iter().map(|sample| sample.latency as f64).sum::<f64>() / count;
    let spread = samples.iter().map(|sample| (sample.latency as f64 - mean).abs()).sum::<f64>() / count;
    let period = match (samples.front(), samples.back()) {
        (Some(first), Some(last)) if samples.len() > 1 => {
            last.time.saturating_sub(first.time) as f64 / (count - 1.0)
        }
        _ => 0.0,
    };
    let every = if period > 0.0 { format!(", one every {period:.1} s") } else { String::new() };
    format!(
        "{} spikes{every}; average {mean:.0} ms, mean deviation {spread:.0} ms, maximum {} ms.",
        samples.len(),
        series.max
    )
}

fn advices(node: &NodeState, events: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    let slow = node.profiler.log.of(LogKind::Slow);
    if events.contains(&"command") {
        found.push(match slow.threshold() {
            None => "The slow log is disabled. Enable it (CONFIG SET slowlog-log-slower-than 10000) to see \
                 which commands are slow."
                .to_owned(),
            Some(micros) if micros > SLOW_THRESHOLD_HIGH => format!(
                "The slow log only records commands that take at least {} ms. Lower \
                 slowlog-log-slower-than to see which commands cause the shorter spikes.",
                micros / 1000
            ),
            Some(_) if slow.is_empty() => {
                "The slow log is empty: it was reset after the slow commands ran.".to_owned()
            }
            Some(_) => {
                "Use SLOWLOG GET to find the slow commands. Commands that process a whole collection are \
                 O(N); read large collections incrementally (HSCAN, SSCAN, ranges)."
                    .to_owned()
            }
        });
    }
    if events.contains(&"fast-command") {
        found.push(
            "O(1) commands were slow, so the host is the likely cause. Check for shared or throttled CPUs \
             and for swapping, and run redis-cli --intrinsic-latency 60 on the host."
                .to_owned(),
        );
    }
    if events.contains(&"expire-cycle") {
        found.push(format!(
            "Many keys expire at the same time. Add random jitter to their TTLs. An expiry cycle runs for \
             at most {} ms, a quarter of cache.expiry_interval; lower that interval to shorten the cycles.",
            node.config.cache.expiry_interval.as_millis() / 4
        ));
    }
    if events.iter().any(|event| event.starts_with("eviction")) {
        found.push(
            "Eviction is slow: the data is at its memory limit and the write rate is high. Raise maxmemory \
             (or the container's limit, if maxmemory is 0) or set TTLs on the keys."
                .to_owned(),
        );
    }
    if found.is_empty() {
        found.push("None: the samples match no known pattern.".to_owned());
    }
    found
}
