//! Parses `redis-cli MONITOR` output: `1700000000.123456 [0 127.0.0.1:5000] "SET" "key" "value"`.

use std::time::Duration;

use hypercache_base::quoting;

use super::{Line, Recorded};

/// Returns `None` if the line is not `MONITOR` output.
pub fn parse(line: &[u8]) -> Option<Line> {
    if line == b"OK" {
        return Some(Line::Nothing);
    }
    let (time, rest) = split(line, b" [")?;
    let (origin, rest) = split(rest, b"] ")?;
    let (store, client) = split(origin, b" ")?;
    let (store, client) = (std::str::from_utf8(store).ok()?, std::str::from_utf8(client).ok()?);
    let arguments = arguments(rest)?;
    if client == "lua" {
        // The recording also has the script that ran this command.
        return Some(Line::Skipped("commands called by scripts".to_owned()));
    }
    Some(Line::Command(Recorded {
        at: timestamp(std::str::from_utf8(time).ok()?)?,
        client: client.to_owned(),
        store: store.to_owned(),
        arguments,
        weight: 1.0,
    }))
}

fn split<'l>(line: &'l [u8], at: &[u8]) -> Option<(&'l [u8], &'l [u8])> {
    let position = line.windows(at.len()).position(|window| window == at)?;
    Some((&line[..position], &line[position + at.len()..]))
}

/// Parses fractional Unix seconds without losing precision.
fn timestamp(text: &str) -> Option<Duration> {
    let (seconds, fraction) = text.split_once('.')?;
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if !(1..=9).contains(&fraction.len()) || !digits(fraction) || !digits(seconds) {
        return None;
    }
    Some(Duration::new(seconds.parse().ok()?, format!("{fraction:0<9}").parse().ok()?))
}

/// Parses one or more quoted arguments with Redis's escapes.
fn arguments(mut rest: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut found = Vec::new();
    loop {
        let (argument, after) = quoting::unquote(rest)?;
        found.push(argument);
        if after.is_empty() {
            return Some(found);
        }
        rest = after.strip_prefix(b" ")?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_with_every_escape_is_parsed() {
        let line = br#"1700000000.012345 [2 [::1]:5000] "SET" "a \"b\"\\\r\n\t\a\b" "\x00\xff~" """#;
        let Some(Line::Command(recorded)) = parse(line) else { panic!("expected a command") };
        assert_eq!(recorded.at, Duration::from_micros(1_700_000_000_012_345));
        assert_eq!((recorded.client.as_str(), recorded.store.as_str()), ("[::1]:5000", "2"));
        let expected: [&[u8]; 4] = [b"SET", b"a \"b\"\\\r\n\t\x07\x08", b"\x00\xff~", b""];
        assert_eq!(recorded.arguments, expected);
    }

    #[test]
    fn other_lines_are_skipped_or_rejected() {
        assert_eq!(parse(b"OK"), Some(Line::Nothing));
        assert!(matches!(parse(br#"1.5 [0 lua] "GET" "a""#), Some(Line::Skipped(_))));
        for line in [
            &br#"1.5 [0 a:1] "GET" "a"#[..],
            br#"1.5 [0 a:1] GET a"#,
            br#"1.5 [0 a:1] "GET""a""#,
            br#"1.5 [0 a:1] "\q""#,
            br#"1.5 [0 a:1] "\x4""#,
            br#"x.5 [0 a:1] "GET""#,
            br#"1.5 [0 a:1] "#,
            b"hello",
        ] {
            assert_eq!(parse(line), None, "{}", String::from_utf8_lossy(line));
        }
    }
}
