//! `hypercache diagnose`: prints what is wrong with a running cluster or node, or what was.

mod chart;
mod report;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use hypercache_diagnosis_reports::comparison::Comparison;
use hypercache_diagnosis_reports::coverage::Coverage;
use hypercache_diagnosis_reports::findings::Diagnosis;
use hypercache_diagnosis_reports::timeline::Timeline;
use hypercache_diagnosis_reports::{comparison, findings};

use crate::cluster::Connection;
use crate::json::{Reply, printable};
use crate::process::now;
use crate::reports::with_query;
use crate::{process, reports};

/// The end of the command's help.
pub const HELP: &str = "Examples:
  hypercache diagnose
  hypercache diagnose --url http://node-2:9080 --json
  hypercache diagnose --since 12h --until 2h
  hypercache diagnose --compare --since 10m --baseline 24h10m
  hypercache diagnose --since 2026-03-01T02:00:00Z --report incident.html

Exit status: 0 if nothing is wrong, 3 if there are findings or a node is missing, 1 if the node does not respond or
refuses the request. With --report, 0 means that the file was written. With --compare, 3 means a harmful shift, a
period without history or a missing node.";

const COMPARE: &str = "/api/diagnose/compare";
/// The exit status if there are findings. 2 is for usage errors.
const FINDINGS: u8 = 3;
/// A report compares the starts of at most this many findings with the time before them.
const COMPARISONS_MAX: usize = 10;
/// Each comparison covers at most this long after the finding's start.
const COMPARED_MS: u64 = 300_000;

#[derive(Debug, Clone, Args)]
pub struct DiagnoseArgs {
    /// The node to query
    #[command(flatten)]
    connection: Connection,
    /// Examine only this node instead of the whole cluster
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Print the diagnosis as JSON
    #[arg(long)]
    json: bool,
    /// Print the findings and changes since a duration ago (10m), an RFC 3339 time or a Unix time
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// End the period at this time instead of now
    #[arg(long, value_name = "TIME", requires = "since")]
    until: Option<String>,
    /// Print what differs between the period, by default the last minute, and a baseline
    #[arg(long)]
    compare: bool,
    /// Begin the baseline at this time, instead of ending it where the period begins
    #[arg(long, value_name = "TIME", requires = "compare")]
    baseline: Option<String>,
    /// End the baseline at this time, instead of making it as long as the period
    #[arg(long, value_name = "TIME", requires = "baseline")]
    baseline_until: Option<String>,
    /// Write the period, by default the last 24 hours, to a self-contained HTML page with charts
    #[arg(long, value_name = "FILE", conflicts_with = "json")]
    report: Option<PathBuf>,
}

pub fn diagnose(args: &DiagnoseArgs) -> ExitCode {
    let outcome = args.report.as_deref().map_or_else(|| args.print(), |file| args.write_report(file));
    outcome.unwrap_or_else(process::fail)
}

impl DiagnoseArgs {
    /// `times` are the start and the end of the period, and then of the baseline.
    fn ask(&self, path: &str, times: &[Option<&str>]) -> Result<Reply, String> {
        let times = ["since", "until", "baseline", "baseline_until"].into_iter().zip(times.iter().copied());
        self.connection.ask("GET", &with_query(path, times.chain([("node", self.node.as_deref())])))
    }

    fn times(&self) -> [Option<&str>; 4] {
        [&self.since, &self.until, &self.baseline, &self.baseline_until].map(Option::as_deref)
    }

    fn print(&self) -> Result<ExitCode, String> {
        let reply = self.ask(if self.compare { COMPARE } else { "/api/diagnose" }, &self.times())?;
        let coverage: Coverage = reply.read()?;
        let is_complete = coverage.missing().is_empty();
        let (lines, is_healthy) = if self.compare {
            let report: Comparison = reply.read()?;
            let is_harmless = report.shifts.first().is_none_or(|worst| !worst.harmful);
            (
                report.lines(now()),
                is_complete && report.status != comparison::Status::Unrecorded && is_harmless,
            )
        } else if self.since.is_some() {
            let report: Timeline = reply.read()?;
            (report.lines(now()), is_complete && report.findings.is_empty() && report.hidden_findings == 0)
        } else {
            let report: Diagnosis = reply.read()?;
            (report.lines(coverage.missing(), now()), report.status == findings::Status::Healthy)
        };
        reports::print(&reply, &lines, self.json)?;
        Ok(if is_healthy { ExitCode::SUCCESS } else { ExitCode::from(FINDINGS) })
    }

    /// Compares the period of a report with its baseline, and the start of each finding or shift with the time before.
    fn comparisons(&self, timeline: &Timeline) -> Result<Vec<Comparison>, String> {
        let mut times = self.times();
        times[0].get_or_insert("24h");
        let mut comparisons: Vec<Comparison> = vec![self.ask(COMPARE, &times)?.read()?];
        let shifts = timeline.changes.iter().filter(|it| it.kind == "shift").map(|it| (it.time, None));
        let mut starts = Vec::<u64>::new();
        for (start, end) in timeline.findings.iter().map(|it| (it.started, it.ended)).chain(shifts) {
            if starts.len() < COMPARISONS_MAX
                && starts.iter().all(|known| known.abs_diff(start) > COMPARED_MS / 10)
            {
                starts.push(start);
                // A problem is detected a little after it begins, so the compared period starts 10 seconds earlier.
                let end = end.unwrap_or(u64::MAX).clamp(start, start + COMPARED_MS);
                let [from, to] = [start.saturating_sub(10_000), end].map(|time| time.to_string());
                comparisons.push(self.ask(COMPARE, &[Some(&from), Some(&to)])?.read()?);
            }
        }
        comparisons.retain(|it| self.compare || it.status == comparison::Status::Changed);
        Ok(comparisons)
    }

    fn write_report(&self, file: &Path) -> Result<ExitCode, String> {
        let period = [self.since.as_deref().or(Some("24h")), self.until.as_deref()];
        let timeline: Timeline = self.ask("/api/diagnose", &period)?.read()?;
        let [from, to] = [report::start(&timeline), timeline.to].map(|time| time.to_string());
        let history = self.ask("/api/history", &[Some(&from), Some(&to)])?;
        let present: Diagnosis = self.ask("/api/diagnose", &[])?.read()?;
        let comparisons = self.comparisons(&timeline)?;
        let page =
            report::page(&timeline, &history.read()?, &history.read()?, &present.forecasts, &comparisons);
        std::fs::write(file, page).map_err(|error| format!("cannot write {}: {error}", file.display()))?;
        println!("{}\nWrote {}.", printable(&timeline.summary), file.display());
        Ok(ExitCode::SUCCESS)
    }
}
