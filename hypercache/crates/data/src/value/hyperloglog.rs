//! HyperLogLog cardinality estimation, with 16,384 registers stored in a string.
//!
//! The format is Redis's. A 16-byte header holds `HYLL`, the encoding, three unused bytes and the cached
//! cardinality, whose highest bit marks it stale. The registers follow, either dense (6 bits each) or sparse
//! (run-length encoded). An element's hash determines its register and rank (Flajolet et al. 2007).

mod dense;
mod estimate;
mod hash;
mod registers;
mod sparse;

pub use registers::{Registers, self_test};

use crate::value::hyperloglog::hash::rank_of;

pub const REGISTERS: usize = 1 << INDEX_BITS;

/// Bits of a hash that choose the register.
const INDEX_BITS: u32 = 14;
/// Bits of a hash whose trailing zeros are counted.
const RANK_BITS: usize = 64 - INDEX_BITS as usize;

const MAGIC: &[u8; 4] = b"HYLL";
const HEADER_BYTES: usize = 16;
const ENCODING_AT: usize = 4;
const CACHE: std::ops::Range<usize> = 8..16;
const STALE_AT: usize = 15;
const STALE: u8 = 0x80;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;

/// Why a string is not a valid HyperLogLog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The header or length is not that of a HyperLogLog.
    Foreign,
    /// The header is valid but the registers are corrupt.
    Damaged,
}

/// How registers are represented.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// 6 bits for each.
    Dense,
    /// Runs of equal registers.
    Sparse,
}

/// A HyperLogLog without elements.
pub fn empty() -> Vec<u8> {
    let mut bytes = header(SPARSE);
    sparse::push_empty(&mut bytes);
    bytes
}

fn header(encoding: u8) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.resize(HEADER_BYTES, 0);
    bytes[ENCODING_AT] = encoding;
    bytes
}

/// The encoding of a HyperLogLog, or an error for any other string. Does not validate sparse registers.
pub fn encoding(bytes: &[u8]) -> Result<Encoding, Fault> {
    if bytes.len() < HEADER_BYTES || !bytes.starts_with(MAGIC) {
        return Err(Fault::Foreign);
    }
    match bytes[ENCODING_AT] {
        DENSE if bytes.len() == HEADER_BYTES + dense::BYTES => Ok(Encoding::Dense),
        SPARSE => Ok(Encoding::Sparse),
        _ => Err(Fault::Foreign),
    }
}

/// Like `encoding`, but also validates the registers.
pub fn check(bytes: &[u8]) -> Result<Encoding, Fault> {
    let encoding = encoding(bytes)?;
    if encoding == Encoding::Sparse {
        sparse::check(&bytes[HEADER_BYTES..])?;
    }
    Ok(encoding)
}

/// Whether adding an element would change a register. `bytes` must be valid.
pub fn lacks(bytes: &[u8], element: &[u8]) -> bool {
    let (register, rank) = rank_of(element);
    let registers = &bytes[HEADER_BYTES..];
    let present = if bytes[ENCODING_AT] == DENSE {
        dense::get(registers, register)
    } else {
        sparse::get(registers, register)
    };
    present < rank
}

/// Adds an element to a valid HyperLogLog. Returns whether a register changed. Converts to the dense encoding
/// if the sparse one, including the header, would exceed `sparse_bytes_max`.
pub fn add(bytes: &mut Vec<u8>, element: &[u8], sparse_bytes_max: usize) -> bool {
    let (register, rank) = rank_of(element);
    raise(bytes, register, rank, sparse_bytes_max)
}

/// As `add`, for a sparse value that `check` refuses. Redis reads such a value only up to the element's register.
pub fn add_to_damaged(bytes: &mut Vec<u8>, element: &[u8]) {
    let (register, rank) = rank_of(element);
    if register < sparse::runs(&bytes[HEADER_BYTES..]).map(|(_, len)| len).sum() {
        sparse::raise(bytes, register, rank, usize::MAX);
    }
}

/// Raises a register of a valid HyperLogLog to at least `rank`. Returns whether it changed.
fn raise(bytes: &mut Vec<u8>, register: usize, rank: u8, sparse_bytes_max: usize) -> bool {
    if bytes[ENCODING_AT] == SPARSE {
        match sparse::raise(bytes, register, rank, sparse_bytes_max) {
            Some(changed) => return changed,
            None => make_dense(bytes),
        }
    }
    dense::raise(&mut bytes[HEADER_BYTES..], register, rank)
}

/// Converts a valid HyperLogLog to the dense encoding, preserving the cached cardinality.
pub fn make_dense(bytes: &mut Vec<u8>) {
    if bytes[ENCODING_AT] == DENSE {
        return;
    }
    let mut wide = bytes[..HEADER_BYTES].to_vec();
    wide[ENCODING_AT] = DENSE;
    wide.resize(HEADER_BYTES + dense::BYTES, 0);
    dense::merge_sparse(&mut wide[HEADER_BYTES..], &bytes[HEADER_BYTES..]);
    *bytes = wide;
}

/// The cached cardinality, or `None` if it is stale.
pub fn cached(bytes: &[u8]) -> Option<u64> {
    let (eight, _) = bytes[CACHE].as_chunks::<8>();
    (bytes[STALE_AT] & STALE == 0).then(|| u64::from_le_bytes(eight[0]))
}

/// Sets the cached cardinality.
pub fn cache(bytes: &mut [u8], cardinality: u64) {
    bytes[CACHE].copy_from_slice(&cardinality.to_le_bytes());
}

/// Marks the cached cardinality as stale.
pub fn forget_cached(bytes: &mut [u8]) {
    bytes[STALE_AT] |= STALE;
}

/// Formats sparse runs as `PFDEBUG DECODE` does: `z` or `Z` with a length for zeros, otherwise `v` with a
/// value and length. Returns `None` for the dense encoding, and an error for invalid input.
pub fn format_runs(bytes: &[u8]) -> Result<Option<String>, Fault> {
    match check(bytes)? {
        Encoding::Dense => Ok(None),
        Encoding::Sparse => Ok(Some(sparse::format(&bytes[HEADER_BYTES..]))),
    }
}

#[cfg(test)]
mod tests;
