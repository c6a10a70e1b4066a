//! The entry of one command in the table.

mod access;
mod admin;
mod flags;
mod group;
mod keys;
mod read_kind;
mod route;
mod secrets;
mod stores;
mod timeout;
mod tip;
mod usage;

pub use access::{Access, has_option};
pub use admin::{AdminHandler, ErasedHandler, NodeCommand, SessionCommand};
pub use flags::Flags;
pub use group::Group;
use hypercache_resp::{Args, ReplyWriter};
use hypercache_store::{Registry, Store};
pub use keys::Keys;
pub use read_kind::ReadKind;
pub use route::{Merge, Route};
pub use secrets::Secrets;
pub use stores::{Positions, StoreAccess, argument, store_options};
pub use timeout::Timeout;
pub use tip::Tip;
pub use usage::{Ttl, Usage};

use crate::context::wait::Unserved;
use crate::propagate::Propagate;
use crate::{Context, Outcome, ReplyError};

/// A data handler: reads its arguments (the name at 0), works on the locked data, writes its reply.
pub type Handler = fn(&mut Context<'_>, Args<'_>, &mut ReplyWriter) -> Outcome;

/// A `Handler` that calls `function` with further, constant arguments. It serves commands that differ only in those.
macro_rules! bind {
    ($function:path, $($argument:expr),+) => {
        |cx, args, reply| $function(cx, args, reply, $($argument),+)
    };
}
pub(crate) use bind;

/// How a command is executed. Only `Data` runs again, in WAL replay and on replicas, so only `Data` must be
/// deterministic.
#[derive(Clone, Copy)]
pub enum Run {
    /// A data handler.
    Data(Handler),
    /// An admin command that reads or changes the state of its connection.
    Session(SessionCommand),
    /// An admin command that reads or changes the state of the node.
    Node(NodeCommand),
    /// Runs or manages scripts and functions.
    Script(ScriptCommand),
    /// Does nothing without one of its subcommands.
    Container,
    /// The placeholder for unknown commands.
    Unknown,
}

/// Writes a command's reply from the parts that the leaders have sent. It may take long.
pub type Combine = fn((&Registry, &Store), Args<'_>, &[&[u8]], &mut ReplyWriter) -> Outcome;

/// Commands about scripts and functions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScriptCommand {
    Eval,
    EvalRo,
    EvalSha,
    EvalShaRo,
    FCall,
    FCallRo,
    FunctionDelete,
    FunctionDump,
    FunctionFlush,
    FunctionKill,
    FunctionList,
    FunctionLoad,
    FunctionRestore,
    FunctionStats,
    ScriptDebug,
    ScriptExists,
    ScriptFlush,
    ScriptKill,
    ScriptLoad,
    ScriptShow,
}

impl ScriptCommand {
    /// Whether it changes function libraries.
    #[inline]
    pub fn changes_libraries(self) -> bool {
        matches!(
            self,
            Self::FunctionLoad | Self::FunctionDelete | Self::FunctionFlush | Self::FunctionRestore
        )
    }

    /// Whether it calls a script or a function.
    #[inline]
    pub fn is_call(self) -> bool {
        matches!(
            self,
            Self::Eval | Self::EvalRo | Self::EvalSha | Self::EvalShaRo | Self::FCall | Self::FCallRo
        )
    }
}

/// For a command that also accesses another store, returns that store's index and the argument position of
/// the key in it.
pub type OtherStore = fn(Args<'_>, &Registry) -> Result<Option<(usize, usize)>, ReplyError>;

/// Whether a command with these arguments may access undeclared keys of its store.
pub type UndeclaredKeys = fn(Args<'_>) -> bool;

/// The entry of one command.
#[derive(Clone, Copy)]
pub struct Spec {
    /// The name in upper case. For a subcommand, it excludes the container's name.
    pub name: &'static str,
    /// The number of arguments, including the command and subcommand names. -N means at least N.
    pub arity: i16,
    /// Its properties and restrictions.
    pub flags: Flags,
    /// The positions of its keys.
    pub keys: Keys,
    /// How it accesses its keys. `key_access` has the default.
    pub access: Option<Access>,
    /// The stores that it accesses. `store_access` has the default.
    pub stores: Option<StoreAccess>,
    /// The arguments that are never displayed.
    pub secrets: Secrets,
    /// What Redis replicas receive for it. `propagate::is_verbatim` describes the default.
    pub propagate: Option<Propagate>,
    /// How it is executed.
    pub run: Run,
    /// Its handler, if `run` is `Session` or `Node`.
    pub admin_handler: Option<AdminHandler>,
    /// Which nodes run it in a cluster. By default, the leader of its keys, or the receiving node if it has
    /// none.
    pub route: Option<Route>,
    /// Builds its reply if `route` has `Merge::Combined`.
    pub combine: Option<Combine>,
    /// How a replica treats it, if it is a read of named keys.
    pub read_kind: ReadKind,
    /// Where its timeout is, if it waits for keys.
    pub timeout: Option<Timeout>,
    /// Its reply if the node that has forwarded it ends the wait.
    pub unserved: Unserved,
    /// Its tips for cluster clients.
    pub tips: &'static [Tip],
    /// How the statistics by key pattern count it.
    pub usage: Usage,
    /// Its subcommands.
    pub subcommands: &'static [Spec],
    /// Its family.
    pub group: Group,
    /// The Redis version that introduced it.
    pub since: &'static str,
    /// A one-sentence description.
    pub summary: &'static str,
    /// Its arguments in Redis's notation, without the name. The `syntax` module parses it.
    pub syntax: &'static str,
    /// Its time complexity.
    pub complexity: &'static str,
    /// Finds the second store that it accesses, if any.
    pub other_store: Option<OtherStore>,
    /// Decides whether it may access undeclared keys. `None` means never.
    pub undeclared_keys: Option<UndeclaredKeys>,
    /// ACL categories in addition to those that its group and flags imply.
    pub categories: [Option<&'static str>; 3],
    /// Whether it is in the ACL category of its group.
    pub has_group_category: bool,
    /// Whether it is in `@dangerous` even without the `ADMIN` flag.
    pub dangerous: bool,
}

impl Spec {
    const fn new(name: &'static str, arity: i16, group: Group, run: Run) -> Self {
        Self {
            name,
            arity,
            flags: Flags::NONE,
            keys: Keys::None,
            access: None,
            stores: None,
            secrets: Secrets::None,
            propagate: None,
            run,
            admin_handler: None,
            route: None,
            combine: None,
            read_kind: ReadKind::LeaderOnly,
            timeout: None,
            unserved: Unserved::NullArray,
            tips: &[],
            usage: Usage::Other,
            subcommands: &[],
            group,
            since: "1.0.0",
            summary: "",
            syntax: "",
            complexity: "O(1)",
            other_store: None,
            undeclared_keys: None,
            categories: [None; 3],
            has_group_category: true,
            dangerous: false,
        }
    }

    /// A command that reads data. Its first argument is its key, unless `keys` sets others.
    pub const fn read(name: &'static str, arity: i16, group: Group, handler: Handler) -> Self {
        Self::data(name, arity, group, handler).with(Flags::READONLY).keys(Keys::ONE)
    }

    /// Like `read`, for a command that changes data.
    pub const fn write(name: &'static str, arity: i16, group: Group, handler: Handler) -> Self {
        Self::data(name, arity, group, handler).with(Flags::WRITE).keys(Keys::ONE)
    }

    /// A command with a data handler, but with neither the `READONLY` nor the `WRITE` flag.
    pub const fn data(name: &'static str, arity: i16, group: Group, handler: Handler) -> Self {
        Self::new(name, arity, group, Run::Data(handler))
    }

    /// A command about scripts or functions.
    pub const fn script(name: &'static str, arity: i16, command: ScriptCommand) -> Self {
        Self::new(name, arity, Group::Scripting, Run::Script(command)).with(Flags::NOSCRIPT)
    }

    /// A command with subcommands. The arguments of an unknown subcommand are redacted.
    pub const fn container(name: &'static str, group: Group, subcommands: &'static [Spec]) -> Self {
        Self::new(name, -2, group, Run::Container)
            .subcommands(subcommands)
            .without_group_category()
            .secrets(Secrets::From(2))
    }

    /// The placeholder for unknown commands. Their arguments are redacted.
    pub const fn unknown() -> Self {
        Self::new("_OTHER", -1, Group::Server, Run::Unknown).secrets(Secrets::From(1))
    }

    /// Sets its subcommands.
    pub const fn subcommands(self, subcommands: &'static [Spec]) -> Self {
        Self { subcommands, ..self }
    }

    /// Adds flags.
    pub const fn with(mut self, flags: Flags) -> Self {
        self.flags = self.flags.and(flags);
        self
    }

    /// Removes flags.
    pub const fn without(mut self, flags: Flags) -> Self {
        self.flags = self.flags.without(flags);
        self
    }

    /// Sets the positions of its keys, and `MOVABLEKEYS` if they depend on the arguments.
    pub const fn keys(self, keys: Keys) -> Self {
        Self { keys, ..self }.with(if keys.are_movable() { Flags::MOVABLEKEYS } else { Flags::NONE })
    }

    /// Sets how it accesses its keys.
    pub const fn access(self, access: Access) -> Self {
        Self { access: Some(access), ..self }
    }

    /// Sets the stores that it accesses.
    pub const fn stores(self, stores: StoreAccess) -> Self {
        Self { stores: Some(stores), ..self }
    }

    /// Sets its secret arguments.
    pub const fn secrets(self, secrets: Secrets) -> Self {
        Self { secrets, ..self }
    }

    /// Sets what Redis replicas receive for it.
    pub const fn propagate(self, propagate: Propagate) -> Self {
        Self { propagate: Some(propagate), ..self }
    }

    /// Sets which nodes run it in a cluster, if its keys do not determine that.
    pub const fn route(self, route: Route) -> Self {
        Self { route: Some(route), ..self }
    }

    /// Makes all leaders run it. Each replies with the whole result, or with a bulk string for `combine`.
    pub const fn combined_by(self, combine: Combine) -> Self {
        Self { combine: Some(combine), ..self.route(Route::Holders(Merge::Combined)) }
    }

    /// Lets replicas serve it. It must not block or write, and its reply must depend only on replicated data.
    pub const fn on_replicas(self) -> Self {
        self.read_kind(ReadKind::Access)
    }

    /// Sets how a replica treats it.
    pub const fn read_kind(self, read_kind: ReadKind) -> Self {
        Self { read_kind, ..self }
    }

    /// Declares that it may wait for keys.
    pub const fn blocks(self, timeout: Timeout) -> Self {
        Self { timeout: Some(timeout), ..self.with(Flags::BLOCKING) }
    }

    /// Sets its reply to a wait that ends without data.
    pub const fn unserved(self, unserved: Unserved) -> Self {
        Self { unserved, ..self }
    }

    /// Sets its tips.
    pub const fn tips(self, tips: &'static [Tip]) -> Self {
        Self { tips, ..self }
    }

    /// Sets how the statistics by key pattern count it.
    pub const fn usage(self, usage: Usage) -> Self {
        Self { usage, ..self }
    }

    /// Sets its group.
    pub const fn group(self, group: Group) -> Self {
        Self { group, ..self }
    }

    /// Sets the function that finds the second store that it accesses.
    pub const fn other_store(self, other_store: OtherStore) -> Self {
        Self { other_store: Some(other_store), ..self }
    }

    /// Sets the function that decides whether it may access undeclared keys.
    pub const fn undeclared_keys(self, undeclared_keys: UndeclaredKeys) -> Self {
        Self { undeclared_keys: Some(undeclared_keys), ..self }
    }

    /// Adds an ACL category to those that its group and flags imply. At most three can be added.
    pub const fn category(mut self, category: &'static str) -> Self {
        let mut at = 0;
        while self.categories[at].is_some() {
            at += 1;
        }
        self.categories[at] = Some(category);
        self
    }

    /// Removes it from the ACL category of its group.
    pub const fn without_group_category(mut self) -> Self {
        self.has_group_category = false;
        self
    }

    /// Adds it to `@dangerous`.
    pub const fn dangerous(mut self) -> Self {
        self.dangerous = true;
        self
    }

    /// Sets its documentation.
    pub const fn doc(
        self,
        since: &'static str,
        summary: &'static str,
        syntax: &'static str,
        complexity: &'static str,
    ) -> Self {
        Self { since, summary, syntax, complexity, ..self }
    }

    /// Sets the documentation of a container.
    pub const fn container_doc(self, since: &'static str, summary: &'static str) -> Self {
        self.doc(since, summary, "", "Depends on subcommand.")
    }

    /// Whether this number of arguments matches its arity.
    pub fn takes(&self, arguments: usize) -> bool {
        let wanted = self.arity.unsigned_abs().into();
        if self.arity < 0 { arguments >= wanted } else { arguments == wanted }
    }

    /// How it accesses its keys. By default a command reads them, and a write also changes them.
    pub fn key_access(&self) -> Access {
        self.access.unwrap_or(if self.flags.has(Flags::WRITE) { Access::READ_UPDATE } else { Access::READ })
    }

    /// The stores that it accesses with these arguments. By default, an `ADMIN` command without keys affects the
    /// whole node.
    pub fn store_access(&self, args: Args<'_>) -> StoreAccess {
        self.stores.unwrap_or_else(|| match self.run {
            _ if self.keys.positions(args).next().is_some() => StoreAccess::Selected,
            _ if self.flags.has(Flags::ADMIN) => StoreAccess::All,
            Run::Data(_) => StoreAccess::Selected,
            _ => StoreAccess::None,
        })
    }

    /// Which nodes run it in a cluster.
    pub fn answered_by(&self) -> Route {
        let by_keys = if self.keys == Keys::None { Route::Here } else { Route::Keys };
        self.route.unwrap_or(by_keys)
    }

    /// Whether only the leaders of its keys run it in a cluster.
    pub fn answered_by_keys(&self) -> bool {
        matches!(self.answered_by(), Route::Keys | Route::EachKey(_))
    }

    /// Whether it may access undeclared keys of its store with these arguments.
    pub fn uses_undeclared_keys(&self, args: Args<'_>) -> bool {
        self.undeclared_keys.is_some_and(|undeclared_keys| undeclared_keys(args))
    }

    /// Whether a request may add far more data than it contains: by an offset, by a capacity, or from another key.
    pub fn may_outgrow(&self, args: Args<'_>) -> bool {
        self.flags.has(Flags::DENYOOM)
            && (self.flags.has(Flags::PADS)
                || matches!(
                    self.group,
                    Group::Bitmap | Group::Bloom | Group::Cuckoo | Group::Cms | Group::TopK
                )
                || self.keys.positions(args).nth(1).is_some())
    }

    /// The flags that clients see. Internally, `BLOCKING` marks only the commands that wait for keys.
    pub fn reported_flags(&self) -> Flags {
        match self.run {
            Run::Node(NodeCommand::Wait | NodeCommand::WaitAof) => self.flags.and(Flags::BLOCKING),
            _ => self.flags,
        }
    }

    /// Names of its ACL categories, without `@`.
    pub fn categories(&self) -> Vec<&'static str> {
        let flags = self.reported_flags();
        let speed = if flags.has(Flags::FAST) { "fast" } else { "slow" };
        let when = |flag: Flags, name: &'static str| flags.has(flag).then_some(name);
        let dangerous = (self.dangerous || flags.has(Flags::ADMIN)).then_some("dangerous");
        let own =
            [self.group.category().filter(|_| self.has_group_category)].into_iter().chain(self.categories);
        let found = [
            // Permission to read does not include permission to run scripts.
            when(Flags::READONLY, "read").filter(|_| self.group != Group::Scripting),
            when(Flags::WRITE, "write"),
            when(Flags::ADMIN, "admin"),
            dangerous,
            when(Flags::PUBSUB, "pubsub"),
            when(Flags::BLOCKING, "blocking"),
            Some(speed),
        ];
        own.chain(found).flatten().collect()
    }
}
