//! How a command accesses its keys, in the terms of Redis's key specifications.

use hypercache_resp::Args;

/// Whether a command reads or writes a key, and what it does to the data.
pub type KeyFlags = &'static [&'static str];

/// The flags of a command's keys. Key permissions and `COMMAND` read them.
#[derive(Clone, Copy)]
pub struct Access {
    first: KeyFlags,
    /// The flags of the other keys, if they differ.
    rest: Option<KeyFlags>,
    refine: Option<fn(Args<'_>) -> Access>,
}

impl Access {
    /// Reads only metadata, such as existence or length.
    pub const METADATA: Self = Self::of(&["RO"]);
    /// Returns or copies data.
    pub const READ: Self = Self::of(&["RO", "access"]);
    /// Only adds data.
    pub const INSERT: Self = Self::of(&["RW", "insert"]);
    /// Changes data without returning it.
    pub const UPDATE: Self = Self::of(&["RW", "update"]);
    /// Deletes data without returning it.
    pub const DELETE: Self = Self::of(&["RW", "delete"]);
    /// Changes data and may return it.
    pub const READ_UPDATE: Self = Self::of(&["RW", "access", "update"]);
    /// Deletes data and returns it.
    pub const POP: Self = Self::of(&["RW", "access", "delete"]);
    /// Replaces the whole value.
    pub const OVERWRITE: Self = Self::of(&["OW", "update"]);
    /// Writes a key only if it does not exist.
    pub const CREATE: Self = Self::of(&["OW", "insert"]);
    /// Removes the key.
    pub const REMOVE: Self = Self::of(&["RM", "delete"]);
    /// Moves an element from the first key to the second.
    pub const MOVE: Self = Self::POP.then(Self::INSERT);
    /// Replaces the first key with a result that is computed from the others.
    pub const STORE: Self = Self::OVERWRITE.then(Self::READ);
    /// Replaces the other keys with a result that is computed from the first.
    pub const COPY: Self = Self::READ.then(Self::OVERWRITE);
    /// Not a key, but routed like one in a cluster.
    pub const NOT_KEY: Self = Self::of(&["not_key"]);

    /// The same flags for all keys.
    pub const fn of(flags: KeyFlags) -> Self {
        Self { first: flags, rest: None, refine: None }
    }

    /// These flags for the first key, and `rest` for the others.
    pub const fn then(self, rest: Self) -> Self {
        Self { rest: Some(rest.first), ..self }
    }

    /// Makes these flags the worst case. `refine` finds those of a request.
    pub const fn or_less(self, refine: fn(Args<'_>) -> Self) -> Self {
        Self { refine: Some(refine), ..self }
    }

    /// The flags of the first key, and those of the others if they differ, as `COMMAND INFO` lists them.
    pub fn declared(self) -> Vec<Vec<&'static str>> {
        let variable = self.refine.map(|_| "variable_flags");
        let listed = |flags: KeyFlags| flags.iter().copied().chain(variable).collect();
        [self.first].into_iter().chain(self.rest).map(listed).collect()
    }

    /// The flags of a request's key number `index`.
    pub fn of_key(self, args: Args<'_>, index: usize) -> KeyFlags {
        let access = self.refine.map_or(self, |refine| refine(args));
        access.rest.filter(|_| index > 0).unwrap_or(access.first)
    }
}

/// Whether any of `args` is one of `words`, ignoring case.
pub fn has_option(args: Args<'_>, words: &[&str]) -> bool {
    args.iter().any(|option| words.iter().any(|word| option.eq_ignore_ascii_case(word.as_bytes())))
}
