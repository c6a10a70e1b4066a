//! The binary forms in which clients send vectors.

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

    /// Decodes little-endian elements. `None` if the size is wrong or an element is not a finite `f32`.
    pub fn decode(self, blob: &[u8], dimension: usize) -> Option<Vec<f32>> {
        if dimension.checked_mul(self.size())? != blob.len() {
            return None;
        }
        let vector = match self {
            Self::Float32 => convert(blob, f32::from_le_bytes),
            Self::Float64 => convert(blob, |bytes| f64::from_le_bytes(bytes) as f32),
            Self::Float16 => convert(blob, |bytes| f16::from_le_bytes(bytes).to_f32()),
            Self::BFloat16 => convert(blob, |bytes| bf16::from_le_bytes(bytes).to_f32()),
            Self::Int8 => convert(blob, |bytes| i8::from_le_bytes(bytes).into()),
            Self::Uint8 => convert(blob, |[byte]| byte.into()),
        };
        vector.iter().all(|element| element.is_finite()).then_some(vector)
    }
}

fn convert<const SIZE: usize>(blob: &[u8], element: impl Fn([u8; SIZE]) -> f32) -> Vec<f32> {
    blob.as_chunks().0.iter().copied().map(element).collect()
}
