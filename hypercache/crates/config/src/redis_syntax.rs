//! Redis's configuration syntax: lines, comments and words.

use std::fmt::Write as _;

use hypercache_base::quoting;

/// The lines that are neither blank nor comments, with their numbers.
pub fn statements(text: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    (1..).zip(lines).filter(|(_, line)| !line.is_empty() && !line.starts_with(b"#"))
}

/// The start of `text` that can be a directive's name. Messages show no more, because the rest may be a
/// password.
pub fn leading_name(text: &[u8]) -> &str {
    let length = text.iter().take_while(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(byte)).count();
    std::str::from_utf8(&text[..length]).unwrap_or_default()
}

/// Splits a line into words that are text.
pub fn words(line: &str) -> Result<Vec<String>, &'static str> {
    quoting::split(line.as_bytes()).and_then(to_text)
}

/// Converts words to text.
pub fn to_text(words: Vec<Vec<u8>>) -> Result<Vec<String>, &'static str> {
    words.into_iter().map(|word| String::from_utf8(word).map_err(|_| "is not valid UTF-8")).collect()
}

/// A word in the form that `words` reads back.
pub fn quote(word: &str) -> String {
    let is_special = |c: char| c.is_ascii_control() || matches!(c, ' ' | '"' | '\'' | '\\');
    if !word.is_empty() && !word.contains(is_special) {
        return word.to_owned();
    }
    let mut quoted = String::from('"');
    for c in word.chars() {
        if is_special(c) && c != ' ' {
            write!(quoted, "\\x{:02x}", u32::from(c)).expect("a String takes any text");
        } else {
            quoted.push(c);
        }
    }
    quoted + "\""
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn words_must_be_text() {
        assert_eq!(words(r#""\xff""#), Err("is not valid UTF-8"));
    }

    #[test]
    fn every_line_ending_counts_lines() {
        for ending in ["\n", "\r\n"] {
            let text = ["# a", "", " b 1 ", "  # c", "d"].join(ending);
            let found: Vec<_> = statements(text.as_bytes()).collect();
            assert_eq!(found, [(3, &b"b 1"[..]), (5, b"d")], "{ending:?}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(46), ..ProptestConfig::default() })]

        #[test]
        fn quoted_words_read_back(given in prop::collection::vec("[ -~\t\r\n\\x00é\u{a0}]{0,8}", 0..5)) {
            let line = given.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ");
            prop_assert_eq!(words(&line), Ok(given));
        }
    }
}
