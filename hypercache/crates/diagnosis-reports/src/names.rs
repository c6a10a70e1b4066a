//! Makes the names and keys of users safe and short enough to print.

/// A longer key or name is shortened in the middle. The limit is long enough for a script's digest.
const NAME_CHARACTERS_MAX: usize = 48;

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

/// A key or a name, escaped and shortened.
pub(crate) fn name(name: impl AsRef<[u8]>) -> String {
    let name = escape(name.as_ref());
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

/// The text of an optional field, or nothing.
pub(crate) fn or_empty(text: &Option<String>) -> &str {
    text.as_deref().unwrap_or_default()
}

/// " in store NAME", unless the store is the default one.
pub(crate) fn in_store(store: &str) -> String {
    prefixed(" in store ", &unless_default(store))
}

/// The name of a store or a user, unless it is the default one.
pub(crate) fn unless_default(text: &str) -> String {
    if text == "default" { String::new() } else { name(text) }
}
