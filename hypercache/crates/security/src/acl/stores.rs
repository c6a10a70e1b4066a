//! Store permissions: `db=`, `alldbs` and `resetdbs`, as in Valkey 9.1. `db=` also accepts store names.

use hypercache_command::Command;
use hypercache_command::spec::StoreAccess;
use hypercache_config::database;
use hypercache_resp::Args;
use hypercache_store::{Registry, Store};

use crate::acl::Fault;

/// The maximum length of a store name, in bytes.
const NAME_BYTES_MAX: usize = 64;

/// The node's stores and the one that the client has selected.
#[derive(Debug, Clone, Copy)]
pub struct Scope<'a> {
    /// The store registry. Without it, rules cannot be resolved to existing stores.
    pub registry: Option<&'a Registry>,
    /// The index of the selected store.
    pub selected: usize,
}

/// The stores that a selector allows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stores {
    all: bool,
    /// Sorted indexes and names. They are resolved when a command is checked, so the stores need not exist.
    named: Vec<Box<str>>,
}

impl Stores {
    /// All stores, including future ones.
    pub const ALL: Self = Self { all: true, named: Vec::new() };
    /// No stores.
    pub const NONE: Self = Self { all: false, named: Vec::new() };

    /// Parses the value of `db=`: a comma-separated list of indexes and names.
    pub fn parse(list: &[u8]) -> Result<Self, Fault> {
        let list = std::str::from_utf8(list).map_err(|_| Fault::Syntax)?;
        let is_name = |name: &&str| {
            (1..=NAME_BYTES_MAX).contains(&name.len())
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        if !list.split(',').all(|name| is_name(&name)) {
            return Err(Fault::Syntax);
        }
        let mut named: Vec<Box<str>> = list.split(',').map(Into::into).collect();
        named.sort_by_key(|name| (name.parse::<u64>().unwrap_or(u64::MAX), name.clone()));
        named.dedup();
        Ok(Self { all: false, named })
    }

    /// Whether all stores are allowed.
    pub fn is_all(&self) -> bool {
        self.all
    }

    /// The rule as text, or `None` for the default of all stores.
    pub fn text(&self) -> Option<String> {
        match (self.all, self.named.is_empty()) {
            (true, _) => None,
            (false, true) => Some("resetdbs".to_owned()),
            (false, false) => Some(format!("db={}", self.named.join(","))),
        }
    }

    pub(super) fn allows(&self, store: &Store) -> bool {
        let name = store.name();
        self.named.iter().any(|known| **known == name || known.parse() == Ok(store.index()))
    }

    /// The indexes of the listed stores that exist, or that are created on first use.
    pub(crate) fn indexes(&self, registry: &Registry) -> impl Iterator<Item = usize> {
        self.named.iter().filter_map(|known| {
            let number = database::number_in(known).map(|number| number.to_string());
            let unused = || registry.unused_database(number.as_deref().unwrap_or(known).as_bytes());
            registry.find(known.as_bytes()).map(Store::index).or_else(unused)
        })
    }

    /// Checks that the command accesses only allowed stores. The error is the index of the argument that
    /// names a denied store, or `None` if the command needs the selected store or all stores.
    pub(super) fn check(
        &self,
        command: &Command,
        args: Args<'_>,
        scope: Scope<'_>,
    ) -> Result<(), Option<usize>> {
        if self.all {
            return Ok(());
        }
        let found = |name: &[u8]| scope.registry.and_then(|registry| registry.find(name));
        let is_allowed = |name: &[u8]| {
            // A store that does not exist yet may be named if the rule lists it.
            let unused = scope.registry.and_then(|registry| registry.unused_database(name));
            let is_it = |known: &str| {
                known.as_bytes() == name || unused.is_some() && database::number_in(known) == unused
            };
            found(name).is_some_and(|store| self.allows(store)) || self.named.iter().any(|known| is_it(known))
        };
        let access = command.spec.store_access(args);
        if let Some(at) = access.named(args).find(|at| !is_allowed(&args[*at])) {
            return Err(Some(at));
        }
        let selected = scope.registry.and_then(|registry| registry.get(scope.selected));
        let is_permitted = match access {
            StoreAccess::None | StoreAccess::Named(_) => true,
            StoreAccess::All => false,
            StoreAccess::AllIf(condition) => !condition(args),
            StoreAccess::NamedOrSelected(_) if access.named(args).next().is_some() => true,
            StoreAccess::Selected | StoreAccess::NamedOrSelected(_) | StoreAccess::NamedAndSelected(_) => {
                selected.is_some_and(|store| self.allows(store))
            }
        };
        if is_permitted { Ok(()) } else { Err(None) }
    }
}

#[cfg(test)]
mod tests {
    use hypercache_command::spec::Run;
    use hypercache_command::table::table;
    use hypercache_config as config;
    use hypercache_data::keyspace::key::HashSeed;
    use hypercache_resp::OwnedArgs;

    use super::*;

    #[test]
    fn rules_are_parsed_and_formatted() {
        for (list, text) in [("0", "db=0"), ("10,2,2,pages,1", "db=1,2,10,pages")] {
            assert_eq!(Stores::parse(list.as_bytes()).unwrap().text().as_deref(), Some(text));
        }
        for wrong in ["", ",", "1,", "a b", "a~", "\u{e4}", &"a".repeat(65)] {
            assert_eq!(Stores::parse(wrong.as_bytes()), Err(Fault::Syntax), "{wrong}");
        }
        assert_eq!((Stores::ALL.text(), Stores::NONE.text().as_deref()), (None, Some("resetdbs")));
    }

    #[test]
    fn commands_stay_within_their_stores() {
        let stores = ["default", "pages", "other"].map(|name| config::Store::named(name.to_owned()));
        let registry = Registry::new(&stores, &config::Config::default().cache, HashSeed(7));
        let verdict = |rule: &str, selected: usize, line: &str| {
            let args = OwnedArgs::new(line.split(' '));
            let scope = Scope { registry: Some(&registry), selected };
            Stores::parse(rule.as_bytes()).unwrap().check(table().resolve(args.view()), args.view(), scope)
        };
        for (rule, selected, line, wanted) in [
            ("pages", 0, "PING", Ok(())),
            ("pages", 0, "INFO", Ok(())),
            ("pages", 0, "GET a", Err(None)),
            ("pages", 0, "DBSIZE", Err(None)),
            ("pages", 0, "WATCH a", Err(None)),
            ("pages", 0, "EVAL x 1 a", Err(None)),
            ("pages", 0, "SSUBSCRIBE a", Ok(())),
            ("pages", 1, "GET a", Ok(())),
            ("1", 1, "FLUSHDB", Ok(())),
            ("1", 1, "FLUSHALL", Err(None)),
            ("pages", 0, "SELECT 1", Ok(())),
            ("pages", 0, "SELECT pages", Ok(())),
            ("pages", 1, "SELECT 0", Err(Some(1))),
            ("pages", 1, "SELECT 9", Err(Some(1))),
            ("pages", 1, "MOVE a 0", Err(Some(2))),
            ("0", 1, "MOVE a 0", Err(None)),
            ("0,1", 1, "MOVE a 0", Ok(())),
            ("pages", 1, "COPY a b DB 0", Err(Some(4))),
            ("pages", 1, "COPY a b REPLACE db default", Err(Some(5))),
            ("pages", 1, "COPY a b", Ok(())),
            ("pages", 1, "SWAPDB 1 0", Err(Some(2))),
            ("pages", 1, "STORE DROP other", Err(Some(2))),
            ("pages", 1, "MRC", Ok(())),
            ("pages", 0, "MRC", Err(None)),
            ("pages", 0, "MRC pages", Ok(())),
            ("pages", 1, "MRC other", Err(Some(1))),
            ("pages", 0, "HOTKEYS TOP", Err(None)),
            ("pages", 0, "HOTKEYS TOP BY size STORE pages", Ok(())),
            ("pages", 1, "HOTKEYS TOP STORE pages store 2", Err(Some(5))),
            ("pages", 1, "HOTKEYS GET", Err(None)),
            ("pages", 1, "SLOWLOG GET", Err(None)),
            ("pages", 1, "COMMANDLOG GET 1 slow", Err(None)),
            ("pages", 1, "CLIENT TRACKING ON", Ok(())),
            ("pages", 1, "CLIENT TRACKING ON BCAST", Err(None)),
            ("pages", 1, "MONITOR", Err(None)),
            ("1", 1, "SYNC", Err(None)),
            ("1", 1, "PSYNC ? -1", Err(None)),
            ("1", 1, "REPLICAOF NO ONE", Err(None)),
            ("1", 1, "DEBUG DIGEST", Err(None)),
            ("1", 1, "DEBUG OBJECT a", Ok(())),
            ("pages", 1, "DEBUG RELOAD", Err(None)),
            ("pages", 1, "DEBUG LOADAOF", Err(None)),
            ("pages,new", 1, "STORE CREATE new", Ok(())),
        ] {
            assert_eq!(verdict(rule, selected, line), wanted, "{rule} in {selected}: {line}");
        }
        let args = OwnedArgs::new(["GET", "a"]);
        let (command, nowhere) = (table().resolve(args.view()), Scope { registry: None, selected: 0 });
        assert_eq!(Stores::parse(b"0").unwrap().check(command, args.view(), nowhere), Err(None));
        assert_eq!(Stores::ALL.check(command, args.view(), nowhere), Ok(()));
    }

    /// A new command that accesses no store belongs in this list. Any other needs `Flags::ADMIN` or `Spec::stores`.
    #[test]
    fn a_user_without_stores_may_run_only_the_listed_commands() {
        const ALLOWED: &str = "ACL|CAT ACL|GENPASS ACL|WHOAMI ASKING AUTH BULK|CANCEL BULK|LIST \
            BULK|STATUS CLIENT|CACHING CLIENT|CAPA CLIENT|COSTS \
            CLIENT|GETNAME CLIENT|GETREDIR CLIENT|ID CLIENT|INFO CLIENT|NO-EVICT CLIENT|NO-TOUCH CLIENT|REPLY \
            CLIENT|SETINFO CLIENT|SETNAME CLIENT|TRACECONTEXT CLIENT|TRACKING CLIENT|TRACKINGINFO CLUSTER|INFO \
            CLUSTER|KEYSLOT CLUSTER|LINKS CLUSTER|MYID CLUSTER|MYSHARDID CLUSTER|NODES CLUSTER|REPLICAS \
            CLUSTER|SHARDS CLUSTER|SLAVES CLUSTER|SLOT-STATS CLUSTER|SLOTS COMMAND COMMAND|COUNT COMMAND|DOCS \
            COMMAND|GETKEYS COMMAND|GETKEYSANDFLAGS COMMAND|INFO COMMAND|LIST CONFIG|GET DIAGNOSE DISCARD ECHO EXEC \
            FUNCTION|DELETE FUNCTION|DUMP FUNCTION|KILL FUNCTION|LIST FUNCTION|LOAD \
            FUNCTION|STATS HELLO INFO LASTSAVE LOLWUT MEMORY|DOCTOR MEMORY|MALLOC-STATS MEMORY|PURGE MEMORY|STATS \
            MODULE|LIST MULTI PING PREFIXES PSUBSCRIBE PUBLISH PUBSUB|CHANNELS PUBSUB|NUMPAT PUBSUB|NUMSUB \
            PUBSUB|SHARDCHANNELS PUBSUB|SHARDNUMSUB PUNSUBSCRIBE QUEUES QUIT READONLY READWRITE RESET ROLE SCRIPT|DEBUG \
            SCRIPT|EXISTS SCRIPT|KILL SCRIPT|LOAD SCRIPT|SHOW SENTINEL|CKQUORUM \
            SENTINEL|GET-MASTER-ADDR-BY-NAME SENTINEL|GET-PRIMARY-ADDR-BY-NAME SENTINEL|MASTER SENTINEL|MASTERS \
            SENTINEL|MYID SENTINEL|PRIMARIES SENTINEL|PRIMARY SENTINEL|REPLICAS SENTINEL|SENTINELS SENTINEL|SLAVES \
            SPUBLISH SSUBSCRIBE STORE|LIST SUBSCRIBE SUNSUBSCRIBE TIME UNSUBSCRIBE UNWATCH WAIT WAITAOF";
        let (args, scope) = (OwnedArgs::new(["1"; 8]), Scope { registry: None, selected: 0 });
        let runs = |command: &&Command| !matches!(command.spec.run, Run::Container | Run::Unknown);
        for command in table().all().iter().filter(runs).filter(|command| command.spec.name != "HELP") {
            let is_listed = ALLOWED.split(' ').any(|name| name == command.name);
            assert_eq!(Stores::NONE.check(command, args.view(), scope).is_ok(), is_listed, "{command:?}");
        }
    }
}
