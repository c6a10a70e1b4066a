//! Decides which nodes run a command.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use hypercache_cluster::map::Partition;
use hypercache_cluster::{ClusterMap, NodeId};
use hypercache_command::context::Place;
use hypercache_command::error::{Cause, NotRun};
use hypercache_command::spec::{Flags, Keys, Merge, NodeCommand, Route, Run};
use hypercache_command::{Call, Command, ReplyError};
use hypercache_data::keyspace::table::POSITION_MAX;
use hypercache_resp::{Args, OwnedArgs};
use hypercache_store::{Registry, Store};

use crate::store_wide::is_store_wide;
use crate::subscribers;
use crate::unsharded::{prefers_leader, uses_store};

/// The keys belong to different nodes, or over the cluster port to different slots.
pub const CROSS_SLOT: ReplyError =
    ReplyError::new("CROSSSLOT", "Keys in request don't hash to the same slot").caused_by(Cause::CrossSlot);
/// A key's partition has no leader.
pub const NOT_SERVED: ReplyError =
    ReplyError::new("CLUSTERDOWN", "Hash slot not served").not_run_because(NotRun::NoLeader);
/// Some partitions have no leader, or this node has no lease.
pub const DOWN: ReplyError =
    ReplyError::new("CLUSTERDOWN", "The cluster is down").not_run_because(NotRun::NoLeader);
const UNDECLARED_KEYS: ReplyError = ReplyError::err(
    "BY and GET options of SORT are denied in a cluster, because the keys they form may belong to other \
     nodes",
);

/// The leaders of a command's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owners {
    NoKeys,
    /// One leader, or none if the partition has no leader now.
    One(Option<NodeId>),
    Several,
}

impl Owners {
    /// Adds the leader of another key.
    pub fn and(self, owner: Option<NodeId>) -> Self {
        match self {
            Self::NoKeys => Self::One(owner),
            Self::One(other) if other == owner => self,
            Self::One(_) | Self::Several => Self::Several,
        }
    }
}

/// How a part finds its target again after the map changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Anchor {
    /// The leader of its keys.
    Keys,
    /// The leader of this partition.
    Partition(usize),
    /// The same node.
    Node,
}

/// The share of a command that goes to one node.
#[derive(Debug)]
pub struct Part {
    /// The target, or none if the keys have no leader now.
    pub to: Option<NodeId>,
    pub anchor: Anchor,
    /// The requests to send, or empty for the original command. The last one gives the part's reply.
    pub requests: Vec<OwnedArgs>,
    /// The positions in the merged reply that this part fills, such as the positions of the part's keys. Empty means
    /// all.
    pub positions: Vec<usize>,
    /// The node's reply. It is empty if the part was skipped.
    pub reply: Option<Bytes>,
    /// The error in `reply`, if more is known about it than its text.
    pub error: Option<Box<ReplyError>>,
}

impl Part {
    /// A part that sends the original command.
    pub fn new(to: Option<NodeId>, anchor: Anchor) -> Self {
        Self { to, anchor, requests: Vec::new(), positions: Vec::new(), reply: None, error: None }
    }

    /// Answers the part with an error.
    pub fn fail(&mut self, error: ReplyError) {
        (self.reply, self.error) = (Some(crate::merge::written(&error).into()), Some(Box::new(error)));
    }
}

/// How the replies to the parts are combined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Join {
    One,
    Merge(Merge),
    /// The reply is a `SCAN` page. Another node continues the scan at this partition.
    Page(usize),
}

/// Where a command runs.
#[derive(Debug)]
pub enum Plan {
    Here,
    /// On other nodes, and possibly also on this one.
    Ask(Vec<Part>, Join),
}

/// Plans commands with one version of the cluster map.
#[derive(Clone, Copy)]
pub struct Planner<'a> {
    pub map: &'a ClusterMap,
    /// This node.
    pub me: Option<NodeId>,
    pub registry: &'a Registry,
}

impl Planner<'_> {
    /// The leader of a key. For an unknown store it is this node, which then returns the error.
    pub fn owner(&self, store: usize, key: &[u8]) -> Option<NodeId> {
        let Some((store, group)) = self.registry.get(store).zip(self.group(store)) else { return self.me };
        self.map.partition(group, store.keyspace().slot_of(key))?.leader
    }

    /// The leaders of a command's keys.
    pub fn owners(&self, command: &Command, args: Args<'_>, store: usize) -> Owners {
        if let Some(group) = self.unsharded(store)
            && uses_store(command)
        {
            return Owners::One(self.leader(group));
        }
        let positions = command.spec.keys.positions(args);
        let owners = positions.fold(Owners::NoKeys, |owners, at| owners.and(self.owner(store, &args[at])));
        // An unknown destination store is reported where the command runs.
        match command.spec.other_store.map(|plan| plan(args, self.registry)) {
            Some(Ok(Some((other, at)))) => owners.and(self.owner(other, &args[at])),
            _ => owners,
        }
    }

    /// Whether a key of a command has no leader, so it is not known yet whether one node will lead them all.
    pub fn lacks_leader(&self, command: &Command, args: Args<'_>, store: usize) -> bool {
        command.spec.keys.positions(args).any(|at| self.owner(store, &args[at]).is_none())
    }

    /// Whether this node has finished taking over the partitions of a command's keys. The map names a leader a moment before
    /// that leader runs commands.
    pub fn has_taken_over(&self, command: &Command, args: Args<'_>, store: usize) -> bool {
        let Some((streams, found)) = self.registry.streams().zip(self.registry.get(store)) else {
            return true;
        };
        let keys = command.spec.keys.positions(args).map(|at| &args[at]);
        keys.filter_map(|key| Place::of(self.registry, store, key))
            .all(|position| streams.leads(self.registry.section(found, position.shard).partition))
    }

    /// Whether this node is an in-sync replica or the leader of all the command's keys. Always false for a session
    /// store, where a read extends the TTL and so must run on the leader.
    pub fn is_in_sync_for(&self, command: &Command, args: Args<'_>, store: usize) -> bool {
        let Some(store) = self.registry.get(store).filter(|store| !store.keyspace().by_session()) else {
            return false;
        };
        command.spec.keys.positions(args).all(|at| {
            let partition = self.map.partition(store.group(), store.keyspace().slot_of(&args[at]));
            partition.is_some_and(|partition| self.me.is_some_and(|me| partition.in_sync.contains(&me)))
        })
    }

    /// The node that runs a transaction, whose client has selected `store` and whose watched keys have these `owners`.
    pub fn owners_of_all<'r>(
        &self,
        requests: impl Iterator<Item = (&'static Command, Args<'r>)>,
        store: usize,
        mut owners: Owners,
    ) -> Owners {
        let mut preferred = None;
        for (command, args, store) in self.with_stores(requests, store) {
            match self.owners(command, args, store) {
                Owners::NoKeys if prefers_leader(command) => preferred = preferred.or(self.unsharded(store)),
                Owners::NoKeys => {}
                Owners::One(owner) => owners = owners.and(owner),
                Owners::Several => return Owners::Several,
            }
        }
        preferred.filter(|_| owners == Owners::NoKeys).map_or(owners, |group| Owners::One(self.leader(group)))
    }

    /// Plans a command. Fails if its keys have no leader, or if they span several nodes and it cannot be split.
    pub fn plan(&self, call: &Call<'_>, store: usize) -> Result<Plan, ReplyError> {
        let (spec, args) = (call.command.spec, call.args);
        match route(call.command, args) {
            Route::Here => Ok(self.plan_on_leader(call, store).unwrap_or(Plan::Here)),
            Route::Keys if spec.uses_undeclared_keys(args) && self.unsharded(store).is_none() => {
                Err(UNDECLARED_KEYS)
            }
            Route::Keys => match self.owners(call.command, args, store) {
                Owners::Several if self.lacks_leader(call.command, args, store) => Err(NOT_SERVED),
                Owners::Several => Err(CROSS_SLOT),
                owners => Ok(self.unsplit(owners)),
            },
            Route::EachKey(merge) => match self.owners(call.command, args, store) {
                Owners::Several if is_even(spec.keys, args) => {
                    Ok(Plan::Ask(self.split(call.command, args, store), Join::Merge(merge)))
                }
                // The arguments are malformed, so this node returns the error.
                Owners::Several => Ok(Plan::Here),
                owners => Ok(self.unsplit(owners)),
            },
            Route::Holders(merge) => {
                let parts = self.holders(call.command, args, store)?;
                if is_store_wide(call.command) && !self.is_alone() || merge == Merge::Combined {
                    return Ok(Plan::Ask(parts, Join::Merge(merge)));
                }
                Ok(self.all(parts, merge))
            }
            Route::Members(_) if matches!(spec.run, Run::Node(NodeCommand::PubSubNumPat)) => Ok(Plan::Here),
            Route::Members(merge) => {
                if let Some(plan) = self.plan_on_leader(call, store) {
                    return Ok(plan);
                }
                // This node serves its clients also while it is marked down.
                Ok(self.all(parts_for(self.map.live().chain(self.me).collect()), merge))
            }
            Route::Scan => self.scan(args, store),
        }
    }

    fn unsplit(&self, owners: Owners) -> Plan {
        match owners {
            Owners::One(owner) if owner != self.me || owner.is_none() => {
                Plan::Ask(vec![Part::new(owner, Anchor::Keys)], Join::One)
            }
            _ => Plan::Here,
        }
    }

    /// One part for each node that has some of the keys. Every part gets the arguments before and after the keys.
    pub fn split(&self, command: &Command, args: Args<'_>, store: usize) -> Vec<Part> {
        let keys = command.spec.keys;
        let Some((span, step)) = key_span(keys, args) else { return Vec::new() };
        let mut parts: Vec<Part> = Vec::new();
        for (position, at) in span.clone().step_by(step).enumerate() {
            let owner = self.owner(store, &args[at]);
            let found = parts.iter().position(|part| part.to == owner).unwrap_or_else(|| {
                parts.push(Part::new(owner, Anchor::Keys));
                parts.len() - 1
            });
            parts[found].positions.push(position);
        }
        for part in &mut parts {
            let has_count = matches!(keys, Keys::NumkeysPairs { .. });
            let mut request = args.first(span.start - usize::from(has_count)).to_owned();
            if has_count {
                request.push(itoa::Buffer::new().format(part.positions.len()).as_bytes());
            }
            let own = part
                .positions
                .iter()
                .flat_map(|position| args.from(span.start + position * step).first(step).iter());
            own.chain(args.from(span.end).iter()).for_each(|arg| request.push(arg));
            part.requests = vec![request];
        }
        parts
    }

    /// The partitions of a store, or none if there are none yet. An unknown store uses the partitions of the default
    /// store.
    pub fn partitions(&self, store: usize) -> Option<&[Partition]> {
        let group = self.group(store).or(self.group(0))?;
        self.map.placements.get(&group).map(Vec::as_slice).filter(|partitions| !partitions.is_empty())
    }

    /// One part for each leader of the selected store's partitions, or of all if the command concerns every store.
    ///
    /// # Errors
    /// One of these partitions has no leader.
    pub fn holders(&self, command: &Command, args: Args<'_>, store: usize) -> Result<Vec<Part>, ReplyError> {
        match command.spec.run {
            _ if command.spec.flags.has(Flags::EVERY_STORE) => self.leaders(None).map(parts_for),
            Run::Node(NodeCommand::WaitAof) => self.wait_aof_parts(args, store),
            _ => self.leaders(Some(store)).map(parts_for),
        }
    }

    /// The leaders of one store, or of all.
    pub(super) fn leaders(&self, store: Option<usize>) -> Result<BTreeSet<NodeId>, ReplyError> {
        let leader = |partition: &Partition| partition.leader.ok_or(DOWN);
        match store {
            Some(store) => self.partitions(store).ok_or(DOWN)?.iter().map(leader).collect(),
            None if !self.map.has_formed() => Err(DOWN),
            None => self.map.used_partitions().map(leader).collect(),
        }
    }

    fn all(&self, parts: Vec<Part>, merge: Merge) -> Plan {
        if parts.iter().all(|part| part.to == self.me) {
            return Plan::Here;
        }
        Plan::Ask(parts, Join::Merge(merge))
    }

    pub(super) fn is_alone(&self) -> bool {
        self.map.members.len() < 2
    }

    /// Plans a `SCAN` for the leader at the cursor, up to the first partition with another leader. A cursor is a
    /// position in hash order, and hashes begin with the partition.
    fn scan(&self, args: Args<'_>, store: usize) -> Result<Plan, ReplyError> {
        let cursor = args.get(1).and_then(|cursor| std::str::from_utf8(cursor).ok()?.parse().ok());
        let (Some(cursor), Some(keys)) =
            (cursor.filter(|cursor| *cursor <= POSITION_MAX), self.registry.get(store).map(Store::keyspace))
        else {
            return Ok(Plan::Here);
        };
        let at = keys.partition_at(cursor);
        let (leader, end) = self.scan_run(store, at).ok_or(DOWN)?;
        if leader.is_some() && leader == self.me && self.is_alone() {
            return Ok(Plan::Here);
        }
        // The page of the last leader, such as that of an unsharded store, is the reply.
        let join =
            if end == self.registry.partitions() { Join::Merge(Merge::Alike) } else { Join::Page(end) };
        Ok(Plan::Ask(vec![Part::new(leader, Anchor::Partition(at))], join))
    }

    /// The leader of a store's slot range `at`, and the first later range that has another leader.
    pub fn scan_run(&self, store: usize, at: usize) -> Option<(Option<NodeId>, usize)> {
        let (partitions, ranges) = (self.partitions(store)?, self.registry.partitions());
        let leader = |range: usize| partitions.get(range * partitions.len() / ranges).map(|it| it.leader);
        let first = leader(at)?;
        Some((first, (at..ranges).find(|range| leader(*range) != Some(first)).unwrap_or(ranges)))
    }

    /// Checks that a command is allowed in a transaction or a script, which runs on one node. A command is refused if
    /// it needs every node, or if it derives key names that could belong to any node.
    pub fn check_inner(&self, command: &Command, args: Args<'_>, store: usize) -> Result<(), ReplyError> {
        if let Some(group) = self.unsharded(store)
            && self.runs_within(command, group)?
        {
            return Ok(());
        }
        match command.spec.answered_by() {
            _ if self.is_alone() || is_publish(command) => Ok(()),
            Route::Here | Route::EachKey(_) => Ok(()),
            Route::Keys if command.spec.uses_undeclared_keys(args) => Err(UNDECLARED_KEYS),
            Route::Keys => Ok(()),
            Route::Members(_) if subscribers::is_query(command) => Ok(()),
            Route::Holders(_) | Route::Members(_) | Route::Scan => Err(ReplyError::text(format!(
                "{} runs on every node of the cluster and cannot be used in a transaction or a script",
                command.name
            ))),
        }
    }
}

/// Appends advice to a `CROSSSLOT` error on a store, or to an `EXECABORT` that such an error has caused.
pub fn with_cross_slot_advice(error: ReplyError, store: Option<&Store>) -> ReplyError {
    let Some(store) = store.filter(|_| error.is(Cause::CrossSlot)) else { return error };
    with_advice(&error, store)
}

/// Appends advice on how to place the keys of a request on one node.
pub fn with_advice(error: &ReplyError, store: &Store) -> ReplyError {
    let (text, name) = (&error.text, if store.is_database() { "default".to_owned() } else { store.name() });
    let text = format!("{text}; give the keys the same {{hash tag}}, or run STORE ALTER {name} SHARDED NO");
    error.reworded(text)
}

/// One part for each of these nodes, which runs the whole command.
pub fn parts_for(nodes: BTreeSet<NodeId>) -> Vec<Part> {
    nodes.into_iter().map(|node| Part::new(Some(node), Anchor::Node)).collect()
}

/// Whether a command publishes a message. In a transaction or a script, the message is relayed without waiting for the
/// other nodes.
pub fn is_publish(command: &Command) -> bool {
    matches!(command.spec.run, Run::Node(NodeCommand::Publish | NodeCommand::SPublish))
}

/// The route of a command with these arguments. The condition of `MSETEX` covers all keys, so one node must evaluate it.
pub fn route(command: &Command, args: Args<'_>) -> Route {
    let keys = command.spec.keys;
    let is_condition = |word: &[u8]| word.eq_ignore_ascii_case(b"NX") || word.eq_ignore_ascii_case(b"XX");
    let is_conditional = matches!(keys, Keys::NumkeysPairs { .. })
        && key_span(keys, args).is_some_and(|(span, _)| args.from(span.end).iter().any(is_condition));
    if is_conditional { Route::Keys } else { command.spec.answered_by() }
}

/// Whether each key has all its arguments, so that the command can be split.
pub fn is_even(keys: Keys, args: Args<'_>) -> bool {
    key_span(keys, args).is_some()
}

/// The positions of the keys and their arguments, and the distance between keys. None if the last key lacks arguments.
fn key_span(keys: Keys, args: Args<'_>) -> Option<(Range<usize>, usize)> {
    let (span, step) = match keys {
        Keys::Range { first, last: last @ ..0, step } => {
            (first..(args.len() + 1).checked_sub(last.unsigned_abs() as usize)?, step)
        }
        Keys::NumkeysPairs { at } => (at + 1..keys.positions(args).last()? + 2, 2),
        _ => return None,
    };
    span.len().is_multiple_of(step).then_some((span, step))
}
