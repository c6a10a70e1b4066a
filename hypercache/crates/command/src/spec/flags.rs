//! Command flags.

/// A command's properties and restrictions, as a bit set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Flags(u64);

impl Flags {
    /// No flags.
    pub(super) const NONE: Self = Self(0);
    /// Reads data and changes none.
    pub const READONLY: Self = Self(1);
    /// May change data.
    pub const WRITE: Self = Self(1 << 1);
    /// May allocate memory, so it is refused at the memory limit.
    pub const DENYOOM: Self = Self(1 << 2);
    /// Constant or logarithmic time.
    pub const FAST: Self = Self(1 << 3);
    /// An administrative command.
    pub const ADMIN: Self = Self(1 << 4);
    /// Allowed while data is loading.
    pub const LOADING: Self = Self(1 << 5);
    /// Allowed on a replica with stale data.
    pub const STALE: Self = Self(1 << 6);
    /// Not allowed in scripts.
    pub const NOSCRIPT: Self = Self(1 << 7);
    /// Allowed before authentication.
    pub const NO_AUTH: Self = Self(1 << 8);
    /// A Pub/Sub command.
    pub const PUBSUB: Self = Self(1 << 9);
    /// May block its client.
    pub const BLOCKING: Self = Self(1 << 10);
    /// The command's key positions depend on the arguments' values.
    pub const MOVABLEKEYS: Self = Self(1 << 11);
    /// Not shown to `MONITOR`.
    pub const SKIP_MONITOR: Self = Self(1 << 12);
    /// Not allowed inside `MULTI`.
    pub const NO_MULTI: Self = Self(1 << 13);

    /// Not a write command, but may still cause changes that are replicated.
    pub const MAY_REPLICATE: Self = Self(1 << 15);

    /// Allowed in RESP2 for a client that has subscribed.
    pub const SUBSCRIBED: Self = Self(1 << 14);

    /// Excluded from the slow log.
    pub const SKIP_SLOWLOG: Self = Self(1 << 20);

    /// Allowed only if the configuration enables it.
    pub const PROTECTED: Self = Self(1 << 21);
    /// Allowed while a script is overdue.
    pub const ALLOW_BUSY: Self = Self(1 << 16);

    /// Has an argument that may name a numbered database, which is created first if it is unused.
    pub const NAMES_DATABASE: Self = Self(1 << 22);

    /// The HTTP API may run it, like every data command. Not for script calls, which may never end. Subcommands inherit
    /// it.
    pub const HTTP: Self = Self(1 << 23);

    /// The command may slightly exceed a memory limit, because it reloads data that fitted. Not reported by `COMMAND`.
    pub const RELOADS: Self = Self(1 << 24);

    /// A data command that `admin::wrapped` runs, because it needs the session or the node. Not reported by `COMMAND`.
    pub const WRAPPED: Self = Self(1 << 25);

    /// A read that returns each result only once, so a node never sends it twice. Not reported by `COMMAND`.
    pub const CONSUMES: Self = Self(1 << 26);

    /// Pads a value up to an offset, so the request's size does not bound the memory that the command takes. Not
    /// reported by `COMMAND`.
    pub const PADS: Self = Self(1 << 27);

    /// Empties stores, which also drops their search indexes. Not reported by `COMMAND`.
    pub const FLUSHES: Self = Self(1 << 19);

    /// May be called without any key.
    pub const NO_MANDATORY_KEYS: Self = Self(1 << 17);

    /// Refused while a replica loads a full sync. The flag itself is not checked: such a command is refused because it
    /// never has `LOADING`.
    pub const NO_ASYNC_LOADING: Self = Self(1 << 18);

    // `COMMAND` reports none of the following.

    /// Affects all clients and has no audit event of its own, so it gets a general one.
    pub const AUDITED: Self = Self(1 << 28);
    /// Libraries send it on each new connection, to probe or prepare the server, so its errors may be harmless.
    /// Subcommands inherit it.
    pub const PROBE: Self = Self(1 << 29);
    /// Takes no path from the client, so an I/O error is a server-side failure. Subcommands inherit it.
    pub const WRITES_FILES: Self = Self(1 << 30);
    /// Never removes the TTL of a key that continues to exist.
    pub const KEEPS_TTL: Self = Self(1 << 32);
    /// Changes every store, not only the selected one.
    pub const EVERY_STORE: Self = Self(1 << 33);
    /// Exchanges the stores that its first two arguments name.
    pub const SWAPS_STORES: Self = Self(1 << 34);
    /// Updates access times even after `CLIENT NO-TOUCH`.
    pub const TOUCHES: Self = Self(1 << 35);
    /// Not a read, but a node may safely forward it twice. Subcommands inherit it.
    pub const IDEMPOTENT: Self = Self(1 << 36);
    /// Needs the current function libraries. Subcommands inherit it.
    pub const USES_LIBRARIES: Self = Self(1 << 37);
    /// Does not use up a preceding `CLIENT CACHING`. Subcommands inherit it.
    pub const KEEPS_CACHING: Self = Self(1 << 38);
    /// Neither reveals nor changes data, so it may run before the node has the cluster's users. Subcommands inherit it.
    pub const DIAGNOSTIC: Self = Self(1 << 39);
    /// Available on the Sentinel port, with all its subcommands.
    pub const SENTINEL: Self = Self(1 << 40);
    /// HTTP routes require permission for the command without running it, so renaming the command leaves them
    /// available.
    pub const PERMISSION_ONLY: Self = Self(1 << 41);
    /// Lists a node's hottest keys. The HTTP API merges the lists of all nodes.
    pub const RANKS_KEYS: Self = Self(1 << 42);
    /// A Redis server that propagates scripts as calls sorts this command's reply when a script calls it.
    pub const SORTED: Self = Self(1 << 43);
    /// Stores the current time, so it cannot run with the clock of a link to a Redis primary.
    pub const RECORDS_TIME: Self = Self(1 << 44);
    /// Only the link to a Redis primary creates it, so it is refused in that primary's stream.
    pub const LINK_ONLY: Self = Self(1 << 45);
    /// Earlier releases wrap it in `REPLAPPLY`, in their WALs.
    pub const LEGACY_APPLY: Self = Self(1 << 46);
    /// Has no subcommands in Redis, so an ACL rule may name any first argument.
    pub const ACL_ANY_ARGUMENT: Self = Self(1 << 47);
    /// May remove a JSON document's last member, after which Redis 8 deletes the key.
    pub const EMPTIES_JSON: Self = Self(1 << 48);
    /// A generic command that builds a new value, instead of accepting one of any type.
    pub const BUILDS_VALUE: Self = Self(1 << 49);
    /// A generic command whose second key must not exist, unless an option replaces it.
    pub const NEW_TARGET: Self = Self(1 << 50);
    /// As `DIAGNOSTIC`, but only without arguments other than `TEXT`.
    pub const DIAGNOSTIC_IF_BARE: Self = Self(1 << 51);
    /// No client rule refuses or delays the command, because a connection, replication or the operator depends on the
    /// command. Subcommands inherit this flag.
    pub const NO_RULES: Self = Self(1 << 52);
    /// A string or generic command that walks its values, unlike the others in these groups.
    pub const WALKS: Self = Self(1 << 63);

    /// These flags without those in `other`.
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// The union of both sets.
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether all flags of `other` are set.
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Whether at least one flag of `other` is set.
    pub const fn has_any(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    /// Redis's names of the flags that are set, in Redis's order.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        const NAMES: [(Flags, &str); 18] = [
            (Flags::WRITE, "write"),
            (Flags::READONLY, "readonly"),
            (Flags::DENYOOM, "denyoom"),
            (Flags::ADMIN, "admin"),
            (Flags::PUBSUB, "pubsub"),
            (Flags::NOSCRIPT, "noscript"),
            (Flags::BLOCKING, "blocking"),
            (Flags::LOADING, "loading"),
            (Flags::STALE, "stale"),
            (Flags::SKIP_MONITOR, "skip_monitor"),
            (Flags::SKIP_SLOWLOG, "skip_slowlog"),
            (Flags::FAST, "fast"),
            (Flags::NO_AUTH, "no_auth"),
            (Flags::NO_MANDATORY_KEYS, "no_mandatory_keys"),
            (Flags::NO_ASYNC_LOADING, "no_async_loading"),
            (Flags::NO_MULTI, "no_multi"),
            (Flags::MOVABLEKEYS, "movablekeys"),
            (Flags::ALLOW_BUSY, "allow_busy"),
        ];
        NAMES.into_iter().filter(move |(flag, _)| self.has(*flag)).map(|(_, name)| name)
    }
}
