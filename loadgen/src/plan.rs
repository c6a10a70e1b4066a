//! Resolves a scenario and the command-line flags into the plan of a run.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_base::named_enum;

use crate::args::{Length, ProtocolArg, RunArgs};
use crate::goals::Goals;
use crate::incident::services::Service;
use crate::incident::tour::Act;
use crate::incident::{Planted, tour};
use crate::keys::{KeyChoice, KeySpace};
use crate::ledger::Strictness;
use crate::operation::{Mix, Operation};
use crate::prepare::DedicatedStore;
use crate::recording::Recording;
use crate::request::Workload;
use crate::scenario::Draft;
use crate::schedule::{Arrivals, Pace};
use crate::values::Values;
use crate::{incident, keys, scenario};

/// The maximum size of one pipeline.
const GROUP_BYTES_MAX: usize = 1024 * 1024 * 1024;

named_enum! {
    pub enum Transport as name {
        Resp = "resp",
        Http = "http",
    }
}

/// The settings that a connection applies during its handshake.
#[derive(Debug, Clone, Default)]
pub struct ClientOptions {
    pub resp3: bool,
    /// The user (`None` for the default user) and password.
    pub login: Option<(Option<String>, String)>,
    pub store: Option<String>,
    /// Whether to route requests like a Redis Cluster client.
    pub cluster: bool,
    /// The client name, if not `loadgen`.
    pub name: Option<String>,
}

/// The condition that ends a phase. The warm-up does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    After(Duration),
    Requests(u64),
    /// Runs until interrupted.
    Never,
}

impl Stop {
    pub fn duration(self) -> Option<Duration> {
        if let Self::After(time) = self { Some(time) } else { None }
    }
}

/// The workload of a run. Each round repeats it.
#[derive(Debug, Clone)]
pub struct Phase {
    pub name: String,
    pub transport: Transport,
    /// Connections are assigned to these targets round-robin.
    pub targets: Arc<[String]>,
    pub workload: Arc<Workload>,
    pub pace: Pace,
    pub arrivals: Arrivals,
    pub stop: Stop,
    pub warmup: Duration,
    /// At least 1.
    pub connections: usize,
    /// The pipeline depth.
    pub pipeline: usize,
    pub preload: bool,
    /// The problem that the phase causes deliberately.
    pub incident: Option<&'static str>,
    pub store: Option<DedicatedStore>,
    /// The fraction of pipelines that carry a trace context.
    pub traced: f64,
    pub subscribers: usize,
    /// Simulated applications that send their own commands instead of the workload.
    pub services: Vec<Arc<Service>>,
    /// The incident that one of the services causes.
    pub planted: Option<Planted>,
    /// The incidents that the services of the tour cause in turn.
    pub acts: Vec<Act>,
}

impl Phase {
    /// Replaces the workload by the traffic of these services.
    pub fn simulate(&mut self, services: Vec<Service>) {
        self.pace = Pace::PerSecond(services.iter().map(Service::target_rate).sum());
        self.pipeline = services.iter().map(|service| service.pipeline).max().unwrap_or(1);
        self.connections = services.iter().map(|service| service.connections).sum();
        self.services = services.into_iter().map(Arc::new).collect();
    }
}

#[derive(Debug, Clone)]
pub struct Plan {
    pub protocol: &'static str,
    pub phase: Phase,
    /// The flags. The flags that shape the phase are already applied to it.
    pub args: RunArgs,
    pub options: ClientOptions,
    pub threads: usize,
    pub goals: Goals,
    /// Notices to print before the run.
    pub notes: Vec<String>,
}

/// Builds the plan of a scenario. If flags conflict, the error says what to change.
pub fn resolve(args: RunArgs) -> Result<Plan, String> {
    let name = args.scenario.clone().unwrap_or_else(|| "steady".to_owned());
    if let Some(plan) = incident::scenario::resolve(&name, &args) {
        return plan;
    }
    if name == tour::NAME {
        return tour::plan(&args);
    }
    let draft = scenario::draft(&name)
        .ok_or_else(|| format!("unknown scenario `{name}`; use one of {}", scenario::names()))?;
    if !args.http_target.is_empty() {
        return Err(
            "--http-target applies only to the tour scenario; otherwise use --protocol http --target \
             HOST:PORT"
                .to_owned(),
        );
    }
    build_plan(draft, args, Vec::new())
}

/// Builds the plan that replays a recording at `speed` times its original pace, unless `--rate` is given.
pub fn replay(recording: Recording, speed: f64, args: RunArgs) -> Result<Plan, String> {
    let mut flags = request_flags(&args);
    flags.extend([
        ("--scenario", args.scenario.is_some()),
        ("--protocol http", args.protocol == ProtocolArg::Http),
        ("--http-target", !args.http_target.is_empty()),
    ]);
    refuse(&flags, "with a recording, which defines its own requests")?;
    if args.pipeline.is_some() && args.rate.is_none() {
        return Err(
            "--pipeline requires --rate: with recorded timing, requests are sent one at a time".to_owned()
        );
    }
    let mut notes = recording.notes.clone();
    if let Some(rate) = recording.rate() {
        let clients = recording.clients();
        notes.push(format!("recording: {rate:.0} commands/s from {clients} clients"));
    }
    let endless = args.requests.is_none().then_some(Length::Forever);
    let run = RunArgs {
        rate: args.rate.or(Some(Pace::Recorded(speed))),
        duration: args.duration.or(endless),
        ..args
    };
    build_plan(Draft::replay(Arc::new(recording)), run, notes)
}

/// Applies the flags to a scenario's defaults, or explains why they do not fit.
pub fn build_plan(draft: Draft, args: RunArgs, mut notes: Vec<String>) -> Result<Plan, String> {
    if args.timeout.is_zero() || args.give_up.is_zero() {
        return Err("--timeout and --give-up must be greater than zero".to_owned());
    }
    if args.protocol == ProtocolArg::Http && args.user.is_some() {
        return Err(
            "--user cannot be used with --protocol http, where the password alone is the token".to_owned()
        );
    }
    let phase = phase(draft, &args, &mut notes)?;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = args.threads.map_or((cores / 2).max(1), usize::from).min(phase.connections);
    Ok(Plan {
        protocol: match args.protocol {
            ProtocolArg::Resp2 => "resp2",
            ProtocolArg::Resp3 => "resp3",
            ProtocolArg::Http => "http",
        },
        phase,
        options: ClientOptions {
            resp3: args.protocol == ProtocolArg::Resp3,
            login: args.password.clone().map(|password| (args.user.clone(), password)),
            store: args.store.clone(),
            cluster: args.cluster,
            name: None,
        },
        threads,
        goals: Goals { max_p99: args.max_p99, max_errors: args.max_errors, min_rate: args.min_rate },
        args,
        notes,
    })
}

/// Fails on the first flag that was given.
pub fn refuse(flags: &[(&str, bool)], reason: &str) -> Result<(), String> {
    match flags.iter().find(|(_, given)| *given) {
        Some((flag, _)) => Err(format!("{flag} cannot be used {reason}")),
        None => Ok(()),
    }
}

/// The flags that shape individual requests.
pub fn request_flags(args: &RunArgs) -> Vec<(&'static str, bool)> {
    vec![
        ("--mix", args.mix.is_some()),
        ("--keys", args.keys.is_some()),
        ("--key-pattern", args.key_pattern.is_some()),
        ("--key-dist", args.key_dist.is_some()),
        ("--miss-ratio", args.miss_ratio.is_some()),
        ("--value-size", args.value_size.is_some()),
        ("--value-file", args.value_file.is_some()),
        ("--ttl", args.ttl.is_some()),
        ("--batch", args.batch.is_some()),
        ("--preload", args.preload.is_some()),
        ("--verify", args.verify.is_some()),
        ("--subscribers", args.subscribers.is_some()),
    ]
}

fn phase(draft: Draft, args: &RunArgs, notes: &mut Vec<String>) -> Result<Phase, String> {
    let transport = if args.protocol == ProtocolArg::Http { Transport::Http } else { Transport::Resp };
    let stop = stop(&draft, args);
    let pace = pace(&draft, args, stop)?;
    let mix = mix(&draft, args, transport, notes)?;
    let (count, choice) = (args.keys.unwrap_or(draft.keys), args.key_dist.unwrap_or(draft.key_dist));
    let keys = KeySpace {
        pattern: args.key_pattern.clone().unwrap_or_else(|| draft.key_pattern.clone()),
        count,
        choice,
        shares: keys::shares(count, choice),
        miss_ratio: args.miss_ratio.unwrap_or(draft.miss_ratio),
    };
    if let KeyChoice::Hot { keys: hot, .. } = keys.choice
        && hot > keys.count
    {
        return Err(format!(
            "--key-dist hot:{hot},… has more hot keys than the total number of keys ({})",
            keys.count
        ));
    }
    let pipeline = args.pipeline.map_or(draft.pipeline, usize::from);
    if transport == Transport::Http {
        check_http(&mix, args)?;
    }
    let values = match &args.value_file {
        Some(file) => Values::from_file(file)?,
        None => Values::new(args.value_size.unwrap_or(draft.value_size), args.seed()),
    };
    let batch = args.batch.map_or(draft.batch, usize::from);
    let per_request = if mix.operations().any(|operation| operation == Operation::Mset) { batch } else { 1 };
    let group_bytes = values.size().max().saturating_mul(per_request).saturating_mul(pipeline);
    if group_bytes > GROUP_BYTES_MAX {
        return Err(format!(
            "one pipeline could reach {group_bytes} bytes, above the limit of {GROUP_BYTES_MAX}; lower \
             --value-size, --pipeline or --batch"
        ));
    }
    let connections = args.connections.map_or(draft.connections, |connections| connections as usize);
    let verify = verify(&draft, args, transport, &mix, (keys.count, connections))?;
    Ok(Phase {
        name: draft.name.to_owned(),
        transport,
        targets: targets(args, transport),
        workload: Arc::new(Workload {
            mix,
            keys,
            values,
            ttl: args.ttl.unwrap_or(draft.ttl),
            batch,
            verify,
            recording: draft.recording,
            began: Instant::now(),
        }),
        pace,
        arrivals: args.arrivals,
        stop,
        warmup: args.warmup.unwrap_or(Duration::ZERO),
        connections,
        pipeline: if transport == Transport::Http { 1 } else { pipeline },
        preload: args.preload.unwrap_or(draft.preload),
        incident: None,
        store: draft.store,
        traced: args.traced.unwrap_or(0.0),
        subscribers: args.subscribers.map_or(draft.subscribers, usize::from),
        services: Vec::new(),
        planted: None,
        acts: Vec::new(),
    })
}

fn stop(draft: &Draft, args: &RunArgs) -> Stop {
    match (args.requests, args.duration) {
        (Some(requests), _) => Stop::Requests(requests),
        (None, Some(Length::Forever)) => Stop::Never,
        (None, Some(Length::For(time))) => Stop::After(time),
        (None, None) => Stop::After(draft.duration),
    }
}

fn pace(draft: &Draft, args: &RunArgs, stop: Stop) -> Result<Pace, String> {
    match args.rate {
        None => Ok(Pace::PerSecond((scenario::RATE_DEFAULT as f64 * draft.rate_share).round() as u64)),
        Some(Pace::Ramp(..)) if !matches!(stop, Stop::After(_)) => {
            Err("a --rate ramp requires a finite --duration".to_owned())
        }
        Some(pace) => Ok(pace),
    }
}

/// Resolves the mix. With `--cluster`, cross-slot operations are dropped from a scenario and rejected in `--mix`.
fn mix(draft: &Draft, args: &RunArgs, transport: Transport, notes: &mut Vec<String>) -> Result<Mix, String> {
    if args.cluster && args.protocol == ProtocolArg::Http {
        return Err(
            "--cluster applies only to the Redis protocol; over HTTP, any node serves any key".to_owned()
        );
    }
    let drafted = match transport {
        Transport::Resp => Some(&draft.mix),
        Transport::Http => draft.http_mix.as_ref(),
    };
    let mix = args.mix.as_ref().or(drafted).ok_or_else(|| {
        format!("scenario {} is not available over HTTP; remove --protocol http", draft.name)
    })?;
    let cross_slot = |operation| matches!(operation, Operation::Mget | Operation::Mset);
    if !args.cluster || !mix.operations().any(cross_slot) {
        return Ok(mix.clone());
    }
    let reason = "mget and mset use keys on different nodes of a cluster";
    if args.mix.is_some() {
        return Err(format!("{reason}; remove them from --mix, or remove --cluster"));
    }
    notes.push(format!("{}: {reason} and are skipped", draft.name));
    mix.without(cross_slot).ok_or_else(|| format!("{reason}; remove --cluster"))
}

/// Resolves the verification mode, and rejects workloads that cannot be verified.
fn verify(
    draft: &Draft,
    args: &RunArgs,
    transport: Transport,
    mix: &Mix,
    (keys, connections): (u64, usize),
) -> Result<Option<Strictness>, String> {
    let Some(verify) = args.verify.or(draft.verify) else { return Ok(None) };
    if transport == Transport::Http {
        return Err(
            "--verify applies only to the Redis protocol and cannot be used with --protocol http".to_owned()
        );
    }
    if mix.operations().any(|operation| operation == Operation::Append) {
        return Err("--verify cannot check the result of `append`; remove it from --mix".to_owned());
    }
    if keys < connections as u64 {
        return Err(format!(
            "--verify assigns separate keys to each connection; use at least as many --keys as connections \
             ({connections})"
        ));
    }
    if draft.store.is_some() && verify == Strictness::All {
        return Err("this scenario's store evicts keys; use --verify=values".to_owned());
    }
    Ok(Some(verify))
}

/// Rejects settings that HTTP does not support.
fn check_http(mix: &Mix, args: &RunArgs) -> Result<(), String> {
    if let Some(operation) = mix.operations().find(|operation| !operation.over_http()) {
        let name = operation.name().to_ascii_lowercase();
        return Err(format!(
            "`{name}` is not available over HTTP; use get, set, del, mget and mset in --mix"
        ));
    }
    if args.pipeline.is_some_and(|pipeline| pipeline > 1) {
        return Err("HTTP does not support pipelining; remove --pipeline and use more --connections".into());
    }
    if args
        .password
        .as_ref()
        .is_some_and(|password| password.contains(|it: char| it.is_ascii_control() && it != '\t'))
    {
        return Err("--password contains a control character, which HTTP cannot send".into());
    }
    Ok(())
}

fn targets(args: &RunArgs, transport: Transport) -> Arc<[String]> {
    let default = match transport {
        Transport::Resp => "127.0.0.1:8080",
        Transport::Http => "127.0.0.1:9080",
    };
    if args.target.is_empty() { Arc::new([default.to_owned()]) } else { args.target.clone().into() }
}

#[cfg(test)]
pub mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::Args;

    pub fn plan(line: &str) -> Result<Plan, String> {
        let words = std::iter::once("loadgen").chain(line.split_whitespace());
        resolve(Args::try_parse_from(words).unwrap().run)
    }

    #[test]
    fn flags_change_the_scenario() {
        let plan =
            plan("--rate 500 --keys 7 --connections 3 --duration 2s --pipeline 4 --preload=false").unwrap();
        let phase = &plan.phase;
        assert_eq!(phase.pace, Pace::PerSecond(500));
        assert_eq!((phase.connections, phase.pipeline, phase.workload.keys.count), (3, 4, 7));
        assert_eq!((phase.stop, phase.preload), (Stop::After(Duration::from_secs(2)), false));
        assert_eq!(&*phase.targets, ["127.0.0.1:8080"]);
    }

    #[test]
    fn conflicting_flags_get_helpful_errors() {
        for (line, expected) in [
            ("--scenario nope", "steady"),
            ("--scenario tour --mix get=1", "--mix cannot be used"),
            ("--http-target h:1", "--protocol http"),
            ("--protocol http --mix incr=1", "`incr` is not available over HTTP"),
            ("--protocol http --pipeline 2", "--connections"),
            ("--protocol http --user u --password x", "cannot be used"),
            ("--protocol http --password a\u{7}b", "control character"),
            ("--keys 5 --key-dist hot:9,0.5", "more hot keys"),
            ("--value-size 8MB --pipeline 1024", "lower --value-size"),
            ("--value-file /no/such/file", "cannot read values from /no/such/file"),
            ("--timeout 0s", "greater than zero"),
            ("--scenario pubsub --protocol http", "is not available over HTTP"),
            ("--rate 1..9 --requests 5", "requires a finite --duration"),
            ("--cluster --mix mget=1", "different nodes"),
            ("--cluster --protocol http", "any node"),
            ("--verify --mix append=1", "remove it from --mix"),
            ("--verify --keys 9", "at least as many --keys"),
            ("--verify --scenario eviction-pressure", "--verify=values"),
            ("--verify --protocol http", "Redis protocol"),
        ] {
            let error = plan(line).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }

    #[test]
    fn every_scenario_resolves_for_resp_and_many_for_http() {
        let mut over_http = 0;
        for (name, _) in scenario::ALL {
            assert_eq!(plan(&format!("--scenario {name}")).unwrap().phase.name, *name);
            if let Ok(plan) = plan(&format!("--scenario {name} --protocol http")) {
                assert_eq!(&*plan.phase.targets, ["127.0.0.1:9080"]);
                over_http += 1;
            }
        }
        assert_eq!(over_http, 9);
        let plan = plan("--scenario page-cache --cluster").unwrap();
        assert!(plan.notes[0].contains("mget") && plan.options.cluster);
    }

    #[test]
    fn a_recording_defines_requests_timing_and_duration() {
        let capture = "1.0 [0 a:1] \"PING\"\n2.0 [0 b:1] \"PING\"\n";
        let replay = |line: &str| {
            let recording = Recording::read(capture.as_bytes()).unwrap();
            let words = std::iter::once("loadgen").chain(line.split_whitespace());
            replay(recording, 2.0, Args::try_parse_from(words).unwrap().run)
        };
        let plan = replay("").unwrap();
        let phase = &plan.phase;
        assert_eq!((phase.pace, phase.stop, phase.connections), (Pace::Recorded(2.0), Stop::Never, 2));
        assert_eq!(replay("--rate max --pipeline 4").unwrap().phase.pace, Pace::Max);
        for line in ["--mix get=1", "--scenario tour", "--protocol http", "--pipeline 4"] {
            assert!(replay(line).is_err(), "{line}");
        }
    }
}
