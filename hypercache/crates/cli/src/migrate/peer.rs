//! A connection that outlasts a server's idle `timeout` and its short busy periods. Every request must be repeatable.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_redis_link::resp_client::{Connection, Info, Server};
use hypercache_resp::OwnedArgs;
use hypercache_resp::frame::Frame;
use hypercache_tls::with_advice;

use crate::migrate::RETRY_BACKOFF;
use crate::migrate::error::{Error, Result, unexpected};
use crate::migrate::source::statistic;

/// The keys that one `SCAN` asks for.
const PAGE_KEYS: &[u8] = b"256";
/// Temporary error replies, after which the request can be repeated on the same connection.
const BUSY: [&str; 5] =
    ["ERR the node that owns the key did not respond", "BUSY ", "LOADING ", "TRYAGAIN ", "CLUSTERDOWN "];
/// Error replies after which a new attempt may succeed.
const UNAVAILABLE: [&str; 5] =
    ["MOVED ", "ASK ", "MASTERDOWN ", "NOMASTERLINK ", "ERR max number of clients"];

#[derive(Clone, Copy)]
pub(super) struct Timeouts {
    pub request: Duration,
    /// How long to wait for a busy server before the attempt ends.
    pub busy: Duration,
}

pub(super) struct Peer {
    pub server: Server,
    /// The default `INFO` sections, as read on the first connection.
    pub initial: Info,
    /// Whether reads leave the access times and counters alone.
    pub has_no_touch: bool,
    pub timeouts: Timeouts,
    /// The only database that this connection uses, whichever is asked for.
    pub pinned: Option<u64>,
    /// The peer's role and address, for messages.
    name: String,
    connection: Connection,
    database: u64,
}

/// Whether a message contains a temporary error reply.
pub(super) fn is_temporary(message: &str) -> bool {
    BUSY.iter().chain(&UNAVAILABLE).any(|code| message.contains(code))
}

fn find_error(replies: &[Frame], codes: &[&str]) -> Option<String> {
    replies.iter().find_map(|reply| match reply {
        Frame::Error(text) if codes.iter().any(|code| text.starts_with(code.as_bytes())) => {
            Some(String::from_utf8_lossy(text).into_owned())
        }
        _ => None,
    })
}

pub(super) fn failure(name: &str, error: &io::Error) -> Error {
    let message = format!("{name}: {}", with_advice(error, "--cacert", "--cert and --key"));
    match error.kind() {
        io::ErrorKind::Other if is_temporary(&message) => Error::Unavailable(message),
        // An error reply, or a TLS error.
        io::ErrorKind::Other | io::ErrorKind::InvalidData => Error::Permanent(message),
        _ => Error::Unreachable(message),
    }
}

impl Peer {
    pub(super) fn connect(role: &str, server: &Server, timeouts: Timeouts) -> Result<Self> {
        let name = format!("{role} {}", server.address);
        let failed = |error| failure(&name, &error);
        let mut connection = server.connect(timeouts.request).map_err(failed)?;
        let initial = connection.info("").map_err(failed)?;
        connection.send(["CLIENT", "NO-TOUCH", "ON"]);
        let has_no_touch = !matches!(connection.reply().map_err(failed)?, Frame::Error(_));
        Ok(Self {
            server: server.clone(),
            initial,
            has_no_touch,
            timeouts,
            pinned: None,
            name,
            connection,
            database: 0,
        })
    }

    /// Returns one reply per command, including permanent error replies.
    pub(super) fn try_pipeline(&mut self, commands: &[OwnedArgs]) -> Result<Vec<Frame>> {
        let (began, mut backoff) = (Instant::now(), RETRY_BACKOFF);
        loop {
            let replies = match self.exchange(commands) {
                Err(error) if error.kind() != io::ErrorKind::TimedOut => {
                    self.reconnect()?;
                    self.exchange(commands)
                }
                replies => replies,
            };
            let replies = replies.map_err(|error| failure(&self.name, &error))?;
            let busy = find_error(&replies, &BUSY);
            if busy.is_some() && began.elapsed() < self.timeouts.busy {
                std::thread::sleep(backoff.next_delay());
                continue;
            }
            return match busy.or_else(|| find_error(&replies, &UNAVAILABLE)) {
                Some(error) => Err(Error::Unavailable(format!("{}: {error}", self.name))),
                None => Ok(replies),
            };
        }
    }

    fn exchange(&mut self, commands: &[OwnedArgs]) -> io::Result<Vec<Frame>> {
        commands.iter().for_each(|command| self.connection.send(command.view().iter()));
        commands.iter().map(|_| self.connection.reply()).collect()
    }

    fn reconnect(&mut self) -> Result<()> {
        let role = self.name.rsplit_once(' ').map_or("", |(role, _)| role);
        let new = Self::connect(role, &self.server, self.timeouts)?;
        if new.initial.text("run_id") != self.initial.text("run_id") {
            return Err(Error::Unavailable(format!("{} has restarted", self.name)));
        }
        self.connection = new.connection;
        if self.database != 0 || self.pinned.is_some() {
            let selected = self.connection.call(["SELECT", &self.database.to_string()]);
            selected.map_err(|error| failure(&self.name, &error))?;
        }
        Ok(())
    }

    /// As `try_pipeline`, but an error reply is an error.
    pub(super) fn pipeline(&mut self, commands: &[OwnedArgs]) -> Result<Vec<Frame>> {
        let replies = self.try_pipeline(commands)?;
        for (command, reply) in commands.iter().zip(&replies) {
            if let Frame::Error(text) = reply {
                let (command, text) =
                    (command.view()[0].escape_ascii().to_string(), String::from_utf8_lossy(text));
                return Err(Error::Permanent(format!("{} refuses {command}: {text}", self.name)));
            }
        }
        Ok(replies)
    }

    pub(super) fn call<B: AsRef<[u8]>>(&mut self, command: impl IntoIterator<Item = B>) -> Result<Frame> {
        self.pipeline(&[OwnedArgs::new(command)])?.pop().ok_or_else(unexpected)
    }

    /// None if the server refuses the command.
    pub(super) fn try_call<B: AsRef<[u8]>>(
        &mut self,
        command: impl IntoIterator<Item = B>,
    ) -> Result<Option<Frame>> {
        Ok(self
            .try_pipeline(&[OwnedArgs::new(command)])?
            .pop()
            .filter(|reply| !matches!(reply, Frame::Error(_))))
    }

    pub(super) fn info(&mut self, section: &str) -> Result<Info> {
        Ok(Info::new(&bytes(self.call(["INFO", section])?)?))
    }

    /// None if the server does not have the parameter, or refuses `CONFIG`.
    pub(super) fn setting(&mut self, name: &str) -> Result<Option<String>> {
        let reply = self.try_call(["CONFIG", "GET", name])?.map(fields).transpose()?;
        Ok(reply.and_then(|mut fields| fields.remove(name)))
    }

    pub(super) fn select(&mut self, database: u64) -> Result<()> {
        if database != self.database && self.pinned.is_none() {
            self.call(["SELECT", &database.to_string()])?;
            self.database = database;
        }
        Ok(())
    }

    pub(super) fn pin(&mut self, database: u64) -> Result<()> {
        // A user may start in a store other than 0.
        self.call(["SELECT", &database.to_string()])?;
        (self.database, self.pinned) = (database, Some(database));
        Ok(())
    }

    /// The number of keys in each database that has some, or only in the pinned one.
    pub(super) fn keyspace(&mut self) -> Result<Vec<(u64, u64)>> {
        let info = self.info("keyspace")?;
        let counts = info.fields().filter_map(|(name, line)| {
            Some((name.strip_prefix("db")?.parse::<u64>().ok()?, statistic(line, "keys")?))
        });
        Ok(counts.filter(|(database, _)| self.pinned.is_none_or(|pinned| pinned == *database)).collect())
    }
}

/// The pages of a `SCAN`.
#[derive(Default)]
pub(super) struct Scan {
    cursor: Option<Bytes>,
}

impl Scan {
    pub(super) fn next_page(&mut self, server: &mut Peer) -> Result<Option<Vec<Bytes>>> {
        if self.cursor.as_deref() == Some(b"0") {
            return Ok(None);
        }
        let (cursor, keys) =
            page(server.call([b"SCAN", self.cursor.as_deref().unwrap_or(b"0"), b"COUNT", PAGE_KEYS])?)?;
        self.cursor = Some(cursor);
        Ok(Some(keys))
    }
}

/// The cursor and the elements in a reply of the `SCAN` family.
pub(super) fn page(reply: Frame) -> Result<(Bytes, Vec<Bytes>)> {
    let [cursor, elements] = <[Frame; 2]>::try_from(items(reply)?).map_err(|_| unexpected())?;
    Ok((bytes(cursor)?, strings(elements)?))
}

pub(super) fn items(frame: Frame) -> Result<Vec<Frame>> {
    if let Frame::Array(items) = frame { Ok(items) } else { Err(unexpected()) }
}

pub(super) fn bytes(frame: Frame) -> Result<Bytes> {
    if let Frame::Bulk(bytes) | Frame::Simple(bytes) = frame { Ok(bytes) } else { Err(unexpected()) }
}

pub(super) fn strings(frame: Frame) -> Result<Vec<Bytes>> {
    items(frame)?.into_iter().map(bytes).collect()
}

/// The strings and integers in an array of names and values.
pub(super) fn fields(frame: Frame) -> Result<BTreeMap<String, String>> {
    let text = |frame: &Frame| match frame {
        Frame::Bulk(text) | Frame::Simple(text) => Some(String::from_utf8_lossy(text).into_owned()),
        Frame::Integer(number) => Some(number.to_string()),
        _ => None,
    };
    let items = items(frame)?;
    Ok(items.as_chunks().0.iter().filter_map(|[name, value]| text(name).zip(text(value))).collect())
}
