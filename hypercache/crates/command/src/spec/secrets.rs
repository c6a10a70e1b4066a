//! The arguments of a command that are redacted wherever commands are displayed.

use std::borrow::Cow;

use hypercache_resp::Args;

use crate::spec::Positions;
use crate::table::table;

const REDACTED: &[u8] = b"(redacted)";

/// The positions of a command's secret arguments.
#[derive(Clone, Copy)]
pub enum Secrets {
    /// It has none.
    None,
    /// This argument and all after it.
    From(usize),
    /// Those that this function finds.
    At(fn(Args<'_>) -> Positions),
    /// The user name and password after `AUTH2`, and this many arguments after `AUTH`.
    AfterAuth(usize),
    /// Those of the command that begins at this argument.
    Nested(usize),
}

impl Secrets {
    /// Iterates lazily over the arguments, with secrets redacted.
    pub fn redact(self, args: Args<'_>) -> impl ExactSizeIterator<Item = Cow<'_, [u8]>> {
        let secrets = self.positions(args);
        let is_secret = move |at: usize| secrets.binary_search(&at).is_ok();
        args.iter()
            .enumerate()
            .map(move |(at, word)| Cow::Borrowed(if is_secret(at) { REDACTED } else { word }))
    }

    /// In ascending order.
    #[inline]
    fn positions(self, args: Args<'_>) -> Positions {
        match self {
            Self::None => Positions::new(),
            Self::From(first) => (first..args.len()).collect(),
            Self::At(find) => find(args),
            Self::AfterAuth(count) => {
                let taken = |at: usize| match &args[at] {
                    word if word.eq_ignore_ascii_case(b"AUTH") => count,
                    word if word.eq_ignore_ascii_case(b"AUTH2") => 2,
                    _ => 0,
                };
                // The word may also be the value of another option, so every occurrence counts.
                (1..args.len()).filter(|at| taken(at - 1) > 0 || *at > 1 && taken(at - 2) > 1).collect()
            }
            Self::Nested(first) => match table().resolve(args.from(first)).spec.secrets {
                // Only one level is resolved, so that a request cannot exhaust the stack.
                Self::Nested(_) => (first + 1..args.len()).collect(),
                inner => inner.positions(args.from(first)).into_iter().map(|at| first + at).collect(),
            },
        }
    }
}
