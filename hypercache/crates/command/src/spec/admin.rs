//! What the command table knows about admin commands. Their entries and handlers are in `admin`, a higher
//! layer.

use std::any::Any;

use crate::spec::{Flags, Group, Run, Spec};

/// The handler of an admin command.
#[derive(Clone, Copy)]
pub enum AdminHandler {
    /// Lists the subcommands of the entry's container.
    Help,
    Erased(&'static dyn ErasedHandler),
}

/// Implemented only by the `Handler` types of `command-dispatch` and `admin`, which this layer cannot name.
pub trait ErasedHandler: Any + Send + Sync {}

/// Tags the session commands that the dispatcher, routing or access control must recognize. A new command is
/// `Other`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionCommand {
    Auth,
    ClientInfo,
    ClientSetName,
    ClientTracking,
    Discard,
    Echo,
    Exec,
    Hello,
    Monitor,
    Multi,
    PSubscribe,
    PUnsubscribe,
    Ping,
    Quit,
    Reset,
    SSubscribe,
    SUnsubscribe,
    Select,
    Subscribe,
    Unsubscribe,
    Unwatch,
    Watch,
    Other,
}

/// Tags the node commands that the connection, routing or access control must recognize. A new command is
/// `Other`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeCommand {
    ClientKill,
    ClientList,
    ClientPause,
    ClientUnblock,
    ClientUnpause,
    FtCreate,
    FtDropIndex,
    Publish,
    PubSubNumPat,
    ReplConf,
    ReplicaOf,
    SPublish,
    Sync,
    Wait,
    WaitAof,
    Other,
}

impl Spec {
    /// The base of all admin entries: an untagged node command that also runs while data is loading.
    const fn admin(name: &'static str, arity: i16, handler: AdminHandler) -> Self {
        let spec = Self::new(name, arity, Group::Server, Run::Node(NodeCommand::Other));
        Self { admin_handler: Some(handler), ..spec }.with(Flags::LOADING.and(Flags::STALE))
    }

    /// The entry of a command that reads or changes the state of the node.
    pub const fn node(name: &'static str, arity: i16, handler: &'static dyn ErasedHandler) -> Self {
        Self::admin(name, arity, AdminHandler::Erased(handler))
    }

    /// The entry of a command that reads or changes the state of its connection.
    pub const fn session(name: &'static str, arity: i16, handler: &'static dyn ErasedHandler) -> Self {
        Self::node(name, arity, handler)
            .session_tag(SessionCommand::Other)
            .group(Group::Connection)
            .with(Flags::NOSCRIPT)
    }

    /// The `HELP` subcommand of a container, introduced by Redis version `since`.
    pub const fn help(since: &'static str) -> Self {
        let summary = "Returns helpful text about the different subcommands.";
        Self::admin("HELP", 2, AdminHandler::Help).doc(since, summary, "", "O(1)")
    }

    /// Makes an admin entry a session command with this tag.
    pub const fn session_tag(self, tag: SessionCommand) -> Self {
        Self { run: Run::Session(tag), ..self }
    }

    /// Makes an admin entry a node command with this tag.
    pub const fn node_tag(self, tag: NodeCommand) -> Self {
        Self { run: Run::Node(tag), ..self }
    }
}
