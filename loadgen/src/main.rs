//! A load generator for HyperCache, Redis and Valkey.
//!
//! `args` parses the command line, `plan` resolves it into a phase, and `run` executes that on `worker` threads.
//! `report`, `table` and `html` present the results, and `compare` compares two reports. `history` is a separate
//! consistency checker.

#![forbid(unsafe_code)]

// Unlike the standard macros, these do not panic when a reader such as `head` has closed the pipe.
#[macro_use(eprint, eprintln, print, println)]
extern crate anstream;

mod args;
mod chart;
mod client;
mod cluster;
mod compare;
mod goals;
mod histogram;
mod history;
mod html;
mod http;
mod incident;
mod keys;
mod ledger;
mod link;
mod metrics;
mod open_files;
mod operation;
mod output;
mod plan;
mod preload;
mod prepare;
mod progress;
mod recording;
mod remedy;
mod report;
mod request;
mod response;
mod run;
mod scenario;
mod schedule;
mod semantic;
mod slots;
mod subscriber;
mod table;
mod tally;
mod timeline;
mod timer;
mod trace;
mod values;
mod worker;

use std::io::Write;
use std::process::ExitCode;
use std::sync::{Arc, LazyLock};

use anyhow::Context;
use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use tokio::sync::watch;

use crate::args::{Args, Command};
use crate::goals::Status;
use crate::history::HistoryArgs;
use crate::plan::Plan;
use crate::progress::Progress;
use crate::recording::Recording;
use crate::report::Report;
use crate::tally::Stats;
use crate::trace::Tracer;

const COMMIT: &str = match option_env!("BUILD_COMMIT") {
    Some(commit) if !commit.is_empty() => commit,
    _ => git_version::git_version!(args = ["--always", "--abbrev=7", "--exclude=*"], fallback = "unknown"),
};

/// What `--version` prints after the name.
static VERSION: LazyLock<String> = LazyLock::new(|| format!("{} ({COMMIT})", env!("CARGO_PKG_VERSION")));

fn main() -> ExitCode {
    let args = Args::parse();
    match &args.command {
        Some(Command::Scenarios) => {
            for (name, about) in scenario::ALL {
                println!("{name:<19}{about}");
            }
            println!("\nIncidents for DIAGNOSE, in a shop or with random names from --seed:");
            for (name, _, about) in incident::ALL {
                println!("{name:<27}{about}");
            }
            println!("\n`loadgen replay FILE` replays MONITOR output or a command log.");
            return ExitCode::SUCCESS;
        }
        Some(Command::History(args)) => return exit_code(check_history(args)),
        Some(Command::Compare(args)) => return exit_code(compare::run(args)),
        Some(Command::Replay(_)) | None => {}
    }
    let plan = match args.command {
        Some(Command::Replay(replay)) => match Recording::open(&replay.file) {
            Ok(recording) => plan::replay(recording, replay.speed, replay.run),
            Err(error) => Err(format!("{error:#}")),
        },
        _ => plan::resolve(args.run),
    };
    let plan = plan.unwrap_or_else(|text| Args::command().error(ErrorKind::ValueValidation, text).exit());
    exit_code(execute(&plan))
}

/// Converts a result to an exit status, printing any error.
fn exit_code(outcome: anyhow::Result<Status>) -> ExitCode {
    let status = outcome.unwrap_or_else(|error| {
        eprintln!("loadgen: {error:#}");
        Status::Usage
    });
    ExitCode::from(status as u8)
}

/// Records a history and prints its analysis.
fn check_history(args: &HistoryArgs) -> anyhow::Result<Status> {
    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let analysis = runtime.block_on(async { history::run(args, interruption()?).await })?;
    eprint!("{analysis}");
    Ok(match (analysis.answered, analysis.is_consistent()) {
        (0, _) => Status::Unreachable,
        (_, true) => Status::Met,
        (_, false) => Status::Missed,
    })
}

/// Runs the plan and reports the results.
fn execute(plan: &Plan) -> anyhow::Result<Status> {
    // The files are created before the run, so that a bad path fails early.
    let json = plan.args.json.as_deref().map(output::open_json).transpose()?;
    let html = plan.args.html.as_deref().map(|path| output::create("--html", path)).transpose()?;
    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (outcome, interrupted) = runtime.block_on(async {
        let stats = Arc::new(Stats::new(plan.threads));
        let mut progress = Progress::new(plan.args.quiet);
        for note in &plan.notes {
            progress.note(note);
        }
        if let Some(addr) = plan.args.metrics_addr {
            let bound = metrics::serve(addr, Arc::clone(&stats)).await;
            let bound = bound
                .with_context(|| format!("cannot serve metrics at {addr}; choose another --metrics-addr"))?;
            progress.note(&format!("metrics at http://{bound}/metrics"));
        }
        let interrupted = interruption()?;
        let endpoint = plan.args.otlp_endpoint.as_deref().filter(|endpoint| !endpoint.is_empty());
        let (tracer, sending) = endpoint.map(Tracer::start).transpose()?.unzip();
        let tracer = tracer.unwrap_or_default();
        let outcome = run::run(plan, &stats, &mut progress, &interrupted, &tracer).await;
        drop(tracer);
        if let Some(sending) = sending {
            trace::finish(sending).await;
        }
        let interrupted = *interrupted.borrow();
        anyhow::Ok((outcome, interrupted))
    })?;
    let has_started = outcome.result.is_some();
    let report =
        Report::new(plan, &outcome.result.unwrap_or_default(), interrupted || outcome.error.is_some());
    if has_started {
        if !plan.args.quiet {
            let table = table::render(&report);
            let is_stdout_taken = plan.args.json.as_deref().is_some_and(output::is_stdout);
            if is_stdout_taken { eprint!("{table}") } else { print!("{table}") }
        }
        if let Some(out) = json {
            output::write_json(out, &report).context("cannot write the JSON report")?;
        }
        if let Some(mut page) = html {
            page.write_all(html::render(&report).as_bytes()).context("cannot write the HTML report")?;
        }
    }
    if let Some(error) = outcome.error {
        eprintln!("loadgen: {error}");
        return Ok(Status::Unreachable);
    }
    Ok(goals::status(&report.goals))
}

/// Becomes true on the first SIGINT or SIGTERM. A second signal exits immediately.
fn interruption() -> anyhow::Result<watch::Receiver<bool>> {
    let (interrupt, interrupted) = watch::channel(false);

    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    tokio::spawn(async move {
        loop {
            tokio::select! {
                _ = tokio::signal::ctrl_c() => {}
                _ = terminate.recv() => {}
            }

            if interrupt.send_replace(true) {
                std::process::exit(130);
            }
        }
    });
    Ok(interrupted)
}
