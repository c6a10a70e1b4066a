//! Whether this node leads the keys of forwarded commands.

use hypercache_command::Command;
use hypercache_command::families::database::unused_databases;
use hypercache_command::spec::{Merge, Route, Run, SessionCommand};
use hypercache_command::table::table;
use hypercache_resp::Args;
use hypercache_resp::request::{Limits, Parser};

use crate::plan::{Owners, Planner};

/// Decides which forwarded commands this node may run, from the map and the lease as they were when the batch arrived.
#[derive(Clone, Copy)]
pub struct Ownership<'a> {
    pub planner: Planner<'a>,
    /// Whether this node held its lease when the batch arrived.
    pub may_serve: bool,
}

impl Ownership<'_> {
    /// Whether this node may run a command.
    pub fn has(&self, command: &Command, args: Args<'_>, store: usize) -> bool {
        match command.spec.answered_by() {
            Route::Keys | Route::EachKey(_) if !self.may_serve => false,
            // A `WATCH` that is accepted before this node has taken over the partition would abort its `EXEC`. For data
            // commands, the engine makes this check.
            _ if matches!(command.spec.run, Run::Session(SessionCommand::Watch))
                && !self.planner.has_taken_over(command, args, store) =>
            {
                false
            }
            Route::Keys | Route::EachKey(_) => self.leads(command, args, store),
            Route::Holders(Merge::Combined) => self.may_serve,
            Route::Here | Route::Holders(_) | Route::Members(_) | Route::Scan => true,
        }
    }

    /// Whether this node may run all commands of a batch that holds a transaction.
    pub fn has_all(&self, mut store: usize, body: &[u8], limits: &Limits) -> Result<bool, String> {
        let (mut parser, mut has_all) = (Parser::default(), true);
        while parser.advance(body, limits).map_err(|error| error.to_string())? {
            // The batch's header is not a command and has no keys, so it passes.
            let args = parser.args(body);
            let command = table().resolve(args);
            has_all &= match command.spec.answered_by() {
                Route::Holders(_) | Route::Scan => self.leads(command, args, store),
                _ => self.has(command, args, store),
            };
            // A `SELECT` of an unused database could fail, and the transaction would continue in the wrong database.
            has_all &= unused_databases(command, args, self.planner.registry).next().is_none();
            store = self.planner.store_after(command, args, store);
        }
        Ok(has_all)
    }

    fn leads(&self, command: &Command, args: Args<'_>, store: usize) -> bool {
        match self.planner.owners(command, args, store) {
            Owners::NoKeys => true,
            Owners::One(owner) => self.may_serve && owner.is_some() && owner == self.planner.me,
            Owners::Several => false,
        }
    }
}
