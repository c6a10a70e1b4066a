//! The floating-point formats of `JSON.SET ... FPHA`.

/// A binary floating-point format that array elements are rounded to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Precision {
    /// The name in error messages.
    pub(super) name: &'static str,
    fraction_bits: i32,
    exponent_max: i32,
}

impl Precision {
    const DOUBLE: Self = Self { name: "F64", fraction_bits: 52, exponent_max: 1023 };
    const NAMED: [(&'static [u8], Self); 4] = [
        (b"BF16", Self { name: "BF16", fraction_bits: 7, exponent_max: 127 }),
        (b"FP16", Self { name: "F16", fraction_bits: 10, exponent_max: 15 }),
        (b"FP32", Self { name: "F32", fraction_bits: 23, exponent_max: 127 }),
        (b"FP64", Self::DOUBLE),
    ];

    /// The format that an `FPHA` argument names.
    pub fn named(argument: &[u8]) -> Option<Self> {
        Self::NAMED.iter().find(|(name, _)| name.eq_ignore_ascii_case(argument)).map(|(_, format)| *format)
    }

    /// The shortest decimal that has the same value as `number` in this format. None if it is out of range.
    pub(super) fn shorten(self, number: f64) -> Option<f64> {
        if self == Self::DOUBLE {
            return Some(number);
        }
        let rounded = self.round(number)?;
        (0..=f64::DIGITS as usize)
            .filter_map(|digits| format!("{rounded:.digits$e}").parse().ok())
            .find(|&short| self.round(short) == Some(rounded))
    }

    fn round(self, number: f64) -> Option<f64> {
        let exponent = libm::ilogb(number).clamp(1 - self.exponent_max, self.exponent_max);
        let unit = libm::scalbn(1.0, exponent - self.fraction_bits);
        let rounded = (number / unit).round_ties_even() * unit;
        (rounded.abs() < libm::scalbn(2.0, self.exponent_max)).then_some(rounded)
    }
}
