//! The positions of a command's keys among its arguments.

use hypercache_data::value::number;
use hypercache_resp::Args;

/// The positions of a command's keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keys {
    /// The command has no keys.
    None,
    /// From `first` to `last` in steps of `step`. A negative `last` counts from the end.
    Range {
        /// Index of the first key.
        first: usize,
        /// Index of the last key; -1 is the last argument.
        last: i32,
        /// Distance from one key to the next.
        step: usize,
    },
    /// `destination numkeys key [key ...]`. The destination is written, and the other keys are read.
    DestinationAndNumkeys,
    /// `numkeys key [key ...]`, starting at `at`.
    Numkeys {
        /// Index of `numkeys`.
        at: usize,
    },
    /// `numkeys key value [key value ...]`, starting at `at`.
    NumkeysPairs {
        /// Index of `numkeys`.
        at: usize,
    },
    /// The first half of the arguments after `STREAMS`, as in `XREAD`.
    AfterStreams,
    /// The first argument, which is read, and the one after the last `STORE` or `STOREDIST`, which is
    /// written.
    OneAndStored {
        /// Index of the first argument that may be one of these options.
        from: usize,
    },
    /// The keys of `SORT`: the first argument, which is read, and the one after the last `STORE` option,
    /// which is written.
    Sorted {
        /// Whether `STORE` is an option.
        stores: bool,
    },
    /// The third argument of `MIGRATE`, or all arguments after its `KEYS` option.
    Migrated,
}

impl Keys {
    /// One key, right after the name.
    pub const ONE: Self = Self::Range { first: 1, last: 1, step: 1 };
    /// One key, after a subcommand.
    pub const SECOND: Self = Self::Range { first: 2, last: 2, step: 1 };
    /// All arguments but the first one.
    pub const BUT_FIRST: Self = Self::Range { first: 2, last: -1, step: 1 };
    /// All arguments.
    pub const ALL: Self = Self::Range { first: 1, last: -1, step: 1 };
    /// Every other argument: key, value, key, value.
    pub const PAIRS: Self = Self::Range { first: 1, last: -1, step: 2 };
    /// All arguments but the last one.
    pub const BUT_LAST: Self = Self::Range { first: 1, last: -2, step: 1 };
    /// The first two arguments.
    pub const TWO: Self = Self::Range { first: 1, last: 2, step: 1 };

    /// The highest argument count, including the name, at which the first argument is the only key. 0 if the
    /// count never guarantees that.
    pub const fn arguments_of_one(self) -> usize {
        match self {
            Self::Range { first: 1, last: 1, .. } => usize::MAX,
            Self::Range { first: 1, last, step } if last < 0 => last.unsigned_abs() as usize + step,
            _ => 0,
        }
    }

    /// Whether the key positions depend on the arguments' values.
    pub const fn are_movable(self) -> bool {
        !matches!(self, Self::None | Self::Range { .. })
    }

    /// Indexes of the keys in `args`.
    pub fn positions(self, args: Args<'_>) -> impl Iterator<Item = usize> + use<> {
        let counted = |at: usize, step: usize| {
            let after = args.from(at + 1).len();
            let count = args.get(at).and_then(number::decimal).and_then(|count| usize::try_from(count).ok());
            // An invalid count yields no keys; the handler reports the error.
            let count = count.filter(|count| *count <= after / step).unwrap_or(0);
            (at + 1, at + 1 + count * step, step)
        };
        let destination = (self == Self::DestinationAndNumkeys && args.len() > 1).then_some(1);
        let (first, end, step) = match self {
            Self::AfterStreams => {
                let first = streams(args).unwrap_or(args.len());
                let half = args.len().saturating_sub(first) / 2;
                (first, first + half, 1)
            }
            Self::DestinationAndNumkeys => counted(2, 1),
            Self::Migrated => {
                migrated(args).map_or((3, 4.min(args.len()), 1), |first| (first, args.len(), 1))
            }
            Self::None => (0, 0, 1),
            Self::Range { first, last, step } => {
                let end = match usize::try_from(last) {
                    Ok(last) => (last + 1).min(args.len()),
                    Err(_) => (args.len() + 1).saturating_sub(last.unsigned_abs() as usize),
                };
                (first, end, step)
            }
            Self::Numkeys { at } => counted(at, 1),
            Self::NumkeysPairs { at } => counted(at, 2),
            Self::OneAndStored { .. } | Self::Sorted { .. } => (1, 2.min(args.len()), 1),
        };
        let stored = match self {
            Self::OneAndStored { from } => stored_key(args, from),
            Self::Sorted { stores: true } => sorted_key(args),
            _ => None,
        };
        destination.into_iter().chain((first..end).step_by(step)).chain(stored)
    }
}

/// Index of the argument after the last `STORE` or `STOREDIST` at or after `from`.
fn stored_key(args: Args<'_>, from: usize) -> Option<usize> {
    let (mut at, mut found) = (from, None);
    while at + 1 < args.len() {
        if args[at].eq_ignore_ascii_case(b"STORE") || args[at].eq_ignore_ascii_case(b"STOREDIST") {
            at += 1;
            found = Some(at);
        }
        at += 1;
    }
    found
}

/// Index of the first argument after `STREAMS`, skipping options as `XREAD` and `XREADGROUP` do. `None` if
/// `STREAMS` is missing, or is not followed by as many IDs as keys.
fn streams(args: Args<'_>) -> Option<usize> {
    let (at, _) = stream_options(args)?;
    let after = args.from(at + 1).len();
    (args[at].eq_ignore_ascii_case(b"STREAMS") && after > 0 && after.is_multiple_of(2)).then_some(at + 1)
}

/// The indexes of the first argument after the options of a stream read, and of the value of its last `BLOCK`.
pub(super) fn stream_options(args: Args<'_>) -> Option<(usize, Option<usize>)> {
    let (mut at, mut timeout) = (1, None);
    loop {
        at += match &args.get(at)?.to_ascii_uppercase()[..] {
            b"BLOCK" => {
                timeout = Some(at + 1);
                2
            }
            b"CLAIM" | b"COUNT" => 2,
            b"GROUP" => 3,
            b"NOACK" => 1,
            _ => return Some((at, timeout)),
        };
    }
}

/// Index of the argument after the last `STORE` option of `SORT`. Ignores a `STORE` that is the value of
/// another option.
fn sorted_key(args: Args<'_>) -> Option<usize> {
    let (mut at, mut found) = (2, None);
    while at + 1 < args.len() {
        let is = |word: &str| args[at].eq_ignore_ascii_case(word.as_bytes());
        at += if is("LIMIT") && at + 2 < args.len() {
            3
        } else if is("STORE") {
            found = Some(at + 1);
            2
        } else if is("BY") || is("GET") {
            2
        } else {
            1
        };
    }
    found
}

/// Index of the first argument after the option `KEYS` of `MIGRATE`.
fn migrated(args: Args<'_>) -> Option<usize> {
    let mut at = 6;
    loop {
        at += match args.get(at)?.to_ascii_uppercase().as_slice() {
            b"KEYS" => return Some(at + 1),
            b"AUTH" => 2,
            b"AUTH2" => 3,
            _ => 1,
        };
    }
}
