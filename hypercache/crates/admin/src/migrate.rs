//! `MIGRATE`: moves keys to another server.
//!
//! Redis blocks every client meanwhile. Here only the caller waits, so each key is watched, and is deleted only if the
//! target has its last value.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hypercache_cluster_routing::local::{Failure, LocalClient};
use hypercache_command::args::integer;
use hypercache_command::spec::{Access, Flags, Group, Keys, Route, Secrets, Spec, Tip};
use hypercache_command::{ReplyError, error};
use hypercache_config::ServerAddress;
use hypercache_data::rdb::{Format, payload};
use hypercache_data::value::limits::Limits;
use hypercache_redis_link::resp_client::{Connection, Server};
use hypercache_resp::frame::Frame;
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::{Context, Handler, Outcome, background};

pub const COMMANDS: &[Spec] = &[Spec::node("MIGRATE", -6, &Handler::new(migrate))
    .without(Flags::LOADING.and(Flags::STALE))
    .with(Flags::WRITE.and(Flags::NOSCRIPT).and(Flags::MOVABLEKEYS))
    .group(Group::Generic)
    .keys(Keys::Migrated)
    .route(Route::Here)
    .dangerous().access(Access::POP).secrets(Secrets::AfterAuth(1)).tips(&[Tip::Nondeterministic]).doc(
        "2.6.0",
        "Moves keys to another server. The timeout is in milliseconds.",
        "host port key destination-db timeout [COPY] [REPLACE] [AUTH password | AUTH2 username password] [KEYS key [key ...]]",
        "O(N) where N is the size of the values",
    )];

/// The maximum number of attempts for a key that keeps changing.
const ATTEMPTS: usize = 16;

const KEY_AND_KEYS: ReplyError =
    ReplyError::err("When using MIGRATE KEYS option, the key argument must be set to the empty string");
const NO_CONNECTION: ReplyError = ReplyError::new("IOERR", "error or timeout connecting to the client");
const NO_REPLY: ReplyError = ReplyError::new("IOERR", "error or timeout reading to target instance");
const KEEPS_CHANGING: ReplyError =
    ReplyError::new("TRYAGAIN", "the key changes faster than it is migrated; the target has an older value");

struct Migration {
    server: Server,
    /// The `AUTH` request, if any.
    auth: Vec<Vec<u8>>,
    database: i64,
    timeout: Duration,
    copy: bool,
    replaces: bool,
    connection: Option<Connection>,
}

fn migrate(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    let mut migration = Migration::parse(cx, args)?;
    let (local, session) = (Arc::clone(&cx.node.redis_replication.local), &*cx.session);
    let (origin, user, store) =
        ((session.client.id, session.client.address), session.user.clone(), session.store);
    background::run(cx, move |args, reply| {
        let moved = local.with_client(origin, (user, 0), |client| {
            client.call(["SELECT", &store.to_string()]).map_err(|failure| failure.error)?;
            let keys = Keys::Migrated.positions(args).map(|at| &args[at]);
            let moved = migration.run(client, keys);
            client.flush().map_err(|failure| failure.error).and(moved)
        })??;
        reply.simple(if moved { "OK" } else { "NOKEY" });
        Ok(())
    })
}

impl Migration {
    fn parse(cx: &Context<'_>, args: Args<'_>) -> Result<Self, ReplyError> {
        let (mut cursor, mut auth, mut copy, mut replaces) = (Cursor::at(args, 6), Vec::new(), false, false);
        while cursor.remaining() > 0 {
            if cursor.word("COPY") {
                copy = true;
            } else if cursor.word("REPLACE") {
                replaces = true;
            } else if cursor.word("AUTH") {
                auth = vec![b"AUTH".to_vec(), cursor.required()?.to_vec()];
            } else if cursor.word("AUTH2") {
                auth = vec![b"AUTH".to_vec(), cursor.required()?.to_vec(), cursor.required()?.to_vec()];
            } else if !cursor.word("KEYS") {
                return Err(error::SYNTAX);
            } else if args[3].is_empty() {
                break;
            } else {
                return Err(KEY_AND_KEYS);
            }
        }
        let millis = u64::try_from(integer(&args[5])?).ok().filter(|millis| *millis > 0);
        let database = integer(&args[4])?;
        let port = u16::try_from(integer(&args[2])?).map_err(|_| error::NOT_AN_INTEGER)?;
        let address = ServerAddress { host: String::from_utf8_lossy(&args[1]).into_owned(), port };
        let server = cx.node.redis_replication.follower.server(address).map_err(ReplyError::text)?;
        let timeout = Duration::from_millis(millis.unwrap_or(1000));
        Ok(Self { server, auth, database, timeout, copy, replaces, connection: None })
    }

    /// Returns whether any key existed. As in Redis, a key that the target refuses does not hold the others back.
    fn run<'k>(
        &mut self,
        client: &mut LocalClient,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Result<bool, ReplyError> {
        let mut outcome = Ok(false);
        for key in keys {
            match self.move_key(client, key) {
                Ok(existed) => outcome = outcome.map(|any| any || existed),
                Err(error) if self.connection.is_none() => return Err(error),
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
        outcome
    }

    fn move_key(&mut self, client: &mut LocalClient, key: &[u8]) -> Result<bool, ReplyError> {
        let mut local = |args: &[&[u8]]| client.call(args).map_err(|Failure { error, .. }| error);
        for attempt in 0..ATTEMPTS {
            local(&[b"UNWATCH"])?;
            local(&[b"WATCH", key])?;
            let (Frame::Bulk(value), Frame::Integer(ttl @ -1..)) =
                (local(&[b"DUMP", key])?, local(&[b"PTTL", key])?)
            else {
                return if attempt == 0 { Ok(false) } else { self.ask(&[b"DEL", key]).map(|()| true) };
            };
            let (ttl, value) = (if ttl < 0 { 0 } else { ttl.max(1) }.to_string(), oldest_format(&value));
            let restore: [&[u8]; 5] = [b"RESTORE", key, ttl.as_bytes(), &value, b"REPLACE"];
            let restore = &restore[..if self.replaces || attempt > 0 { 5 } else { 4 }];
            if self.copy {
                return self.ask(restore).map(|()| true);
            }
            // Queue the removal first, so that the target gets no key which this client may not remove.
            local(&[b"MULTI"])?;
            if let Err(error) = local(&[b"DEL", key]).and_then(|_| self.ask(restore)) {
                return local(&[b"DISCARD"]).and(Err(error));
            }
            if local(&[b"EXEC"])? != Frame::Null {
                return Ok(true);
            }
        }
        Err(KEEPS_CHANGING)
    }

    /// Runs a command on the target. The connection is opened on first use, and dropped if it cannot be used any more.
    fn ask(&mut self, args: &[&[u8]]) -> Result<(), ReplyError> {
        let check = |reply: io::Result<Frame>| match reply.map_err(|_| NO_REPLY)? {
            Frame::Error(text) => Err(ReplyError::text(format!(
                "Target instance replied with error: {}",
                String::from_utf8_lossy(&text)
            ))),
            _ => Ok(()),
        };
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let mut connection = self.server.connect(self.timeout).map_err(|_| NO_CONNECTION)?;
                if !self.auth.is_empty() {
                    connection.send(&self.auth);
                    check(connection.reply())?;
                }
                connection.send(["SELECT", &self.database.to_string()]);
                check(connection.reply())?;
                connection
            }
        };
        connection.send(args);
        let reply = connection.reply();
        self.connection = reply.is_ok().then_some(connection);
        check(reply)
    }
}

/// A payload that Redis 7.0 can read too, if the value allows that.
fn oldest_format(dumped: &[u8]) -> Vec<u8> {
    let value = payload::value_of(dumped, &Limits::DEFAULT).ok();
    let value = value.filter(|value| {
        Format::Redis7_0.refuses(value.view()).is_none() && Format::Redis7_0.loses(value.view()).is_none()
    });
    value.map_or_else(|| dumped.to_vec(), |value| payload::of_value_for(Format::Redis7_0, value.view()))
}
