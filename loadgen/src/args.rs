//! Defines the command-line arguments.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::history::HistoryArgs;
use crate::keys::{KeyChoice, KeyPattern};
use crate::ledger::Strictness;
use crate::operation::Mix;
use crate::schedule::{Arrivals, Pace};
use crate::values::{Ttl, ValueSize};

const EXAMPLES: &str = "\
Examples:
  loadgen                                          1000 requests/s for 30 s at 127.0.0.1:8080
  loadgen --rate 20000 --duration 60s --max-p99 2ms --max-errors 0
  loadgen --rate max --connections 50 --pipeline 16 --requests 10000000
  loadgen --scenario page-cache --target 127.0.0.1:8080 --target 127.0.0.1:8081
  loadgen --rate 1000..100000 --duration 2m --html report.html
  loadgen --scenario failover --target 127.0.0.1:8080 --target 127.0.0.1:8081
  loadgen --scenario incident-hot-key              plant an incident for DIAGNOSE to find
  loadgen --protocol http --mix get=80,set=20 --rate 2000
  loadgen --scenario tour --http-target 127.0.0.1:9080 --repeat forever --metrics-addr 0.0.0.0:9100

The scenario supplies the defaults for rate, duration, connections, keys, values, mix and other options.

With a fixed rate (open loop), latency is measured from each request's scheduled start time, even if the
request is sent late. This avoids coordinated omission: a server stall affects every request it delays. With
`--rate max` (closed loop), latency is measured from the send. Requests in a pipeline share one start time.

Exit status: 0 thresholds met, 1 threshold missed, 2 usage error, 3 connection failed or was rejected.";

/// Generates load against HyperCache, Redis or Valkey and reports throughput and latency.
#[derive(Debug, Parser)]
#[command(name = "loadgen", version = crate::VERSION.as_str(), after_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub struct Args {
    /// What to do instead of a run.
    #[command(subcommand)]
    pub command: Option<Command>,

    /// The run.
    #[command(flatten)]
    pub run: RunArgs,
}

/// What to do instead of a run.
#[derive(Debug, Clone, Subcommand)]
pub enum Command {
    /// List the built-in scenarios
    Scenarios,
    /// Replay MONITOR output or a node's command log
    Replay(Box<ReplayArgs>),
    /// Compare the reports of two runs
    Compare(CompareArgs),
    /// Record a history of concurrent operations and check it for linearizability and lost writes
    History(HistoryArgs),
}

const REPLAY_EXAMPLES: &str = "\
Examples:
  redis-cli -p 6379 MONITOR > capture.txt          record until Ctrl-C
  loadgen replay capture.txt                       replay at the recorded speed
  loadgen replay capture.txt --speed 10            replay 10 times faster
  loadgen replay logs/node-1/command.ndjson --rate max --connections 20

Each client's commands are replayed in their original order. MONITOR output contains complete commands. The
command log omits values, so loadgen generates values of the recorded size and skips the commands that it
cannot reconstruct.";

/// The flags of `loadgen replay`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_help = REPLAY_EXAMPLES)]
pub struct ReplayArgs {
    /// Output of `redis-cli MONITOR`, or a command log
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Speed multiplier; use --rate instead to ignore the recorded timing
    #[arg(long, value_name = "N", value_parser = between(0.001, 1000.0), default_value = "1", conflicts_with = "rate")]
    pub speed: f64,
    /// The run.
    #[command(flatten)]
    pub run: RunArgs,
}

/// The flags of `loadgen compare`.
#[derive(Debug, Clone, clap::Args)]
pub struct CompareArgs {
    /// JSON report of the first run (from --json)
    #[arg(value_name = "BEFORE")]
    pub before: PathBuf,
    /// JSON report of the second run
    #[arg(value_name = "AFTER")]
    pub after: PathBuf,
    /// Fail if throughput drops, or p99 latency rises, by more than this percentage in the second run
    #[arg(long, value_name = "PERCENT", value_parser = between(0.0, 1000.0))]
    pub max_loss: Option<f64>,
}

/// The protocol spoken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum ProtocolArg {
    /// RESP2, the default Redis protocol.
    Resp2,
    /// RESP3, negotiated with HELLO 3.
    Resp3,
    /// PUT, GET and DELETE on /api/cache/{key}.
    Http,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repeat {
    Times(u32),
    Forever,
}

/// The duration of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Length {
    For(Duration),
    Forever,
}

/// The flags of a run; what is not given comes from the scenario.
#[derive(Debug, Clone, clap::Args)]
pub struct RunArgs {
    /// Server address; repeat to spread connections over several servers [default: 127.0.0.1:8080, or
    /// 127.0.0.1:9080 for HTTP]
    #[arg(long, value_name = "HOST:PORT", value_parser = target, help_heading = "Target")]
    pub target: Vec<String>,
    /// Route each request to the key's owner, like a Redis Cluster client; --target is any node's cluster port
    #[arg(long, help_heading = "Target")]
    pub cluster: bool,
    /// Server address for the HTTP traffic of the tour scenario, which is skipped without it
    #[arg(long, value_name = "HOST:PORT", value_parser = target, help_heading = "Target")]
    pub http_target: Vec<String>,
    /// Protocol to use
    #[arg(long, value_enum, default_value = "resp2", help_heading = "Target")]
    pub protocol: ProtocolArg,
    /// User to authenticate as; requires --password
    #[arg(long, requires = "password", help_heading = "Target")]
    pub user: Option<String>,
    /// Password to authenticate with
    #[arg(long, env = "LOADGEN_PASSWORD", hide_env_values = true, help_heading = "Target")]
    pub password: Option<String>,
    /// Store to use, by name or number (SELECT; ?store= over HTTP)
    #[arg(long, value_parser = store, help_heading = "Target")]
    pub store: Option<String>,
    /// Time to wait for servers to come up before the run
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, default_value = "2s", help_heading = "Target")]
    pub wait: Duration,

    /// Named scenario; `loadgen scenarios` lists them [default: steady]
    #[arg(long, value_name = "NAME", help_heading = "Load")]
    pub scenario: Option<String>,
    /// Total requests per second (open loop), a linear ramp such as 1000..50000, or max (closed loop); in the
    /// tour and the incident scenarios, the rate of the healthy traffic
    #[arg(long, value_name = "N|N..M|max", help_heading = "Load")]
    pub rate: Option<Pace>,
    /// Distribution of request start times in open-loop mode
    #[arg(long, value_enum, default_value = "constant", help_heading = "Load")]
    pub arrivals: Arrivals,
    /// Duration of the run, or forever [default: set by the scenario, usually 30s]
    #[arg(long, value_name = "TIME|forever", value_parser = length, conflicts_with = "requests", help_heading = "Load")]
    pub duration: Option<Length>,
    /// Stop after this many requests instead of after a duration; warm-up requests do not count
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..), help_heading = "Load")]
    pub requests: Option<u64>,
    /// Warm-up period, excluded from the results
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, help_heading = "Load")]
    pub warmup: Option<Duration>,
    /// Run the scenario this many times, or forever
    #[arg(long, value_name = "N|forever", value_parser = repeat, default_value = "1", help_heading = "Load")]
    pub repeat: Repeat,
    /// Total number of connections
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=65_536), help_heading = "Load")]
    pub connections: Option<u32>,
    /// Number of worker threads [default: half the CPU cores]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256), help_heading = "Load")]
    pub threads: Option<u16>,
    /// Pipeline depth per connection
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=10_000), help_heading = "Load")]
    pub pipeline: Option<u16>,
    /// Request timeout, measured from the scheduled start time
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, default_value = "5s", help_heading = "Load")]
    pub timeout: Duration,
    /// Abort the run after this long without any connection
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, default_value = "60s", help_heading = "Load")]
    pub give_up: Duration,

    /// Operations and weights, such as get=80,set=15,del=1,incr=2,mget=1,expire=1
    #[arg(long, value_name = "OP=N,…", help_heading = "Requests")]
    pub mix: Option<Mix>,
    /// Number of keys
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000_000_000), help_heading = "Requests")]
    pub keys: Option<u64>,
    /// Key name pattern; # is replaced by the key number
    #[arg(long, value_name = "TEXT", help_heading = "Requests")]
    pub key_pattern: Option<KeyPattern>,
    /// Key distribution: uniform, zipf:EXPONENT, hot:KEYS,SHARE or sequential
    #[arg(long, value_name = "CHOICE", help_heading = "Requests")]
    pub key_dist: Option<KeyChoice>,
    /// Fraction of reads for keys that do not exist, 0 to 1
    #[arg(long, value_name = "SHARE", value_parser = between(0.0, 1.0), help_heading = "Requests")]
    pub miss_ratio: Option<f64>,
    /// Value size in bytes: 128, 64..4KB, lognormal:1KB,1.0 (or 1KB,1.0,64KB with a maximum) or zipf:16..64KB,1.1
    #[arg(long, value_name = "SIZE", help_heading = "Requests")]
    pub value_size: Option<ValueSize>,
    /// Take values from a file in which each follows its length (4 bytes, little-endian); SET writes the Nth to key N
    #[arg(long, value_name = "FILE", conflicts_with = "value_size", help_heading = "Requests")]
    pub value_file: Option<PathBuf>,
    /// TTL of written keys: none, 60s, 10s..60s, exp:30s, or until:10s (all keys expire at the next multiple
    /// of 10 s on the clock)
    #[arg(long, value_name = "TTL", help_heading = "Requests")]
    pub ttl: Option<Ttl>,
    /// Number of keys per MGET or MSET
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=10_000), help_heading = "Requests")]
    pub batch: Option<u16>,
    /// Fraction of requests to trace, 0 to 1, using traceparent over HTTP and CLIENT TRACECONTEXT otherwise
    /// [default: 0, or up to two per second in the tour scenario]
    #[arg(long, value_name = "SHARE", value_parser = between(0.0, 1.0), help_heading = "Requests")]
    pub traced: Option<f64>,
    /// Write every key once before the run
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", require_equals = true, help_heading = "Requests")]
    pub preload: Option<bool>,
    /// Verify reads against earlier writes and fail on a mismatch; use values if the server may evict keys
    #[arg(long, value_enum, value_name = "WHAT", num_args = 0..=1, default_missing_value = "all", require_equals = true, help_heading = "Requests")]
    pub verify: Option<Strictness>,
    /// Number of subscriber connections [default: 1, or 10 in the pubsub scenario]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=10_000), help_heading = "Requests")]
    pub subscribers: Option<u16>,
    /// Random seed; the same seed generates the same requests. It also gives the services of an incident scenario
    /// random names [default: 1, with the names of a shop]
    #[arg(long, value_name = "N", help_heading = "Requests")]
    pub seed: Option<u64>,

    /// Fail if the overall p99 latency exceeds this value
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, help_heading = "Thresholds")]
    pub max_p99: Option<Duration>,
    /// Fail if there are more errors than this; a scenario's expected errors do not count
    #[arg(long, value_name = "N", help_heading = "Thresholds")]
    pub max_errors: Option<u64>,
    /// Fail if throughput is below this many requests per second
    #[arg(long, value_name = "N", help_heading = "Thresholds")]
    pub min_rate: Option<u64>,

    /// Write the report as JSON to a file, or - for standard output (the table then goes to standard error)
    #[arg(long, value_name = "FILE|-", help_heading = "Output")]
    pub json: Option<PathBuf>,
    /// Write the report as a self-contained HTML page with charts
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    pub html: Option<PathBuf>,
    /// Serve Prometheus metrics at http://ADDR/metrics
    #[arg(long, value_name = "ADDR", help_heading = "Output")]
    pub metrics_addr: Option<SocketAddr>,
    /// Export the spans of traced requests to this OTLP/gRPC endpoint, such as http://localhost:4317
    #[arg(long, value_name = "URL", env = "OTEL_EXPORTER_OTLP_ENDPOINT", help_heading = "Output")]
    pub otlp_endpoint: Option<String>,
    /// Do not print progress or the results table
    #[arg(long, help_heading = "Output")]
    pub quiet: bool,
}

impl RunArgs {
    pub fn seed(&self) -> u64 {
        self.seed.unwrap_or(1)
    }
}

/// Validates a `HOST:PORT` address.
pub fn target(text: &str) -> Result<String, String> {
    let valid = text.rsplit_once(':').is_some_and(|(host, port)| {
        let plain = |c: char| c.is_ascii_alphanumeric() || ".-_:[]".contains(c);
        !host.is_empty() && host.chars().all(plain) && port.parse::<u16>().is_ok_and(|port| port > 0)
    });
    if valid { Ok(text.to_owned()) } else { Err("expected HOST:PORT, such as 127.0.0.1:8080".to_owned()) }
}

/// Validates a store name or number.
pub fn store(text: &str) -> Result<String, String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if (1..=64).contains(&text.len()) && text.chars().all(plain) {
        Ok(text.to_owned())
    } else {
        Err("a store name must be 1 to 64 letters, digits, `-`, `_` or `.`".to_owned())
    }
}

/// A parser for the numbers from `min` to `max`.
fn between(min: f64, max: f64) -> impl Fn(&str) -> Result<f64, String> + Clone {
    move |text| {
        let number = text.parse().ok().filter(|number| (min..=max).contains(number));
        number.ok_or_else(|| format!("expected a number from {min} to {max}"))
    }
}

fn length(text: &str) -> Result<Length, String> {
    if text == "forever" {
        return Ok(Length::Forever);
    }
    humantime::parse_duration(text)
        .ok()
        .filter(|duration| !duration.is_zero())
        .map(Length::For)
        .ok_or_else(|| "expected a duration such as 30s or 5m, or forever".to_owned())
}

fn repeat(text: &str) -> Result<Repeat, String> {
    if text == "forever" {
        return Ok(Repeat::Forever);
    }
    text.parse()
        .ok()
        .filter(|times| *times > 0)
        .map(Repeat::Times)
        .ok_or_else(|| "expected a number of at least 1, or forever".to_owned())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn flags_are_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn every_flag_and_scenario_is_documented() {
        let page = include_str!("../../docs/reference/loadgen.md");
        let command = Args::command();
        let of_replay = command.find_subcommand("replay").unwrap().get_arguments();
        let of_compare = command.find_subcommand("compare").unwrap().get_arguments();
        for flag in of_replay.chain(of_compare).filter_map(|argument| argument.get_long()) {
            assert!(page.contains(&format!("--{flag}")), "--{flag}");
        }
        for name in crate::scenario::names().split(", ") {
            assert!(page.contains(&format!("| `{name}` |")), "{name}");
        }
    }

    #[test]
    fn invalid_flags_get_helpful_errors() {
        for (line, expected) in [
            ("--target nowhere", "HOST:PORT"),
            ("--rate fast", "max for a closed loop"),
            ("--duration 0s", "30s"),
            ("--duration 5s --requests 5", "cannot be used with"),
            ("--miss-ratio 2", "0 to 1"),
            ("--mix got=1", "unknown operation"),
            ("--user me", "--password"),
            ("--repeat 0", "at least 1"),
            ("--pipeline 0", "1..=10000"),
            ("--verify=some", "possible values: all, values"),
            ("replay", "<FILE>"),
            ("replay a --speed 0", "0.001 to 1000"),
            ("compare a", "<AFTER>"),
        ] {
            let line = std::iter::once("loadgen").chain(line.split(' '));
            let error = Args::try_parse_from(line).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
