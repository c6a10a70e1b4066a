//! Redis's quoting, as in inline commands, `redis.conf`, shebang lines and `MONITOR` output.
//!
//! White space separates words. Double quotes allow escape sequences, and single quotes only `\'`.

/// Why a line cannot be split. It is phrased to follow the line's location.
pub type Malformed = &'static str;

const UNBALANCED: Malformed = "has unbalanced quotes";
const TEXT_AFTER_QUOTE: Malformed = "has a closing quote that is not followed by a space";

/// Appends `bytes` in double quotes, as Redis and `redis-cli` do. Bytes other than printable ASCII are
/// escaped.
pub fn quote(bytes: &[u8], text: &mut String) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    text.push('"');
    for byte in bytes {
        match byte {
            b'\\' | b'"' => {
                text.push('\\');
                text.push(char::from(*byte));
            }
            b'\n' => text.push_str("\\n"),
            b'\r' => text.push_str("\\r"),
            b'\t' => text.push_str("\\t"),
            0x07 => text.push_str("\\a"),
            0x08 => text.push_str("\\b"),
            b' '..=b'~' => text.push(char::from(*byte)),
            _ => {
                text.push_str("\\x");
                text.push(char::from(DIGITS[usize::from(byte >> 4)]));
                text.push(char::from(DIGITS[usize::from(byte & 15)]));
            }
        }
    }
    text.push('"');
}

/// Whether a character moves the cursor, reorders text or is invisible.
pub fn is_unprintable(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}

/// Writes unprintable characters, and the bytes that are not UTF-8, as `\xNN`. Other text stays readable.
pub fn escape(bytes: &[u8]) -> String {
    let mut escaped = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if is_unprintable(c) {
                escaped.extend(c.encode_utf8(&mut [0; 4]).as_bytes().escape_ascii().map(char::from));
            } else {
                escaped.push(c);
            }
        }
        escaped.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    escaped
}

/// The inverse of [`quote`]: the word at the start of `text`, and what follows it. An escape sequence that `quote` cannot
/// write is an error here.
pub fn unquote(text: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut word = Vec::new();
    let rest = double_quoted(text.strip_prefix(b"\"")?, &mut word, false)?;
    Some((word, rest))
}

/// Splits a line into words.
pub fn split(line: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() {
        let mut word = Vec::new();
        rest = take_word(rest, &mut word)?;
        words.push(word);
    }
    Ok(words)
}

/// Appends the word at the start of `line` to `word`, and returns the line from the next word on.
pub fn take_word<'a>(line: &'a [u8], word: &mut Vec<u8>) -> Result<&'a [u8], Malformed> {
    let plain = line.iter().take_while(|byte| !byte.is_ascii_whitespace() && !matches!(byte, b'"' | b'\''));
    let (plain, rest) = line.split_at(plain.count());
    word.extend_from_slice(plain);
    let rest = match rest {
        [b'"', quoted @ ..] => double_quoted(quoted, word, true).ok_or(UNBALANCED)?,
        [b'\'', quoted @ ..] => single_quoted(quoted, word).ok_or(UNBALANCED)?,
        rest => rest,
    };
    if rest.first().is_none_or(u8::is_ascii_whitespace) {
        Ok(rest.trim_ascii_start())
    } else {
        Err(TEXT_AFTER_QUOTE)
    }
}

/// Appends the text before the closing quote to `word`, and returns what follows the quote. If it `escapes_any` byte, a
/// backslash that starts no known sequence is dropped.
fn double_quoted<'a>(mut rest: &'a [u8], word: &mut Vec<u8>, escapes_any: bool) -> Option<&'a [u8]> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16).map(|digit| digit as u8);
    loop {
        let (byte, after) = match rest {
            [] => return None,
            [b'"', after @ ..] => return Some(after),
            [b'\\', b'x', high, low, after @ ..]
                if let (Some(high), Some(low)) = (digit(high), digit(low)) =>
            {
                (high << 4 | low, after)
            }
            [b'\\', b'n', after @ ..] => (b'\n', after),
            [b'\\', b'r', after @ ..] => (b'\r', after),
            [b'\\', b't', after @ ..] => (b'\t', after),
            [b'\\', b'a', after @ ..] => (0x07, after),
            [b'\\', b'b', after @ ..] => (0x08, after),
            [b'\\', byte, after @ ..] => {
                (escapes_any || matches!(byte, b'\\' | b'"')).then_some((*byte, after))?
            }
            [byte, after @ ..] => (*byte, after),
        };
        word.push(byte);
        rest = after;
    }
}

fn single_quoted<'a>(mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        match rest {
            [] => return None,
            [b'\'', after @ ..] => return Some(after),
            [b'\\', byte @ b'\'', after @ ..] | [byte, after @ ..] => {
                word.push(*byte);
                rest = after;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn escapes_quotes_line_breaks_and_binary_bytes() {
        let mut text = String::from("SET ");
        quote(b"a\"\\b\r\n\t\x07\x08\x00\xff~ ", &mut text);
        assert_eq!(text, r#"SET "a\"\\b\r\n\t\a\b\x00\xff~ ""#);
    }

    #[test]
    fn quotes_and_escapes_follow_redis() {
        for (line, expected) in [
            (" a \t b\r", &["a", "b"][..]),
            (r#"a "" ''"#, &["a", "", ""]),
            (r#""a b" 'c d'"#, &["a b", "c d"]),
            (r#""\x41\x4g\x+4\n\t\"\\\q\'""#, &["Ax4gx+4\n\t\"\\q'"]),
            (r#"'\n\'"\x41'"#, &["\\n'\"\\x41"]),
            (r#"a"b c" a\b #d"#, &["ab c", "a\\b", "#d"]),
            (r#""\xc3\xa9""#, &["é"]),
        ] {
            let expected = Vec::from_iter(expected.iter().map(|word| word.as_bytes()));
            assert_eq!(split(line.as_bytes()).unwrap(), expected, "{line}");
        }
    }

    #[test]
    fn malformed_quotes_are_errors() {
        for line in ["\"a", "'a", "a\"", r#""a\""#, r"'a\'", "\"a\\"] {
            assert_eq!(split(line.as_bytes()), Err(UNBALANCED), "{line}");
        }
        assert_eq!(split(b"\"a\"b"), Err(TEXT_AFTER_QUOTE));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(46), ..ProptestConfig::default() })]

        #[test]
        fn quoted_bytes_read_back(word: Vec<u8>) {
            let mut text = String::new();
            quote(&word, &mut text);
            prop_assert_eq!(unquote(text.as_bytes()), Some((word.clone(), &[][..])));
            prop_assert_eq!(split(text.as_bytes()), Ok(vec![word]));
        }

        #[test]
        fn words_are_never_longer_than_their_line(line in "[\"'\\\\x4 a\t]{0,12}") {
            if let Ok(words) = split(line.as_bytes()) {
                prop_assert!(words.concat().len() <= line.len());
            }
        }
    }
}
