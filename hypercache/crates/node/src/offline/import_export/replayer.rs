//! Applies the keys and commands of Redis data files to a registry, as Redis does at startup: nothing expires until the
//! last command has run.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use hypercache_command::context::{Locks, Stamp};
use hypercache_command::families::database::store_arguments;
use hypercache_command::families::primary::in_real_time;
use hypercache_command::spec::{Flags, Group, Keys, NodeCommand, Run, ScriptCommand, SessionCommand};
use hypercache_command::table::table;
use hypercache_command::translate::{
    Action, Clock, Dialect, Emulation, filter_type, translate, translate_in_script,
};
use hypercache_command::{Command, Context, Outcome, ReplyError};
use hypercache_command_engine::Reach;
use hypercache_command_engine::replay::ReplayError;
use hypercache_command_script::verbatim::{Answer, Ending, Verbatim};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::slot::slot_of;
use hypercache_data::rdb::Loss;
use hypercache_data::rdb::file::{Entry, Foreign, describe_key};
use hypercache_data::value::json::Json;
use hypercache_data::value::number;
use hypercache_persistence_files::redis_files::Report;
use hypercache_resp::{Args, OwnedArgs, Protocol, ReplyWriter};
use hypercache_store::{Registry, Store};

use crate::offline::import_export::databases::Databases;
use crate::offline::import_export::emptied::{Evidence, evidence};
use crate::offline::import_export::placeholders::{Placeholders, may_name_unsupported};
use crate::offline::import_export::{Transfer, TransferError};

/// The capacity that the buffer for replies, which are discarded, keeps between commands.
const REPLY_BYTES_KEPT: usize = 64 << 10;
/// Expired keys and fields that are removed in one step.
const SWEEP_BUDGET: u64 = 1024;

/// Fills a registry that nothing else uses and that has no WAL.
pub struct Replayer<'a> {
    registry: &'a Registry,
    clock: Clock,
    dialect: Dialect,
    /// While the dialect is a guess: the keys of emptied JSON documents, by database.
    emptied: Option<BTreeSet<(u32, Vec<u8>)>>,
    scripts: Verbatim,
    databases: Databases<'a>,
    placeholders: Placeholders,
    pub(super) report: Report,
    reply: ReplyWriter,
}

impl<'a> Replayer<'a> {
    /// Relative TTLs count from `now`.
    pub fn new(registry: &'a Registry, now: UnixMillis) -> Self {
        Self {
            registry,
            clock: Clock::at(now),
            dialect: Dialect::Unstated,
            emptied: Some(BTreeSet::new()),
            scripts: Verbatim::default(),
            databases: Databases::new(registry),
            placeholders: Placeholders::new(),
            report: Report::default(),
            reply: ReplyWriter::new(Protocol::Resp2),
        }
    }

    /// Assumes that the source is Redis 7.0 or later, until an RDB file names the server.
    pub(super) fn assume_redis_7(&mut self) {
        self.dialect = Dialect::Redis7;
    }

    /// Reads an auxiliary field of an RDB file.
    pub(super) fn read_field(&mut self, name: &[u8], value: &[u8]) -> Result<(), TransferError> {
        if let Some(dialect) = Dialect::of_field(name, value).filter(|_| self.dialect != Dialect::Valkey) {
            (self.dialect, self.emptied) = (dialect, None);
        }
        if name == b"lua" {
            self.run(0, OwnedArgs::new([b"SCRIPT", &b"LOAD"[..], value]).view())
        } else {
            Ok(())
        }
    }

    /// Locks one key, at the replay's time.
    fn lock(&self, store: &'a Store, key: &[u8]) -> Result<Context<'a>, ReplyError> {
        let stamp = Stamp { now: self.clock.frozen, seed: 0 };
        Context::lock(stamp, self.registry, store, std::iter::once((store.index(), key)))
    }

    /// Adds a key of an RDB file.
    pub(super) fn put(&mut self, entry: Entry) -> Result<(), TransferError> {
        let Entry { database, key, value, deadline, idle, frequency } = entry;
        let store = self.databases.store(database)?;
        let mut cx = self.lock(store, &key).map_err(TransferError::Keyspace)?;
        cx.recreate(store.index(), &key, value, deadline.map(|deadline| self.clock.deadline(deadline)));
        if let Some(count) = frequency {
            cx.raise_frequency(&key, count);
        }
        if let Some(seconds) = idle {
            cx.set_idle(&key, seconds);
        }
        Ok(())
    }

    /// Adds a key of an RDB file whose type is unsupported.
    pub(super) fn put_foreign(&mut self, foreign: Foreign) -> Result<(), TransferError> {
        let Foreign { database, key, type_name, deadline } = foreign;
        let value = self.placeholders.create(&type_name);
        self.put(Entry { database, key, value, deadline, idle: None, frequency: None })
    }

    /// Applies a data command or a script of an append-only file.
    ///
    /// # Errors
    /// The command is unknown or fails. Part of it may have been applied.
    pub fn run(&mut self, database: u32, args: Args<'_>) -> Result<(), TransferError> {
        let store = self.databases.store(database)?;
        let refused = |reason| failure(args, reason);
        self.settle_emptied(database, store, args).map_err(refused)?;
        for action in translate(args, self.clock, self.dialect).map_err(refused)? {
            match action {
                Action::Original if let Run::Script(command) = table().resolve(args).spec.run => {
                    self.run_script(database, command, args)?;
                }
                Action::Original => self.run_from_table(store, args)?,
                Action::Command(args) => self.run_from_table(store, args.view())?,
                Action::Emulated(emulation, keys) => {
                    self.run_emulated(store, emulation, keys, args).map_err(refused)?;
                    self.note_emptied(database, store, args).map_err(refused)?;
                }
                Action::Unsupported { key, type_name, may_delete } => {
                    self.mark_unsupported(store, &key, &type_name, may_delete).map_err(refused)?;
                }
                Action::DeleteSlots(slots) => self.delete_slots(&slots).map_err(refused)?,
                Action::Indexes(change) => change.apply(&mut self.report.indexes, database as usize),
                Action::Loss(loss @ (Loss::ModuleData | Loss::SlotImport)) => {
                    self.report.note(format!("command {}", name(args)), loss);
                }
                Action::Loss(loss) => {
                    self.report.note(describe_key(database, args.get(1).unwrap_or_default()), loss);
                }
            }
        }
        Ok(())
    }

    fn run_script(
        &mut self,
        database: u32,
        command: ScriptCommand,
        args: Args<'_>,
    ) -> Result<(), TransferError> {
        let (mut scripts, mut selected) = (std::mem::take(&mut self.scripts), database);
        let ending = scripts.run(command, args, |args| self.run_for_script(&mut selected, args));
        self.scripts = scripts;
        match ending? {
            Ending::Returned => {}
            Ending::Raised => self.report.note(format!("command {}", name(args)), Loss::ScriptError),
            Ending::Refused(reason) => return Err(failure(args, reason)),
        }
        Ok(())
    }

    fn run_for_script(&mut self, database: &mut u32, args: Args<'_>) -> Result<Answer, TransferError> {
        match table().resolve(args).spec.run {
            Run::Node(NodeCommand::Publish) => return Ok(Ok(b":0\r\n".to_vec())),
            Run::Session(SessionCommand::Select) => {
                let number = number::decimal(&args[1]).and_then(|number| u32::try_from(number).ok());
                *database = number.unwrap_or(*database);
                return Ok(number
                    .map(|_| b"+OK\r\n".to_vec())
                    .ok_or(ReplyError::err("DB index is out of range")));
            }
            _ => {}
        }
        let (store, translated) = (self.databases.store(*database)?, translate_in_script(args, self.clock));
        match self.run_from_table(store, translated.as_ref().map_or(args, OwnedArgs::view)) {
            Ok(()) => Ok(Ok(self.reply.bytes().to_vec())),
            Err(TransferError::Command(ReplayError::Refused { reason, .. })) if reason.prefix != "OOM" => {
                Ok(Err(reason))
            }
            Err(error) => Err(error),
        }
    }

    fn note_emptied(&mut self, database: u32, store: &'a Store, args: Args<'_>) -> Outcome {
        if self.emptied.is_some()
            && table().resolve(args).spec.flags.has(Flags::EMPTIES_JSON)
            && is_emptied(&mut self.lock(store, &args[1])?, &args[1])
        {
            self.emptied.get_or_insert_default().insert((database, args[1].to_vec()));
        }
        Ok(())
    }

    /// Keeps or deletes the emptied JSON documents that a command names, according to what the command shows.
    fn settle_emptied(&mut self, database: u32, store: &'a Store, args: Args<'_>) -> Outcome {
        let Some(mut emptied) = self.emptied.take_if(|emptied| !emptied.is_empty()) else { return Ok(()) };
        let command = table().resolve(args);
        for (at, key) in command.spec.keys.positions(args).filter_map(|at| Some((at, args.get(at)?))) {
            let mut cx = self.lock(store, key)?;
            if emptied.remove(&(database, key.to_vec())) && is_emptied(&mut cx, key) {
                match evidence(command, args, at) {
                    Evidence::Kept => return Ok(()),
                    Evidence::Open if self.dialect == Dialect::Unstated => {}
                    Evidence::Open | Evidence::Gone => drop(cx.remove(key)),
                }
            }
        }
        self.emptied = Some(emptied);
        Ok(())
    }

    /// Reports the emptied documents that no command has decided. Only a multi-part AOF can be from Redis 8.
    fn finish_emptied(&mut self) -> Result<(), TransferError> {
        for (database, key) in self.emptied.take().unwrap_or_default() {
            let store = self.databases.store(database)?;
            let mut cx = self.lock(store, &key).map_err(TransferError::Keyspace)?;
            if is_emptied(&mut cx, &key) {
                self.report.note(describe_key(database, &key), Loss::EmptiedDocument);
                if self.dialect != Dialect::Unstated {
                    cx.remove(&key);
                }
            }
        }
        Ok(())
    }

    fn run_from_table(&mut self, store: &'a Store, args: Args<'_>) -> Result<(), TransferError> {
        let command = table().resolve(args);
        let Run::Data(handler) = command.spec.run else {
            return Err(ReplayError::Unknown(name(args)).into());
        };
        if !command.spec.takes(args.len()) {
            return Err(failure(args, ReplyError::arity(&command.lower_name())));
        }
        let renumbered = self.renumber(command, args)?;
        let args = renumbered.as_ref().map_or(args, |(_, args)| args.view());
        let refused = |reason| failure(args, reason);
        for at in command.spec.keys.positions(args).filter(|at| !may_name_unsupported(command, args, *at)) {
            let target = renumbered.as_ref().map_or(store, |(target, _)| *target);
            self.remove_placeholder(target, &args[at]).map_err(refused)?;
        }
        if let Some((target, _)) = renumbered.as_ref().filter(|_| command.spec.keys == Keys::ONE) {
            self.remove_placeholder(target, &args[1]).map_err(refused)?;
        }
        let locks = match Reach::of(self.registry, command, args, store.index()).map_err(refused)? {
            Reach::Keys(places) => Locks::of_places(self.registry, places),
            Reach::Store => Locks::of_store(self.registry, store.index()),
            Reach::Anywhere => Ok(Locks::none(self.registry)),
        };
        let outcome = self.call(store, locks.map_err(refused)?, args, |cx, reply| handler(cx, args, reply));
        match (outcome, filter_type(command.spec.group)) {
            (Err(reason), Some(type_name)) if reason.prefix != "OOM" => {
                self.mark_unsupported(store, &args[1], type_name, false).map_err(refused)
            }
            (outcome, _) => outcome.map_err(refused),
        }
    }

    /// Replaces the database numbers in `MOVE`, `COPY` and `SWAPDB` with store indexes. Also returns the last such store.
    fn renumber(
        &mut self,
        command: &Command,
        args: Args<'_>,
    ) -> Result<Option<(&'a Store, OwnedArgs)>, TransferError> {
        let mut renumbered: Option<(&Store, OwnedArgs)> = None;
        for at in store_arguments(command, args) {
            let database = number::decimal(&args[at]).and_then(|number| u32::try_from(number).ok());
            let database =
                database.ok_or_else(|| failure(args, ReplyError::err("invalid database number")))?;
            let store = self.databases.store(database)?;
            let index = store.index().to_string();
            let parts = renumbered.as_ref().map_or(args, |(_, args)| args.view()).iter().enumerate();
            let parts =
                OwnedArgs::new(parts.map(|(place, part)| if place == at { index.as_bytes() } else { part }));
            renumbered = Some((store, parts));
        }
        Ok(renumbered)
    }

    fn run_emulated(
        &mut self,
        store: &'a Store,
        emulation: Emulation,
        keys: Keys,
        args: Args<'_>,
    ) -> Outcome {
        let (keys, dialect) =
            (Vec::from_iter(keys.positions(args).filter_map(|at| args.get(at))), self.dialect);
        keys.iter().try_for_each(|key| self.remove_placeholder(store, key))?;
        let locks = Locks::of_keys(self.registry, keys.iter().map(|key| (store.index(), *key)))?;
        self.call(store, locks, args, |cx, _| emulation(cx, args, dialect))
    }

    fn call(
        &mut self,
        store: &'a Store,
        mut locks: Locks<'a>,
        args: Args<'_>,
        work: impl FnOnce(&mut Context<'a>, &mut ReplyWriter) -> Outcome,
    ) -> Outcome {
        locks.set_time(self.clock.frozen);
        let mut cx =
            Context::with_locks(Stamp { now: self.clock.frozen, seed: 0 }, self.registry, store, locks);
        // The store's default TTL does not apply.
        cx.replay_with(0);
        cx.budgeted = true;
        self.reply.clear(REPLY_BYTES_KEPT);
        let spec = table().resolve(args).spec;
        if spec.group != Group::Stream {
            return work(&mut cx, &mut self.reply);
        }
        let keys = spec.keys.positions(args).filter_map(|at| args.get(at));
        in_real_time(&mut cx, keys, self.clock.now, |cx| work(cx, &mut self.reply))
    }

    fn is_placeholder(&self, cx: &mut Context<'_>, key: &[u8]) -> bool {
        cx.peek(key)
            .is_some_and(|entry| entry.plain().and_then(|value| self.placeholders.type_of(value)).is_some())
    }

    fn remove_placeholder(&self, store: &'a Store, key: &[u8]) -> Outcome {
        if self.placeholders.are_used {
            let mut cx = self.lock(store, key)?;
            if self.is_placeholder(&mut cx, key) {
                cx.remove(key);
            }
        }
        Ok(())
    }

    fn mark_unsupported(
        &mut self,
        store: &'a Store,
        key: &[u8],
        type_name: &str,
        may_delete: bool,
    ) -> Outcome {
        let mut cx = self.lock(store, key)?;
        match (self.is_placeholder(&mut cx, key), may_delete) {
            // If the key was deleted and is created again, it has no TTL, and must be reported.
            (true, true) => drop(cx.set_deadline(key, None)),
            (false, false) => cx.recreate(store.index(), key, self.placeholders.create(type_name), None),
            _ => {}
        }
        Ok(())
    }

    fn delete_slots(&self, slots: &[RangeInclusive<u16>]) -> Outcome {
        for (_, store) in self.databases.all() {
            let mut keys = Vec::new();
            store.keyspace().scan(0, usize::MAX, |seen| {
                let slot = slot_of(seen.key());
                if slots.iter().any(|range| range.contains(&slot)) {
                    keys.push(seen.key().to_vec());
                }
            });
            for key in keys {
                self.lock(store, &key)?.remove(&key);
            }
        }
        Ok(())
    }

    /// Ends the replay: removes what has expired by `now`, and lists the keys of unsupported types.
    ///
    /// # Errors
    /// A store cannot be changed.
    pub fn finish(mut self, now: UnixMillis) -> Result<Transfer, TransferError> {
        self.finish_emptied()?;
        let mut transfer = Transfer::default();
        for (database, store) in self.databases.all() {
            let keyspace = store.keyspace();
            let mut unsupported = self.tidy(database, store, now).map_err(TransferError::Keyspace)?;
            unsupported.sort();
            transfer.left_out.append(&mut unsupported);
            for mut shard in (0..keyspace.shards()).map(|shard| keyspace.lock(shard)) {
                let before = shard.len();
                while shard.sweep(now, SWEEP_BUDGET).more {}
                transfer.expired += (before - shard.len()) as u64;
                transfer.keys += shard.len() as u64;
            }
        }
        self.databases.restore_sessions(now)?;
        transfer.left_out.append(&mut self.report.left_out);
        transfer.warnings = self.report.warnings();
        Ok(transfer)
    }

    /// Removes and describes the placeholders that have not expired.
    fn tidy(&self, database: u32, store: &'a Store, now: UnixMillis) -> Result<Vec<String>, ReplyError> {
        let mut unsupported = Vec::new();
        store.keyspace().scan(0, usize::MAX, |seen| {
            if let Some(type_name) =
                seen.plain().and_then(|value| self.placeholders.type_of(value)).filter(|_| !seen.expired(now))
            {
                unsupported.push(Foreign { database, key: seen.key().to_vec(), type_name, deadline: None });
            }
        });
        for foreign in &unsupported {
            self.lock(store, &foreign.key)?.remove(&foreign.key);
        }
        Ok(unsupported.iter().map(Foreign::to_string).collect())
    }
}

fn is_emptied(cx: &mut Context<'_>, key: &[u8]) -> bool {
    matches!(cx.peek_collection::<Json>(key), Ok(Some(document)) if document.root().child_count() == Some(0))
}

/// The name of a command, for a message.
fn name(args: Args<'_>) -> String {
    args.get(0).unwrap_or_default().escape_ascii().take(100).map(char::from).collect()
}

fn failure(args: Args<'_>, reason: ReplyError) -> TransferError {
    ReplayError::Refused { command: name(args), reason }.into()
}
