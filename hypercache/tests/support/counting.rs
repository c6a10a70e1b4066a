//! Command counts and latencies match what the client saw. `cluster::counting` runs the same checks in a cluster.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use hypercache_resp::frame::Frame;
use hypercache_telemetry::catalogue::CATALOGUE;
use hypercache_telemetry::definition::{Kind, Source};
use hypercache_test_support::{Client, TestNode, text, wire};

/// Metrics with too many label combinations to create in advance. Each has its totals in another metric, only feeds
/// quantiles, or is shown as a total.
pub const CREATED_ON_USE: [&str; 6] = [
    "hypercache_command_duration_seconds",
    "hypercache_command_execution_seconds",
    "hypercache_findings_total",
    "hypercache_operation_duration_seconds",
    "hypercache_rpc_duration_seconds",
    "http_server_request_duration_seconds",
];

/// Whether a metric's label values are discovered at runtime, like key patterns and client names.
pub fn is_discovered(name: &str) -> bool {
    CATALOGUE.iter().any(|metric| metric.name == name && metric.source == Source::Collected)
}

/// The series of one scrape.
pub struct Metrics(pub BTreeMap<String, f64>);

impl Metrics {
    pub fn of(node: &TestNode) -> Self {
        let page = node.metrics();
        let samples =
            page.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '));
        Self(samples.map(|(series, value)| (series.to_owned(), value.parse().unwrap())).collect())
    }

    /// The increase of each series since this scrape. Fails if a counter has appeared meanwhile: Prometheus would miss
    /// its start.
    pub fn increase(&self, node: &TestNode) -> Self {
        let mut now = Self::of(node);
        for (series, value) in &mut now.0 {
            let name = series.split('{').next().unwrap();
            let is_required = name.ends_with("_total")
                && name != "hypercache_command_errors_total"
                && !CREATED_ON_USE.contains(&name)
                && !is_discovered(name)
                && *value > 0.0;
            assert!(!is_required || self.0.contains_key(series), "{series} did not start at zero");
            *value -= self.0.get(series).unwrap_or(&0.0);
        }
        now
    }

    /// The sum of the series of `hypercache_<name>` that have these label values.
    pub fn sum(&self, name: &str, values: &[&str]) -> f64 {
        let name = format!("hypercache_{name}");
        let has_values = |series: &str| values.iter().all(|value| series.contains(&format!("\"{value}\"")));
        self.named(&name).filter(|(series, _)| has_values(series)).map(|(_, value)| value).sum()
    }

    pub fn named(&self, name: &str) -> impl Iterator<Item = (&String, &f64)> {
        self.0.iter().filter(move |(series, _)| {
            series.strip_prefix(name).is_some_and(|labels| labels.is_empty() || labels.starts_with('{'))
        })
    }
}

pub fn read_all(directory: &str) -> String {
    let files = fs::read_dir(format!("{}/../{directory}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap().replace("\\\"", "\"")).collect()
}

/// Checks that a node exports every counter and histogram that a rule or a panel uses, with the label values that they
/// select.
pub fn assert_queried_series_exist(node: &TestNode, store: &str, applies: impl Fn(&str) -> bool) {
    let queries = read_all("prometheus/rules") + &read_all("grafana/dashboards");
    let (metrics, mut missing, mut checked) = (Metrics::of(node), Vec::new(), 0);
    for metric in CATALOGUE.iter().filter(|it| it.kind != Kind::Gauge && queries.contains(it.name)) {
        if CREATED_ON_USE.contains(&metric.name) || is_discovered(metric.name) || !applies(metric.name) {
            continue;
        }
        let mut wanted =
            vec![if metric.labels.contains(&"store") { format!("store=\"{store}\"") } else { String::new() }];
        for after in queries.split(metric.name).skip(1) {
            let selector =
                after.trim_start_matches(|it: char| it == '_' || it.is_alphabetic()).strip_prefix('{');
            for matcher in selector.unwrap_or_default().split('}').next().unwrap().split(',') {
                let Some((label, values)) = matcher.trim().split_once('=') else { continue };
                let is_literal = |value: &&str| {
                    !value.is_empty() && value.chars().all(|it| it == '_' || it.is_alphanumeric())
                };
                if metric.labels.contains(&label) {
                    let values = values.trim_matches(['~', '"']).split('|').filter(is_literal);
                    wanted.extend(values.map(|value| format!("{label}=\"{value}\"")));
                }
            }
        }
        let name = format!("{}{}", metric.name, if metric.kind == Kind::Histogram { "_count" } else { "" });
        wanted.retain(|label| !metrics.named(&name).any(|(series, _)| series.contains(label)));
        missing.extend(wanted.iter().map(|label| format!("{name}{{{label}}}")));
        checked += 1;
    }
    assert!(checked > 40, "only {checked} metrics were found in the queries");
    assert!(missing.is_empty(), "these must exist before their first event: {missing:#?}");
}

/// A connection that counts the commands that it sends, and their errors.
pub struct Counted {
    pub client: Client,
    pub sent: BTreeMap<String, u32>,
    pub errors: u32,
}

impl Counted {
    pub fn pipeline(&mut self, lines: &[String]) {
        let commands: Vec<Vec<&str>> = lines.iter().map(|line| line.split(' ').collect()).collect();
        self.client.send(commands.iter().flat_map(|parts| wire(parts)).collect::<Vec<_>>());
        for parts in commands {
            *self.sent.entry(parts[0].to_owned()).or_default() += 1;
            let replies = match self.client.reply() {
                Frame::Array(replies) => replies,
                reply => vec![reply],
            };
            for error in replies.iter().filter(|reply| matches!(reply, Frame::Error(_))) {
                assert!(text(error).starts_with("WRONGTYPE"), "{parts:?}: {}", text(error));
                self.errors += 1;
            }
        }
    }
}

/// How often `assert_counted_once` sends each kind of command.
pub const ROUNDS: u32 = 12;

/// Sends every kind of command to `node`, and checks that it alone counts each of them once.
pub fn assert_counted_once(node: &TestNode, others: &[&TestNode], store: &str) -> Counted {
    let (before, others_before) =
        (Metrics::of(node), others.iter().map(|it| Metrics::of(it)).collect::<Vec<_>>());
    let mut counted = Counted { client: node.client(), sent: BTreeMap::new(), errors: 0 };
    counted.pipeline(&[format!("SELECT {store}")]);
    for round in 0..ROUNDS {
        let script = "SET k# VALUE,GET k#,LPOP k#,MGET k# a b c d,DBSIZE,WATCH k#,MULTI,APPEND k# x,SCARD k#,EXEC,\
                      RPUSH l# x,BLPOP l# 0,BLPOP l# 0.001,EVAL return(redis.call('STRLEN';KEYS[1])) 1 k#";
        let script =
            script.replace('#', &round.to_string()).replace("VALUE", &"v".repeat(1 + 500 * round as usize));
        let lines: Vec<String> = script.split(',').map(|line| line.replace(';', ",")).collect();
        lines.chunks([1, 3, lines.len()][round as usize % 3]).for_each(|lines| counted.pipeline(lines));
        let body = format!(r#"["INCR", "n{round}"]"#);
        node.request("POST", &format!("/api/command?store={store}")).json(&body).send().success();
        *counted.sent.entry("INCR".to_owned()).or_default() += 1;
    }
    let own = before.increase(node);
    for (command, count) in &counted.sent {
        for name in ["commands_total", "command_duration_seconds_count", "command_execution_seconds_count"] {
            assert_eq!(own.sum(name, &[command]), f64::from(*count), "{name} of {command} in {store}");
        }
    }
    assert_eq!(
        own.sum("client_latency_seconds_count", &[store]),
        f64::from(counted.sent.values().sum::<u32>())
    );
    assert_eq!(counted.errors, 2 * ROUNDS);
    for (name, value) in [
        ("errors_total", "client"),
        ("command_errors_total", "WRONGTYPE"),
        ("client_latency_seconds_count", "error"),
    ] {
        assert_eq!(own.sum(name, &[value]), f64::from(counted.errors), "{name}");
    }
    let (phases, latency) =
        (own.sum("command_phase_seconds_total", &[]), own.sum("client_latency_seconds_sum", &[]));
    assert!((phases - latency).abs() < 1e-6, "the phases add up to {phases} s of {latency} s");
    let others: Vec<_> =
        others_before.iter().zip(others).map(|(before, node)| before.increase(node)).collect();
    let elsewhere = |name| others.iter().map(|it| it.sum(name, &[])).sum::<f64>();
    assert_eq!(["commands_total", "errors_total", "slow_commands_total"].map(elsewhere), [0.0; 3]);
    assert_eq!(elsewhere("peer_commands_total") > 0.0, !others.is_empty());
    // A script that is moved to the script thread starts again.
    assert!(own.sum("script_commands_total", &[]) + elsewhere("script_commands_total") >= f64::from(ROUNDS));
    counted
}

/// Checks that the time for which commands ask to block is not part of their latency.
pub fn assert_blocking_is_not_latency(node: &TestNode) {
    let (before, mut client, began) = (Metrics::of(node), node.client(), Instant::now());
    client.send("BLPOP nothing 0.3\r\nWAIT 9 300\r\nPING\r\n");
    (0..3).for_each(|_| assert!(!matches!(client.reply(), Frame::Error(_))));
    let unblocked = began.elapsed() - Duration::from_millis(580);
    let increase = before.increase(node);
    for command in ["BLPOP", "WAIT", "PING"] {
        assert_eq!(increase.sum("commands_total", &[command]), 1.0, "{command}");
        let latency = increase.sum("command_duration_seconds_sum", &[command]);
        assert!(latency <= unblocked.as_secs_f64(), "{command}: {latency} s");
    }
}
