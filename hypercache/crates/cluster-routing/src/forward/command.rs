//! A forwarded command: its parts, what happens when one of them fails, and its reply.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_command::context::Effects;
use hypercache_command::error::{NO_LONGER_LED, NotRun};
use hypercache_command::spec::{Flags, Merge, Route, Run, SessionCommand};
use hypercache_command::table::table;
use hypercache_command::{Call, Command, Execution, ReplyError, error};
use hypercache_command_engine::{Completion, Executor};
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};
use hypercache_session::Session;
use hypercache_session::deferred::Remote;
use hypercache_store::Registry;

use crate::clients::acts_on_clients;
use crate::forward::failure::Failure;
use crate::forward::report::CommandReport;
use crate::plan::{Anchor, CROSS_SLOT, Join, NOT_SERVED, Owners, Part, Planner, is_even, route};
use crate::scan::ClusterScan;
use crate::store_wide::is_store_wide;
use crate::subscribers::is_query;
use crate::{blocking, merge};

pub const UNREACHABLE: ReplyError =
    ReplyError::new("CLUSTERDOWN", "The node that owns the key is unreachable; the command was not executed")
        .not_run_because(NotRun::Unreachable);
const STILL_LOADING: ReplyError = ReplyError::new(
    "CLUSTERDOWN",
    "The node that owns the key is loading its data; the command was not executed",
)
.not_run_because(NotRun::Loading);
const INCOMPLETE: ReplyError = ReplyError::new(
    "CLUSTERDOWN",
    "A node that the command needs is unavailable; the command may have been executed on the other nodes",
);

/// A command that runs wholly or partly on other nodes.
#[derive(Debug)]
pub struct ForwardedCommand {
    pub(crate) command: &'static Command,
    pub(crate) args: OwnedArgs,
    received: Instant,
    position: u32,
    pub(crate) parts: Vec<Part>,
    pub(crate) join: Join,
    /// The error of the last attempt, if that attempt had a specific error. It becomes the reply unless a retry
    /// succeeds.
    last_error: Option<ReplyError>,
    /// Why the last attempt did not run, if it is known not to have run.
    not_run: Option<NotRun>,
    /// Whether the command has not been sent yet, or was only withdrawn before it began.
    pub(super) is_untried: bool,
    /// The keys found so far, if the command is a `SCAN`.
    pages: Option<Box<ClusterScan>>,
    /// The combined effects of the command's parts.
    pub effects: Effects,
    /// The time that the command's parts took.
    pub remote: Remote,
    /// The offset of the command's reply in the batch's output.
    pub mark: usize,
    /// False if `CLIENT REPLY` suppresses the reply.
    pub wanted: bool,
    /// Empty until `finish`.
    pub reply: Result<Bytes, ReplyError>,
}

impl ForwardedCommand {
    #[inline]
    pub fn new(call: &Call<'_>, parts: Vec<Part>, join: Join) -> Self {
        Self {
            command: call.command,
            args: call.args.to_owned(),
            received: call.received,
            position: call.position,
            parts,
            join,
            last_error: None,
            not_run: None,
            is_untried: true,
            pages: None,
            effects: Effects::default(),
            remote: Remote::default(),
            mark: 0,
            wanted: true,
            reply: Ok(Bytes::new()),
        }
    }

    /// The requests to send for a part. The default is the original command.
    pub(crate) fn requests<'a>(&'a self, part: &'a Part) -> &'a [OwnedArgs] {
        if part.requests.is_empty() { std::slice::from_ref(&self.args) } else { &part.requests }
    }

    /// Records the reply to a part, and the leader's measurements.
    pub(super) fn answer(&mut self, at: usize, reply: Bytes, report: CommandReport) {
        let part = &mut self.parts[at];
        if let Some(cause) = report.cause {
            part.error = merge::error_of(&reply).map(|error| Box::new(error.caused_by(cause)));
        }
        part.reply = Some(reply);
        self.effects.add(report.effects);
        self.remote.execution_ns = self.remote.execution_ns.saturating_add(report.execution_ns);
        if !report.nested.is_empty() {
            // The first request is `MULTI`.
            self.remote.nested.extend(part.requests.drain(..).skip(1).zip(report.nested));
        }
    }

    /// If the command has `Spec::combine` and all leaders have sent their parts, replaces the parts with the combined
    /// reply.
    pub(super) async fn combine(&mut self, registry: &Arc<Registry>, store: usize, protocol: Protocol) {
        /// Larger requests and parts are combined on another thread.
        const INLINE_BYTES_MAX: usize = 16 << 10;
        let Some(combine) = self.command.spec.combine.filter(|_| self.join == Join::Merge(Merge::Combined))
        else {
            return;
        };
        let part =
            |part: &Part| part.reply.as_ref().and_then(|reply| Some(reply.slice_ref(merge::text(reply)?)));
        let Some(parts) = self.parts.iter().map(part).collect::<Option<Vec<_>>>() else { return };
        let (registry, args) = (Arc::clone(registry), self.args.clone());
        let bytes: usize = parts.iter().map(Bytes::len).chain(args.view().iter().map(<[u8]>::len)).sum();
        let run = move || {
            let (parts, mut reply) =
                (Vec::from_iter(parts.iter().map(|it| &**it)), ReplyWriter::new(protocol));
            let store = registry.get(store).ok_or(error::NO_STORE)?;
            combine((&registry, store), args.view(), &parts, &mut reply).map(|()| reply.take())
        };
        let combined = if bytes <= INLINE_BYTES_MAX {
            run()
        } else {
            tokio::task::spawn_blocking(run).await.unwrap_or(Err(merge::UNREADABLE))
        };
        let mut part = Part::new(None, Anchor::Node);
        match combined {
            Ok(reply) => part.reply = Some(reply.into()),
            Err(error) => part.fail(error),
        }
        self.parts = vec![part];
    }

    /// Builds the reply. All parts must be answered.
    #[inline]
    pub fn finish(&mut self, protocol: Protocol) {
        self.reply = self.take_reply(protocol);
        (self.parts, self.pages) = (Vec::new(), None);
    }

    fn take_reply(&mut self, protocol: Protocol) -> Result<Bytes, ReplyError> {
        if let (Join::One, None, [part]) = (self.join, &self.pages, &mut self.parts[..])
            && let Some(reply) = part.reply.take_if(|reply| reply.first().is_some_and(|first| *first != b'-'))
        {
            return Ok(reply);
        }
        let mut reply = ReplyWriter::new(protocol);
        let joined = match &self.pages {
            Some(pages) => {
                pages.write(&mut reply);
                Ok(())
            }
            None => merge::join(&self.parts, self.join, &mut reply),
        };
        joined.map(|()| reply.take().into())
    }

    /// Whether no more requests are needed.
    pub fn is_settled(&self) -> bool {
        !matches!(self.join, Join::Page(_)) && self.parts.iter().all(|part| part.reply.is_some())
    }

    /// Adds the `SCAN` page that has arrived, if any, and plans the request for the next one.
    pub(crate) fn turn_page(&mut self, planner: &Planner<'_>, store: usize) {
        let Join::Page(end) = self.join else { return };
        let Some(page) = self.parts.first_mut().and_then(|part| part.reply.take()) else { return };
        let mut pages = self.pages.take().unwrap_or_default();
        let keyspace = planner.registry.get(store).map(|store| store.keyspace());
        let read = keyspace.and_then(|keyspace| pages.add(&page, end, keyspace));
        let args = self.args.view();
        let next =
            if read.is_none() || pages.are_enough(args) { None } else { pages.turn(args, store, planner) };
        match next {
            Some((part, end)) => (self.parts, self.join) = (vec![part], Join::Page(end)),
            None => {
                self.join = Join::One;
                let reply = if read.is_some() || page.starts_with(b"-") {
                    page
                } else {
                    merge::written(&merge::UNREADABLE).into()
                };
                self.parts.iter_mut().for_each(|part| part.reply = Some(reply.clone()));
            }
        }
        // An error replaces the keys found so far.
        self.pages = read.map(|()| pages);
    }

    /// Discards what a store-wide command has planned or received for leaders that have changed since.
    pub(crate) fn start_over(&mut self, planner: &Planner<'_>, store: usize) {
        match self.parts.first().map(|part| part.anchor) {
            // The earlier pages are complete. The new leader may not lead the following partitions.
            Some(Anchor::Partition(at)) => self.join = Join::Page(at + 1),
            _ => {
                let unserved = |_| vec![Part::new(None, Anchor::Node)];
                self.parts = planner.holders(self.command, self.args.view(), store).unwrap_or_else(unserved);
            }
        }
    }

    /// Whether a part may be skipped if its node is unreachable, because it concerns only that node's own clients.
    fn may_miss(&self, part: &Part) -> bool {
        let missable = [Merge::Any, Merge::Success, Merge::Sum];
        part.anchor == Anchor::Node
            && matches!(self.command.spec.answered_by(), Route::Members(merge) if missable.contains(&merge))
    }

    pub(super) fn is_exec(&self) -> bool {
        matches!(self.command.spec.run, Run::Session(SessionCommand::Exec))
    }

    /// Whether all parts can run a second time without the client noticing.
    pub(crate) fn is_wholly_repeatable(&self) -> bool {
        self.parts.iter().all(|part| self.is_repeatable(part))
    }

    /// Whether a part can run a second time without the client noticing.
    pub(crate) fn is_repeatable(&self, part: &Part) -> bool {
        self.requests(part).iter().all(|args| {
            let command = table().resolve(args.view());
            let flags = command.spec.flags;
            match command.spec.run {
                // Session commands are forwarded only as part of a transaction.
                Run::Session(_) => true,
                // `WAIT`, `WAITAOF` and `PUBSUB`.
                Run::Node(_) => matches!(command.spec.answered_by(), Route::Holders(_)) || is_query(command),
                _ => {
                    flags.has(Flags::READONLY) && !flags.has_any(Flags::WRITE.and(Flags::CONSUMES))
                        || command.has_or_inherits(Flags::IDEMPOTENT)
                }
            }
        })
    }

    /// Handles the failure of a part. A part that is left without a reply is sent again.
    pub(crate) fn fail(&mut self, at: usize, failure: Failure) {
        (self.last_error, self.not_run) = (None, None);
        self.is_untried &= matches!(failure, Failure::NotRun(NotRun::Withdrawn));
        let error = match failure {
            Failure::NotRun(_) | Failure::Unknown(_) if self.may_miss(&self.parts[at]) => {
                self.parts[at].reply = Some(Bytes::new());
                return;
            }
            Failure::NotRun(reason) => {
                self.not_run = Some(reason);
                return;
            }
            Failure::NoStore => {
                self.last_error = Some(error::NO_STORE);
                return;
            }
            Failure::Unknown(_) if blocking::reads_from_stream_end(self.command, self.args.view()) => {
                NO_LONGER_LED
            }
            Failure::Unknown(_) if self.is_repeatable(&self.parts[at]) => return,
            // A flush is repeated only after the leaders have changed, because a delayed first attempt is then refused.
            Failure::Unknown(error) if is_store_wide(self.command) => {
                (self.parts[at].to, self.last_error) = (None, Some(error));
                return;
            }
            Failure::Unknown(error) | Failure::Final(error) => error,
        };
        self.parts[at].fail(error);
    }

    /// The reply to a `WATCH` or `EXEC` that failed on the node that watches the client's keys. No other node knows
    /// whether the keys have changed, so the transaction ends as if they had. `None` if the failure must be reported.
    pub(crate) fn reply_without_watch(&self, failure: &Failure, protocol: Protocol) -> Option<Bytes> {
        let mut reply = ReplyWriter::new(protocol);
        match failure {
            Failure::Final(_) => return None,
            _ if !self.is_exec() => reply.ok(),
            Failure::Unknown(_) if !self.is_wholly_repeatable() => return None,
            _ => reply.null_array(),
        }
        Some(reply.take().into())
    }

    /// Replans the unanswered parts with a newer map. `is_alone` means that no other command could overtake this
    /// command.
    pub(crate) fn plan_again(&mut self, planner: &Planner<'_>, store: usize, is_alone: bool) {
        if let (Join::One, Route::EachKey(merge)) = (self.join, route(self.command, self.args.view()))
            && is_even(self.command.spec.keys, self.args.view())
            && planner.owners(self.command, self.args.view(), store) == Owners::Several
        {
            self.parts = planner.split(self.command, self.args.view(), store);
            self.join = Join::Merge(merge);
            return;
        }
        for part in std::mem::take(&mut self.parts) {
            let again = if part.reply.is_some() {
                vec![part]
            } else {
                self.replan_part(planner, part, store, is_alone)
            };
            self.parts.extend(again);
        }
    }

    /// Replans an unanswered part with the current map. Its keys may now span several nodes.
    fn replan_part(&self, planner: &Planner<'_>, mut part: Part, store: usize, is_alone: bool) -> Vec<Part> {
        match part.anchor {
            Anchor::Node => {
                let is_down = part.to != planner.me && part.to.is_some_and(|node| !planner.map.is_live(node));
                let is_for_members = matches!(self.command.spec.answered_by(), Route::Members(_));
                if is_down && (is_for_members || acts_on_clients(self.command)) {
                    // With this map, the command would not have been sent to that node.
                    part.reply = Some(Bytes::new());
                }
            }
            Anchor::Partition(at) => {
                part.to = planner.scan_run(store, at).and_then(|(leader, _)| leader);
            }
            Anchor::Keys => {
                let requests =
                    self.requests(&part).iter().map(|args| (table().resolve(args.view()), args.view()));
                let lacks_leader = planner
                    .with_stores(requests.clone(), store)
                    .any(|(command, args, store)| planner.lacks_leader(command, args, store));
                let owners = planner.owners_of_all(requests, store, Owners::NoKeys);
                match owners {
                    Owners::NoKeys => {}
                    Owners::One(owner) => part.to = owner,
                    Owners::Several if !part.positions.is_empty() => {
                        let positions = part.positions;
                        let mut parts = planner.split(self.command, part.requests[0].view(), store);
                        let positions_of =
                            |part: &Part| part.positions.iter().map(|at| positions[*at]).collect();
                        parts.iter_mut().for_each(|part| part.positions = positions_of(part));
                        return parts;
                    }
                    Owners::Several if lacks_leader && is_alone => part.to = None,
                    Owners::Several => {
                        let error = if lacks_leader { NOT_SERVED } else { CROSS_SLOT };
                        let error = if self.is_exec() { error.aborting_transaction() } else { error };
                        part.fail(error);
                    }
                }
                let waited = self.received.elapsed();
                if let Some(args) = blocking::with_remaining_timeout(self.command, self.args.view(), waited) {
                    part.requests = vec![args];
                }
            }
        }
        vec![part]
    }

    /// Answers the parts that no node has answered in time with an error.
    pub(crate) fn give_up(&mut self) {
        // A leader whose partitions changed during a store-wide command reports it as not executed.
        let has_begun = is_store_wide(self.command) || self.parts.iter().any(|part| part.reply.is_some());
        let only_reads = self.command.spec.flags.has(Flags::READONLY);
        for part in self.parts.iter_mut().filter(|part| part.reply.is_none()) {
            let error = match &self.last_error {
                Some(error) => error.clone(),
                None if has_begun && !only_reads => INCOMPLETE,
                None if part.to.is_none() => NOT_SERVED,
                None if self.not_run == Some(NotRun::Loading) => STILL_LOADING,
                None => UNREACHABLE,
            };
            part.fail(error);
        }
    }

    pub fn call(&self) -> Call<'_> {
        Call {
            command: self.command,
            args: self.args.view(),
            received: self.received,
            position: self.position,
        }
    }

    /// Passes the command's result and measurements to the executor that deferred the command.
    pub fn measure(&self, executor: &dyn Executor, session: &mut Session) {
        let reply_bytes = self.reply.as_ref().map_or(0, Bytes::len);
        let completion = Completion {
            result: &self.result(),
            took: Duration::ZERO,
            remote: Some(&self.remote),
            reply_bytes,
        };
        executor.completed(&self.call(), session, completion);
    }

    pub fn result(&self) -> Result<Execution, ReplyError> {
        let ended = Execution { effects: self.effects, ..Execution::default() };
        self.reply.as_ref().map(|_| ended).map_err(Clone::clone)
    }
}
