//! Addition within bounds, for integers and floating-point numbers.

use std::borrow::Cow;

use hypercache_data::value::number;
use hypercache_data::value::string::StrRef;
use hypercache_resp::ReplyWriter;

use crate::args::float;
use crate::{ReplyError, error};

const CROSSED_BOUNDS: ReplyError = ReplyError::err("LBOUND can't be greater than UBOUND");
const INFINITE_VALUE: ReplyError = ReplyError::err("value cannot be Infinity");
const APPLIED_OVERFLOW: ReplyError = ReplyError::err("applied increment would overflow");
const APPLIED_INFINITE: ReplyError = ReplyError::err("applied increment would be Infinity");

/// The type of a counter.
pub(super) trait Number<'a>: Sized {
    const ZERO: Self;
    const LOWEST: Self;
    const HIGHEST: Self;
    /// The keyspace event of an increment.
    const EVENT: &'static str;

    /// Parses an argument. The error calls it `name`.
    fn parse(text: &'a [u8], name: &str) -> Result<Self, ReplyError>;
    fn of_value(value: StrRef<'_>) -> Result<Self, ReplyError>;
    fn as_value(&self) -> StrRef<'_>;
    fn write(&self, reply: &mut ReplyWriter);
    fn is_below(&self, other: &Self) -> bool;
    /// Returns `None` on overflow.
    fn plus(&self, other: &Self) -> Option<Self>;
    fn minus(&self, other: &Self) -> Result<Self, ReplyError>;

    /// The same number, in the notation of a computed result.
    fn canonical(&self) -> Result<Self, ReplyError> {
        self.minus(&Self::ZERO)
    }
}

/// The inclusive range of a result.
pub(super) struct Bounds<N> {
    lower: N,
    upper: N,
}

impl<'a, N: Number<'a>> Bounds<N> {
    pub(super) fn parse(lower: Option<&'a [u8]>, upper: Option<&'a [u8]>) -> Result<Self, ReplyError> {
        let lower = lower.map_or(Ok(N::LOWEST), |text| N::parse(text, "LBOUND"))?;
        let upper = upper.map_or(Ok(N::HIGHEST), |text| N::parse(text, "UBOUND"))?;
        if upper.is_below(&lower) { Err(CROSSED_BOUNDS) } else { Ok(Self { lower, upper }) }
    }

    /// Returns the result and its difference from `old`, or `None` if it is out of bounds and does not
    /// saturate.
    pub(super) fn add(&self, old: &N, amount: &N, saturates: bool) -> Result<Option<(N, N)>, ReplyError> {
        let within = match old.plus(amount) {
            Some(sum) if sum.is_below(&self.lower) => Err(&self.lower),
            Some(sum) if self.upper.is_below(&sum) => Err(&self.upper),
            Some(sum) => Ok(sum),
            None if amount.is_below(&N::ZERO) => Err(&self.lower),
            None => Err(&self.upper),
        };
        let result = match within {
            Ok(sum) => sum,
            Err(bound) if saturates => bound.canonical()?,
            Err(_) => return Ok(None),
        };
        let applied = result.minus(old)?;
        Ok(Some((result, applied)))
    }
}

impl Number<'_> for i64 {
    const ZERO: Self = 0;
    const LOWEST: Self = Self::MIN;
    const HIGHEST: Self = Self::MAX;
    const EVENT: &'static str = "incrby";

    fn parse(text: &[u8], name: &str) -> Result<Self, ReplyError> {
        number::decimal(text)
            .ok_or_else(|| ReplyError::text(format!("{name} is not an integer or out of range")))
    }

    fn of_value(value: StrRef<'_>) -> Result<Self, ReplyError> {
        value.integer().ok_or(error::NOT_AN_INTEGER)
    }

    fn as_value(&self) -> StrRef<'_> {
        StrRef::Int(*self)
    }

    fn write(&self, reply: &mut ReplyWriter) {
        reply.integer(*self);
    }

    fn is_below(&self, other: &Self) -> bool {
        self < other
    }

    fn plus(&self, other: &Self) -> Option<Self> {
        self.checked_add(*other)
    }

    fn minus(&self, other: &Self) -> Result<Self, ReplyError> {
        self.checked_sub(*other).ok_or(APPLIED_OVERFLOW)
    }
}

/// A number with its digits, which are added in decimal as `INCRBYFLOAT` adds them.
pub(super) struct Float<'a> {
    text: Cow<'a, [u8]>,
    nearest: f64,
}

impl Float<'_> {
    pub(super) fn finite(self) -> Option<Self> {
        self.nearest.is_finite().then_some(self)
    }

    fn plus_text(&self, other: &[u8]) -> Option<Self> {
        let text = number::add_decimal(&self.text, other)?.into_bytes();
        Some(Self { nearest: number::float(&text)?, text: text.into() })
    }
}

impl<'a> Number<'a> for Float<'a> {
    const ZERO: Self = Self { text: Cow::Borrowed(b"0"), nearest: 0.0 };
    const LOWEST: Self = Self { text: Cow::Borrowed(b"-1.7976931348623157e308"), nearest: f64::MIN };
    const HIGHEST: Self = Self { text: Cow::Borrowed(b"1.7976931348623157e308"), nearest: f64::MAX };
    const EVENT: &'static str = "incrbyfloat";

    fn parse(text: &'a [u8], name: &str) -> Result<Self, ReplyError> {
        let invalid = || ReplyError::text(format!("{name} is not a valid float"));
        Ok(Self { text: text.into(), nearest: number::float(text).ok_or_else(invalid)? })
    }

    fn of_value(value: StrRef<'_>) -> Result<Self, ReplyError> {
        let text = value.bytes();
        Self { nearest: float(&text)?, text: text.into_owned().into() }.finite().ok_or(INFINITE_VALUE)
    }

    fn as_value(&self) -> StrRef<'_> {
        StrRef::new(&self.text)
    }

    fn write(&self, reply: &mut ReplyWriter) {
        reply.decimal(&self.text);
    }

    fn is_below(&self, other: &Self) -> bool {
        // The digits can distinguish numbers that round to the same double.
        self.nearest < other.nearest
            || (self.nearest <= other.nearest && self.minus(other).is_ok_and(|gap| gap.nearest < 0.0))
    }

    fn plus(&self, other: &Self) -> Option<Self> {
        self.plus_text(&other.text)
    }

    fn minus(&self, other: &Self) -> Result<Self, ReplyError> {
        let difference = match &*other.text {
            [b'-', digits @ ..] => self.plus_text(digits),
            [b'+', digits @ ..] | digits => self.plus_text(&[b"-", digits].concat()),
        };
        difference.ok_or(APPLIED_INFINITE)
    }
}
