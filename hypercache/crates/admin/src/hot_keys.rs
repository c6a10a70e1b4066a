//! `HOTKEYS`, compatible with a standalone Redis 8.6.

pub mod tracking;

use std::time::Duration;

use hypercache_cluster::survey::{Missing, Survey, write_missing};
use hypercache_command::families::top_keys;
use hypercache_command::spec::{Group, Spec, Tip};
use hypercache_command::{ReplyError, error};
use hypercache_command_engine::profiler::hot_keys::{Counted, TrackingOptions};
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::handler::admin_after_load;
use crate::hot_keys::tracking::{Control, Read, Results};
use crate::{Context, Handler, Outcome, survey};

pub const COMMANDS: &[Spec] = &[Spec::container("HOTKEYS", Group::Server, HOTKEYS)
    .container_doc("8.6.0", "A container for hotkeys tracking commands.")];

const HOTKEYS: &[Spec] = &[
    admin_after_load("GET", -2, &Handler::new(get))
        .tips(&[Tip::Nondeterministic, Tip::SpecialRequest, Tip::SpecialResponse])
        .doc(
            "8.6.0",
            "Returns the hottest keys since tracking started, ranked by the selected metrics.",
            "[NODE name]",
            "O(K) where K is the number of keys returned",
        ),
    Spec::help("8.6.0"),
    admin_after_load("RESET", 2, &Handler::new(reset)).tips(&[Tip::SpecialRequest]).doc(
        "8.6.0",
        "Discards the hot key tracking results.",
        "",
        "O(1)",
    ),
    admin_after_load("START", -2, &Handler::new(start)).tips(&[Tip::SpecialRequest]).doc(
        "8.6.0",
        "Starts hot key tracking. CPU ranks keys by command execution time; NET ranks them by request \
         and reply bytes.",
        "METRICS count [CPU] [NET] [COUNT k] [DURATION seconds] [SAMPLE ratio]",
        "O(1)",
    ),
    admin_after_load("STOP", 2, &Handler::new(stop)).tips(&[Tip::SpecialRequest]).doc(
        "8.6.0",
        "Stops hot key tracking and retains the results.",
        "",
        "O(1)",
    ),
    top_keys::TOP,
];

/// The default `COUNT`.
const KEYS_DEFAULT: usize = 10;
const KEYS_MAX: i64 = 64;
/// The longest tracking duration, in seconds.
const DURATION_MAX: i64 = 1_000_000;
/// A standalone node tracks all slots.
const LAST_SLOT: i64 = 16_383;

const STARTED: ReplyError = ReplyError::err("hotkey tracking session already in progress");
const NOT_STOPPED: ReplyError = ReplyError::err("hotkey tracking session in progress, stop tracking first");
const NO_METRICS: ReplyError = ReplyError::err("METRICS parameter is required");
const WRONG_METRICS_COUNT: ReplyError = ReplyError::err("METRICS count must be > 0 and <= 2");
const TOO_FEW_METRICS: ReplyError =
    ReplyError::err("METRICS count does not match number of metric types provided");
const UNKNOWN_METRICS: ReplyError = ReplyError::err("METRICS no valid metrics passed. Supported: CPU|NET");
const CPU_TWICE: ReplyError = ReplyError::err("METRICS CPU defined more than once!");
const NET_TWICE: ReplyError = ReplyError::err("METRICS NET defined more than once!");
const WRONG_COUNT: ReplyError = ReplyError::err("COUNT must be between 1 and 64");
const WRONG_DURATION: ReplyError = ReplyError::err("DURATION must be between 1 and 1000000");
const WRONG_SAMPLE: ReplyError = ReplyError::err("SAMPLE ratio must be positive");
const NO_SLOTS: ReplyError = ReplyError::err("SLOTS parameter cannot be used in non-cluster mode");

fn get(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (2, node) = survey::node_option(args) else { return Err(ReplyError::arity("hotkeys|get")) };
    let (query, viewer) = ((Read, &cx.node.profiler), cx.node.viewer(cx.session));
    survey::run(cx, query, node.as_deref(), reply, move |Survey { replies, mut missing }, reply| {
        // These nodes have restarted or joined since tracking started.
        let idle = replies.iter().filter(|(_, results)| results.is_none());
        missing.extend(
            idle.map(|(node, _)| Missing { node: node.clone(), reason: "not tracking".to_owned().into() }),
        );
        match replies.into_iter().filter_map(|(_, results)| results).reduce(Results::merge) {
            Some(results) => write(&results.visible_to(&viewer), &missing, reply),
            None => reply.null(),
        }
        Ok(())
    })
}

fn start(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if cx.node.profiler.hot_keys.report().is_some_and(|report| report.active) {
        return Err(STARTED);
    }
    control(cx, Control::Start(wanted(args)?), reply)
}

fn stop(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    control(cx, Control::Stop, reply)
}

fn reset(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    control(cx, Control::Reset, reply)
}

fn control(cx: &mut Context<'_>, control: Control, reply: &mut ReplyWriter) -> Outcome {
    let query = (control, &cx.node.profiler);
    survey::run(cx, query, None, reply, move |Survey { replies, missing }, reply| {
        let changed = replies.iter().filter(|(_, is_changed)| *is_changed).count();
        match control {
            Control::Start(_) if changed < replies.len() => Err(STARTED),
            Control::Reset if changed < replies.len() => Err(NOT_STOPPED),
            _ => survey::require_all(&missing),
        }?;
        if changed > 0 {
            reply.ok();
        } else {
            reply.null();
        }
        Ok(())
    })
}

/// Parses the arguments of `HOTKEYS START`.
fn wanted(args: Args<'_>) -> Result<TrackingOptions, ReplyError> {
    let mut cursor = Cursor::at(args, 2);
    if cursor.remaining() < 2 || !cursor.word("METRICS") {
        return Err(NO_METRICS);
    }
    let (cpu, net) = metrics(&mut cursor)?;
    let mut wanted = TrackingOptions { cpu, net, keys: KEYS_DEFAULT, duration: None, sample: 1 };
    while cursor.remaining() > 1 {
        if cursor.word("COUNT") {
            wanted.keys = number(&mut cursor, KEYS_MAX, &WRONG_COUNT)? as usize;
        } else if cursor.word("DURATION") {
            let seconds = number(&mut cursor, DURATION_MAX, &WRONG_DURATION)?;
            wanted.duration = Some(Duration::from_secs(seconds));
        } else if cursor.word("SAMPLE") {
            wanted.sample = number(&mut cursor, i32::MAX.into(), &WRONG_SAMPLE)? as u32;
        } else if cursor.word("SLOTS") {
            return Err(NO_SLOTS);
        } else {
            return Err(error::SYNTAX);
        }
    }
    cursor.end()?;
    Ok(wanted)
}

/// Parses the count and list of metrics. As in Redis, an unknown metric is ignored if another one is valid.
fn metrics(cursor: &mut Cursor<'_>) -> Result<(bool, bool), ReplyError> {
    let count = number(cursor, 2, &WRONG_METRICS_COUNT)?;
    let (mut cpu, mut net) = (false, false);
    for _ in 0..count {
        if cursor.word("CPU") {
            if std::mem::replace(&mut cpu, true) {
                return Err(CPU_TWICE);
            }
        } else if cursor.word("NET") {
            if std::mem::replace(&mut net, true) {
                return Err(NET_TWICE);
            }
        } else if cursor.next().is_none() {
            return Err(TOO_FEW_METRICS);
        }
    }
    if cpu || net { Ok((cpu, net)) } else { Err(UNKNOWN_METRICS) }
}

/// Parses a number from 1 to `max`.
fn number(cursor: &mut Cursor<'_>, max: i64, wrong: &ReplyError) -> Result<u64, ReplyError> {
    let number = cursor.integer().ok().filter(|number| (1..=max).contains(number));
    number.map(i64::unsigned_abs).ok_or_else(|| wrong.clone())
}

/// As in Redis, the reply is an array that contains one map.
fn write(Results { report, cpu }: &Results, missing: &[Missing], reply: &mut ReplyWriter) {
    let mut numbers = vec![
        ("all-commands-all-slots-us", report.all_us),
        ("net-bytes-all-commands-all-slots", report.all_bytes),
        ("collection-start-time-unix-ms", report.began),
        ("collection-duration-ms", u64::try_from(report.took.as_millis()).unwrap_or(u64::MAX)),
    ];
    if report.by_cpu_us.is_some() {
        numbers.push(("total-cpu-time-user-ms", cpu.user_ms));
        numbers.push(("total-cpu-time-sys-ms", cpu.system_ms));
    }
    if report.by_net_bytes.is_some() {
        numbers.push(("total-net-bytes", report.net_bytes));
    }
    let lists = [("by-cpu-time-us", &report.by_cpu_us), ("by-net-bytes", &report.by_net_bytes)];
    let lists: Vec<_> =
        lists.into_iter().filter_map(|(name, list)| list.as_ref().map(|list| (name, list))).collect();
    reply.array(1);
    reply.map(3 + numbers.len() + lists.len() + usize::from(!missing.is_empty()));
    reply.field("tracking-active").integer(report.active.into());
    reply.field("sample-ratio").integer(report.sample.into());
    reply.field("selected-slots").array(1);
    reply.array(2);
    reply.integer(0);
    reply.integer(LAST_SLOT);
    for (name, value) in numbers {
        reply.field(name).number(value);
    }
    for (name, list) in lists {
        reply.bulk(name);
        write_list(&list[..list.len().min(report.keys)], reply);
    }
    write_missing(missing, reply);
}

fn write_list(list: &[Counted], reply: &mut ReplyWriter) {
    reply.array(2 * list.len());
    for (key, count) in list {
        reply.bulk(key);
        reply.number(*count);
    }
}

#[cfg(test)]
mod tests {
    use hypercache_resp::Protocol;

    use crate::fixture::Fixture;

    #[test]
    fn tracking_is_started_read_stopped_and_reset() {
        let mut fixture = Fixture::new();
        let null = "$-1\r\n";
        assert_eq!((fixture.raw("HOTKEYS GET").as_str(), fixture.raw("HOTKEYS STOP").as_str()), (null, null));
        assert_eq!(fixture.raw("HOTKEYS RESET"), "+OK\r\n");
        assert_eq!(fixture.raw("HOTKEYS START METRICS 2 CPU NET COUNT 2"), "+OK\r\n");
        let value = "x".repeat(500);
        for key in ["warm", "hot", "hot", "cold"] {
            let bytes = if key == "cold" { "1" } else { &value };
            fixture.raw(&format!("SET {key} {bytes}"));
        }
        let output = fixture.raw("hotkeys get");
        assert!(
            output.starts_with("*1\r\n*24\r\n$15\r\ntracking-active\r\n:1\r\n$12\r\nsample-ratio\r\n:1\r\n"),
            "{output}"
        );
        assert!(output.contains("$14\r\nselected-slots\r\n*1\r\n*2\r\n:0\r\n:16383\r\n"), "{output}");
        let (_, by_net) = output.split_once("$12\r\nby-net-bytes\r\n*4\r\n").unwrap();
        let parts: Vec<&str> = by_net.split("\r\n").collect();
        assert_eq!((parts[1], parts[4]), ("hot", "warm"), "{output}");
        let bytes: u64 = parts[2].trim_start_matches(':').parse().unwrap();
        assert!((1000..1200).contains(&bytes), "{output}");
        let started = "-ERR hotkey tracking session already in progress\r\n";
        assert_eq!(fixture.raw("HOTKEYS START METRICS 1 CPU"), started);
        assert_eq!(
            fixture.raw("HOTKEYS RESET"),
            "-ERR hotkey tracking session in progress, stop tracking first\r\n"
        );
        assert_eq!(fixture.raw("HOTKEYS STOP"), "+OK\r\n");
        fixture.protocol(Protocol::Resp3);
        let stopped = fixture.raw("HOTKEYS GET");
        assert!(stopped.starts_with("*1\r\n%12\r\n$15\r\ntracking-active\r\n:0\r\n"), "{stopped}");
        assert_eq!(fixture.raw("HOTKEYS RESET"), "+OK\r\n");
        assert_eq!(fixture.raw("HOTKEYS GET"), "_\r\n");
    }

    #[test]
    fn only_the_selected_metrics_are_reported() {
        let mut fixture = Fixture::new();
        fixture.raw("HOTKEYS START METRICS 1 NET DURATION 100 SAMPLE 1");
        let output = fixture.raw("HOTKEYS GET");
        assert!(output.contains("total-net-bytes") && output.ends_with("by-net-bytes\r\n*0\r\n"), "{output}");
        assert!(!output.contains("cpu"), "{output}");
    }

    #[test]
    fn a_scripts_commands_are_attributed_to_its_declared_keys() {
        let mut fixture = Fixture::new();
        fixture.raw("HOTKEYS START METRICS 1 NET");
        fixture.raw_parts(&["EVAL", "redis.call('GET', 'inner') return 1", "1", "outer"]);
        let output = fixture.raw("HOTKEYS GET");
        assert!(output.contains("outer") && !output.contains("inner"), "{output}");
        fixture.raw("MULTI");
        fixture.raw("GET queued");
        fixture.raw("EXEC");
        assert!(fixture.raw("HOTKEYS GET").contains("queued"));
    }

    #[test]
    fn invalid_arguments_return_redis_errors() {
        let mut fixture = Fixture::new();
        for (line, answer) in [
            ("HOTKEYS START", "METRICS parameter is required"),
            ("HOTKEYS START METRICS", "METRICS parameter is required"),
            ("HOTKEYS START COUNT 1", "METRICS parameter is required"),
            ("HOTKEYS START METRICS 0 CPU", "METRICS count must be > 0 and <= 2"),
            ("HOTKEYS START METRICS 3 CPU NET", "METRICS count must be > 0 and <= 2"),
            ("HOTKEYS START METRICS x", "METRICS count must be > 0 and <= 2"),
            ("HOTKEYS START METRICS 2 CPU", "METRICS count does not match number of metric types provided"),
            ("HOTKEYS START METRICS 1 DISK", "METRICS no valid metrics passed. Supported: CPU|NET"),
            ("HOTKEYS START METRICS 2 CPU CPU", "METRICS CPU defined more than once!"),
            ("HOTKEYS START METRICS 2 NET NET", "METRICS NET defined more than once!"),
            ("HOTKEYS START METRICS 1 CPU NET", "syntax error"),
            ("HOTKEYS START METRICS 1 CPU COUNT 65", "COUNT must be between 1 and 64"),
            ("HOTKEYS START METRICS 1 CPU COUNT", "syntax error"),
            ("HOTKEYS START METRICS 1 CPU DURATION 0", "DURATION must be between 1 and 1000000"),
            ("HOTKEYS START METRICS 1 CPU SAMPLE 0", "SAMPLE ratio must be positive"),
            ("HOTKEYS START METRICS 1 CPU SLOTS 1 5", "SLOTS parameter cannot be used in non-cluster mode"),
            ("HOTKEYS WHAT", "unknown subcommand 'WHAT'. Try HOTKEYS HELP."),
        ] {
            assert_eq!(fixture.raw(line), format!("-ERR {answer}\r\n"), "{line}");
        }
        assert!(fixture.raw("HOTKEYS HELP").contains("+STOP\r\n"));
        assert_eq!(fixture.raw("HOTKEYS GET"), "$-1\r\n");
    }
}
