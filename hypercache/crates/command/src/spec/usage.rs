//! What applications use a command for, in the statistics by key pattern.

use hypercache_diagnosis_workload::prefixes::Figure;
use hypercache_resp::Args;

use crate::spec::has_option;

/// What a command does to a key, and where its value and its TTL are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    /// It counts only as a read or a write.
    Other,
    Get,
    /// A `Get` with TTL options after the key.
    GetEx,
    /// Stores all arguments after the key.
    Put,
    /// A `Put` with a TTL before the value.
    PutFor(Ttl),
    /// A `Put` of alternating keys and values.
    PutPairs,
    /// A `Put` that returns the old value.
    GetSet,
    /// A `Put` of one value, followed by the options of `SET`.
    Set,
    /// A `Put` that happens only if the key does not exist.
    Claim,
    ClaimPairs,
    Check,
    /// A `Check` of the key itself, so its miss is a cache miss.
    Exists,
    Count,
    /// A `Count` that does not return the count.
    BlindCount,
    Push,
    Pop,
    Add,
    Remove,
    Trim,
    Delete,
    Expire(Ttl),
}

impl Usage {
    /// The figure that counts a request.
    pub fn figure(self, args: Args<'_>) -> Option<Figure> {
        Some(match self {
            Self::Other => return None,
            Self::Get | Self::GetEx => Figure::Gets,
            Self::Set if has_option(args.from(3), &["NX"]) => Figure::Claims,
            Self::Put | Self::PutFor(_) | Self::PutPairs | Self::GetSet | Self::Set => Figure::Puts,
            Self::Claim | Self::ClaimPairs => Figure::Claims,
            Self::Check | Self::Exists => Figure::Checks,
            Self::Count | Self::BlindCount => Figure::Counts,
            Self::Push => Figure::Pushes,
            Self::Pop => Figure::Pops,
            Self::Add => Figure::Adds,
            Self::Remove => Figure::Removals,
            Self::Trim => Figure::Trims,
            Self::Delete => Figure::Deletes,
            Self::Expire(_) => Figure::Expires,
        })
    }
}

/// The form of an expiry argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ttl {
    pub(crate) unit_ms: u64,
    pub(crate) is_absolute: bool,
}

impl Ttl {
    pub const EX: Self = Self { unit_ms: 1000, is_absolute: false };
    pub const PX: Self = Self { unit_ms: 1, is_absolute: false };
    pub const EXAT: Self = Self { is_absolute: true, ..Self::EX };
    pub const PXAT: Self = Self { is_absolute: true, ..Self::PX };
    /// The options that select each form.
    pub(crate) const OPTIONS: [(&str, Self); 4] =
        [("EX", Self::EX), ("PX", Self::PX), ("EXAT", Self::EXAT), ("PXAT", Self::PXAT)];

    /// The time from which its amounts count.
    #[inline]
    pub(crate) fn base(self, now: u64) -> u64 {
        if self.is_absolute { 0 } else { now }
    }

    /// The Unix time in milliseconds that `amount` stands for, or `None` on overflow.
    #[inline]
    pub(crate) fn deadline(self, amount: i64, now: u64) -> Option<i64> {
        amount.checked_mul(self.unit_ms.cast_signed())?.checked_add(self.base(now).cast_signed())
    }
}
