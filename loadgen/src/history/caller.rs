//! A client that asks one thing after the other, and notes what became of each.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;

use hypercache_protocol::resp::frame::Frame;
use hypercache_protocol::resp::frame::FrameLimits;
use hypercache_protocol::resp::frame::decode;

use crate::client::RespConnection;
use crate::history::operation::Outcome;
use crate::plan::Admission;
use crate::request::write_command;

/// Errors with these first words say that the command has not run, and will not.
const REFUSALS: &[&str] =
    &["CLUSTERDOWN", "LOADING", "MISCONF", "MOVED", "NOREPLICAS", "NOSTORE", "OOM", "READONLY", "TRYAGAIN"];

/// A list may be as long as everybody together can make it.
const LIMITS: FrameLimits =
    FrameLimits { depth: 4, elements: 1 << 24, bulk_bytes: 1 << 20, line_bytes: 1 << 16 };

/// What the clients of a history have in common.
#[derive(Debug)]
pub struct Common {
    /// Servers, all of which answer for all keys.
    pub targets: Vec<String>,
    /// How they are spoken to.
    pub admission: Admission,
    /// How long an answer may take.
    pub timeout: Duration,
    /// When the history began.
    pub began: Instant,
}

/// One client, with one connection at a time.
#[derive(Debug)]
pub struct Caller {
    common: Arc<Common>,
    /// The index of its server; goes up when that does not answer.
    server: usize,
    connection: Option<RespConnection>,
    /// How often what went wrong.
    pub errors: BTreeMap<String, u64>,
}

impl Caller {
    /// A client that begins with this server.
    pub fn new(common: Arc<Common>, server: usize) -> Self {
        Self { common, server, connection: None, errors: BTreeMap::new() }
    }

    /// Nanoseconds since the history began.
    fn time(&self, at: Instant) -> u64 {
        u64::try_from(at.duration_since(self.common.began).as_nanos()).unwrap_or(u64::MAX)
    }

    /// Sends a command: when, and what became of it. `None`: it was not sent, because no connection could be made.
    pub async fn ask(&mut self, arguments: &[&[u8]]) -> Option<(u64, Outcome<Frame>)> {
        let common = Arc::clone(&self.common);
        if self.connection.is_none() {
            let target = &common.targets[self.server % common.targets.len()];
            match RespConnection::open(target, &common.admission, Instant::now() + common.timeout).await {
                Ok(connection) => self.connection = Some(connection),
                Err(error) => {
                    self.note(&format!("cannot connect: {}", error.label()));
                    self.server += 1;
                }
            }
        }
        let connection = self.connection.as_mut()?;
        let mut request = Vec::new();
        write_command(&mut request, arguments);
        let mut answer = None;
        let called = Instant::now();
        let deadline = called + common.timeout;
        let exchanged = connection
            .exchange(&request, 1, deadline, |_, raw, _, at| {
                answer = decode(raw, &LIMITS).ok().flatten().map(|(frame, _)| (at, frame));
            })
            .await;
        if let Err(error) = exchanged {
            self.note(error.label());
            self.move_on();
        }
        let outcome = match answer {
            Some((_, Frame::Error(text))) => self.failed(&String::from_utf8_lossy(&text)),
            Some((at, answer)) => Outcome::Answered { at: self.time(at), answer },
            None => Outcome::Unknown,
        };
        Some((self.time(called), outcome))
    }

    fn failed(&mut self, text: &str) -> Outcome<Frame> {
        self.note(text);
        let refused = REFUSALS.contains(&text.split(' ').next().unwrap_or_default());
        if refused {
            // Another server may have a better view.
            self.move_on();
        }
        if refused { Outcome::Refused } else { Outcome::Unknown }
    }

    fn note(&mut self, error: &str) {
        *self.errors.entry(error.to_owned()).or_default() += 1;
    }

    fn move_on(&mut self) {
        self.connection = None;
        self.server += 1;
    }
}
