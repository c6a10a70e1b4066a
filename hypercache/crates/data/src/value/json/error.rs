//! Why an operation on a document was refused.

use crate::value::json::TEXT_BYTES_MAX;

/// An error in a value, a path or an update. The messages are RedisJSON's where it has the same error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The text is not valid JSON.
    #[error("{0}")]
    Syntax(String),
    /// The document would be nested too deeply.
    #[error("recursion limit exceeded")]
    TooDeep,
    /// The document would be too large.
    #[error("JSON document exceeds the maximum size of {} MiB", TEXT_BYTES_MAX >> 20)]
    TooLarge,
    /// The path is malformed.
    #[error("invalid JSONPath: {0}")]
    Path(String),
    /// Parsing or evaluating the path takes too much work.
    #[error("JSONPath is too complex")]
    TooComplex,
    /// There is no memory for the matches of a path.
    #[error("not enough memory for the matches of the path")]
    NoMemory,
    /// An operand is not a number.
    #[error("bad input number")]
    BadOperand,
    /// An integer result does not fit in 64 bits.
    #[error("numeric overflow")]
    Overflow,
    /// A floating-point result is not finite.
    #[error("result is not a number")]
    NotFinite,
}
