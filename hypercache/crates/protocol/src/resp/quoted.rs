//! Arguments as people read them.

/// Appends bytes between quotation marks as Redis and `redis-cli` show them: visible ASCII as it is, the rest as escapes.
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
    fn nothing_can_pass_for_the_end_of_an_argument_or_of_a_line() {
        let mut text = String::from("SET ");
        quote(b"a\"\\b\r\n\t\x07\x08\x00\xff~ ", &mut text);
        assert_eq!(text, r#"SET "a\"\\b\r\n\t\a\b\x00\xff~ ""#);
    }
}
