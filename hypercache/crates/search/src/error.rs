//! Why a definition or a search was refused.

/// The most bytes of the client's input that an error quotes.
const QUOTED_BYTES_MAX: usize = 64;

/// An error, displayed as the text after `ERR`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The caller's `stop` function ended the search.
    #[error("Timeout limit was reached")]
    Stopped,
    /// An argument or the query is malformed, or does not fit the schema.
    #[error("{0}")]
    Invalid(String),
    /// Redis has the named feature, but this engine does not.
    #[error("{0} is not supported")]
    Unsupported(String),
    /// The named quantity exceeds its limit.
    #[error("{0} exceeds maximum of {1}")]
    Limit(&'static str, usize),
}

impl Error {
    pub(crate) fn check_limit(what: &'static str, amount: usize, max: usize) -> Result<usize, Self> {
        if amount > max { Err(Self::Limit(what, max)) } else { Ok(amount) }
    }
}

/// The start of some input, for an error message.
pub(crate) fn excerpt(input: &[u8]) -> String {
    String::from_utf8_lossy(&input[..input.len().min(QUOTED_BYTES_MAX)]).replace(char::is_control, " ")
}

/// Formats an `Error::Invalid`.
macro_rules! invalid {
    ($($format:tt)*) => { $crate::error::Error::Invalid(format!($($format)*)) };
}
pub(crate) use invalid;
