//! The entry of one command in the table.

mod admin;
mod flags;
mod group;
mod keys;
mod route;

pub use admin::AdminHandler;
pub use admin::NodeCommand;
pub use admin::SessionCommand;
pub use flags::Flags;
pub use group::Group;
pub use keys::Keys;
pub use route::Merge;
pub use route::Route;

use crate::command::Context;
use crate::command::Outcome;
use crate::command::ReplyError;
use crate::resp::Args;
use crate::resp::ReplyWriter;
use crate::store::Registry;

/// A data handler: reads its arguments (the name at 0), works on the locked data, writes its reply.
pub type Handler = fn(&mut Context<'_>, Args<'_>, &mut ReplyWriter) -> Outcome;

/// Who runs a command. Only `Data` runs again when a log is replayed or a Raft entry applied, so only `Data` has to be
/// deterministic.
#[derive(Clone, Copy)]
pub enum Run {
    /// A function on data.
    Data(Handler),
    /// An admin command that reads or changes the state of its connection.
    Session(SessionCommand),
    /// An admin command that reads or changes the state of the node.
    Node(NodeCommand),
    /// Runs a script or function, or keeps them.
    Script(ScriptCommand),
    /// Does nothing without one of its subcommands.
    Container,
    /// Stands for names that are no command.
    Unknown,
}

/// Commands about scripts and functions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names of the commands")]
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
    /// Whether it changes libraries of functions.
    pub fn changes_libraries(self) -> bool {
        matches!(
            self,
            Self::FunctionLoad | Self::FunctionDelete | Self::FunctionFlush | Self::FunctionRestore
        )
    }

    /// Whether it calls a script or a function.
    pub fn is_call(self) -> bool {
        matches!(
            self,
            Self::Eval | Self::EvalRo | Self::EvalSha | Self::EvalShaRo | Self::FCall | Self::FCallRo
        )
    }
}

/// How a command that also touches another store tells which store, and the index of the key there.
pub type OtherStore = fn(Args<'_>, &Registry) -> Result<Option<(usize, usize)>, ReplyError>;

/// Whether a command with these arguments may touch any key of its store, beside those that they name.
pub type Roams = fn(Args<'_>) -> bool;

/// The entry of one command.
#[derive(Clone, Copy)]
pub struct Spec {
    /// Name in upper case; of a subcommand, its own name without the container's.
    pub name: &'static str,
    /// Arguments with the name (and container's name): exactly so many, or at least so many where negative.
    pub arity: i16,
    /// What it may do and what it needs.
    pub flags: Flags,
    /// Where its keys are.
    pub keys: Keys,
    /// Who runs it.
    pub run: Run,
    /// Its handler, if `run` is `Session` or `Node`.
    pub admin_handler: Option<AdminHandler>,
    /// Who answers it in a cluster; none: who has its keys, or the node that is asked where it names none.
    pub route: Option<Route>,
    /// Its subcommands.
    pub subcommands: &'static [Spec],
    /// Its family.
    pub group: Group,
    /// Redis version that brought it.
    pub since: &'static str,
    /// One sentence.
    pub summary: &'static str,
    /// Its arguments in Redis's notation, without the name; `syntax` reads it.
    pub syntax: &'static str,
    /// Running time in O-notation.
    pub complexity: &'static str,
    /// A second store that it touches.
    pub other_store: Option<OtherStore>,
    /// When it may touch any key of its store; none: never.
    pub roams: Option<Roams>,
    /// ACL categories beside those that follow from the rest.
    pub categories: [Option<&'static str>; 3],
    /// Whether it is in the ACL category of its group.
    pub has_group_category: bool,
    /// Whether it is one of those that can do harm.
    pub dangerous: bool,
}

impl Spec {
    const fn new(name: &'static str, arity: i16, group: Group, run: Run) -> Self {
        Self {
            name,
            arity,
            flags: Flags::NONE,
            keys: Keys::None,
            run,
            admin_handler: None,
            route: None,
            subcommands: &[],
            group,
            since: "1.0.0",
            summary: "",
            syntax: "",
            complexity: "O(1)",
            other_store: None,
            roams: None,
            categories: [None; 3],
            has_group_category: true,
            dangerous: false,
        }
    }

    /// A command that reads data.
    pub const fn read(name: &'static str, arity: i16, group: Group, handler: Handler) -> Self {
        Self::new(name, arity, group, Run::Data(handler)).with(Flags::READONLY)
    }

    /// A command that changes data.
    pub const fn write(name: &'static str, arity: i16, group: Group, handler: Handler) -> Self {
        Self::new(name, arity, group, Run::Data(handler)).with(Flags::WRITE)
    }

    /// A command that runs where data commands run and works on none.
    pub const fn apart(name: &'static str, arity: i16, group: Group, handler: Handler) -> Self {
        Self::new(name, arity, group, Run::Data(handler))
    }

    /// A command about scripts or functions.
    pub const fn script(name: &'static str, arity: i16, command: ScriptCommand) -> Self {
        Self::new(name, arity, Group::Scripting, Run::Script(command)).with(Flags::NOSCRIPT)
    }

    /// A command with subcommands.
    pub const fn container(name: &'static str, group: Group, subcommands: &'static [Spec]) -> Self {
        Self::new(name, -2, group, Run::Container).subcommands(subcommands).without_group_category()
    }

    /// What stands for names that are no command.
    pub const fn unknown() -> Self {
        Self::new("_OTHER", -1, Group::Server, Run::Unknown)
    }

    /// Gives it subcommands.
    pub const fn subcommands(mut self, subcommands: &'static [Spec]) -> Self {
        self.subcommands = subcommands;
        self
    }

    /// Adds flags.
    pub const fn with(mut self, flags: Flags) -> Self {
        self.flags = self.flags.and(flags);
        self
    }

    /// Takes flags away.
    pub const fn without(mut self, flags: Flags) -> Self {
        self.flags = self.flags.without(flags);
        self
    }

    /// Says where the keys are.
    pub const fn keys(mut self, keys: Keys) -> Self {
        self.keys = keys;
        self
    }

    /// Says who answers it in a cluster, where its keys do not tell.
    pub const fn route(mut self, route: Route) -> Self {
        self.route = Some(route);
        self
    }

    /// Puts it into another family.
    pub const fn group(mut self, group: Group) -> Self {
        self.group = group;
        self
    }

    /// Names a second store that it touches.
    pub const fn other_store(mut self, other_store: OtherStore) -> Self {
        self.other_store = Some(other_store);
        self
    }

    /// Says when it may touch any key of its store.
    pub const fn roams(mut self, roams: Roams) -> Self {
        self.roams = Some(roams);
        self
    }

    /// Puts it into one more ACL category, of three at the most, beside those that follow from the rest.
    pub const fn category(mut self, category: &'static str) -> Self {
        let mut at = 0;
        while self.categories[at].is_some() {
            at += 1;
        }
        self.categories[at] = Some(category);
        self
    }

    /// Takes it out of the ACL category of its group.
    pub const fn without_group_category(mut self) -> Self {
        self.has_group_category = false;
        self
    }

    /// Marks it as one that can do harm.
    pub const fn dangerous(mut self) -> Self {
        self.dangerous = true;
        self
    }

    /// Documents it: version, sentence, arguments, running time.
    pub const fn doc(
        mut self,
        since: &'static str,
        summary: &'static str,
        syntax: &'static str,
        complexity: &'static str,
    ) -> Self {
        self.since = since;
        self.summary = summary;
        self.syntax = syntax;
        self.complexity = complexity;
        self
    }

    /// Whether so many arguments fit.
    pub fn takes(&self, arguments: usize) -> bool {
        let wanted = self.arity.unsigned_abs().into();
        if self.arity < 0 { arguments >= wanted } else { arguments == wanted }
    }

    /// Who answers it in a cluster.
    pub fn answered_by(&self) -> Route {
        let by_keys = if self.keys == Keys::None { Route::Here } else { Route::Keys };
        self.route.unwrap_or(by_keys)
    }

    /// Whether those who have its keys answer it in a cluster, and nobody else.
    pub fn answered_by_keys(&self) -> bool {
        matches!(self.answered_by(), Route::Keys | Route::EachKey(_))
    }

    /// Whether it may touch any key of its store with these arguments.
    pub fn roams_with(&self, args: Args<'_>) -> bool {
        self.roams.is_some_and(|roams| roams(args))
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
