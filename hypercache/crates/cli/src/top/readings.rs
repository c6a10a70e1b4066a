//! Computes rates from successive readings of `/stats`, whose counters are cumulative.

use hypercache_admin::api::stats::report::{Command, NodeSummary, Stats};

/// Rates are averaged over this window, so that one outlier does not make them jump.
const WINDOW_SECONDS: f64 = 10.0;

/// The number of readings that the sparklines show.
const HISTORY_LEN: usize = 120;

/// The nodes that a reading adds up; none for a standalone node.
pub fn nodes(stats: &Stats) -> &[NodeSummary] {
    stats.nodes.as_deref().unwrap_or_default()
}

/// Whether both readings add up the same processes, so that their difference is meaningful.
fn continues(now: &[NodeSummary], then: &[NodeSummary]) -> bool {
    now.len() == then.len()
        && now
            .iter()
            .zip(then)
            .all(|(now, then)| now.node == then.node && now.uptime_seconds > then.uptime_seconds)
}

/// Recent activity. Counts are per second.
#[derive(Debug, Clone, Default)]
pub struct Recent {
    pub commands: f64,
    pub failed: f64,
    /// Hits plus misses.
    pub lookups: f64,
    /// None if there were no lookups.
    pub hit_ratio: Option<f64>,
    /// The median latency in seconds. None if there were no commands.
    pub p50: Option<f64>,
    /// The p99 latency in seconds.
    pub p99: Option<f64>,
    /// The data size at the end of the period.
    pub data_bytes: f64,
    /// CPU usage in cores.
    pub cores: f64,
    pub by_command: Vec<CommandRates>,
}

/// The recent activity of one command. Counts are per second, and latencies are in seconds.
#[derive(Debug, Clone)]
pub struct CommandRates {
    pub name: String,
    pub calls: f64,
    pub failed: f64,
    pub p50: f64,
    pub p99: f64,
}

/// The latest readings, and the history for the sparklines.
#[derive(Default)]
pub struct Readings {
    latest: Vec<Stats>,
    /// The activity between consecutive readings, oldest first, without `by_command`.
    pub history: Vec<Recent>,
}

impl Readings {
    pub fn add(&mut self, stats: Stats) {
        match self.latest.last() {
            // The node has restarted, so its counters begin at 0.
            Some(before) if stats.uptime_seconds <= before.uptime_seconds => *self = Self::default(),
            Some(before) if !continues(nodes(&stats), nodes(before)) => self.latest.clear(),
            Some(before) => {
                self.history.push(Recent { by_command: Vec::new(), ..difference(before, &stats) });
            }
            None => {}
        }
        let since = stats.uptime_seconds - WINDOW_SECONDS;
        self.latest.push(stats);
        while self.latest.len() > 2 && self.latest[0].uptime_seconds < since {
            self.latest.remove(0);
        }
        let old = self.history.len().saturating_sub(HISTORY_LEN);
        self.history.drain(..old);
    }

    pub fn last(&self) -> Option<&Stats> {
        self.latest.last()
    }

    /// The activity over the last `WINDOW_SECONDS`. None before the second reading.
    pub fn recent(&self) -> Option<Recent> {
        let [first, .., last] = self.latest.as_slice() else { return None };
        Some(difference(first, last))
    }
}

fn difference(before: &Stats, after: &Stats) -> Recent {
    let seconds = after.uptime_seconds - before.uptime_seconds;
    let rate = |now: u64, then: u64| now.saturating_sub(then) as f64 / seconds;
    let bounds = &after.commands.latency_bounds_seconds;
    let mut all = vec![0; bounds.len() + 1];
    let mut by_command = Vec::new();
    let none = Command::default();
    for (name, now) in &after.commands.by_name {
        let then = before.commands.by_name.get(name).unwrap_or(&none);
        let earlier = then.latency.iter().copied().chain(std::iter::repeat(0));
        let latency: Vec<u64> =
            now.latency.iter().zip(earlier).map(|(now, then)| now.saturating_sub(then)).collect();
        for (sum, more) in all.iter_mut().zip(&latency) {
            *sum += more;
        }
        if let (Some(p50), Some(p99)) = (quantile(bounds, &latency, 0.5), quantile(bounds, &latency, 0.99)) {
            let (calls, failed) = (rate(now.calls, then.calls), rate(now.failed, then.failed));
            by_command.push(CommandRates { name: name.replace('|', " "), calls, failed, p50, p99 });
        }
    }
    let [hits, misses] = [(after.cache.hits, before.cache.hits), (after.cache.misses, before.cache.misses)]
        .map(|(now, then)| rate(now, then));
    let lookups = hits + misses;
    let cpu = after.processor_seconds.zip(before.processor_seconds).map_or(0.0, |(now, then)| now - then);
    Recent {
        commands: rate(after.commands.total, before.commands.total),
        failed: rate(after.commands.failed, before.commands.failed),
        lookups,
        hit_ratio: (lookups > 0.0).then(|| hits / lookups),
        p50: quantile(bounds, &all, 0.5),
        p99: quantile(bounds, &all, 0.99),
        data_bytes: after.memory.dataset_bytes as f64,
        cores: cpu.max(0.0) / seconds,
        by_command,
    }
}

/// Estimates a quantile by interpolating within its bucket, as Prometheus does. Values above all bounds count as the
/// last bound. Returns none if the histogram is empty.
fn quantile(bounds: &[f64], counts: &[u64], rank: f64) -> Option<f64> {
    let wanted = rank * counts.iter().sum::<u64>() as f64;
    if wanted <= 0.0 {
        return None;
    }
    let (mut below, mut low) = (0.0, 0.0);
    for (high, count) in bounds.iter().zip(counts.iter().map(|count| *count as f64)) {
        if count > 0.0 && below + count >= wanted {
            return Some(low + (high - low) * (wanted - below) / count);
        }
        below += count;
        low = *high;
    }
    Some(low)
}

#[cfg(test)]
pub mod tests {
    use serde_json::json;

    use super::*;
    use crate::sample::sample;

    /// A reading of a node that has served `gets` reads, 10% of them misses.
    pub fn stats(uptime: f64, gets: u64) -> Stats {
        let lookups = json!({ "hits": gets * 9 / 10, "misses": gets / 10, "hit_ratio": 0.9 });
        let response = json!({
            "node": "node-1", "version": "1.0", "uptime_seconds": uptime, "processor_seconds": uptime / 2.0, "at": 1,
            "commands": { "total": gets, "failed": 0, "latency_bounds_seconds": [0.001, 0.002],
                "by_name": { "GET": { "calls": gets, "failed": 0, "slow": 0, "latency": [gets / 2, gets / 2, 0] } } },
            "cache": lookups, "connections": { "resp": 3, "http": 1 },
            "memory": { "data_bytes": 6144, "limit_bytes": 12288, "dataset_bytes": 2048, "usable_bytes": 4096,
                "process": { "resident_bytes": 1 << 20, "limit_bytes": 1 << 30, "pressure": "normal" } },
            "stores": [{ "name": "default", "keys": 5, "dataset_bytes": 2048, "limit_bytes": 0, "evicted": 7, "cache": lookups }],
        });
        sample(response)
    }

    #[test]
    fn a_returning_node_does_not_look_like_a_burst() {
        let mut readings = Readings::default();
        let rates = [(1.0, 10, 1), (2.0, 20, 1), (3.0, 9000, 2), (4.0, 9020, 2)].map(
            |(uptime_seconds, gets, nodes)| {
                let node = sample(json!({ "uptime_seconds": uptime_seconds }));
                readings.add(Stats { nodes: Some(vec![node; nodes]), ..stats(uptime_seconds, gets) });
                readings.recent().map(|recent| recent.commands)
            },
        );
        assert_eq!(rates, [None, Some(10.0), None, Some(20.0)]);
    }

    #[test]
    fn rates_are_averaged_over_the_window() {
        let mut readings = Readings::default();
        for second in 0..30_u32 {
            // The rate rises tenfold at second 20.
            let gets = if second < 20 { 100 * second } else { 2000 + 1000 * (second - 20) };
            readings.add(stats(f64::from(second), gets.into()));
        }
        let recent = readings.recent().unwrap();
        assert!((recent.commands - 910.0).abs() < 10.0, "{}", recent.commands);
        assert_eq!((recent.hit_ratio, recent.cores), (Some(0.9), 0.5));
        assert_eq!((recent.p50, recent.by_command[0].name.as_str()), (Some(0.001), "GET"));
        assert!((recent.p99.unwrap() - 0.00198).abs() < 1e-9);
        assert_eq!(readings.history.iter().map(|recent| recent.data_bytes).collect::<Vec<_>>(), [2048.0; 29]);
        readings.add(stats(1.0, 0));
        assert!(readings.recent().is_none() && readings.history.is_empty(), "the node has restarted");
    }
}
