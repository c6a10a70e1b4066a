//! Registers of several HyperLogLogs brought together, kept densely.

use std::borrow::Cow;

use crate::value::hyperloglog::Encoding;
use crate::value::hyperloglog::Fault;
use crate::value::hyperloglog::HEADER_BYTES;
use crate::value::hyperloglog::add;
use crate::value::hyperloglog::check;
use crate::value::hyperloglog::dense;
use crate::value::hyperloglog::empty;
use crate::value::hyperloglog::encoding;
use crate::value::hyperloglog::estimate;
use crate::value::hyperloglog::make_dense;
use crate::value::hyperloglog::raise;

/// The registers of no element.
static NONE: [u8; dense::BYTES] = [0; dense::BYTES];

/// The registers, each the highest of those brought together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registers(Cow<'static, [u8]>);

impl Default for Registers {
    fn default() -> Self {
        Self::new()
    }
}

impl Registers {
    /// Those of no element.
    pub fn new() -> Self {
        Self(Cow::Borrowed(&NONE))
    }

    /// Those of one HyperLogLog; an error where it is none, or damaged.
    pub fn of(bytes: &[u8]) -> Result<Self, Fault> {
        let mut registers = Self::new();
        registers.merge(bytes)?;
        Ok(registers)
    }

    /// Takes in those of one more; nothing is taken in where it is none, or damaged.
    pub fn merge(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        match (check(bytes)?, &bytes[HEADER_BYTES..]) {
            // The first of several.
            (Encoding::Dense, registers) if matches!(self.0, Cow::Borrowed(_)) => {
                self.0 = registers.to_vec().into()
            }
            (Encoding::Dense, registers) => dense::merge(self.0.to_mut(), registers),
            (Encoding::Sparse, runs) => dense::merge_sparse(self.0.to_mut(), runs),
        }
        Ok(())
    }

    /// Gives them to a HyperLogLog that is whole, and among those that were taken in.
    pub fn store(&self, bytes: &mut Vec<u8>, sparse_bytes_max: usize) {
        if encoding(bytes) == Ok(Encoding::Dense) {
            return bytes[HEADER_BYTES..].copy_from_slice(&self.0);
        }
        for (register, rank) in self.all().enumerate().filter(|(_, rank)| *rank > 0) {
            raise(bytes, register, rank, sparse_bytes_max);
        }
    }

    /// All in order.
    pub fn all(&self) -> impl Iterator<Item = u8> {
        dense::all(&self.0)
    }

    /// The estimated cardinality.
    pub fn cardinality(&self) -> u64 {
        estimate::cardinality(&dense::histogram(&self.0))
    }
}

/// Elements of the self-test, and the bytes from which on its sparse registers become dense.
const TEST_ELEMENTS: u64 = 3000;
const TEST_SPARSE_BYTES: usize = 600;

/// Adds elements made by `random` to dense registers and to sparse ones, and compares them; what went wrong.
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
        // Six times the standard error of 1.04 divided by the root of how many registers there are.
        if cardinality.abs_diff(added) > added * 49 / 1000 + 1 {
            return Err(format!("TESTFAILED too big error: {cardinality} for {added} elements"));
        }
    }
    Ok(())
}
