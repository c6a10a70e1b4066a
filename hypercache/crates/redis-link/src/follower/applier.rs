//! Applies the primary's keys and commands through a local client.

mod node;
mod routed;

use std::collections::BTreeSet;

use hypercache_cluster_routing::local::{Failure, LocalClient};
use hypercache_cluster_routing::merge;
use hypercache_command::Command;
use hypercache_command::error::NO_STORE;
use hypercache_command::families::primary;
use hypercache_command::spec::{Flags, Group, NodeCommand, Run, ScriptCommand, SessionCommand};
use hypercache_command::table::table;
use hypercache_command::translate::{Action, Clock, Dialect, translate, translate_in_script};
use hypercache_command_engine::observed::fault;
use hypercache_command_script::verbatim::{Answer, Ending, Verbatim};
use hypercache_data::rdb::file::{Entry, describe_key};
use hypercache_data::rdb::part::{Splitter, WHOLE_BYTES_MAX};
use hypercache_data::rdb::{Loss, payload};
use hypercache_data::value::view::ValueRef;
use hypercache_data::value::{number, string};
use hypercache_resp::frame::Frame;
use hypercache_resp::{Args, OwnedArgs};
use hypercache_store::Registry;
use hypercache_store::clock::unix_millis;

use crate::follower::link::Link;
use crate::follower::problem::{Problem, Remedy};
use crate::follower::scratch::Scratch;
use crate::primary::NODE_CAPABILITY;

/// A larger transaction is applied command by command, because queuing it would need several copies.
const ATOMIC_BYTES_MAX: usize = 64 << 20;

/// What is known of the primary since the last full sync. It outlasts a connection.
#[derive(Default)]
pub(super) struct Source {
    dialect: Dialect,
    scripts: Verbatim,
    /// The indexes of its named stores.
    stores: BTreeSet<usize>,
}

pub(super) struct Applier<'a> {
    link: &'a Link<'a>,
    registry: &'a Registry,
    client: &'a mut LocalClient,
    clock: Clock,
    dialect: Dialect,
    stores: BTreeSet<usize>,
    /// The selected database.
    pub database: usize,
    /// The commands since `MULTI`. They run at `EXEC`, so a dropped link leaves no transaction half applied.
    transaction: Option<Vec<OwnedArgs>>,
    wants_ack: bool,
    /// Whether `Status::written_offset` must advance.
    pub has_written: bool,
    scratch: Option<Scratch>,
    /// Reused for the commands of a full sync.
    buffer: OwnedArgs,
}

impl<'a> Applier<'a> {
    pub(super) fn new(link: &'a Link<'a>, client: &'a mut LocalClient) -> Self {
        let source = link.source.lock();
        Self {
            link,
            registry: &link.follower.node.registry,
            client,
            clock: Clock::at(unix_millis()),
            dialect: source.dialect,
            stores: source.stores.clone(),
            database: 0,
            transaction: None,
            wants_ack: false,
            has_written: false,
            scratch: None,
            buffer: OwnedArgs::default(),
        }
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Whether the primary has asked for the offset since the last call.
    pub(super) fn take_ack_request(&mut self) -> bool {
        std::mem::take(&mut self.wants_ack)
    }

    pub(super) fn begin_batch(&mut self) {
        self.clock = Clock::at(unix_millis());
    }

    /// Waits until everything so far is committed.
    pub(super) fn flush(&mut self) -> Result<(), Problem> {
        Ok(self.client.flush()?)
    }

    /// The index of the store that receives the commands.
    fn store(&self) -> usize {
        self.link.route.as_ref().map_or(self.database, |route| route.index)
    }

    /// Checks that this node can hold a database of the primary.
    pub(super) fn check_database(&self, database: usize) -> Result<(), Problem> {
        let route = self.link.route.as_ref();
        let is_named = route.is_some() || self.stores.contains(&database);
        let advice = match self.registry.get(route.map_or(database, |route| route.index)) {
            store if route.is_some_and(|route| store.is_none_or(|it| it.name() != route.store)) => {
                "its store is gone; create it, and run hypercache migrate again"
            }
            None if database >= self.registry.database_count() && !is_named => "raise cache.databases",
            Some(store) if !store.is_database() && !is_named => {
                "a named store has that index; drop it, or create it with another INDEX"
            }
            // A session's TTL depends on reads, which the primary does not see.
            Some(store) if store.keyspace().by_session() => {
                "the store with that index must not use session eviction"
            }
            _ => return Ok(()),
        };
        Err(Problem::new(Remedy::Stop, format!("cannot hold database {database} of the primary; {advice}")))
    }

    pub(super) fn select(&mut self, database: usize) -> Result<(), Problem> {
        self.check_database(database)?;
        self.database = database;
        self.send(["SELECT", &self.store().to_string()])
    }

    fn send<B: AsRef<[u8]>>(&mut self, parts: impl IntoIterator<Item = B>) -> Result<(), Problem> {
        Ok(self.client.send(OwnedArgs::new(parts).view())?)
    }

    /// Removes the keys of the route's store, or all keys and function libraries.
    pub(super) fn clear(&mut self) -> Result<(), Problem> {
        *self.link.source.lock() = Source::default();
        (self.dialect, self.stores) = Default::default();
        if self.link.route.is_some() {
            self.select(0)?;
        }
        self.send([if self.link.route.is_some() { "FLUSHDB" } else { "FLUSHALL" }, "SYNC"])?;
        if self.link.route.is_none() && self.link.follower.node.scripting.census().libraries > 0 {
            self.send(["FUNCTION", "FLUSH"])?;
        }
        self.flush()?;
        self.select(0)
    }

    pub(super) fn load_library(&mut self, code: &[u8]) -> Result<(), Problem> {
        if self.link.route.is_some() && !self.claim_library(code)? {
            return Ok(());
        }
        self.send([b"FUNCTION", &b"LOAD"[..], b"REPLACE", code])
    }

    /// Reads an auxiliary field of the RDB file.
    pub(super) fn read_field(&mut self, name: &[u8], value: &[u8]) -> Result<(), Problem> {
        if let Some(dialect) = Dialect::of_field(name, value).filter(|_| self.dialect != Dialect::Valkey) {
            (self.dialect, self.link.source.lock().dialect) = (dialect, dialect);
        }
        if name == b"lua" {
            self.run(OwnedArgs::new([b"SCRIPT", &b"LOAD"[..], value]).view())
        } else if name == NODE_CAPABILITY.as_bytes() {
            self.run_from_node(value)
        } else {
            Ok(())
        }
    }

    /// Adds a key of the RDB file.
    pub(super) fn put(&mut self, entry: &Entry) -> Result<(), Problem> {
        if entry.database as usize != self.database {
            self.select(entry.database as usize)?;
        }
        let (value, mut digits) = (entry.value.view(), itoa::Buffer::new());
        let deadline = digits.format(entry.deadline.map_or(0, |it| self.clock.deadline(it))).as_bytes();
        let frequency = entry.frequency.map(|count| ("FREQ", count.to_string()));
        let usage = frequency.or_else(|| entry.idle.map(|seconds| ("IDLETIME", seconds.to_string())));
        let usage = usage.iter().flat_map(|(word, number)| [word.as_bytes(), number.as_bytes()]);
        let mut send = |head: &[&[u8]], tail: &mut dyn Iterator<Item = &[u8]>| {
            self.buffer.clear();
            head.iter().for_each(|part| self.buffer.push(part));
            tail.for_each(|part| self.buffer.push(part));
            self.client.send(self.buffer.view())
        };
        let mut restore = |payload: Vec<u8>| {
            send(&[b"RESTORE", &entry.key, deadline, &payload, b"REPLACE", b"ABSTTL"], &mut usage.clone())
        };
        match value {
            _ if value.heap_bytes() > WHOLE_BYTES_MAX => {
                let mut splitter = Splitter::default();
                std::iter::from_fn(|| splitter.next_part(value)).try_for_each(restore)?;
            }
            ValueRef::Str(text) if usage.clone().next().is_none() => {
                let mut ttl = entry.deadline.into_iter().flat_map(|_| [b"PXAT", deadline]);
                send(&[b"SET", &entry.key, &text.bytes()], &mut ttl)?;
            }
            _ => restore(payload::of_value(value))?,
        }
        Ok(())
    }

    /// Applies a command of the stream.
    pub(super) fn apply(&mut self, args: Args<'_>) -> Result<(), Problem> {
        let restored = self.link.follower.node.names.restore(args);
        let args = restored.as_ref().map_or(args, OwnedArgs::view);
        let is = |name: &str| args[0].eq_ignore_ascii_case(name.as_bytes());
        match &mut self.transaction {
            None if is("MULTI") => self.transaction = Some(Vec::new()),
            // Redis 6.2 can nest transactions. Its replicas then end the outer transaction early.
            None if is("EXEC") => {}
            Some(_) if is("MULTI") => {}
            None => self.run(args)?,
            Some(_) if is("EXEC") => self.exec()?,
            Some(queued) => {
                if is("PING") && args.len() == 2 {
                    queued.truncate(queued.len().saturating_sub(node::decode(&args[1])?.0));
                }
                queued.push(args.to_owned());
            }
        }
        Ok(())
    }

    /// Runs a transaction. On a standalone node it is atomic for readers, unless it is too large or has a command that
    /// cannot be queued.
    fn exec(&mut self) -> Result<(), Problem> {
        let queued = self.transaction.take().unwrap_or_default();
        let can_queue = |args: &OwnedArgs| {
            let command = table().resolve(args.view());
            !command.spec.flags.has(Flags::SWAPS_STORES) && !matches!(command.spec.run, Run::Script(_))
        };
        let bytes: usize = queued.iter().map(|args| args.view().extent()).sum();
        let is_atomic =
            self.registry.streams().is_none() && bytes <= ATOMIC_BYTES_MAX && queued.iter().all(can_queue);
        if is_atomic {
            self.send(["MULTI"])?;
        }
        queued.iter().try_for_each(|args| self.run(args.view()))?;
        if !is_atomic {
            return Ok(());
        }
        let Frame::Array(replies) = self.client.call(["EXEC"])? else {
            return Err(Problem::new(Remedy::Resync, "a transaction was not executed"));
        };
        let failed = replies.iter().find_map(|reply| match reply {
            Frame::Error(text) => merge::error_of(&[b"-", &text[..]].concat()),
            _ => None,
        });
        failed.map_or(Ok(()), |error| Err(Failure { command: "a command in a transaction", error }.into()))
    }

    fn run(&mut self, args: Args<'_>) -> Result<(), Problem> {
        let command = table().resolve(args);
        let stop = |reason: &str| stop(args, reason);
        if args.extent() > string::BYTES_MAX && args.iter().any(|argument| argument.len() > string::BYTES_MAX)
        {
            return Err(stop("an argument exceeds 512 MiB"));
        }
        match command.spec.run {
            Run::Session(SessionCommand::Select) => {
                let database = args.get(1).and_then(number::decimal).and_then(|it| usize::try_from(it).ok());
                return self.select(database.ok_or_else(|| stop("invalid database number"))?);
            }
            Run::Session(SessionCommand::Ping) if args.len() == 2 => return self.run_from_node(&args[1]),
            Run::Node(NodeCommand::ReplConf) => {
                self.wants_ack |= args.get(1).is_some_and(|word| word.eq_ignore_ascii_case(b"GETACK"));
                return Ok(());
            }
            Run::Script(script) if !script.changes_libraries() => return self.run_script(script, args),
            _ => {}
        }
        let Some(replacement) = self.confine(command, args)? else { return Ok(()) };
        let args = replacement.as_ref().map_or(args, OwnedArgs::view);
        let command = if replacement.is_some() { table().resolve(args) } else { command };
        if matches!(command.spec.run, Run::Node(NodeCommand::Publish | NodeCommand::SPublish)) {
            return Ok(self.client.send(args)?);
        }
        for action in translate(args, self.clock, self.dialect).map_err(|error| stop(&error.text))? {
            match action {
                Action::Original
                    if !matches!(command.spec.run, Run::Data(_) | Run::Script(_))
                        || command.spec.flags.has(Flags::LINK_ONLY) =>
                {
                    return Err(stop("the command is not supported"));
                }
                Action::Original if command.spec.flags.has(Flags::RECORDS_TIME) => {
                    self.write(self.in_real_time(command, args).view())?;
                }
                Action::Original => self.write(args)?,
                // Idempotency records expire in real time.
                Action::Command(args) if &args.view()[0] == b"XIDMPRECORD" => {
                    self.write(self.in_real_time(command, args.view()).view())?;
                }
                Action::Command(args) => self.write(args.view())?,
                Action::Emulated(_, keys) => {
                    self.write(primary::wrap(args, keys, self.clock.now, self.dialect).view())?;
                }
                Action::Unsupported { key, type_name, .. } => {
                    let problem = stop(&format!("the type {type_name} is not supported"));
                    return Err(problem.with_detail(describe_key(self.database as u32, &key)));
                }
                Action::DeleteSlots(_) | Action::Loss(Loss::SlotImport) => {
                    return Err(stop("the primary is migrating slots"));
                }
                Action::Loss(Loss::RequiredMetadata) => return Err(stop("modules are not supported")),
                Action::Indexes(change) => self.link.note_indexes(change, self.database),
                Action::Loss(loss) => self.link.warn(loss),
            }
        }
        Ok(())
    }

    fn in_real_time(&self, command: &Command, args: Args<'_>) -> OwnedArgs {
        primary::wrap(args, command.spec.keys, self.clock.now, Dialect::Redis8)
    }

    /// Runs a script that the primary has propagated as a call, or a subcommand of `SCRIPT`.
    fn run_script(&mut self, script: ScriptCommand, args: Args<'_>) -> Result<(), Problem> {
        // The script must not see the error of an earlier command.
        self.flush()?;
        let (link, database) = (self.link, self.database);
        let ending = link.source.lock().scripts.run(script, args, |args| self.run_for_script(args))?;
        match ending {
            Ending::Returned => {}
            Ending::Raised if !link.takes(database) => {}
            Ending::Raised => link.warn(Loss::ScriptError),
            Ending::Refused(error) => return Err(stop(args, "the script cannot start").with_detail(error)),
        }
        // Clients expect the scripts that they have loaded to be there after the cut-over.
        match script {
            _ if script.is_call() => self.select(database),
            ScriptCommand::ScriptFlush if link.route.is_some() => Ok(()),
            _ => Ok(self.client.send(args)?),
        }
    }

    fn run_for_script(&mut self, args: Args<'_>) -> Result<Answer, Problem> {
        let command = table().resolve(args);
        if matches!(command.spec.run, Run::Session(SessionCommand::Select)) {
            return self.run(args).map(|()| Ok(b"+OK\r\n".to_vec()));
        }
        let Some(replacement) = self.confine(command, args)? else {
            // The link does not have the keys of another database, and delivers no message.
            return Ok(if self.link.takes(self.database) { Ok(b":0\r\n".to_vec()) } else { Err(NO_STORE) });
        };
        let args = replacement.as_ref().map_or(args, OwnedArgs::view);
        self.has_written |= command.spec.flags.has(Flags::WRITE);
        let is_timed = command.spec.group == Group::Stream && command.spec.flags.has(Flags::WRITE);
        let translated = if is_timed {
            Some(self.in_real_time(command, args))
        } else {
            translate_in_script(args, self.clock)
        };
        let args = translated.as_ref().map_or(args, OwnedArgs::view);
        let answer = match self.client.call_raw(args).map(<[u8]>::to_vec) {
            Err(failure) if failure.error.prefix == "CROSSSLOT" => self.write_by_copy(args),
            answer => answer,
        };
        match answer {
            Err(Failure { error, .. }) if error.prefix != "OOM" && !fault::is_server_side(&error) => {
                Ok(Err(error))
            }
            answer => Ok(Ok(answer?)),
        }
    }

    fn write_by_copy(&mut self, args: Args<'_>) -> Result<Vec<u8>, Failure> {
        self.scratch.get_or_insert_with(Scratch::new).apply(self.client, (self.database, self.clock), args)
    }

    fn write(&mut self, args: Args<'_>) -> Result<(), Problem> {
        self.has_written |= !matches!((&args[0], args.len()), (b"DEL" | b"UNLINK", 2) | (b"HDEL", _));
        if self.registry.streams().is_none() {
            return Ok(self.client.send(args)?);
        }
        // The patterns of `SORT` name keys that may be on any node.
        if args[0].eq_ignore_ascii_case(b"SORT")
            && table().resolve(args).spec.uses_undeclared_keys(args)
            && self.registry.get(self.store()).is_none_or(|store| store.group().is_sharded())
        {
            return Ok(self.write_by_copy(args).map(drop)?);
        }
        match self.client.try_send(args)? {
            Err(error) if error.prefix == "CROSSSLOT" => Ok(self.write_by_copy(args).map(drop)?),
            result => Ok(result.map_err(|error| Failure { command: &table().resolve(args).name, error })?),
        }
    }
}

fn stop(args: Args<'_>, reason: &str) -> Problem {
    let name: String = args[0].escape_ascii().take(40).map(char::from).collect();
    Problem::new(Remedy::Stop, format!("cannot apply {}: {reason}", name.to_ascii_uppercase()))
}
