//! Makes the changes of a log again: the same handlers, with the stamps that the requests had.

use hashbrown::HashMap;
use thiserror::Error;

use crate::command::Context;
use crate::command::ReplyError;
use crate::command::context::Locks;
use crate::command::context::Stamp;
use crate::command::spec::Run;
use crate::command::table::table;
use crate::engine::Reach;
use crate::persistence::position::Notes;
use crate::persistence::record::Malformed;
use crate::persistence::record::Request;
use crate::persistence::record::Requests;
use crate::resp::Protocol;
use crate::resp::ReplyWriter;
use crate::store::Registry;
use crate::store::recorder::Sequence;

/// Memory that the buffer for replies, which nobody reads, keeps between two requests.
const REPLY_BYTES_KEPT: usize = 64 * 1024;

/// Where the keys of a store on disk belong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Destination {
    /// The index of the store that shows them.
    pub index: usize,
    /// The last record whose changes its keys have already.
    pub covered: Sequence,
}

/// A record that cannot be done again.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReplayError {
    /// It is no list of requests.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// A request is for a command that changes no data, or that this version does not have.
    #[error("cannot replay {0}: not a known write command")]
    Unknown(String),
    /// A request was refused, which it was not when it was kept.
    #[error("{command}: {reason}")]
    Refused {
        /// The command.
        command: String,
        /// What it was told.
        reason: ReplyError,
    },
}

/// Which part of the data a record changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Nothing that is not there already.
    Nothing,
    /// One shard, told by the index of its store and its own.
    Shard(usize, usize),
    /// Several shards, or whatever it finds.
    Several,
}

/// Who does it. Only records of different shards may be done at the same time, and nobody else may change the stores meanwhile.
pub struct Replay<'a> {
    registry: &'a Registry,
    destinations: &'a HashMap<u64, Destination>,
    requests: Requests,
    reply: ReplyWriter,
}

impl<'a> Replay<'a> {
    /// For keys that belong to these stores, by the number that files know them by; others are left out.
    pub fn new(registry: &'a Registry, destinations: &'a HashMap<u64, Destination>) -> Self {
        let reply = ReplyWriter::new(Protocol::Resp3);
        Self { registry, destinations, requests: Requests::default(), reply }
    }

    /// What a record changes. One that cannot be done again changes several. Its replication positions go to `notes`.
    pub fn scope(&mut self, sequence: Sequence, record: &[u8], notes: &mut Notes) -> Scope {
        let (registry, destinations) = (self.registry, self.destinations);
        let mut scope = Scope::Nothing;
        let widen = |request: Request<'_>| {
            let destination = destinations.get(&request.circumstances.store);
            let Some(destination) = destination.filter(|there| there.covered < sequence) else { return };
            let command = table().resolve(request.args);
            let Ok(Reach::Keys(places)) = Reach::of(registry, command, request.args, destination.index)
            else {
                scope = Scope::Several;
                return;
            };
            for place in places {
                let shard = Scope::Shard(place.store, place.shard);
                scope = if scope == Scope::Nothing || scope == shard { shard } else { Scope::Several };
            }
        };
        let read = self.requests.read_with_notes(record, widen, |note| notes.read(note));
        if read.is_err() { Scope::Several } else { scope }
    }

    /// Makes the changes of a record, except where they are there already; how many requests that were.
    ///
    /// # Errors
    /// Something in it cannot be done again. What can has been done.
    pub fn apply(&mut self, sequence: Sequence, record: &[u8]) -> Result<u64, ReplayError> {
        let (registry, destinations, reply) = (self.registry, self.destinations, &mut self.reply);
        let (mut done, mut outcome) = (0, Ok(()));
        self.requests.read(record, |request| {
            let destination = destinations.get(&request.circumstances.store);
            let Some(destination) = destination.filter(|there| there.covered < sequence) else { return };
            match run(registry, destination.index, &request, reply) {
                Ok(()) => done += 1,
                Err(error) => outcome = Err(error),
            }
        })?;
        outcome.map(|()| done)
    }
}

/// Makes the change of one request again in the store of an index.
///
/// # Errors
/// It cannot be done again.
pub fn run(
    registry: &Registry,
    index: usize,
    request: &Request<'_>,
    reply: &mut ReplyWriter,
) -> Result<(), ReplayError> {
    let (args, with) = (request.args, request.circumstances);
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
        // A session lives on by reads, of which no record tells; its end is a record of its own. So it is alive.
        for key in command.spec.keys.positions(args).map(|at| &args[at]) {
            locks.touch_session(registry, index, key, with.now);
        }
    }
    let stamp = Stamp { now: with.now, seed: with.seed };
    let mut context = Context::with_locks(stamp, registry, store, locks);
    context.replay_with(with.default_ttl);
    reply.clear(REPLY_BYTES_KEPT);
    handler(&mut context, args, reply).map_err(refused)
}

#[cfg(test)]
mod tests;
