//! Applies what a HyperCache primary sends only for HyperCache replicas (`Batch::push_for_nodes`).

use hypercache_command::spec::{Flags, Group, Run};
use hypercache_command::table::table;
use hypercache_data::value::number;
use hypercache_resp::OwnedArgs;
use hypercache_resp::request::Parser;
use hypercache_store::Store;
use hypercache_store::indexes::StoredIndex;

use crate::follower::applier::{Applier, stop};
use crate::follower::link::STREAM_LIMITS;
use crate::follower::problem::{Problem, Remedy};
use crate::primary::Indexes;

fn invalid() -> Problem {
    Problem::new(Remedy::Stop, "the primary has sent an invalid command for HyperCache replicas")
}

fn count(word: &[u8]) -> Result<usize, Problem> {
    number::decimal(word).and_then(|it| usize::try_from(it).ok()).ok_or_else(invalid)
}

/// Returns how many of the preceding commands a command replaces, and the command.
pub(super) fn decode(encoded: &[u8]) -> Result<(usize, OwnedArgs), Problem> {
    let mut parser = Parser::default();
    if !parser.advance(encoded, &STREAM_LIMITS).unwrap_or(false) || parser.args(encoded).len() < 3 {
        return Err(invalid());
    }
    let args = parser.args(encoded);
    Ok((count(&args[0])?, args.from(1).to_owned()))
}

impl Applier<'_> {
    /// Lets `check_database` accept the store that a command would create.
    pub(in crate::follower) fn expect_store(&mut self, encoded: &[u8]) -> Result<(), Problem> {
        let command = decode(encoded)?.1;
        if let Some(index) = command.view().get(2).filter(|_| &command.view()[0] == b"CREATESTORE") {
            self.stores.insert(count(index)?);
        }
        Ok(())
    }

    pub(super) fn run_from_node(&mut self, encoded: &[u8]) -> Result<(), Problem> {
        let decoded = decode(encoded)?.1;
        let args = decoded.view();
        let command = table().resolve(args);
        let is_write = matches!(command.spec.run, Run::Data(_)) && !command.spec.flags.has(Flags::LINK_ONLY);
        match &args[0] {
            _ if self.link.route.is_some() && !(is_write && self.link.takes(self.database)) => Ok(()),
            b"CREATESTORE" => self.put_store(&args[1], Some(count(args.get(2).ok_or_else(invalid)?)?)),
            b"DROPSTORE" => self.put_store(&args[1], None),
            b"SETINDEXES" => self.set_indexes(&serde_json::from_slice(&args[1]).map_err(|_| invalid())?),
            _ if !is_write => Err(stop(args, "the command is not supported")),
            _ if command.spec.group == Group::Stream => self.write(self.in_real_time(command, args).view()),
            _ => self.write(args),
        }
    }

    /// Gives a named store the primary's index, or drops it. A store that has that index already keeps its settings.
    fn put_store(&mut self, name: &[u8], index: Option<usize>) -> Result<(), Problem> {
        self.flush()?;
        let registry = self.registry;
        let has_name = |store: &Store| store.name().as_bytes() == name;
        for store in registry.named().filter(|store| !store.is_database()) {
            // Only the primary writes, so a store in the way has no keys.
            if has_name(store) != (Some(store.index()) == index) {
                self.client.call(["STORE", "DROP", &store.name()])?;
            }
        }
        if let Some(index) = index {
            if !registry.get(index).is_some_and(has_name) {
                self.client.call([&b"STORE"[..], b"CREATE", name, b"INDEX", index.to_string().as_bytes()])?;
            }
            self.stores.insert(index);
        }
        self.link.source.lock().stores.clone_from(&self.stores);
        self.reselect()
    }

    /// Selects the stream's database again. If it was dropped, the primary selects or creates one before it writes.
    pub(in crate::follower) fn reselect(&mut self) -> Result<(), Problem> {
        let is_dropped = self.stores.contains(&self.store()) && self.registry.get(self.store()).is_none();
        if is_dropped { Ok(()) } else { self.select(self.database) }
    }

    /// Replaces the search indexes of all stores. One with the same definition is not built again.
    fn set_indexes(&mut self, wanted: &Indexes) -> Result<(), Problem> {
        self.flush()?;
        let registry = self.registry;
        let own = registry.named().filter(|store| store.has_indexes());
        let own: Indexes = own.map(|store| (store.index(), store.indexes().to_vec())).collect();
        for (store, index) in missing(&own, wanted) {
            self.send(["SELECT", &store.to_string()])?;
            self.client.call([&b"FT.DROPINDEX"[..], index.name()])?;
        }
        for (store, index) in missing(wanted, &own) {
            self.check_database(store)?;
            self.send(["SELECT", &store.to_string()])?;
            self.client.call([&b"FT.CREATE"[..]].into_iter().chain(index.args.iter().map(Vec::as_slice)))?;
        }
        self.reselect()
    }
}

/// The definitions in `these` that `those` lacks, each with its store.
fn missing<'i>(these: &'i Indexes, those: &'i Indexes) -> impl Iterator<Item = (usize, &'i StoredIndex)> {
    let all = these.iter().flat_map(|(store, indexes)| indexes.iter().map(|index| (*store, index)));
    all.filter(|(store, index)| those.get(store).into_iter().flatten().all(|it| it.args != index.args))
}
