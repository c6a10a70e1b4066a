//! A load generator for HyperCache, Redis and Valkey.
//!
//! `args` says what may be asked, `plan` decides it, `run` does it phase by phase with `worker`s, `report` and `table`
//! and `html` tell it, and `compare` lays two of them beside each other. `history` does something else: it finds out whether answers fit together.

#![forbid(unsafe_code)]

mod answer;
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
mod plan;
mod preload;
mod prepare;
mod progress;
mod recording;
mod report;
mod request;
mod run;
mod scenario;
mod schedule;
mod slots;
mod subscriber;
mod table;
mod tally;
mod timeline;
mod timer;
mod trace;
mod values;
mod worker;

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::LazyLock;

use anyhow::Context;
use clap::CommandFactory;
use clap::Parser;
use tokio::sync::watch;

use crate::args::Args;
use crate::args::Command;
use crate::goals::Status;
use crate::history::HistoryArgs;
use crate::plan::Plan;
use crate::progress::Progress;
use crate::recording::Recording;
use crate::report::Report;
use crate::tally::Board;
use crate::trace::Tracer;

/// The commit of this build.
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
            println!("\nIncidents for DIAGNOSE, with names generated from --seed:");
            for (name, _, about) in incident::ALL {
                println!("{name:<27}{about}");
            }
            println!("\n`loadgen replay FILE` replays MONITOR output or a command log.");
            return ExitCode::SUCCESS;
        }
        Some(Command::History(args)) => return ExitCode::from(ended(judge(args)) as u8),
        Some(Command::Compare(args)) => return ExitCode::from(ended(compare::run(args)) as u8),
        Some(Command::Replay(_)) | None => {}
    }
    let plan = match args.command {
        Some(Command::Replay(replay)) => match Recording::open(&replay.file) {
            Ok(recording) => plan::replay(recording, replay.speed, replay.run),
            Err(error) => Err(format!("{error:#}")),
        },
        _ => plan::resolve(args.run),
    };
    let plan = match plan {
        Ok(plan) => plan,
        Err(text) => Args::command().error(clap::error::ErrorKind::ValueValidation, text).exit(),
    };
    ExitCode::from(ended(execute(&plan)) as u8)
}

/// The exit status, and why there was nothing else to tell.
fn ended(outcome: anyhow::Result<Status>) -> Status {
    outcome.unwrap_or_else(|error| {
        eprintln!("loadgen: {error:#}");
        Status::Usage
    })
}

/// Records a history and tells what it shows.
///
/// # Errors
/// When a file of the command line cannot be written.
fn judge(args: &HistoryArgs) -> anyhow::Result<Status> {
    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let judgement = runtime.block_on(async { history::run(args, interruption()?).await })?;
    eprint!("{judgement}");
    Ok(match (judgement.answered, judgement.is_good()) {
        (0, _) => Status::Unreachable,
        (_, true) => Status::Met,
        (_, false) => Status::Missed,
    })
}

/// Runs the plan and tells the result.
///
/// # Errors
/// When a file or an address of the command line cannot be used.
fn execute(plan: &Plan) -> anyhow::Result<Status> {
    let json = plan.json.as_deref().map(JsonTarget::open).transpose()?;
    let html = plan
        .html
        .as_deref()
        .map(|path| File::create(path).with_context(|| format!("cannot write --html {}", path.display())));
    let html = html.transpose()?;
    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (outcome, interrupted) = runtime.block_on(async {
        let board = Arc::new(Board::new(plan.threads));
        let mut progress = Progress::new(plan.quiet);
        for note in &plan.notes {
            progress.note(note);
        }
        if let Some(addr) = plan.metrics_addr {
            let taken = metrics::serve(addr, Arc::clone(&board)).await;
            let taken = taken
                .with_context(|| format!("cannot serve metrics at {addr}; choose another --metrics-addr"))?;
            progress.note(&format!("metrics at http://{taken}/metrics"));
        }
        let interrupted = interruption()?;
        let (tracer, sending) = plan.otlp_endpoint.as_deref().map(Tracer::start).transpose()?.unzip();
        let tracer = tracer.unwrap_or_default();
        let outcome = run::run(plan, &board, &mut progress, &interrupted, &tracer).await;
        drop(tracer);
        if let Some(sending) = sending {
            trace::finish(sending).await;
        }
        let interrupted = *interrupted.borrow();
        anyhow::Ok((outcome, interrupted))
    })?;
    let report = Report::new(plan, &outcome.results, interrupted || outcome.error.is_some());
    if !outcome.results.is_empty() {
        tell(plan, &report, json)?;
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

fn tell(plan: &Plan, report: &Report, json: Option<JsonTarget>) -> anyhow::Result<()> {
    let to_stdout = matches!(json, Some(JsonTarget::Stdout));
    if !plan.quiet {
        let table = table::render(report);
        if to_stdout { eprint!("{table}") } else { print!("{table}") }
    }
    json.map_or(Ok(()), |json| json.write(report))
}

/// Where the JSON report goes; opened before the run, so that a wrong path costs no run.
enum JsonTarget {
    Stdout,
    File(File),
}

impl JsonTarget {
    fn open(path: &Path) -> anyhow::Result<Self> {
        if path == Path::new("-") {
            return Ok(Self::Stdout);
        }
        let file = File::create(path).with_context(|| format!("cannot write --json {}", path.display()))?;
        Ok(Self::File(file))
    }

    fn write(self, report: &Report) -> anyhow::Result<()> {
        let mut text = serde_json::to_vec_pretty(report)?;
        text.push(b'\n');
        match self {
            Self::Stdout => std::io::stdout().write_all(&text),
            Self::File(mut file) => file.write_all(&text),
        }
        .context("cannot write the JSON report")
    }
}

/// Turns true at the first interrupt or request to terminate; a second one ends the program at once.
fn interruption() -> anyhow::Result<watch::Receiver<bool>> {
    let (interrupt, interrupted) = watch::channel(false);
    #[cfg(unix)]
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    tokio::spawn(async move {
        loop {
            #[cfg(unix)]
            tokio::select! {
                _ = tokio::signal::ctrl_c() => {}
                _ = terminate.recv() => {}
            }
            #[cfg(not(unix))]
            tokio::signal::ctrl_c().await.ok();
            if interrupt.send_replace(true) {
                std::process::exit(130);
            }
        }
    });
    Ok(interrupted)
}
