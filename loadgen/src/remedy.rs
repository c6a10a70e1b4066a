//! The operator of the tour: marks each incident and its remedy, and applies the rules that `DIAGNOSE` offers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use hypercache_resp::frame::Frame;
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until, timeout_at};

use crate::client::RespConnection;
use crate::plan::ClientOptions;
use crate::progress::Progress;
use crate::worker::Job;

/// The interval between the operator's `DIAGNOSE` commands.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Follows the acts of a round that begins at `start`. Dropping the set stops that.
pub fn start(job: &Arc<Job>, start: Instant, progress: &Progress) -> JoinSet<()> {
    let (job, progress, mut tasks) = (Arc::clone(job), progress.clone(), JoinSet::new());
    tasks.spawn(async move {
        for act in &job.phase.acts {
            let note = |text: &str| progress.note(&format!("{}: {text}", act.kind));
            let mark = |description| {
                *job.stats.incident.lock() = Some((act.kind.to_owned(), description));
                note(description);
            };
            let [problem, remedy, end] = act.times.map(|time| start + time);
            sleep_until(problem.into()).await;
            mark(act.problem);
            sleep_until(remedy.into()).await;
            let operator =
                Operator { targets: &job.phase.targets, options: &job.options, timeout: job.timeout };
            match act.limited_client {
                None => mark(act.remedy),
                Some(client) => match timeout_at(end.into(), operator.limit(client, end)).await {
                    Ok(Ok(rule)) => {
                        mark(act.remedy);
                        note(&rule);
                    }
                    Ok(Err(error)) => note(&format!("skipping the remedy: {error}")),
                    Err(_) => note(&format!("skipping the remedy: DIAGNOSE offers no rule for {client}")),
                },
            }
            sleep_until(end.into()).await;
            *job.stats.incident.lock() = None;
        }
    });
    tasks
}

struct Operator<'a> {
    targets: &'a [String],
    options: &'a ClientOptions,
    timeout: Duration,
}

impl Operator<'_> {
    fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    /// Waits until `DIAGNOSE` offers a rule for `client`, and applies it until `end`, so that it expires even if the
    /// tour is killed. Returns the command.
    async fn limit(&self, client: &str, end: Instant) -> anyhow::Result<String> {
        let mut connection = self.connect().await?;
        loop {
            let report = connection.query(&[b"DIAGNOSE"], self.deadline()).await?;
            if let Frame::Error(reply) = &report {
                bail!("the server rejected DIAGNOSE: {}", String::from_utf8_lossy(reply));
            }
            if let Some(offer) = remedy_for(client, &report) {
                let (rule, _) = offer.rsplit_once(" FOR ").context("the rule has no duration")?;
                let line =
                    format!("{rule} FOR {}s", end.saturating_duration_since(Instant::now()).as_secs() + 1);
                // The server unquotes an inline command as `redis-cli` does.
                let inline = format!("{line}\r\n");
                let rejection = connection.first_error(inline.as_bytes(), 1, self.deadline()).await?;
                return rejection.map_or(Ok(line), |reply| bail!("the server rejected RULE SET: {reply}"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn connect(&self) -> anyhow::Result<RespConnection> {
        for target in self.targets {
            if let Ok(connection) = RespConnection::open(target, self.options, self.deadline()).await {
                return Ok(connection);
            }
        }
        bail!("no target accepts a connection")
    }
}

/// The first remedy that is a rule for `client` alone. The tour must not limit other clients of the server.
fn remedy_for<'f>(client: &str, report: &'f Frame) -> Option<&'f str> {
    let Frame::Array(findings) = field(report, "findings")? else { return None };
    findings.iter().find_map(|finding| {
        let rule = field(field(finding, "remedy-details")?, "rule")?;
        text(finding, "remedy").filter(|_| text(rule, "client-name") == Some(client))
    })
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
