//! The channels and messages of subkey notifications, which name the changed fields of a hash.

use hypercache_store::events::{Channel, Notice, Selection};

/// Calls `send` with each selected channel and its message.
pub(super) fn publish(
    selection: Selection,
    notice: &Notice,
    event: &str,
    mut send: impl FnMut(&[u8], &[u8]),
) {
    let (key, event) = (&*notice.key, event.as_bytes());
    let channel = |kind: &str, parts: &[&[u8]]| super::channel(kind, notice, parts);
    let fields = &length_prefixed(&notice.fields)[..];
    if selection.has(Channel::Subkeyspace) {
        send(&channel("subkeyspace", &[key]), &[event, fields].join(&b'|'));
    }
    if selection.has(Channel::Subkeyevent) {
        send(&channel("subkeyevent", &[event]), &[&length_prefixed(&[key])[..], fields].join(&b'|'));
    }
    // A newline separates the key from the field, so a key that contains one would be ambiguous.
    if selection.has(Channel::SubkeyspaceItem) && !key.contains(&b'\n') {
        for field in &notice.fields {
            send(&channel("subkeyspaceitem", &[key, b"\n", field]), event);
        }
    }
    if selection.has(Channel::SubkeyspaceEvent) {
        send(&channel("subkeyspaceevent", &[event, b"|", key]), fields);
    }
}

/// Joins names as in `1:a,2:bc`.
fn length_prefixed(names: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut list = Vec::new();
    for name in names.iter().map(AsRef::as_ref) {
        list.extend_from_slice(itoa::Buffer::new().format(name.len()).as_bytes());
        list.push(b':');
        list.extend_from_slice(name);
        list.push(b',');
    }
    list.pop();
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(letters: &str, key: &str) -> Vec<String> {
        let fields = vec![b"a,b".to_vec(), Vec::new()];
        let notice = Notice { store: 2, key: key.as_bytes().into(), modified: None, event: None, fields };
        let mut sent = Vec::new();
        publish(Selection::parse(letters.as_bytes()).unwrap(), &notice, "hset", |channel, message| {
            sent.push(String::from_utf8([channel, message].join(&b' ')).unwrap());
        });
        sent
    }

    #[test]
    fn each_letter_selects_one_kind_of_channel() {
        assert_eq!(messages("S", "k"), ["__subkeyspace@2__:k hset|3:a,b,0:"]);
        assert_eq!(messages("T", "k"), ["__subkeyevent@2__:hset 1:k|3:a,b,0:"]);
        assert_eq!(
            messages("I", "k"),
            ["__subkeyspaceitem@2__:k\na,b hset", "__subkeyspaceitem@2__:k\n hset"]
        );
        assert_eq!(messages("V", "k"), ["__subkeyspaceevent@2__:hset|k 3:a,b,0:"]);
        assert!(messages("KEI", "k\n").is_empty());
    }
}
