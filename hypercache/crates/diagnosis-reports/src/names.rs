//! Makes the names and keys of users safe and short enough to print.

pub(crate) use hypercache_base::quoting::escape;

/// A longer key or name is shortened in the middle. The limit is long enough for a script's digest.
const NAME_CHARACTERS_MAX: usize = 48;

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
