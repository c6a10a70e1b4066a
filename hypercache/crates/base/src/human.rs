//! Formats numbers, durations and times for people, as the console does. `now` is in Unix milliseconds.

use std::time::{Duration, UNIX_EPOCH};

/// The placeholder for a missing value.
pub const NOTHING: &str = "-";
const DAY_MS: u64 = 86_400_000;

/// A count or a rate: 0.4, 950, 12.4K.
pub fn count(number: f64) -> String {
    scaled(number, 1000.0, &["", "K", "M", "G", "T"])
}

/// A number of bytes, in units of 1024.
pub fn bytes(number: f64) -> String {
    scaled(number, 1024.0, &[" B", " KB", " MB", " GB", " TB"])
}

fn scaled(mut number: f64, base: f64, units: &[&str]) -> String {
    let mut unit = 0;
    while number.abs() >= 999.5 && unit + 1 < units.len() {
        number /= base;
        unit += 1;
    }
    format!("{}{}", digits(number), units[unit])
}

/// A fraction as a percentage, with an extra digit just below 100%.
pub fn percent(share: f64) -> String {
    let digits = if share > 0.99 && share < 1.0 { 2 } else { 1 };
    format!("{:.digits$} %", share * 100.0)
}

/// A duration: 85 us, 1.2 ms, 4 min.
pub fn duration(seconds: f64) -> String {
    match seconds {
        ..1e-3 => format!("{} us", digits(seconds * 1e6)),
        ..1.0 => format!("{} ms", digits(seconds * 1e3)),
        ..60.0 => format!("{} s", digits(seconds)),
        ..3600.0 => format!("{:.0} min", (seconds / 60.0).floor()),
        ..86_400.0 => format!("{:.0} h", (seconds / 3600.0).floor()),
        _ => format!("{:.0} d", (seconds / 86_400.0).floor()),
    }
}

/// A number and its noun: 1 key, 12.4K keys.
pub fn counted(number: f64, one: &str, many: &str) -> String {
    let number = count(number);
    format!("{number} {}", if number == "1" { one } else { many })
}

/// A rate, with a decimal only below 10.
pub fn rate(rate: f64) -> String {
    count(if rate < 10.0 { (rate * 10.0).round() / 10.0 } else { rate.round() })
}

/// A fraction as a whole percentage. Only 0 and 1 are rounded to 0 % and 100 %.
pub fn rounded_percent(fraction: f64) -> String {
    match fraction * 100.0 {
        percent if percent > 0.0 && percent < 0.1 => "<0.1 %".to_owned(),
        percent if percent > 99.9 && percent < 100.0 => ">99.9 %".to_owned(),
        percent if percent > 0.0 && percent < 1.0 || percent > 99.0 && percent < 100.0 => {
            format!("{percent:.1} %")
        }
        percent => format!("{percent:.0} %"),
    }
}

/// A duration in at most two units: 250 ms, 4 min 10 s, 25 min, 1 h 58 min, 3 d.
pub fn span(millis: u64) -> String {
    let rounded = |unit: u64| millis.saturating_add(unit / 2) / unit;
    let two_units = |amount: u64, base: u64, large: &str, small: &str| match (amount / base, amount % base) {
        (0, rest) => format!("{rest} {small}"),
        (whole, 0) => format!("{whole} {large}"),
        (whole, rest) => format!("{whole} {large} {rest} {small}"),
    };
    match (rounded(1000), rounded(60_000), rounded(3_600_000)) {
        _ if millis < 1000 => format!("{millis} ms"),
        (seconds @ ..300, _, _) => two_units(seconds, 60, "min", "s"),
        (_, minutes @ ..600, _) => two_units(minutes, 60, "h", "min"),
        (_, _, hours @ ..240) => two_units(hours, 24, "d", "h"),
        _ => format!("{} d", rounded(DAY_MS)),
    }
}

/// The time that has passed since an event: "just now", "95 s ago" or "4 min ago".
pub fn ago(millis: u64) -> String {
    match millis {
        ..1000 => "just now".to_owned(),
        1000..120_000 => format!("{} s ago", millis / 1000),
        _ => span(millis.saturating_add(30_000) / 60_000 * 60_000) + " ago",
    }
}

/// How long ago a Unix time was.
pub fn when(time: u64, now: u64) -> String {
    ago(now.saturating_sub(time))
}

/// Unix milliseconds as `2026-03-01 02:30:00`, in UTC.
pub fn utc(millis: u64) -> String {
    /// The end of the year 9999.
    const MILLIS_MAX: u64 = 253_402_300_799_000;
    let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(millis.min(MILLIS_MAX)));
    time.to_string().replace('T', " ").replace('Z', "")
}

/// As `utc`, but without today's date.
pub fn clock(time: u64, now: u64) -> String {
    let mut text = utc(time);
    if time / DAY_MS == now / DAY_MS { text.split_off("2026-03-01 ".len()) } else { text }
}

/// A period: "the last 5 min (02:25:00 to 02:30:00 UTC)". `before` names the event that
/// ends the period, if there is one.
pub fn period((from, to): (u64, u64), before: Option<&str>, now: u64) -> String {
    /// The history lags the present by up to this time.
    const LAG_MS: u64 = 15_000;
    let length = span(to.saturating_sub(from));
    let relative = match (before, now.saturating_sub(to)) {
        (Some(event), _) => format!("{length} before {event}"),
        (None, ..=LAG_MS) => format!("the last {length}"),
        (None, since_end) => format!("{length}, ending {}", ago(since_end)),
    };
    format!("{relative} ({} to {} UTC)", clock(from, now), clock(to, now))
}

/// Three significant digits, without trailing zeros.
fn digits(number: f64) -> String {
    let places = match number.abs() {
        ..10.0 => 2,
        ..100.0 => 1,
        _ => 0,
    };
    let text = format!("{number:.places$}");
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.').to_owned() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_short() {
        assert_eq!([0.0, 0.4, 950.0, 12_430.0, 999_900.0].map(count), ["0", "0.4", "950", "12.4K", "1M"]);
        assert_eq!([100.0, 1536.0, 5e9].map(bytes), ["100 B", "1.5 KB", "4.66 GB"]);
        assert_eq!([0.5, 0.999, 1.0].map(percent), ["50.0 %", "99.90 %", "100.0 %"]);
        assert_eq!(
            [85e-6, 1.2e-3, 2.0, 250.0, 90_000.0].map(duration),
            ["85 us", "1.2 ms", "2 s", "4 min", "1 d"]
        );
    }

    #[test]
    fn durations_and_shares_are_rounded() {
        let times = [250, 1400, 59_600, 250_000, 299_700, 3_599_990, 7_080_000, 90_000_000, 30 * 86_400_000];
        let expected =
            ["250 ms", "1 s", "1 min", "4 min 10 s", "5 min", "1 h", "1 h 58 min", "1 d 1 h", "30 d"];
        assert_eq!(times.map(span), expected);
        let shares = [0.0, 0.0002, 0.004, 0.89, 0.996, 0.9999, 1.0];
        assert_eq!(
            shares.map(rounded_percent),
            ["0 %", "<0.1 %", "0.4 %", "89 %", "99.6 %", ">99.9 %", "100 %"]
        );
    }
}
