//! The state of the page: the latest data and the user's display settings.

use std::collections::BTreeMap;

use hypercache_admin::api::cluster::Node;
use hypercache_admin::api::health::Health;
use hypercache_admin::api::hot_keys::{Amount, Bytes, HotKey};
use hypercache_admin::api::slow_log::SlowCommand;
use hypercache_base::named_enum;
use hypercache_diagnosis_reports::clients::Client;
use hypercache_diagnosis_reports::coverage::{Coverage, MissingNode};
use hypercache_diagnosis_reports::prefixes::Prefix;

use super::costs::Rows;
use super::poller::Update;
use super::readings::{CommandRates, Readings, nodes};
use crate::json::printable;

/// The store that every node has.
pub const FIRST_STORE: &str = "default";

/// At most this many findings of the diagnosis are shown.
const DIAGNOSED_MAX: usize = 5;
/// The kinds of finding that the page already reports in its own words.
const REPORTED: [&str; 4] = ["node-missing", "cluster-fault", "memory-pressure", "store-full"];

named_enum! {
    /// The sort column of the command table, with its title. Numbers sort in descending order, names in ascending
    /// order.
    #[derive(Default)]
    pub enum Sort as column {
        #[default]
        Calls = "calls/s",
        Latency = "p99",
        Failed = "failed/s",
        Name = "command",
    }
}

impl Sort {
    pub const fn next(self) -> Self {
        Self::ALL[(self as usize + 1) % Self::ALL.len()]
    }
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub name: String,
    /// The member's state, and whether the member is the Raft leader.
    pub state: String,
    /// The number of partitions it leads.
    pub partitions: String,
}

/// All that a page shows.
pub struct View {
    pub readings: Readings,
    pub health: Option<Box<Health>>,
    /// Hot keys: name and share.
    pub hot_keys: Result<Vec<(String, f64)>, String>,
    /// Slow commands: duration in seconds and command line.
    pub slow: Result<Vec<(f64, String)>, String>,
    /// The findings of the diagnosis, as sentences.
    pub diagnosed: Vec<String>,
    /// The key patterns with the most memory.
    pub prefixes: Rows<Prefix>,
    /// The clients with the most CPU time.
    pub clients: Rows<Client>,
    /// The nodes that `hot_keys` leaves out.
    pub missing_from_hot_keys: Vec<MissingNode>,
    /// The nodes that `slow` leaves out.
    pub missing_from_slow: Vec<MissingNode>,
    /// Empty for a standalone node.
    pub members: Vec<Member>,
    /// Why the last `/stats` request failed.
    pub failure: Option<String>,
    pub sort: Sort,
    pub paused: bool,
    /// How hot keys are ranked.
    pub hot_by: &'static str,
    /// The store whose hot keys are shown.
    pub store: String,
}

impl Default for View {
    fn default() -> Self {
        Self {
            readings: Readings::default(),
            health: None,
            hot_keys: Ok(Vec::new()),
            slow: Ok(Vec::new()),
            diagnosed: Vec::new(),
            prefixes: Ok(Vec::new()),
            clients: Ok(Vec::new()),
            missing_from_hot_keys: Vec::new(),
            missing_from_slow: Vec::new(),
            members: Vec::new(),
            failure: None,
            sort: Sort::default(),
            paused: false,
            hot_by: "count",
            store: FIRST_STORE.to_owned(),
        }
    }
}

impl View {
    pub fn take(&mut self, update: Update) {
        match update {
            Update::Stats(Ok(stats)) => {
                self.failure = None;
                self.readings.add(*stats);
            }
            Update::Stats(Err(reason)) => self.failure = Some(reason),
            Update::Health(health) => self.health = Some(health),
            Update::HotKeys(response) => {
                self.missing_from_hot_keys = missing(&response);
                self.hot_keys = response.map(|(report, _)| report.keys.iter().map(hot_key).collect());
            }
            Update::Slow(response) => {
                self.missing_from_slow = missing(&response);
                self.slow = response.map(|(report, _)| report.commands.iter().map(slow_command).collect());
            }
            Update::Diagnosis(response) => {
                let problems = response.into_iter().flat_map(|report| report.findings).map(|it| it.problem);
                let new = problems.filter(|it| !REPORTED.contains(&it.kind.as_str())).take(DIAGNOSED_MAX);
                self.diagnosed =
                    new.map(|it| format!("{}. {}", it.title(), printable(&it.evidence))).collect();
            }
            Update::Prefixes(response) => self.prefixes = response.map(|report| report.prefixes),
            Update::Clients(response) => self.clients = response.map(|report| report.clients),
            Update::Cluster(status) => {
                self.members = status.iter().flat_map(|it| &it.nodes).map(member).collect()
            }
        }
    }

    /// One sentence for each problem. Empty if all is healthy.
    pub fn findings(&self) -> Vec<String> {
        let stats = self.readings.last();
        let mut found = self.missing();
        let nodes = stats.map(nodes).unwrap_or_default();
        if nodes.is_empty() {
            found.extend(findings(
                self.health.as_deref(),
                stats.map(|stats| stats.memory.process.pressure.as_str()),
            ));
        }
        let mut affected = BTreeMap::<String, Vec<&str>>::new();
        for node in nodes {
            for finding in findings(Some(&node.health), Some(&node.process.pressure)) {
                affected.entry(finding).or_default().push(&node.node);
            }
        }
        found.extend(affected.into_iter().map(|(finding, nodes)| format!("{}: {finding}", nodes.join(", "))));
        found.extend(self.diagnosed.iter().cloned());
        found
    }

    /// A sentence for each node that some part of the page leaves out.
    pub fn missing(&self) -> Vec<String> {
        let of_stats = self.readings.last().into_iter().flat_map(|stats| &stats.missing_nodes).flatten();
        let all = self.missing_from_hot_keys.iter().chain(&self.missing_from_slow).chain(of_stats);
        let reasons: BTreeMap<_, _> = all.map(|it| (printable(&it.node), printable(&it.reason))).collect();
        reasons
            .iter()
            .map(|(node, reason)| format!("{node} is missing from these figures: {reason}."))
            .collect()
    }

    pub fn commands(&self) -> Vec<CommandRates> {
        let mut commands = self.readings.recent().map(|recent| recent.by_command).unwrap_or_default();
        let sort = self.sort;
        let by = |command: &CommandRates| match sort {
            Sort::Calls => command.calls,
            Sort::Latency => command.p99,
            Sort::Failed => command.failed,
            Sort::Name => 0.0,
        };
        // The sort is stable, so ties stay ordered by name.
        commands.sort_by(|one, other| by(other).total_cmp(&by(one)));
        commands
    }
}

/// The problems of one node.
fn findings(health: Option<&Health>, pressure: Option<&str>) -> Vec<String> {
    let mut found = Vec::new();
    if let Some(Health { status, checks, cluster, .. }) = health {
        if !matches!(status.as_str(), "ok" | "degraded" | "syncing") {
            found.push(format!("The node is not serving requests: {status}."));
        }
        found.extend(checks.disk_error.iter().map(|error| format!("The disk is failing: {error}.")));
        for store in &checks.stores_at_their_limit {
            found.push(format!("Store {store} is at its memory limit and is rejecting writes."));
        }
        match cluster.as_ref().and_then(|cluster| Some((cluster.state.as_str(), cluster.reason.as_ref()?))) {
            Some(("fail", reason)) => found.push(format!("Some keys are unavailable: {reason}.")),
            Some((_, reason)) if found.is_empty() => {
                found.push(format!("Some writes are refused: {reason}."))
            }
            _ => {}
        }
    }
    match pressure {
        Some("elevated") => {
            found.push("Memory pressure is elevated: the process is nearing its limit.".to_owned())
        }
        Some("high") => found.push("Memory pressure is high: keys are being evicted.".to_owned()),
        Some("critical") => found.push("Memory pressure is critical: writes are rejected.".to_owned()),
        _ => {}
    }
    found.iter().map(|sentence| printable(sentence)).collect()
}

fn missing<T>(response: &Result<(T, Coverage), String>) -> Vec<MissingNode> {
    response.as_ref().map(|(_, coverage)| coverage.missing().to_vec()).unwrap_or_default()
}

fn hot_key(
    HotKey { key: Bytes::Text(name) | Bytes::Binary { base64: name }, amount }: &HotKey,
) -> (String, f64) {
    let share = match amount {
        Amount::Count { share, .. } | Amount::Bytes { share, .. } => *share,
        Amount::Size { .. } => 0.0,
    };
    (printable(name), share)
}

fn slow_command(SlowCommand { seconds, command, node, .. }: &SlowCommand) -> (f64, String) {
    let node = node.as_ref().map(|node| format!("[{node}] ")).unwrap_or_default();
    (*seconds, printable(&(node + &command.join(" "))))
}

fn member(node: &Node) -> Member {
    let leads = if node.leads { ", leader" } else { "" };
    Member {
        name: printable(&node.name),
        state: printable(&node.standing) + leads,
        partitions: node.partitions.to_string(),
    }
}

#[cfg(test)]
pub mod tests {
    use serde_json::json;

    use super::super::readings::tests::stats;
    use super::*;
    use crate::sample::sample;

    /// A view of a busy node of a cluster.
    pub fn busy() -> View {
        let mut view = View::default();
        for second in 1..=5_u32 {
            view.take(Update::Stats(Ok(Box::new(stats(f64::from(second), 1000 * u64::from(second))))));
        }
        let health = json!({ "status": "ok", "checks": { "stores_at_their_limit": ["web"] } });
        view.take(Update::Health(Box::new(sample(health))));
        let keys = json!([
            { "key": "user:1\u{1b}", "count": 2, "share": 0.5 }, { "key": { "base64": "/w==" }, "count": 1, "share": 0.25 },
        ]);
        view.take(Update::HotKeys(Ok((sample(json!({ "keys": keys })), Coverage::default()))));
        let slow = json!({ "commands": [{ "seconds": 0.02, "command": ["KEYS", "*"] }] });
        view.take(Update::Slow(Ok((sample(slow), Coverage::default()))));
        let hot =
            json!({ "kind": "hot-key", "store": "web", "culprit": "user:1", "evidence": "The key is hot." });
        view.take(Update::Diagnosis(Ok(sample(json!({ "findings": [{ "kind": "store-full" }, hot] })))));
        let prefix = json!({ "store": "web", "prefix": "user:*:cart", "memory_bytes": 1536 });
        view.take(Update::Prefixes(Ok(sample(json!({ "prefixes": [prefix] })))));
        let client = json!({ "name": "billing", "user": "", "library": "redis-py" });
        view.take(Update::Clients(Ok(sample(json!({ "clients": [client] })))));
        let node = |name: &str, leads: bool| json!({ "name": name, "standing": "up", "leads": leads, "partitions": 8 });
        let status = sample(json!({ "nodes": [node("node-1", true), node("node-2", false)] }));
        view.take(Update::Cluster(Some(Box::new(status))));
        view
    }

    #[test]
    fn responses_update_the_view() {
        let mut view = busy();
        assert_eq!(view.hot_keys, Ok(vec![("user:1\\x1b".to_owned(), 0.5), ("/w==".to_owned(), 0.25)]));
        assert_eq!(view.slow, Ok(vec![(0.02, "KEYS *".to_owned())]));
        assert_eq!((view.members.len(), view.members[0].state.as_str()), (2, "up, leader"));
        assert_eq!(
            view.findings(),
            [
                "Store web is at its memory limit and is rejecting writes.",
                "hot-key: user:1 (store web). The key is hot."
            ]
        );
        view.take(Update::Stats(Err("no answer in time".to_owned())));
        assert_eq!(view.failure.as_deref(), Some("no answer in time"));
        view.take(Update::HotKeys(Err("no".to_owned())));
        assert!(view.hot_keys.is_err());
    }

    #[test]
    fn commands_are_sorted_by_the_selected_column() {
        let mut view = View::default();
        let mut reading = |second: f64, counts: [(&str, u64, u64); 3]| {
            let mut stats = stats(second, 0);
            for (name, calls, failed) in counts {
                let command = hypercache_admin::api::stats::report::Command {
                    calls,
                    failed,
                    slow: 0,
                    latency: vec![calls, 0, failed],
                };
                stats.commands.by_name.insert(name.to_owned(), command);
            }
            view.readings.add(stats);
        };
        reading(1.0, [("A", 0, 0), ("B", 0, 0), ("C", 0, 0)]);
        reading(2.0, [("A", 1, 0), ("B", 9, 0), ("C", 5, 3)]);
        let mut order = || {
            let names: String = view.commands().into_iter().map(|command| command.name).collect();
            view.sort = view.sort.next();
            names
        };
        assert_eq!([order(), order(), order(), order(), order()], ["BCA", "CAB", "CAB", "ABC", "BCA"]);
    }
}
