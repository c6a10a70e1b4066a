//! Converts durations for metrics, log fields and messages.

use std::time::Duration;

use hypercache_base::human;

/// Whole nanoseconds, saturating at about 584 years.
#[inline]
pub fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Writes a duration as `human::duration` does. Below a minute it needs no allocation and no float, because every
/// command line has one.
#[inline]
pub(super) fn write(out: &mut Vec<u8>, ns: u64) {
    let (hundredths, unit) = match ns {
        ..1_000_000 => (ns / 10, " us"),
        1_000_000..1_000_000_000 => (ns / 10_000, " ms"),
        1_000_000_000..60_000_000_000 => (ns / 10_000_000, " s"),
        _ => return out.extend_from_slice(human::duration(ns as f64 / 1e9).as_bytes()),
    };
    // Three significant digits.
    let hundredths = match hundredths {
        ..1000 => hundredths,
        1000..10_000 => (hundredths + 5) / 10 * 10,
        _ => (hundredths + 50) / 100 * 100,
    };
    out.extend_from_slice(itoa::Buffer::new().format(hundredths / 100).as_bytes());
    match [hundredths / 10 % 10, hundredths % 10].map(|digit| b'0' + digit as u8) {
        [b'0', b'0'] => {}
        [tenths, b'0'] => out.extend_from_slice(&[b'.', tenths]),
        [tenths, last] => out.extend_from_slice(&[b'.', tenths, last]),
    }
    out.extend_from_slice(unit.as_bytes());
}

pub(super) fn text(ns: u64) -> String {
    let mut out = Vec::new();
    write(&mut out, ns);
    String::from_utf8(out).expect("a duration is ASCII")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_read_as_in_the_console() {
        let small = [0, 50, 850, 1000, 1500, 12_340, 99_960, 123_600, 1_230_000, 23_000_000, 999_000_000];
        for ns in small.into_iter().chain([1_000_000_000, 59_900_000_000, 60_000_000_000, u64::MAX]) {
            assert_eq!(text(ns), human::duration(ns as f64 / 1e9), "{ns}");
        }
    }
}
