//! The stores that a command accesses. Store permissions read this.

use hypercache_resp::Args;
use smallvec::SmallVec;

/// Positions among a request's arguments.
pub type Positions = SmallVec<usize, 2>;

/// Finds the arguments that name a store. A position may be beyond the last argument.
type Finder = fn(Args<'_>) -> Positions;

/// The stores that a command accesses.
#[derive(Clone, Copy)]
pub enum StoreAccess {
    /// None, or it leaves the stores that the user may not access out of its reply.
    None,
    /// The selected store.
    Selected,
    /// All stores, or the node as a whole.
    All,
    /// All stores if the arguments meet this condition, otherwise none.
    AllIf(fn(Args<'_>) -> bool),
    /// The stores that it names.
    Named(Finder),
    /// The stores that it names, or the selected one if it names none.
    NamedOrSelected(Finder),
    /// The stores that it names, and the selected one.
    NamedAndSelected(Finder),
}

impl StoreAccess {
    /// The positions of the arguments that name a store.
    pub fn named(self, args: Args<'_>) -> impl Iterator<Item = usize> + use<> {
        let (positions, count) = match self {
            Self::Named(find) | Self::NamedOrSelected(find) | Self::NamedAndSelected(find) => {
                (find(args), args.len())
            }
            _ => (Positions::new(), 0),
        };
        positions.into_iter().filter(move |at| *at < count)
    }
}

/// Finds the argument at `AT`.
pub fn argument<const AT: usize>(_: Args<'_>) -> Positions {
    Positions::from([AT])
}

/// Finds the value of each `STORE` option, among pairs of option and value that begin at `FROM`.
pub fn store_options<const FROM: usize>(args: Args<'_>) -> Positions {
    (FROM + 1..args.len()).step_by(2).filter(|at| args[at - 1].eq_ignore_ascii_case(b"STORE")).collect()
}
