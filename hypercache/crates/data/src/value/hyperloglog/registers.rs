//! The union of several HyperLogLogs, in the dense encoding.

use std::borrow::Cow;

use crate::value::hyperloglog::{
    Encoding, Fault, HEADER_BYTES, add, check, dense, empty, encoding, estimate, make_dense, raise,
};

/// All-zero registers.
static NONE: [u8; dense::BYTES] = [0; dense::BYTES];

/// Registers are copied in pieces of this size. For larger ones glibc uses `rep movsb`, which is very slow on AMD Zen
/// if the destination's page offset is just above the source's. The header causes exactly that.
const COPY_BYTES: usize = 2048;

/// The register-wise maximum of the merged HyperLogLogs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registers(Cow<'static, [u8]>);

impl Default for Registers {
    fn default() -> Self {
        Self(Cow::Borrowed(&NONE))
    }
}

impl Registers {
    /// The registers of one HyperLogLog, or an error if it is invalid.
    pub fn of(bytes: &[u8]) -> Result<Self, Fault> {
        let mut registers = Self::default();
        registers.merge(bytes)?;
        Ok(registers)
    }

    /// Merges in a HyperLogLog. Invalid input returns an error and changes nothing.
    pub fn merge(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        match (check(bytes)?, &bytes[HEADER_BYTES..]) {
            // The first input can simply be copied.
            (Encoding::Dense, registers) if matches!(self.0, Cow::Borrowed(_)) => {
                let mut copy = Vec::with_capacity(dense::BYTES);
                registers.chunks(COPY_BYTES).for_each(|piece| copy.extend_from_slice(piece));
                self.0 = copy.into();
            }
            (Encoding::Dense, registers) => dense::merge(self.0.to_mut(), registers),
            (Encoding::Sparse, runs) => dense::merge_sparse(self.0.to_mut(), runs),
        }
        Ok(())
    }

    /// Writes the registers to a valid HyperLogLog, which must be one of the merged inputs.
    pub fn store(&self, bytes: &mut Vec<u8>, sparse_bytes_max: usize) {
        if encoding(bytes) == Ok(Encoding::Dense) {
            let pieces = bytes[HEADER_BYTES..].chunks_mut(COPY_BYTES).zip(self.0.chunks(COPY_BYTES));
            return pieces.for_each(|(to, from)| to.copy_from_slice(from));
        }
        for (register, rank) in self.all().enumerate().filter(|(_, rank)| *rank > 0) {
            raise(bytes, register, rank, sparse_bytes_max);
        }
    }

    pub fn all(&self) -> impl Iterator<Item = u8> {
        dense::all(&self.0)
    }

    /// The estimated cardinality.
    pub fn cardinality(&self) -> u64 {
        estimate::cardinality(&dense::histogram(&self.0))
    }
}

/// The self-test's element count and sparse size limit.
const TEST_ELEMENTS: u64 = 3000;
const TEST_SPARSE_BYTES: usize = 600;

/// Adds random elements to a dense and a sparse HyperLogLog and compares them. The error describes any
/// failure.
pub fn self_test(mut random: impl FnMut() -> u64) -> Result<(), String> {
    let (mut narrow, mut wide) = (empty(), empty());
    make_dense(&mut wide);
    let mut checkpoint = 1;
    for added in 1..=TEST_ELEMENTS {
        let element = random().to_le_bytes();
        if add(&mut narrow, &element, TEST_SPARSE_BYTES) != add(&mut wide, &element, TEST_SPARSE_BYTES) {
            return Err(format!("TESTFAILED dense/sparse disagree after {added} elements"));
        }
        if added != checkpoint && added != TEST_ELEMENTS {
            continue;
        }
        checkpoint *= 10;
        if added <= 10 && encoding(&narrow) != Ok(Encoding::Sparse) {
            return Err("TESTFAILED sparse encoding not used".to_owned());
        }
        let (narrow, wide) = (Registers::of(&narrow), Registers::of(&wide));
        let Some(cardinality) = wide.as_ref().ok().filter(|_| narrow == wide).map(Registers::cardinality)
        else {
            return Err(format!("TESTFAILED dense/sparse disagree after {added} elements"));
        };
        // Six times the standard error, `1.04 / sqrt(REGISTERS)`.
        if cardinality.abs_diff(added) > added * 49 / 1000 + 1 {
            return Err(format!("TESTFAILED too big error: {cardinality} for {added} elements"));
        }
    }
    Ok(())
}
