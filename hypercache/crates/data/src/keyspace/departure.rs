//! Reasons for removing an entry.

/// Why an entry was removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Departure {
    /// A command deleted the key or its last element.
    Deleted,
    /// The key expired.
    Expired,
    /// The key was evicted.
    Evicted,
}

impl Departure {
    /// All reasons, in declaration order.
    pub const ALL: [Self; 3] = [Self::Deleted, Self::Expired, Self::Evicted];

    /// The lowercase name.
    pub fn word(self) -> &'static str {
        match self {
            Self::Deleted => "deleted",
            Self::Expired => "expired",
            Self::Evicted => "evicted",
        }
    }
}
