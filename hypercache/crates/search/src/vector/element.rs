//! The binary forms in which clients send vectors, and the form in which an index has them.
//!
//! An index has a vector as `f32` words. A `FLOAT64` element takes two words, which only carry its bits. Any other element
//! is one word with its value.

use half::{bf16, f16};
use hypercache_base::named_enum;

named_enum! {
    pub enum ElementType as name {
        Float32 = "FLOAT32",
        Float64 = "FLOAT64",
        Float16 = "FLOAT16",
        BFloat16 = "BFLOAT16",
        Int8 = "INT8",
        Uint8 = "UINT8",
    }
}

impl ElementType {
    /// Bytes per element.
    pub fn size(self) -> usize {
        match self {
            Self::Float64 => 8,
            Self::Float32 => 4,
            Self::Float16 | Self::BFloat16 => 2,
            Self::Int8 | Self::Uint8 => 1,
        }
    }

    /// Words per element.
    pub(super) fn words(self) -> usize {
        self.size().div_ceil(size_of::<f32>())
    }

    /// Appends the words of an element. `None` if it is not finite in this type's precision.
    pub fn push(self, element: f64, words: &mut Vec<f32>) -> Option<()> {
        if self == Self::Float64 {
            element.is_finite().then(|| words.extend(split(element)))
        } else {
            (element as f32).is_finite().then(|| words.push(element as f32))
        }
    }

    /// Decodes little-endian elements into words. `None` if the size is wrong or an element is not finite.
    pub fn decode(self, blob: &[u8], dimension: usize) -> Option<Vec<f32>> {
        if dimension.checked_mul(self.size())? != blob.len() {
            return None;
        }
        let vector = match self {
            Self::Float32 => convert(blob, f32::from_le_bytes),
            Self::Float64 => {
                let words = convert(blob, f32::from_le_bytes);
                let is_finite = doubles(&words).all(f64::is_finite);
                return is_finite.then_some(words);
            }
            Self::Float16 => convert(blob, |bytes| f16::from_le_bytes(bytes).to_f32()),
            Self::BFloat16 => convert(blob, |bytes| bf16::from_le_bytes(bytes).to_f32()),
            Self::Int8 => convert(blob, |bytes| i8::from_le_bytes(bytes).into()),
            Self::Uint8 => convert(blob, |[byte]| byte.into()),
        };
        vector.iter().all(|element| element.is_finite()).then_some(vector)
    }
}

/// The words of a `FLOAT64` element.
pub(super) fn split(element: f64) -> [f32; 2] {
    [element.to_bits() as u32, (element.to_bits() >> 32) as u32].map(f32::from_bits)
}

#[inline]
pub(super) fn join([low, high]: &[f32; 2]) -> f64 {
    f64::from_bits(u64::from(high.to_bits()) << 32 | u64::from(low.to_bits()))
}

/// The elements of a `FLOAT64` vector.
pub(super) fn doubles(words: &[f32]) -> impl Iterator<Item = f64> {
    words.as_chunks().0.iter().map(join)
}

fn convert<const SIZE: usize>(blob: &[u8], element: impl Fn([u8; SIZE]) -> f32) -> Vec<f32> {
    blob.as_chunks().0.iter().copied().map(element).collect()
}
