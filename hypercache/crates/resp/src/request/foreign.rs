//! Recognises other protocols on the RESP port.
//!
//! A web page can make a browser connect to any port. The inline parser would skip the lines it does not
//! understand and run the ones that the page chose, such as the body of a `POST`.

/// Whether a command name can only come from HTTP. Redis closes the connection at the same two names.
pub fn is_http_word(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"POST") || name.eq_ignore_ascii_case(b"Host:")
}

/// Whether an inline command is a line of an HTTP request.
///
/// Every request line counts, whatever its method: after DNS rebinding a page can choose the method, and
/// `DEL /key HTTP/1.1` would run before the `Host:` line arrives.
pub(super) fn is_http(line: &[u8]) -> bool {
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    match [words.next(), words.next(), words.next(), words.next()] {
        [Some(name), ..] if is_http_word(name) => true,
        [_, Some([b'/', ..]), Some(b"HTTP/1.1" | b"HTTP/1.0"), None] => true,
        _ => false,
    }
}

/// Whether input starts with a control byte, as TLS and STUN do. Their messages can carry lines that a page
/// chose.
pub(super) fn is_binary(input: &[u8]) -> bool {
    input.first().is_some_and(|byte| *byte < b' ' && !byte.is_ascii_whitespace())
}
