//! Reads JSON values leniently, and formats names, figures and times.

use std::time::{Duration, UNIX_EPOCH};

use hypercache_config::human;
use serde_json::Value;

/// A longer key or name is shortened in the middle. The limit is long enough for a script's digest.
const NAME_CHARACTERS_MAX: usize = 48;
const DAY_MS: u64 = 86_400_000;

/// The elements of an array. Any other value has none.
pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A time or a duration in milliseconds, or 0.
pub fn millis(value: &Value) -> u64 {
    value.as_u64().unwrap_or_default()
}

pub(crate) fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or_default()
}

/// A string, escaped. Any other value is empty.
pub(crate) fn text(value: &Value) -> String {
    escape(value.as_str().unwrap_or_default().as_bytes())
}

/// A key or a name, escaped and shortened.
pub(crate) fn name(value: &Value) -> String {
    shorten(text(value))
}

/// Writes as `\xNN` the bytes that are not UTF-8, and the characters that move the cursor, reorder text or are invisible.
pub(crate) fn escape(bytes: &[u8]) -> String {
    let is_unsafe = |c: char| {
        c.is_control()
            || matches!(c, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
            || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
    };
    let mut escaped = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if is_unsafe(c) {
                escaped.extend(c.encode_utf8(&mut [0; 4]).as_bytes().escape_ascii().map(char::from));
            } else {
                escaped.push(c);
            }
        }
        escaped.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    escaped
}

pub(crate) fn shorten(name: String) -> String {
    let length = name.chars().count();
    if length <= NAME_CHARACTERS_MAX {
        return name;
    }
    let kept = (NAME_CHARACTERS_MAX - 3) / 2;
    name.chars().take(kept).chain("...".chars()).chain(name.chars().skip(length - kept)).collect()
}

/// `before` and `text`, or nothing if `text` is empty.
pub(crate) fn prefixed(before: &str, text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("{before}{text}") }
}

/// Joins the parts that are not empty.
pub(crate) fn join(parts: impl IntoIterator<Item = String>, separator: &str) -> String {
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(separator)
}

/// A number and its noun: 1 key, 12.4K keys.
pub(crate) fn counted(number: f64, one: &str, many: &str) -> String {
    let number = human::count(number);
    format!("{number} {}", if number == "1" { one } else { many })
}

/// A rate, with a decimal only below 10.
pub(crate) fn rate(rate: f64) -> String {
    human::count(if rate < 10.0 { (rate * 10.0).round() / 10.0 } else { rate.round() })
}

/// A fraction as a percentage. Only 0 and 1 are rounded to 0 % and 100 %.
pub(crate) fn percent(fraction: f64) -> String {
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

/// A number of seconds, in milliseconds.
pub(crate) fn seconds_as_millis(seconds: &Value) -> u64 {
    (number(seconds) * 1e3) as u64
}

/// The time that has passed since an event: "just now", "95 s ago" or "4 min ago".
pub(crate) fn ago(millis: u64) -> String {
    match millis {
        ..1000 => "just now".to_owned(),
        1000..120_000 => format!("{} s ago", millis / 1000),
        _ => span(millis.saturating_add(30_000) / 60_000 * 60_000) + " ago",
    }
}

/// How long ago a Unix time was.
pub(crate) fn when(time: &Value, now: u64) -> String {
    ago(now.saturating_sub(millis(time)))
}

/// As `2026-03-01 02:30:00`, in UTC.
pub fn utc(millis: u64) -> String {
    /// The end of the year 9999.
    const MILLIS_MAX: u64 = 253_402_300_799_000;
    let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(millis.min(MILLIS_MAX)));
    time.to_string().replace('T', " ").replace('Z', "")
}

/// As `utc`, but without today's date.
pub(crate) fn clock(time: u64, now: u64) -> String {
    let mut text = utc(time);
    if time / DAY_MS == now / DAY_MS { text.split_off("2026-03-01 ".len()) } else { text }
}

/// Formats the `from` and `to` of a period: "the last 5 min (02:25:00 to 02:30:00 UTC)". `before` names the event that
/// ends the period, if there is one.
pub(crate) fn period(period: &Value, before: Option<&str>, now: u64) -> String {
    /// The history lags the present by up to this time.
    const LAG_MS: u64 = 15_000;
    let (from, to) = (millis(&period["from"]), millis(&period["to"]));
    let length = span(to.saturating_sub(from));
    let relative = match (before, now.saturating_sub(to)) {
        (Some(event), _) => format!("{length} before {event}"),
        (None, ..=LAG_MS) => format!("the last {length}"),
        (None, since_end) => format!("{length}, ending {}", ago(since_end)),
    };
    format!("{relative} ({} to {} UTC)", clock(from, now), clock(to, now))
}

/// " in store NAME", unless a row belongs to the default store.
pub(crate) fn in_store(row: &Value) -> String {
    prefixed(" in store ", &unless_default(&row["store"]))
}

/// The name of a store or a user, unless it is the default one.
pub(crate) fn unless_default(value: &Value) -> String {
    if value == "default" { String::new() } else { name(value) }
}
