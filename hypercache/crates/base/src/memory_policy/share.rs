//! A fraction of a number of bytes.

/// A fraction between 0 and 1. It is displayed as it was defined, like `1/16`.
#[derive(Debug, Clone, Copy, derive_more::Display)]
#[display("{numerator}/{denominator}")]
pub struct Share {
    numerator: u64,
    denominator: u64,
}

impl Share {
    pub(super) const fn new(numerator: u64, denominator: u64) -> Self {
        assert!(0 < numerator && numerator <= denominator);
        Self { numerator, denominator }
    }

    pub(super) const fn percent(percent: u64) -> Self {
        Self::new(percent, 100)
    }

    pub(super) const fn one_in(denominator: u64) -> Self {
        Self::new(1, denominator)
    }

    pub(super) const fn halved(self) -> Self {
        Self::new(self.numerator, 2 * self.denominator)
    }

    /// This share of `bytes`. It divides first, so it cannot overflow.
    #[inline(always)]
    pub const fn of(self, bytes: u64) -> u64 {
        bytes / self.denominator * self.numerator
    }

    /// As `of`.
    #[inline(always)]
    pub const fn of_usize(self, bytes: usize) -> usize {
        self.of(bytes as u64) as usize
    }

    /// The least number of bytes of which this share is at least `part`.
    pub(super) const fn whole(self, part: u64) -> u64 {
        part.div_ceil(self.numerator).saturating_mul(self.denominator)
    }

    pub const fn ratio(self) -> f64 {
        self.numerator as f64 / self.denominator as f64
    }
}
