//! The handler type of admin commands, and the link between a table entry and its handler.
//!
//! `command` is a lower layer and cannot name sessions or the node's state. An entry therefore stores its handler as
//! `dyn Any`. `Handler::of` downcasts it.

use std::any::Any;

use hypercache_command::spec::{AdminHandler, ErasedHandler, Flags, Spec};
use hypercache_command::{Call, ReplyError};
pub use hypercache_command_dispatch::{Outcome, ok};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::Session;

use crate::shared_state::Editor;
use crate::{NodeState, help, shared_state};

/// What an admin handler works on.
pub struct Context<'a> {
    /// The request, which a blocking handler needs to park its client.
    pub call: &'a Call<'a>,
    pub session: &'a mut Session,
    pub node: &'a NodeState,
}

/// Reads the arguments (the name is at index 0) and writes the reply.
type Function = fn(&mut Context<'_>, Args<'_>, &mut ReplyWriter) -> Outcome;

/// Commits a change to the cluster metadata. It may run on its own thread, so it has no access to the session.
pub type ClusterEdit = fn(Args<'_>, &Editor, &NodeState, &mut ReplyWriter) -> Result<(), ReplyError>;

/// Whether a request with these arguments changes the cluster metadata.
type Condition = fn(Args<'_>) -> bool;

/// The code of one admin command.
pub struct Handler {
    function: Function,
    cluster_edit: Option<(Condition, ClusterEdit)>,
}

impl ErasedHandler for Handler {}

impl Handler {
    pub const fn new(function: Function) -> Self {
        Self { function, cluster_edit: None }
    }

    /// In a cluster, runs `edit` instead. For commands that change the users, which are cluster metadata.
    pub const fn with_cluster_edit(self, edit: ClusterEdit) -> Self {
        self.with_cluster_edit_if(|_| true, edit)
    }

    /// As `with_cluster_edit`, for the requests that meet `condition`.
    pub const fn with_cluster_edit_if(self, condition: Condition, edit: ClusterEdit) -> Self {
        Self { cluster_edit: Some((condition, edit)), ..self }
    }

    /// The handler of an entry, or none if the entry is not an admin command.
    pub(super) fn of(spec: &Spec) -> Option<&'static Self> {
        const HELP: &Handler = &Handler::new(help::help);
        match spec.admin_handler? {
            AdminHandler::Help => Some(HELP),
            AdminHandler::Erased(handler) => (handler as &dyn Any).downcast_ref(),
        }
    }

    /// The edit that a request with these arguments makes in a cluster, if any.
    pub(super) fn cluster_edit(&self, args: Args<'_>) -> Option<ClusterEdit> {
        self.cluster_edit.and_then(|(condition, edit)| condition(args).then_some(edit))
    }
}

/// The entry of a node command that is in `@admin` and refused in scripts.
pub const fn admin(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    Spec::node(name, arity, handler).with(Flags::ADMIN.and(Flags::NOSCRIPT))
}

/// As `admin`, and also refused while the data is loading or stale.
pub const fn admin_after_load(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    admin(name, arity, handler).without(Flags::LOADING.and(Flags::STALE))
}

/// Runs an admin command.
///
/// # Errors
/// The handler's error, or an unknown-command error if the call is not an admin command.
pub fn run(call: &Call<'_>, session: &mut Session, node: &NodeState, reply: &mut ReplyWriter) -> Outcome {
    let handler = Handler::of(call.command.spec).ok_or_else(|| ReplyError::unknown_command(call.args))?;
    if handler.cluster_edit(call.args).is_some() && shared_state::cluster_of(node).is_some() {
        shared_state::run(call, session, node, reply)
    } else {
        (handler.function)(&mut Context { call, session, node }, call.args, reply)
    }
}

#[cfg(test)]
mod tests {
    use hypercache_command::spec::{NodeCommand, Run, SessionCommand};
    use hypercache_command::table::table;

    use super::*;

    #[test]
    fn exactly_the_session_and_node_commands_have_a_handler() {
        for command in table().all() {
            let is_admin = matches!(command.spec.run, Run::Session(_) | Run::Node(_));
            let has_handler = Handler::of(command.spec).is_some()
                || hypercache_command_dispatch::Handler::of(command.spec).is_some();
            assert_eq!(has_handler, is_admin, "{}", command.name);
        }
    }

    #[test]
    fn a_tag_is_the_name_of_its_command() {
        let mut tagged = 0;
        for command in table().all() {
            let tag = match command.spec.run {
                Run::Session(tag) if tag != SessionCommand::Other => format!("{tag:?}"),
                Run::Node(tag) if tag != NodeCommand::Other => format!("{tag:?}"),
                _ => continue,
            };
            assert_eq!(tag.to_ascii_uppercase(), command.name.replace(['|', '.'], ""));
            tagged += 1;
        }
        assert_eq!(tagged, 37, "every tag except `Other` belongs to one entry");
    }
}
