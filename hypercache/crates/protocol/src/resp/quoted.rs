//! Quotes arguments for display.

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_quotes_line_breaks_and_binary_bytes() {
        let mut text = String::from("SET ");
        quote(b"a\"\\b\r\n\t\x07\x08\x00\xff~ ", &mut text);
        assert_eq!(text, r#"SET "a\"\\b\r\n\t\a\b\x00\xff~ ""#);
    }
}
