//! The tour's remedy: a client runs an expensive script in a loop, and an operator applies the rule that `DIAGNOSE` offers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use hypercache_protocol::resp::frame::{Frame, Kind};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::client::RespConnection;
use crate::plan::ClientOptions;
use crate::progress::Progress;
use crate::worker::Job;

/// The client name of the culprit.
const CULPRIT: &str = "tour-report";

/// A script of 3 ms on any machine: long enough to be expensive, and short enough for a rule's delay to limit.
const SCRIPT: &[u8] = b"local finish = os.clock() + 0.003 repeat until os.clock() > finish";

/// The culprit pauses for this multiple of a script's duration, which leaves it a third of a core.
const PAUSE_FACTOR: u32 = 2;

/// The culprit's longest pause, so that a rule's delay is not multiplied.
const PAUSE_MAX: Duration = Duration::from_millis(10);

/// The rule outlasts the phase, but expires before the next round even if the tour is killed.
const RULE_DURATION: &str = "2m";

/// The interval between the operator's `DIAGNOSE` commands.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// How many times the operator sees the finding before applying its remedy, so that the history and the dashboards show
/// the finding.
const SIGHTINGS: u32 = 8;

/// Starts the culprit and the operator, if the phase shows a remedy. Dropping the set stops them.
pub fn start(job: &Arc<Job>, progress: &Progress) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    if job.phase.shows_remedy {
        let (job, progress) = (Arc::clone(job), progress.clone());
        tasks.spawn(async move {
            let note = |text: &str| progress.note(&format!("{}: {text}", job.phase.name));
            let (target, options) = (&job.phase.targets[0], &job.options);
            let demo = Demo { target, options, timeout: job.timeout, interval: POLL_INTERVAL, note: &note };
            demo.run().await;
        });
    }
    tasks
}

struct Demo<'a> {
    target: &'a str,
    options: &'a ClientOptions,
    timeout: Duration,
    /// The interval between `DIAGNOSE` commands.
    interval: Duration,
    note: &'a (dyn Fn(&str) + Sync),
}

impl Demo<'_> {
    /// Runs until an error occurs. The culprit continues after its finding has ended, so that only the rule ends the harm.
    async fn run(&self) {
        let scripts = AtomicU64::new(0);
        if let Err(error) = tokio::try_join!(self.operate(&scripts), self.offend(&scripts)) {
            (self.note)(&format!("skipping the remedy: {error}"));
        }
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    /// Runs the script in a loop, and counts its successful runs in `scripts`.
    async fn offend(&self, scripts: &AtomicU64) -> anyhow::Result<()> {
        let options = ClientOptions { name: Some(CULPRIT.to_owned()), ..self.options.clone() };
        let mut connection = RespConnection::open(self.target, &options, self.deadline()).await?;
        loop {
            let began = Instant::now();
            connection.require("EVAL", &[b"EVAL", SCRIPT, b"0"], self.deadline()).await?;
            scripts.fetch_add(1, Ordering::Relaxed);
            sleep((began.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX)).await;
        }
    }

    /// Waits for the culprit's finding, applies its remedy, and waits for the finding to end.
    async fn operate(&self, scripts: &AtomicU64) -> anyhow::Result<()> {
        let mut connection = RespConnection::open(self.target, self.options, self.deadline()).await?;
        let began = Instant::now();
        let mut sightings = 0;
        let finding = loop {
            if let Some(finding) = self.next_finding(&mut connection).await? {
                sightings += 1;
                if sightings == SIGHTINGS {
                    break finding;
                }
            }
        };
        let rate = |since: Instant| scripts.swap(0, Ordering::Relaxed) as f64 / since.elapsed().as_secs_f64();
        let before = rate(began);
        (self.note)(&format!("DIAGNOSE reports: {}", text(&finding, "headline").unwrap_or(CULPRIT)));
        let line = own_remedy(&finding).with_context(|| format!("DIAGNOSE offers no rule for {CULPRIT}"))?;
        (self.note)(&format!("DIAGNOSE offers: {line}"));
        let (rule, _) = line.rsplit_once(" FOR ").context("the rule has no duration")?;
        self.apply(&mut connection, &format!("{rule} FOR {RULE_DURATION}")).await?;
        (self.note)(&format!("applied that rule for {RULE_DURATION}"));
        let applied = Instant::now();
        while self.next_finding(&mut connection).await?.is_some() {}
        let (seconds, after) = (applied.elapsed().as_secs(), rate(applied));
        (self.note)(&format!(
            "the finding ended after {seconds} s; {CULPRIT} runs {after:.0} scripts per second instead of {before:.0}"
        ));
        Ok(())
    }

    /// Waits for one interval, and returns the culprit's finding if `DIAGNOSE` lists it.
    async fn next_finding(&self, connection: &mut RespConnection) -> anyhow::Result<Option<Frame>> {
        sleep(self.interval).await;
        let report = connection.query(&[b"DIAGNOSE"], self.deadline()).await?;
        if let Frame::Error(reply) = &report {
            bail!("the server rejected DIAGNOSE: {}", String::from_utf8_lossy(reply));
        }
        let Some(Frame::Array(findings)) = field(&report, "findings") else { return Ok(None) };
        Ok(findings.iter().find(|finding| text(finding, "culprit") == Some(CULPRIT)).cloned())
    }

    /// Sends `line` as an inline command, which the server unquotes as `redis-cli` does.
    async fn apply(&self, connection: &mut RespConnection, line: &str) -> anyhow::Result<()> {
        let mut rejection = None;
        let on_reply = |_, raw: &[u8], kind: Kind<'_>, _| {
            if matches!(kind, Kind::Error(_)) {
                rejection = Some(String::from_utf8_lossy(&raw[1..]).trim_end().to_owned());
            }
        };
        connection.exchange(format!("{line}\r\n").as_bytes(), 1, self.deadline(), on_reply).await?;
        rejection.map_or(Ok(()), |reply| bail!("the server rejected RULE SET: {reply}"))
    }
}

/// The finding's remedy, if the remedy is a rule for the culprit alone. The tour must not limit other clients of the
/// server.
fn own_remedy(finding: &Frame) -> Option<&str> {
    let rule = field(field(finding, "remedy-details")?, "rule")?;
    text(finding, "remedy").filter(|_| text(rule, "client-name") == Some(CULPRIT))
}

/// A field of a map, which RESP2 sends as a flat array.
fn field<'f>(map: &'f Frame, name: &str) -> Option<&'f Frame> {
    let is_name = |key: &Frame| as_text(key) == Some(name);
    match map {
        Frame::Map(pairs) => pairs.iter().find(|(key, _)| is_name(key)).map(|(_, value)| value),
        Frame::Array(items) => {
            items.as_chunks::<2>().0.iter().find(|pair| is_name(&pair[0])).map(|pair| &pair[1])
        }
        _ => None,
    }
}

fn text<'f>(map: &'f Frame, name: &str) -> Option<&'f str> {
    as_text(field(map, name)?)
}

fn as_text(frame: &Frame) -> Option<&str> {
    let (Frame::Bulk(bytes) | Frame::Simple(bytes)) = frame else { return None };
    str::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests;
