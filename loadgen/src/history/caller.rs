//! A client that sends one command or pipeline at a time and records each outcome.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_resp::frame::{Frame, FrameLimits, decode};

use crate::client::RespConnection;
use crate::history::operation::Outcome;
use crate::plan::ClientOptions;
use crate::request::write_command;

/// Error codes which guarantee that the command did not run and never will.
const REFUSALS: &[&str] = &[
    "CLUSTERDOWN",
    "EXECABORT",
    "LOADING",
    "MISCONF",
    "MOVED",
    "NOREPLICAS",
    "NOSTORE",
    "OOM",
    "READONLY",
    "TRYAGAIN",
];

/// Large enough for any list that a run can build.
const LIMITS: FrameLimits =
    FrameLimits { depth: 4, elements: 1 << 24, bulk_bytes: 1 << 20, line_bytes: 1 << 16 };

/// The settings that all clients of a history share.
#[derive(Debug)]
pub struct Common {
    /// Any target serves any key.
    pub targets: Vec<String>,
    pub options: ClientOptions,
    pub timeout: Duration,
    pub began: Instant,
}

#[derive(Debug)]
pub struct Caller {
    common: Arc<Common>,
    /// The index of the current target. Advances when the target fails.
    server: usize,
    connection: Option<RespConnection>,
    /// Counts by error message.
    pub errors: BTreeMap<String, u64>,
}

impl Caller {
    pub fn new(common: Arc<Common>, server: usize) -> Self {
        Self { common, server, connection: None, errors: BTreeMap::new() }
    }

    /// Nanoseconds since the history began.
    fn time(&self, at: Instant) -> u64 {
        u64::try_from(at.duration_since(self.common.began).as_nanos()).unwrap_or(u64::MAX)
    }

    /// Sends a command and returns its call time and outcome. Returns `None` if it could not connect to send it.
    pub async fn query(&mut self, arguments: &[&[u8]]) -> Option<(u64, Outcome<Frame>)> {
        let (called, mut outcomes) = self.pipeline(&[arguments]).await?;
        Some((called, outcomes.pop()?))
    }

    /// As `query`, for commands that are sent together.
    pub async fn pipeline(&mut self, commands: &[&[&[u8]]]) -> Option<(u64, Vec<Outcome<Frame>>)> {
        let common = Arc::clone(&self.common);
        if self.connection.is_none() {
            let target = &common.targets[self.server % common.targets.len()];
            match RespConnection::open(target, &common.options, Instant::now() + common.timeout).await {
                Ok(connection) => self.connection = Some(connection),
                Err(error) => {
                    self.count_error(&format!("cannot connect: {}", error.label()));
                    self.server += 1;
                }
            }
        }
        let connection = self.connection.as_mut()?;
        let mut request = Vec::new();
        commands.iter().for_each(|arguments| write_command(&mut request, arguments));
        let mut responses = Vec::new();
        let called = Instant::now();
        let deadline = called + common.timeout;
        let exchanged = connection
            .exchange(&request, commands.len(), deadline, |_, raw, _, at| {
                responses.push(decode(raw, &LIMITS).ok().flatten().map(|(frame, _)| (at, frame)));
            })
            .await;
        if let Err(error) = exchanged {
            self.count_error(error.label());
            self.switch_server();
        }
        responses.resize(commands.len(), None);
        let outcome = |response| match response {
            Some((_, Frame::Error(text))) => self.failed(&String::from_utf8_lossy(&text)),
            Some((at, response)) => Outcome::Answered { at: self.time(at), response },
            None => Outcome::Unknown,
        };
        let outcomes = responses.into_iter().map(outcome).collect();
        Some((self.time(called), outcomes))
    }

    fn failed(&mut self, text: &str) -> Outcome<Frame> {
        self.count_error(text);
        if !REFUSALS.contains(&text.split(' ').next().unwrap_or_default()) {
            return Outcome::Unknown;
        }
        // Another node may have a newer view of the cluster.
        self.switch_server();
        Outcome::Refused
    }

    fn count_error(&mut self, error: &str) {
        *self.errors.entry(error.to_owned()).or_default() += 1;
    }

    fn switch_server(&mut self) {
        // Once for a pipeline, however many of its commands fail.
        self.server += usize::from(self.connection.take().is_some());
    }
}
