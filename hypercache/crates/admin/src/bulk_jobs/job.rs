//! A job's request, state and counts.

use hypercache_command::{ReplyError, error};
use hypercache_config::words;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::value::glob;
use hypercache_resp::{Args, Cursor};
use hypercache_store::clock::unix_millis;
use serde::{Deserialize, Serialize};

/// The keys that a job changes per second, unless it has a `RATE`.
const DEFAULT_RATE: u64 = 20_000;
const PATTERN_BYTES_MAX: usize = 1024;
/// 100 years.
const SECONDS_MAX: u64 = 100 * 365 * 24 * 3600;

/// What a job does to each key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    #[default]
    Delete,
    /// With `nx`, only keys without a TTL match.
    Expire { seconds: u64, nx: bool },
}

impl Action {
    pub fn word(self) -> &'static str {
        match self {
            Self::Delete => "delete",
            Self::Expire { .. } => "expire",
        }
    }

    pub fn seconds(self) -> Option<u64> {
        match self {
            Self::Delete => None,
            Self::Expire { seconds, .. } => Some(seconds),
        }
    }

    pub fn is_nx(self) -> bool {
        matches!(self, Self::Expire { nx: true, .. })
    }
}

/// The arguments of `BULK DELETE` or `BULK EXPIRE`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub action: Action,
    pub pattern: Vec<u8>,
    pub dry_run: bool,
    /// The most matching keys per second. None for a dry run without a `RATE`, and for `documents`.
    pub rate: Option<u64>,
    /// Narrows `pattern`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub documents: Option<Documents>,
}

/// The keys of a search index. An index can exist only once all nodes can deserialize this type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Documents {
    /// The name of the index, for display.
    pub index: String,
    /// The type of the keys, as `TYPE` returns it.
    pub type_name: String,
    pub prefixes: Vec<Vec<u8>>,
}

impl Request {
    /// A request to delete the keys of a search index. Its pattern matches the common part of the index's prefixes.
    pub fn deleting(documents: Documents) -> Self {
        let mut common = documents.prefixes.first().map_or(&[][..], Vec::as_slice);
        for prefix in &documents.prefixes {
            common = &common[..common.iter().zip(prefix).take_while(|(left, right)| left == right).count()];
        }
        let pattern = glob::of_prefix(common);
        Self { action: Action::Delete, pattern, dry_run: false, rate: None, documents: Some(documents) }
    }

    /// Whether the job applies to a key that has not expired.
    pub(super) fn selects(&self, entry: Seen<'_>) -> bool {
        let key = entry.key();
        match &self.documents {
            Some(Documents { type_name, prefixes, .. }) => {
                prefixes.iter().any(|prefix| key.starts_with(prefix)) && entry.type_name() == type_name
            }
            None => glob::matches(&self.pattern, key) && !(self.action.is_nx() && entry.deadline().is_some()),
        }
    }

    /// Parses the whole command.
    ///
    /// # Errors
    /// An argument is missing, repeated, unknown or out of range.
    pub fn parse(args: Args<'_>) -> Result<Self, ReplyError> {
        let mut cursor = Cursor::at(args, 1);
        let seconds = if cursor.word("DELETE") {
            None
        } else {
            cursor.required()?;
            let seconds = u64::try_from(cursor.integer()?).ok().filter(|it| (1..=SECONDS_MAX).contains(it));
            Some(seconds.ok_or_else(|| {
                ReplyError::text(format!("seconds must be between 1 and {SECONDS_MAX} (100 years)"))
            })?)
        };
        let (mut pattern, mut nx, mut dry_run, mut rate) = (None, false, false, None);
        while cursor.remaining() > 0 {
            if pattern.is_none() && cursor.word("MATCH") {
                pattern = Some(cursor.required()?);
            } else if rate.is_none() && cursor.word("RATE") {
                let keys = u64::try_from(cursor.integer()?).ok().filter(|keys| *keys > 0);
                rate =
                    Some(keys.ok_or(ReplyError::err("RATE must be a positive number of keys per second"))?);
            } else if seconds.is_some() && cursor.word("NX") {
                nx = true;
            } else if cursor.word("DRYRUN") {
                dry_run = true;
            } else {
                return Err(error::SYNTAX);
            }
        }
        let pattern = pattern.ok_or(ReplyError::err("MATCH is required"))?;
        if !(1..=PATTERN_BYTES_MAX).contains(&pattern.len()) {
            return Err(ReplyError::text(format!("the pattern must have 1 to {PATTERN_BYTES_MAX} bytes")));
        }
        Ok(Self {
            action: seconds.map_or(Action::Delete, |seconds| Action::Expire { seconds, nx }),
            pattern: pattern.to_vec(),
            dry_run,
            rate: rate.or((!dry_run).then_some(DEFAULT_RATE)),
            documents: None,
        })
    }
}

words! {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    pub enum State {
        #[default]
        Running = "running",
        Done = "done",
        Cancelled = "cancelled",
        Failed = "failed",
    }
}

/// Why a job ends before it is done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Stop {
    Cancelled,
    /// The reason contains no key text.
    Failed(String),
    /// The node works, but the request is not valid or not allowed any more, or does not fit in memory.
    Refused(String),
}

/// The counts of a job, or of one of its slot ranges.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub scanned: u64,
    /// The number of keys to scan; an estimate until the job is done.
    pub total: u64,
    pub matched: u64,
    pub changed: u64,
    /// The memory of the matching keys, without their replicas.
    pub matched_bytes: u64,
}

/// The record of a job.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub id: String,
    /// The node that runs the job.
    pub node: String,
    /// That node's `BulkJobs::process`.
    pub(super) process: u64,
    pub store: String,
    pub user: String,
    pub request: Request,
    pub state: State,
    pub progress: Progress,
    /// Set in a reply to a user who may not count the store's keys.
    pub(super) hides_totals: bool,
    /// Unix milliseconds.
    pub started: u64,
    pub ended: Option<u64>,
    /// Why a running job makes no progress.
    pub waiting: Option<String>,
    /// Why the job failed.
    pub error: Option<String>,
}

impl Job {
    /// `scanned` and `total`, if the user may see them.
    pub fn totals(&self) -> (Option<u64>, Option<u64>) {
        (!self.hides_totals).then_some((self.progress.scanned, self.progress.total)).unzip()
    }

    pub(super) fn is_running(&self) -> bool {
        self.state == State::Running
    }

    pub(super) fn end(&mut self, result: Result<(), Stop>) {
        (self.state, self.error) = match result {
            Ok(()) => (State::Done, None),
            Err(Stop::Cancelled) => (State::Cancelled, None),
            Err(Stop::Failed(reason) | Stop::Refused(reason)) => (State::Failed, Some(reason)),
        };
        (self.ended, self.waiting) = (Some(unix_millis().max(self.started)), None);
    }
}

#[cfg(test)]
mod tests {
    use hypercache_resp::OwnedArgs;

    use super::*;

    fn parse(line: &str) -> Result<Request, String> {
        Request::parse(OwnedArgs::new(line.split(' ')).view()).map_err(|error| error.text.into_owned())
    }

    #[test]
    fn options_come_in_any_order_and_a_pattern_may_look_like_one() {
        let action = Action::Expire { seconds: 5, nx: true };
        let wanted =
            Request { action, pattern: b"NX".to_vec(), dry_run: true, rate: Some(7), documents: None };
        assert_eq!(parse("BULK expire 5 rate 7 MATCH NX dryrun nx"), Ok(wanted));
        assert_eq!(
            parse("BULK DELETE MATCH DRYRUN").map(|it| (it.dry_run, it.rate)),
            Ok((false, Some(DEFAULT_RATE)))
        );
        assert_eq!(parse("BULK DELETE MATCH a DRYRUN").map(|it| it.rate), Ok(None));
    }

    #[test]
    fn invalid_requests_are_refused() {
        for (line, error) in [
            ("BULK DELETE DRYRUN DRYRUN", "MATCH is required"),
            ("BULK DELETE MATCH ", "the pattern must have"),
            (&format!("BULK DELETE MATCH {}", "x".repeat(1025)), "the pattern must have"),
            ("BULK DELETE MATCH a MATCH b", "syntax error"),
            ("BULK DELETE MATCH a NX", "syntax error"),
            ("BULK DELETE MATCH a DRY-RUN", "syntax error"),
            ("BULK DELETE MATCH a RATE 0", "RATE must be"),
            ("BULK DELETE MATCH a RATE -1", "RATE must be"),
            ("BULK EXPIRE 0 MATCH a", "seconds must be"),
            ("BULK EXPIRE -1 MATCH a", "seconds must be"),
            ("BULK EXPIRE 9223372036854775807 MATCH a", "seconds must be"),
            ("BULK EXPIRE 1.5 MATCH a", "value is not an integer"),
        ] {
            assert!(parse(line).is_err_and(|text| text.starts_with(error)), "{line}: {:?}", parse(line));
        }
    }
}
