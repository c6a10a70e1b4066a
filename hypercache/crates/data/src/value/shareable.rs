//! Containers that can share their content with a reader in constant time.
//!
//! While the content is shared it is immutable, and writes go to an overlay. The overlay is merged back when
//! the last reader is gone. A container that is not shared has no memory overhead.

pub mod bytes;
pub mod deque;

use std::fmt::Debug;
use std::sync::Arc;

/// The changes that a write merges, if no reader is left.
const MERGED_PER_WRITE: usize = 16;

/// The changes to a shared container.
pub trait Overlay: Clone + Debug {
    /// The container.
    type Base: Clone + Debug + Default;

    /// No changes.
    fn new(base: &Self::Base) -> Self;

    /// Moves about `budget` changes into the container. Returns whether none are left.
    fn merge(&mut self, base: &mut Self::Base, budget: usize) -> bool;
}

/// The result of an attempt to merge an overlay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Merge {
    /// Nothing is shared any more.
    Done,
    /// A reader still needs the old content.
    Blocked,
    /// More can be merged now.
    Partial,
}

/// Shared content and the changes to it.
#[derive(Debug, Clone)]
pub struct Layers<O: Overlay> {
    pub(super) base: Arc<O::Base>,
    pub(super) overlay: O,
}

/// A container of the type `O::Base`.
#[derive(Debug)]
pub enum Shareable<O: Overlay> {
    /// Written in place.
    Own(O::Base),
    /// Written through an overlay.
    Shared(Box<Layers<O>>),
}

impl<O: Overlay> Shareable<O> {
    /// Returns a view of the present content, which later writes do not affect.
    pub(super) fn share(&mut self) -> Self {
        self.merge(usize::MAX);
        match self {
            Self::Shared(layers) => Self::Shared(layers.clone()),
            Self::Own(own) => {
                let layers = Box::new(Layers { overlay: O::new(own), base: Arc::new(std::mem::take(own)) });
                *self = Self::Shared(layers.clone());
                Self::Shared(layers)
            }
        }
    }

    /// Merges about `budget` changes, unless a view still exists.
    #[cold]
    pub(super) fn merge(&mut self, budget: usize) -> Merge {
        let Self::Shared(layers) = self else { return Merge::Done };
        let Some(base) = Arc::get_mut(&mut layers.base) else { return Merge::Blocked };
        if !layers.overlay.merge(base, budget) {
            return Merge::Partial;
        }
        *self = Self::Own(std::mem::take(base));
        Merge::Done
    }

    /// Must precede each write, so that an overlay disappears even if no capture merges it.
    #[inline]
    pub(super) fn for_write(&mut self) -> &mut Self {
        if self.is_shared() {
            self.merge(MERGED_PER_WRITE);
        }
        self
    }

    #[inline]
    pub(super) fn is_shared(&self) -> bool {
        matches!(self, Self::Shared(_))
    }

    /// The container without the overlay.
    #[inline]
    pub(super) fn base(&self) -> &O::Base {
        match self {
            Self::Own(own) => own,
            Self::Shared(layers) => &layers.base,
        }
    }
}

impl<O: Overlay> Default for Shareable<O> {
    fn default() -> Self {
        Self::Own(O::Base::default())
    }
}

/// A deep copy. Two keys that shared their content could never merge their overlays.
impl<O: Overlay> Clone for Shareable<O> {
    fn clone(&self) -> Self {
        let mut copy = self.base().clone();
        if let Self::Shared(layers) = self {
            layers.overlay.clone().merge(&mut copy, usize::MAX);
        }
        Self::Own(copy)
    }
}
