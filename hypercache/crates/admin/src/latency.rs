//! `LATENCY`.

mod advice;
mod sparkline;

use std::time::SystemTime;

use hypercache_base::epoch::since_epoch;
use hypercache_command::spec::{Flags, Group, Spec, Tip};
use hypercache_command::table::table;
use hypercache_command::{Command, Flow, ReplyError};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_telemetry::buckets::LATENCY_NS;
use hypercache_telemetry::meters::LatencyTotals;

use crate::handler::admin;
use crate::statistics::Counts;
use crate::{Context, Handler, Outcome};

pub const COMMANDS: &[Spec] = &[Spec::container("LATENCY", Group::Server, LATENCY)
    .with(Flags::HTTP)
    .container_doc("2.8.13", "A container for latency diagnostics commands.")];

const LATENCY: &[Spec] = &[
    admin("DOCTOR", 2, &Handler::new(doctor))
        .tips(&[Tip::Nondeterministic, Tip::AllNodes, Tip::SpecialResponse])
        .doc("2.8.13", "Returns a human-readable latency analysis report.", "", "O(1)"),
    admin("GRAPH", 3, &Handler::new(graph))
        .tips(&[Tip::Nondeterministic, Tip::AllNodes, Tip::SpecialResponse])
        .doc("2.8.13", "Returns a latency graph for an event.", "event", "O(1)"),
    Spec::help("2.8.13"),
    admin("HISTOGRAM", -2, &Handler::new(histogram))
        .tips(&[Tip::Nondeterministic, Tip::AllNodes, Tip::SpecialResponse])
        .doc(
            "7.0.0",
            "Returns the cumulative distribution of latencies of a subset or all commands.",
            "[command [command ...]]",
            "O(N) where N is the number of commands with latency information being retrieved.",
        ),
    admin("HISTORY", 3, &Handler::new(history))
        .tips(&[Tip::Nondeterministic, Tip::AllNodes, Tip::SpecialResponse])
        .doc("2.8.13", "Returns timestamp-latency samples for an event.", "event", "O(1)"),
    admin("LATEST", 2, &Handler::new(latest))
        .tips(&[Tip::Nondeterministic, Tip::AllNodes, Tip::SpecialResponse])
        .doc("2.8.13", "Returns the latest latency samples for all events.", "", "O(1)"),
    admin("RESET", -2, &Handler::new(reset)).tips(&[Tip::AllNodes, Tip::AggSum]).doc(
        "2.8.13",
        "Resets the latency data for one or more events.",
        "[event [event ...]]",
        "O(1)",
    ),
];

const GRAPH_COLUMNS: usize = 80;

/// `LATENCY LATEST`: each event's name, latest sample and all-time maximum.
fn latest(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let events = cx.node.profiler.latency.events();
    reply.array(events.len());
    for (name, series) in events {
        reply.array(4);
        reply.bulk(name);
        let last = series.samples.back();
        reply.number(last.map_or(0, |sample| sample.time));
        reply.number(last.map_or(0, |sample| sample.latency));
        reply.number(series.max);
    }
    Ok(Flow::Continue)
}

fn history(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let samples =
        cx.node.profiler.latency.event(&args[2]).map(|(_, series)| series.samples).unwrap_or_default();
    reply.array(samples.len());
    for sample in samples {
        reply.array(2);
        reply.number(sample.time);
        reply.number(sample.latency);
    }
    Ok(Flow::Continue)
}

/// `LATENCY RESET`: clears the named events, or all.
fn reset(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (latency, named) = (&cx.node.profiler.latency, args.from(2));
    let forgotten = if named.is_empty() {
        latency.reset(None)
    } else {
        named.iter().map(|name| latency.reset(Some(name))).sum()
    };
    reply.count(forgotten);
    Ok(Flow::Continue)
}

fn graph(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (name, series) = cx.node.profiler.latency.event(&args[2]).ok_or_else(|| {
        let name = String::from_utf8_lossy(&args[2]).into_owned();
        ReplyError::text(format!("No samples available for event '{name}'"))
    })?;
    let now = since_epoch(SystemTime::now()).as_secs();
    let shown: Vec<_> = series.samples.iter().rev().take(GRAPH_COLUMNS).rev().copied().collect();
    let latencies = || series.samples.iter().map(|sample| sample.latency);
    let mut text = format!(
        "{name} - high {} ms, low {} ms (all time high {} ms)\n{}\n",
        latencies().max().unwrap_or(0),
        latencies().min().unwrap_or(0),
        series.max,
        "-".repeat(GRAPH_COLUMNS)
    );
    let columns: Vec<(u64, String)> =
        shown.iter().map(|sample| (sample.latency, age(now.saturating_sub(sample.time)))).collect();
    text.push_str(&sparkline::draw(&columns));
    reply.verbatim("txt", &text);
    Ok(Flow::Continue)
}

/// Formats an age in its largest whole unit.
fn age(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3600 => format!("{}m", seconds / 60),
        3600..86_400 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}

fn doctor(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.verbatim("txt", &advice::report(cx.node));
    Ok(Flow::Continue)
}

/// `LATENCY HISTOGRAM`: covers the named commands and their subcommands, or all commands that have been called.
fn histogram(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let named = args.from(2);
    let counts = cx.node.statistics.counts(Counts::default().with_commands(&cx.node.telemetry));
    let of = |command: &Command| {
        let counts = counts.by_command.get(&usize::from(command.id))?;
        let tracked = cx.node.profiler.latency.tracking() && counts.execution.count() > 0;
        tracked.then(|| (command.lower_name(), counts.execution.clone()))
    };
    let found: Vec<(String, LatencyTotals)> = if named.is_empty() {
        table().all().iter().skip(1).filter_map(of).collect()
    } else {
        let known = named.iter().filter_map(|name| table().find(name));
        let family =
            |command: &'static Command| std::iter::once(command).chain(table().subcommands_of(command));
        known.flat_map(family).filter_map(of).collect()
    };
    reply.map(found.len());
    for (name, latencies) in found {
        reply.bulk(name);
        write_histogram(&latencies, reply);
    }
    Ok(Flow::Continue)
}

/// Writes the cumulative call count at each non-empty bucket's bound, in microseconds. The overflow bucket is reported
/// at twice the highest bound.
fn write_histogram(latencies: &LatencyTotals, reply: &mut ReplyWriter) {
    let above = LATENCY_NS.last().map(|last| 2 * last);
    let bounds = LATENCY_NS.into_iter().chain(above);
    let mut below = 0;
    let buckets = latencies.buckets.iter().zip(bounds).filter(|(count, _)| **count > 0);
    let points: Vec<(u64, u64)> = buckets
        .map(|(count, bound)| {
            below += count;
            (bound / 1000, below)
        })
        .collect();
    reply.map(2);
    reply.field("calls").number(below);
    reply.field("histogram_usec").map(points.len());
    for (micros, calls) in points {
        reply.number(micros);
        reply.number(calls);
    }
}

#[cfg(test)]
mod tests;
