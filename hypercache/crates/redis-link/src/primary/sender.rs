//! The thread that sends one replica its RDB file and the stream, through the mailbox of its connection.

use std::io::Read as _;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use hypercache_session::{Client, CloseReason};
use hypercache_telemetry::events::redis_replication::{RedisReplicaDropped, RedisReplicaSynced};
use hypercache_telemetry::{Event, operation};

use crate::primary::attempts::{Link, Peer};
use crate::primary::probe::Profile;
use crate::primary::snapshot::SnapshotError;
use crate::primary::{Options, Primary, Request, snapshot};

const PIECE_BYTES: usize = 64 << 10;
/// The sender waits while the mailbox has more than this.
const MAILBOX_BYTES: usize = 256 << 10;
/// A replica that reads nothing for this long is disconnected.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Replaces `STALL_TIMEOUT` until the first acknowledgement, because a replica reads nothing while it loads the RDB
/// file.
const LOAD_TIMEOUT: Duration = Duration::from_secs(1800);
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(100);

const TOO_OLD: &str = "the replica is older than Redis 7.0";

pub(super) struct Sender {
    pub primary: Arc<Primary>,
    pub client: Arc<Client>,
    pub options: Options,
    pub peer: Peer,
    pub first_acknowledged: Arc<OnceLock<Instant>>,
}

/// Why a sender ends.
pub(super) enum Ending {
    /// The connection is closed, or will be closed by the client.
    Closed,
    /// The connection must be closed, for this reason.
    Dropped(String),
    /// The request gets an error reply.
    Refused(SnapshotError),
}

impl Sender {
    pub(super) fn run(&self, request: &Request) {
        let (primary, mut link) = (&self.primary, None);
        primary.node.telemetry.scope(|| {
            let ending = self.begin(request, &mut link).and_then(|()| self.stream()).err();
            primary.node.registry.feed.unsubscribe(self.client.id);
            if let Some(link) = link.filter(|_| self.options.is_replica()) {
                let failure = match &ending {
                    Some(Ending::Dropped(summary) | Ending::Refused(SnapshotError { summary, .. })) => {
                        Some(&summary[..])
                    }
                    _ => None,
                };
                let link = Link { failure, acknowledged: self.first_acknowledged.get().copied(), ..link };
                primary.attempts.lock().end(&self.peer, &link, Instant::now());
            }
            match ending {
                Some(Ending::Dropped(message)) => {
                    RedisReplicaDropped { client: self.client.address, message: &message }.emit();
                }
                Some(Ending::Refused(SnapshotError { summary, reply })) => {
                    primary.refuse(&self.client, &self.peer, &summary);
                    let (code, reply) = (self.options.refusal_code("ERR"), reply.replace(['\r', '\n'], " "));
                    // If this fails, the client is gone.
                    drop(
                        self.post(format!("-{code} {reply}\r\n").as_bytes())
                            .and_then(|()| self.await_mailbox(1)),
                    );
                }
                _ => return,
            }
            self.client.disconnect(CloseReason::Killed);
        });
        if !primary.replicas.lock().iter().any(|(id, it)| *id != self.client.id && it.state == "online") {
            primary.pause_session_tracking();
        }
    }

    /// Sets `link` once the request is accepted.
    fn begin(&self, request: &Request, link: &mut Option<Link<'static>>) -> Result<(), Ending> {
        let (primary, client) = (&self.primary, self.client.address);
        self.check_backoff(false)?;
        let profile = Profile::of(client.ip(), &self.options, primary.assumptions());
        if profile.is_too_old {
            return Err(Ending::Refused(SnapshotError {
                summary: TOO_OLD.to_owned(),
                reply: TOO_OLD.to_owned(),
            }));
        }
        primary.maintain_stream();
        let accepted = Link { failure: None, is_full: false, has_field_ttls: false, acknowledged: None };
        let capabilities = profile.capabilities(primary.attempts.lock().has_loaded_field_ttls(&self.peer));
        if let Request::Psync(Some(position)) = request
            && primary.node.registry.feed.resume(self.client.id, capabilities, position)
        {
            *link = Some(accepted);
            primary.attempts.lock().accept(&self.peer, Instant::now());
            primary.syncs.partial.fetch_add(1, Relaxed);
            RedisReplicaSynced { client, kind: "partial", bytes: 0 }.emit();
            return self.post(format!("+CONTINUE {}\r\n", position.id).as_bytes());
        }
        snapshot::check(self, profile).map_err(Ending::Refused)?;
        self.check_backoff(true)?;
        primary.syncs.partial_refused.fetch_add(matches!(request, Request::Psync(Some(_))).into(), Relaxed);
        primary.syncs.full.fetch_add(1, Relaxed);
        self.full_sync(request, profile, link.insert(Link { is_full: true, ..accepted }))
    }

    fn check_backoff(&self, is_full: bool) -> Result<(), Ending> {
        let attempts = self.primary.attempts.lock();
        let Some((rest, reason)) = attempts.backoff(&self.peer, is_full, Instant::now()) else {
            return Ok(());
        };
        let reply = format!("{reason} (the next attempt is allowed in {} s)", rest.as_secs() + 1);
        Err(Ending::Refused(SnapshotError { summary: reason.to_owned(), reply }))
    }

    fn full_sync(&self, request: &Request, profile: Profile, link: &mut Link<'_>) -> Result<(), Ending> {
        let (primary, client) = (&self.primary, self.client.address);
        let running = operation::REDIS_REPLICA_SYNC.start();
        let mut snapshot = match snapshot::write(self, profile) {
            Ok(snapshot) => snapshot,
            Err(error) => {
                running.fail("sync_failed", &error.summary);
                return Err(Ending::Refused(error));
            }
        };
        link.has_field_ttls = snapshot.has_field_ttls;
        primary.attempts.lock().accept(&self.peer, Instant::now());
        primary.change(self.client.id, |replica| replica.state = "send_bulk");
        if matches!(request, Request::Psync(_)) {
            self.post(
                format!("+FULLRESYNC {} {}\r\n", snapshot.position.id, snapshot.position.offset).as_bytes(),
            )?;
        }
        self.post(format!("${}\r\n", snapshot.bytes).as_bytes())?;
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            match snapshot.file.read(&mut piece).map_err(|error| Ending::Dropped(error.to_string()))? {
                0 => break,
                count => self.post(&piece[..count])?,
            }
        }
        running.scope(|| RedisReplicaSynced { client, kind: "full", bytes: snapshot.bytes }.emit());
        running.succeed();
        if self.options.is_rdb_only { Err(Ending::Closed) } else { Ok(()) }
    }

    fn stream(&self) -> Result<(), Ending> {
        self.primary.change(self.client.id, |replica| replica.state = "online");
        let (mut bytes, mut maintained) = (Vec::new(), Instant::now());
        loop {
            bytes.clear();
            let read = self.primary.node.registry.feed.read(self.client.id, &mut bytes, MAINTENANCE_INTERVAL);
            read.map_err(|reason| Ending::Dropped(reason.to_owned()))?;
            self.post(&bytes)?;
            if maintained.elapsed() >= MAINTENANCE_INTERVAL {
                self.primary.maintain_stream();
                maintained = Instant::now();
            }
        }
    }

    /// Adds bytes to the mailbox when it has room.
    pub(super) fn post(&self, bytes: &[u8]) -> Result<(), Ending> {
        self.await_mailbox(MAILBOX_BYTES)?;
        if !bytes.is_empty() {
            self.primary.node.telemetry.meters().redis_replication(0, bytes.len() as u64);
            self.client.deliver(bytes);
        }
        Ok(())
    }

    /// Waits until the mailbox has less than `bytes`.
    fn await_mailbox(&self, bytes: usize) -> Result<(), Ending> {
        let began = Instant::now();
        while self.client.close_reason().is_none() && self.primary.change(self.client.id, |_| {}) {
            if self.client.mailbox.waiting_bytes() < bytes {
                return Ok(());
            }
            let is_loading = self.options.is_replica() && self.first_acknowledged.get().is_none();
            if began.elapsed() > if is_loading { LOAD_TIMEOUT } else { STALL_TIMEOUT } {
                return Err(Ending::Dropped("the replica has stopped reading".to_owned()));
            }
            std::thread::sleep((began.elapsed() / 8).clamp(Duration::from_micros(500), MAINTENANCE_INTERVAL));
        }
        Err(Ending::Closed)
    }
}
