//! The names by which a node's clients know the commands, after `rename-command`.
//!
//! Only requests from outside are resolved here, and their first argument is then replaced with the command's own name.
//! The WAL, replication and forwarding therefore never see another name, and use the table directly.

use std::sync::Arc;

use hypercache_resp::{Args, OwnedArgs};

use crate::Command;
use crate::spec::Flags;
use crate::table::table;

/// Maps names to commands. The default is the table itself.
#[derive(Clone, Default, derive_more::Debug)]
// A new name may be a secret.
#[debug("Names")]
pub struct Names(Option<Arc<Changes>>);

#[derive(Clone)]
struct Changes {
    /// By command ID, whether a top-level command has lost its own name.
    is_hidden: Vec<bool>,
    /// The new names, as configured.
    renamed: Vec<(Box<str>, &'static Command)>,
}

/// Why a command cannot be renamed.
#[derive(Debug, PartialEq, Eq)]
pub enum RenameError {
    NoSuchCommand,
    NameExists,
}

impl Names {
    /// Renames the top-level command that is now called `from`, or disables it if `to` is empty.
    ///
    /// # Errors
    /// No command has the first name, or another has the second.
    pub fn rename(&mut self, from: &str, to: &str) -> Result<(), RenameError> {
        let command = self.top_level(from.as_bytes()).ok_or(RenameError::NoSuchCommand)?;
        if self.top_level(to.as_bytes()).is_some_and(|other| other.id != command.id) {
            return Err(RenameError::NameExists);
        }
        let changes = self.changes();
        changes.renamed.retain(|(_, renamed)| renamed.id != command.id);
        let keeps_name = command.name.eq_ignore_ascii_case(to);
        changes.is_hidden[usize::from(command.id)] = !keeps_name;
        if !keeps_name && !to.is_empty() {
            changes.renamed.push((to.into(), command));
        }
        Ok(())
    }

    /// Disables every command but those with this flag.
    #[must_use]
    pub fn limited_to(mut self, flag: Flags) -> Self {
        let changes = self.changes();
        changes.renamed.retain(|(_, command)| command.spec.flags.has(flag));
        for command in table().top_level().filter(|command| !command.spec.flags.has(flag)) {
            changes.is_hidden[usize::from(command.id)] = true;
        }
        self
    }

    fn changes(&mut self) -> &mut Changes {
        let none = || Arc::new(Changes { is_hidden: vec![false; table().all().len()], renamed: Vec::new() });
        Arc::make_mut(self.0.get_or_insert_with(none))
    }

    /// Whether every command has its own name.
    #[inline(always)]
    pub fn is_default(&self) -> bool {
        self.0.is_none()
    }

    /// Like `Table::resolve`.
    #[inline(always)]
    pub fn resolve(&self, args: Args<'_>) -> &'static Command {
        if self.is_default() { table().resolve(args) } else { self.resolve_changed(args) }
    }

    #[inline(never)]
    fn resolve_changed(&self, args: Args<'_>) -> &'static Command {
        let command = args.get(0).and_then(|name| self.top_level(name));
        command.map_or_else(|| table().unknown(), |command| table().resolve_subcommand(command, args.get(1)))
    }

    /// Like `Table::find`.
    pub fn find(&self, name: &[u8]) -> Option<&'static Command> {
        self.top_level(name).or_else(|| {
            let at = name.iter().position(|byte| *byte == b'|')?;
            let container = self.top_level(&name[..at])?;
            Some(table().resolve_subcommand(container, Some(&name[at + 1..])))
                .filter(|it| it.container.is_some())
        })
    }

    fn top_level(&self, name: &[u8]) -> Option<&'static Command> {
        self.renamed_to(name).or_else(|| {
            table().find(name).filter(|command| command.container.is_none() && !self.hides(command))
        })
    }

    fn renamed_to(&self, name: &[u8]) -> Option<&'static Command> {
        let mut renamed = self.0.as_ref()?.renamed.iter();
        renamed.find(|(new, _)| new.as_bytes().eq_ignore_ascii_case(name)).map(|(_, command)| *command)
    }

    /// Whether a command, or its container, is renamed or disabled.
    pub fn hides(&self, command: &Command) -> bool {
        self.0.as_ref().is_some_and(|changes| {
            let container = command.container.and_then(|container| table().find(container.name.as_bytes()));
            changes.is_hidden[usize::from(container.unwrap_or(command).id)]
        })
    }

    /// The top-level commands that are not disabled.
    pub fn enabled(&self) -> impl Iterator<Item = &'static Command> {
        table()
            .top_level()
            .filter(|command| !self.hides(command) || self.new_name(command.name.as_bytes()).is_some())
    }

    /// The new name of the command that has this name of its own, if it is renamed.
    pub fn new_name(&self, own: &[u8]) -> Option<&str> {
        let mut renamed = self.0.as_ref()?.renamed.iter();
        renamed.find(|(_, command)| command.name.as_bytes().eq_ignore_ascii_case(own)).map(|(new, _)| &**new)
    }

    /// Replaces a new name in a command that a Redis with the same renames has propagated. Other names stay valid,
    /// because Redis writes the commands that it generates under their own names.
    #[inline]
    pub fn restore(&self, args: Args<'_>) -> Option<OwnedArgs> {
        self.0.as_ref()?;
        with_own_name(self.renamed_to(args.get(0)?)?, args)
    }
}

/// The arguments of a request with its command's own name, if they have another.
pub fn with_own_name(command: &Command, args: Args<'_>) -> Option<OwnedArgs> {
    let own = command.container.unwrap_or(command.spec).name.as_bytes();
    (command.id != 0 && !args.get(0)?.eq_ignore_ascii_case(own)).then(|| with_name(own, args))
}

/// The arguments with another first one.
pub fn with_name(name: &[u8], args: Args<'_>) -> OwnedArgs {
    let mut renamed = OwnedArgs::default();
    renamed.push(name);
    args.from(1).iter().for_each(|argument| renamed.push(argument));
    renamed
}
