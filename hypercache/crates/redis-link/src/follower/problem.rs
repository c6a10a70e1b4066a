//! Why a connection to the primary ends, and what happens next.

use std::io;

use hypercache_cluster_routing::local::Failure;
use hypercache_command::ReplyError;
use hypercache_command_engine::observed::fault;
use hypercache_data::rdb::file::ReadError;
use hypercache_tls::with_advice;

/// What the link does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Remedy {
    /// Connect again, and continue at the same offset.
    Reconnect,
    /// Connect again for a full sync, because it is unknown which writes were applied.
    Resync,
    /// Wait for an operator, because another attempt would fail in the same way.
    Stop,
    /// Wait for an operator, because the primary has lost its data.
    Hold,
}

/// The primary's error reply to `PSYNC`.
#[derive(Debug, thiserror::Error)]
#[error("the primary refuses PSYNC: {0}")]
pub(super) struct PsyncRefused(pub String);

#[derive(Debug)]
pub(super) struct Problem {
    pub remedy: Remedy,
    /// The text for logs and spans. It names no key.
    pub summary: String,
    /// Additional text for `INFO`. It may name a key.
    detail: Option<String>,
    /// The primary's error reply to `PSYNC`, on one line.
    pub psync_error: Option<String>,
}

impl Problem {
    pub(super) fn new(remedy: Remedy, summary: impl Into<String>) -> Self {
        Self { remedy, summary: summary.into(), detail: None, psync_error: None }
    }

    pub(super) fn with_detail(self, detail: impl ToString) -> Self {
        Self { detail: Some(detail.to_string()), ..self }
    }

    /// Adds the remedy if the primary has asked for a password. Call this method only for a link that has no password.
    pub(super) fn without_password(mut self) -> Self {
        if self.psync_error.as_ref().is_some_and(|error| error.split(' ').next() == Some("NOAUTH")) {
            self.summary.push_str(NO_PASSWORD);
        }
        self
    }

    /// The whole text, on one line.
    pub(super) fn text(&self) -> String {
        let text = self.detail.iter().fold(self.summary.clone(), |text, detail| format!("{text}: {detail}"));
        one_line(&text)
    }
}

const NO_PASSWORD: &str = " (this node has no password for the primary: run CONFIG SET masterauth, or start the node with \
                           --replicaof-password-file)";

fn one_line(text: &str) -> String {
    text.chars().map(|it| if it.is_control() { ' ' } else { it }).take(500).collect()
}

impl From<io::Error> for Problem {
    fn from(error: io::Error) -> Self {
        let refused = error.get_ref().and_then(|cause| cause.downcast_ref::<PsyncRefused>());
        let psync_error = refused.map(|refused| one_line(&refused.0));
        let (ca, identity) =
            ("the node's --replicaof-ca-cert-file", "replicaof.cert_file and replicaof.key_file");
        Self { psync_error, ..Self::new(Remedy::Reconnect, with_advice(&error, ca, identity)) }
    }
}

impl From<ReplyError> for Problem {
    fn from(error: ReplyError) -> Self {
        Self::new(Remedy::Reconnect, error.to_string())
    }
}

impl From<Failure> for Problem {
    fn from(Failure { command, error }: Failure) -> Self {
        let code = error.code();
        if code == "OOM" {
            return Self::new(Remedy::Stop, "the primary's data does not fit in the memory limit");
        }
        // A change of leaders can separate keys that were on one node when the command was sent.
        let is_transient = fault::is_server_side(&error) || matches!(code, "CROSSSLOT" | "NOSTORE");
        let command = if command.is_empty() { "a write" } else { command };
        let remedy = if is_transient { Remedy::Resync } else { Remedy::Stop };
        Self::new(remedy, format!("cannot apply {command}")).with_detail(error)
    }
}

impl From<ReadError> for Problem {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Source(error) => error.into(),
            ReadError::Checksum => Self::new(Remedy::Resync, "the primary's RDB file has a wrong checksum"),
            error => Self::new(Remedy::Stop, "cannot read the primary's RDB file").with_detail(error),
        }
    }
}
