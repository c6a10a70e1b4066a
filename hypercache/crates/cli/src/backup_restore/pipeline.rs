//! Batches the commands of a restore or a merge.

use std::io::Read as _;

use bytes::Bytes;
use hypercache_backup::retry::Retrying as _;
use hypercache_persistence_files::backup::Key;
use hypercache_resp::ReplyWriter;
use hypercache_resp::frame::{Frame, FrameLimits, decode};

use crate::backup_restore::client::{Client, Failure};
use crate::http::UNEXPECTED;

/// A batch is sent when it has this many keys.
const BATCH_KEYS: usize = 1000;
/// A batch is also sent when it has this many bytes.
const BATCH_BYTES: usize = 1 << 20;

/// Commands for one store.
#[derive(Default)]
pub(super) struct Pipeline {
    body: ReplyWriter,
    commands: usize,
}

impl Pipeline {
    pub(super) fn push(&mut self, command: &[&[u8]]) {
        self.body.array(command.len());
        command.iter().for_each(|argument| self.body.bulk(argument));
        self.commands += 1;
    }

    /// Appends the `RESTORE` command for a key.
    pub(super) fn restore(&mut self, key: &Key<'_>, payload: &[u8], replace: bool) {
        let ttl = key.session_ttl.or(key.deadline).unwrap_or(0).min(i64::MAX.unsigned_abs()).to_string();
        let mut options = Vec::from_iter(replace.then(|| "REPLACE".to_owned()));
        if key.session_ttl.is_none() {
            options.push("ABSTTL".to_owned());
        }
        match (key.frequency, key.idle) {
            (Some(frequency), _) => options.extend(["FREQ".to_owned(), frequency.to_string()]),
            (None, Some(idle)) => {
                options.extend(["IDLETIME".to_owned(), idle.min(u32::MAX.into()).to_string()])
            }
            (None, None) => {}
        }
        let mut command: Vec<&[u8]> = vec![b"RESTORE", key.name, ttl.as_bytes(), payload];
        command.extend(options.iter().map(String::as_bytes));
        self.push(&command);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.commands == 0
    }

    pub(super) fn into_body(mut self) -> Bytes {
        self.body.take().into()
    }

    pub(super) fn bytes(&self) -> usize {
        self.body.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.commands >= BATCH_KEYS || self.body.len() >= BATCH_BYTES
    }

    /// Sends the batch as part of a merge, and returns one reply per command. Repeats the request during a failover.
    pub(super) fn run(mut self, client: &mut Client, index: usize) -> Result<Vec<Frame>, String> {
        let body = Bytes::from(self.body.take());
        client.retry(&format!("store {index}"), |client| post(client, index, body.clone(), self.commands))
    }

    pub(super) fn run_once(mut self, client: &mut Client, index: usize) -> Result<Vec<Frame>, Failure> {
        post(client, index, self.body.take().into(), self.commands)
    }
}

fn post(client: &mut Client, index: usize, body: Bytes, commands: usize) -> Result<Vec<Frame>, Failure> {
    let path = format!("/api/admin/restore/keys?store={index}&merge=true{}", client.reservation.parameter());
    let mut response = client.send("POST", &path, body)?;
    let mut bytes = Vec::new();
    response.read_to_end(&mut bytes).map_err(|error| Failure::Transient(error.to_string()))?;
    match decode(&bytes, &FrameLimits::default()) {
        Ok(Some((Frame::Array(replies), _))) if replies.len() == commands => Ok(replies),
        _ => Err(Failure::Permanent(UNEXPECTED.to_owned())),
    }
}
