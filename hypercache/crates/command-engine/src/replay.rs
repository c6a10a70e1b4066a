//! Replays WAL records by running the same handlers with the original stamps.

use hashbrown::HashMap;
use hypercache_base::budget::BYTES_MIN;
use hypercache_command::context::memory::stop_before_growth;
use hypercache_command::context::{Locks, Stamp};
use hypercache_command::spec::{Flags, Run};
use hypercache_command::table::table;
use hypercache_command::{Context, ReplyError};
use hypercache_persistence_files::position::Notes;
use hypercache_persistence_files::record::{Malformed, Request, Requests};
use hypercache_resp::{Args, Protocol, ReplyWriter};
use hypercache_store::Registry;
use hypercache_store::recorder::Sequence;
use thiserror::Error;

use crate::Reach;

/// The capacity that the buffer for discarded replies retains between requests.
const REPLY_BYTES_RETAINED: usize = 64 * 1024;

/// The store that a persisted store's records are applied to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Destination {
    pub index: usize,
    /// The last record that its keys already reflect.
    pub covered: Sequence,
    /// The last record that may be applied.
    pub last: Sequence,
}

impl Destination {
    fn lacks(&self, sequence: Sequence) -> bool {
        self.covered < sequence && sequence <= self.last
    }
}

/// A record that cannot be replayed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReplayError {
    /// The record is not a valid list of requests.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The command is not a data command, or this version does not have it.
    #[error("cannot replay {0}: not a known write command")]
    Unknown(String),
    /// A request that originally succeeded has failed.
    #[error("{command}: {reason}")]
    Refused { command: String, reason: ReplyError },
}

/// Which part of the data a record changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// All of its changes are already applied.
    Nothing,
    /// One shard, by store index and shard index.
    Shard(usize, usize),
    /// Several shards, shards that are not known in advance, or a write that must not overtake the deletions in others.
    Several,
}

/// Replays records. Only records of different shards may run concurrently, and nothing else may change the stores
/// meanwhile.
pub struct Replay<'a> {
    registry: &'a Registry,
    destinations: &'a HashMap<u64, Destination>,
    requests: Requests,
    reply: ReplyWriter,
    large_write_bytes: u64,
    /// Called without locks, before a short request adds this many bytes. If it returns false, the request is skipped.
    pub make_room: &'a dyn Fn(u64) -> bool,
}

impl<'a> Replay<'a> {
    /// `destinations` is keyed by each store's on-disk number. Records of other stores are skipped.
    pub fn new(registry: &'a Registry, destinations: &'a HashMap<u64, Destination>) -> Self {
        let reply = ReplyWriter::new(Protocol::Resp3);
        Self {
            registry,
            destinations,
            requests: Requests::default(),
            reply,
            large_write_bytes: 0,
            make_room: &|_| true,
        }
    }

    /// The size of the large requests that add data, among those that `scope` has seen since the last call.
    pub fn take_large_write_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.large_write_bytes)
    }

    /// Returns the shards that a record changes, or `Several` if it cannot be replayed. Its replication positions go to
    /// `notes`.
    pub fn scope(&mut self, sequence: Sequence, record: &[u8], notes: &mut Notes) -> Scope {
        let (registry, destinations) = (self.registry, self.destinations);
        let mut scope = Scope::Nothing;
        let widen = |request: Request<'_>| {
            let destination = destinations.get(&request.inputs.store);
            let Some(destination) = destination.filter(|there| there.lacks(sequence)) else { return };
            let command = table().resolve(request.args);
            if command.spec.flags.has(Flags::DENYOOM) && request.args.extent() >= BYTES_MIN {
                self.large_write_bytes += request.args.extent() as u64;
            }
            let Ok(Reach::Keys(places)) = Reach::of(registry, command, request.args, destination.index)
            else {
                scope = Scope::Several;
                return;
            };
            if command.spec.may_outgrow(request.args) {
                scope = Scope::Several;
            }
            for place in places {
                let shard = Scope::Shard(place.store, place.shard);
                scope = if scope == Scope::Nothing || scope == shard { shard } else { Scope::Several };
            }
        };
        let read = self.requests.read_with_notes(record, widen, |note| notes.read(note));
        if read.is_err() { Scope::Several } else { scope }
    }

    /// Applies a record's requests, skipping those that are already applied. Returns the number applied. `after` gets the
    /// store and the arguments of each, while no lock is held, and returns whether to ignore its error.
    ///
    /// # Errors
    /// A request cannot be replayed. The others have still been applied.
    pub fn apply(
        &mut self,
        sequence: Sequence,
        record: &[u8],
        mut after: impl FnMut(usize, Args<'_>) -> bool,
    ) -> Result<u64, ReplayError> {
        let (registry, destinations, reply) = (self.registry, self.destinations, &mut self.reply);
        let (mut done, mut outcome) = (0, Ok(()));
        self.requests.read(record, |request| {
            let destination = destinations.get(&request.inputs.store);
            let Some(destination) = destination.filter(|there| there.lacks(sequence)) else { return };
            let mut replay = || run(registry, destination.index, &request, reply);
            let result = if has_exact_growth(request.args) {
                stop_before_growth(&mut replay)
                    .unwrap_or_else(|bytes| if (self.make_room)(bytes as u64) { replay() } else { Ok(()) })
            } else {
                replay()
            };
            let is_void = after(destination.index, request.args);
            match result {
                Ok(()) => done += 1,
                Err(ReplayError::Refused { .. }) if is_void => {}
                Err(error) => outcome = Err(error),
            }
        })?;
        outcome.map(|()| done)
    }
}

/// Whether a request grows its key by an offset or a capacity. Commands with several keys only estimate their result.
fn has_exact_growth(args: Args<'_>) -> bool {
    let command = table().resolve(args);
    command.has_one_key(args) && command.spec.may_outgrow(args)
}

/// Replays one request in the store at `index`.
pub fn run(
    registry: &Registry,
    index: usize,
    request: &Request<'_>,
    reply: &mut ReplyWriter,
) -> Result<(), ReplayError> {
    let (args, with) = (request.args, request.inputs);
    let command = table().resolve(args);
    let (Run::Data(handler), Some(store)) = (command.spec.run, registry.get(index)) else {
        return Err(ReplayError::Unknown(String::from_utf8_lossy(&args[0]).into_owned()));
    };
    let refused = |reason| ReplayError::Refused { command: command.name.clone(), reason };
    let mut locks = match Reach::of(registry, command, args, index).map_err(refused)? {
        Reach::Keys(places) => Locks::of_places(registry, places),
        Reach::Store => Locks::of_store(registry, index),
        Reach::Anywhere => Ok(Locks::none(registry)),
    }
    .map_err(refused)?;
    // Keys are in other shards after a restart, so a shard may already have seen a record with a later time.
    locks.set_time(with.now);
    if store.keyspace().by_session() {
        // Reads extend a session but are not recorded. Its end has a record of its own, so here it must still be alive.
        for key in command.spec.keys.positions(args).map(|at| &args[at]) {
            locks.touch_session(registry, index, key, with.now);
        }
    }
    let stamp = Stamp { now: with.now, seed: with.seed };
    let mut context = Context::with_locks(stamp, registry, store, locks);
    context.replay_with(with.default_ttl);
    reply.clear(REPLY_BYTES_RETAINED);
    handler(&mut context, args, reply).map_err(refused)
}
