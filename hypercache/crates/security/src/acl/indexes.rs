//! Permissions on search indexes. An index reveals its documents, so a user must be allowed to read every key that its
//! prefixes can match.

use hypercache_command::Command;
use hypercache_command::families::search::index_name;
use hypercache_command::spec::{NodeCommand, Run, has_option};
use hypercache_command::table::table;
use hypercache_config::index::is_too_large;
use hypercache_data::value::glob;
use hypercache_resp::Args;
use hypercache_search::Definition;
use hypercache_store::Store;

use crate::acl::{Denial, Scope, Selector};

/// Whether a command deletes the documents of its index.
fn deletes(command: &Command, args: Args<'_>) -> bool {
    matches!(command.spec.run, Run::Node(NodeCommand::FtDropIndex)) && has_option(args.from(2), &["DD"])
}

impl Selector {
    /// Checks a search command against the definition that this node has now. That can be replaced before the command
    /// runs, so the code that runs it also calls `Authenticator::check_index`.
    #[cold]
    pub(super) fn check_named_index(
        &self,
        command: &Command,
        args: Args<'_>,
        scope: Scope<'_>,
    ) -> Result<(), Denial> {
        let Some(name) = index_name(args).filter(|_| !self.all_keys || deletes(command, args)) else {
            return Ok(());
        };
        if matches!(command.spec.run, Run::Node(NodeCommand::FtCreate)) {
            // The command refuses an invalid definition.
            if is_too_large(args.from(1).iter()) {
                return Ok(());
            }
            let definition = Definition::parse(args.from(1));
            return definition.map_or(Ok(()), |definition| self.check_index(command, args, &definition));
        }
        let store = scope.registry.and_then(|registry| registry.get(scope.selected));
        let indexes = store.map(Store::indexes).unwrap_or_default();
        match indexes.iter().find(|index| index.name() == name) {
            Some(stored) => {
                let definition = Definition::parse(stored.arguments().view()).map_err(|_| Denial::Index)?;
                self.check_index(command, args, &definition)
            }
            // It may succeed on a node that has dropped the index already.
            None if matches!(command.spec.run, Run::Node(NodeCommand::FtDropIndex)) => Ok(()),
            None => Err(Denial::NoIndex),
        }
    }

    pub(super) fn check_index(
        &self,
        command: &Command,
        args: Args<'_>,
        index: &Definition,
    ) -> Result<(), Denial> {
        let covers = |writes| index.prefixes.iter().all(|prefix| self.covers_prefix(prefix, writes));
        let may_run = |name: &str| table().find(name.as_bytes()).is_some_and(|it| self.allows(it.id, None));
        let may_delete = || covers(true) && (may_run("UNLINK") || may_run("DEL"));
        if !covers(false) {
            return Err(Denial::Index);
        }
        if deletes(command, args) && !may_delete() { Err(Denial::Documents) } else { Ok(()) }
    }

    /// Whether the selector allows writing every key that begins with `prefix`.
    pub fn writes_prefix(&self, prefix: &[u8]) -> bool {
        self.covers_prefix(prefix, true)
    }

    fn covers_prefix(&self, prefix: &[u8], writes: bool) -> bool {
        let mut rules = self.keys.iter().filter(|rule| if writes { rule.write } else { rule.read });
        self.all_keys || rules.any(|rule| glob::covers_prefix(&rule.pattern, prefix))
    }
}
