//! Numbered databases: stores that are created on first use, with the default store's settings.

use std::time::Duration;

use hypercache_config as config;
use hypercache_data::value::number;

use crate::lifecycle::{Altered, Refusal};
use crate::{Registry, Store};

/// How long creating a database waits for another change to the stores. A script that creates one holds shard locks
/// which that change may be waiting for, so the wait must end.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

impl Store {
    /// Whether this is a numbered database and not a named store.
    pub fn is_database(&self) -> bool {
        config::database::is_numbered(self.index(), &self.rules.load().name)
    }
}

impl Registry {
    /// The numbered databases that are in use, the default store first.
    pub fn databases(&self) -> impl Iterator<Item = &Store> {
        self.all().filter(|store| store.is_database())
    }

    /// `cache.databases`. The indexes from here on are for named stores.
    pub fn database_count(&self) -> usize {
        self.databases
    }

    /// The index that a new named store gets: the lowest free one that is not a database number.
    pub fn vacancy_for_named(&self) -> Option<usize> {
        self.indexes().skip(self.databases).find(|index| self.get(*index).is_none())
    }

    /// The index that `argument` gives, if it is a valid database number and no store has that index yet.
    pub fn unused_database(&self, argument: &[u8]) -> Option<usize> {
        let index = usize::try_from(number::decimal(argument)?).ok()?;
        (index < self.databases && self.get(index).is_none()).then_some(index)
    }

    /// The highest index without a store: the last one that a client would select as a database.
    pub fn highest_vacancy(&self) -> Option<usize> {
        self.indexes().rev().find(|index| self.get(*index).is_none())
    }

    /// Creates database `number` at `index`. Returns false if that index already has a store. `named` is called before
    /// the store becomes visible.
    pub fn create_database(
        &self,
        (number, index): (usize, usize),
        named: impl FnOnce(usize, &str),
    ) -> Result<bool, Refusal> {
        let _changing = self.changing.try_lock_for(CHANGE_TIMEOUT).ok_or(Refusal::Contended)?;
        let Some(slot) = self.vacancy_at(index) else { return Ok(false) };
        let default = self.get(0).ok_or(Refusal::Unknown)?.rules();
        let name = config::database::free_name(number, |name| self.find_by_name(name).is_some());
        let mut rules = config::Store { name, ..config::Store::clone(&default) };
        let limits = ([self.limit_bytes(); 2], self.pressure.limit().bytes);
        // `SELECT` must neither fail nor take memory from another store.
        if self.check_budgets(std::slice::from_ref(&rules), limits, true).is_err() {
            rules.max_memory = 0;
        }
        self.occupy(slot, None, rules, named)?;
        Ok(true)
    }

    /// Applies a change to every numbered database, except for a database's own settings. One that is created meanwhile
    /// gets it too: it either copies the default store's new settings, or exists by the time that the others are listed.
    ///
    /// After a refusal, the databases that have already changed get their settings back, if the disk allows it.
    pub fn alter_databases(&self, change: impl Fn(&mut config::Store)) -> Result<(), Refusal> {
        let mut done = vec![self.alter(b"0", &change)?];
        for store in self.databases().skip(1) {
            match self.alter(store.name().as_bytes(), |rules| rules.change_unless_own(&change)) {
                Ok(altered) => done.push(altered),
                Err(Refusal::Unknown) => {}
                Err(refusal) => {
                    for Altered { before, .. } in done {
                        self.alter(before.name.as_bytes(), |rules| rules.clone_from(&before))?;
                    }
                    return Err(refusal);
                }
            }
        }
        Ok(())
    }
}
