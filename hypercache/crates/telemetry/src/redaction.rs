//! Redacts keys and URL paths. Values never reach telemetry.

mod words;

use std::borrow::Cow;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_base::quoting::is_unprintable;
use hypercache_config::KeyRedaction;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use siphasher::sip::SipHasher13;
pub use words::may_be_private;

/// Longer keys and paths are truncated.
const SHOWN_BYTES_MAX: usize = 256;

/// The parameters of a route that name no data. `{key}` is redacted, and all others, such as `{member}`, are hidden.
const PUBLIC_PARAMETERS: [&str; 4] = ["{file}", "{id}", "{node}", "{store}"];
/// Stands for a path that matches no route, and so may have a key or a value anywhere.
const UNKNOWN_PATH: &str = "/{path}";
/// The characters that are percent-encoded in a key's prefix.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Redacts keys as configured. The label of a key, a pattern or a queue is `None` if these get no series.
pub struct Redaction {
    mode: KeyRedaction,
    /// The SipHash key. It is random, so that a reader of the logs cannot test guessed keys against a hash.
    secret: [AtomicU64; 2],
}

/// A redacted key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum ShownKey {
    /// There is no key, or nothing of it may be shown.
    #[default]
    Nothing,
    Text(Box<str>),
    Hash(u64),
    /// The part before the first `:`.
    Prefix(Box<str>),
}

impl ShownKey {
    /// The text, hash or prefix.
    pub fn value(&self) -> Option<Cow<'_, str>> {
        self.field().map(|(_, value)| value)
    }

    /// The text, the hash and the prefix, for an event with a field for each. At most one is present.
    pub fn parts(&self) -> (Option<&str>, Option<String>, Option<&str>) {
        match self {
            Self::Nothing => (None, None, None),
            Self::Text(text) => (Some(text), None, None),
            Self::Hash(_) => (None, self.value().map(Cow::into_owned), None),
            Self::Prefix(prefix) => (None, None, Some(prefix)),
        }
    }

    /// The field's ECS name and its value.
    pub(super) fn field(&self) -> Option<(&'static str, Cow<'_, str>)> {
        match self {
            Self::Nothing => None,
            Self::Text(text) => Some(("hypercache.key.text", Cow::Borrowed(text))),
            Self::Hash(hash) => Some(("hypercache.key.hash", Cow::Owned(format!("{hash:016x}")))),
            Self::Prefix(prefix) => Some(("hypercache.key.prefix", Cow::Borrowed(prefix))),
        }
    }
}

impl Redaction {
    pub(super) fn new(mode: KeyRedaction) -> Self {
        Self { mode, secret: rand::random::<[u64; 2]>().map(AtomicU64::new) }
    }

    /// Replaces the secret. A concurrent hash may mix halves of the old and the new secret, which is just as secret.
    pub fn set_secret(&self, secret: [u64; 2]) {
        self.secret.iter().zip(secret).for_each(|(half, new)| half.store(new, Relaxed));
    }

    /// Redacts a key pattern. One that stands for a single key, or may be private, is treated as a key.
    pub fn pattern(&self, pattern: &str) -> Option<String> {
        match self.mode {
            KeyRedaction::Off => None,
            KeyRedaction::Plain => Some(pattern.to_owned()),
            _ if words::stands_for_many(pattern) && !words::may_be_private(pattern) => {
                Some(pattern.to_owned())
            }
            _ => self.label(pattern.as_bytes()),
        }
    }

    /// Redacts the key of a queue. `name` is the key with `*` for its identifiers. Different queues get different
    /// labels, so a name that is not the whole key gets a hash.
    pub fn queue(&self, key: &[u8], name: &str) -> Option<String> {
        let is_readable = matches!(self.mode, KeyRedaction::Hashed | KeyRedaction::Prefix)
            && name.contains(char::is_alphabetic)
            && !words::may_be_private(name);
        match is_readable {
            true if name.as_bytes() == key => Some(name.to_owned()),
            true => Some(format!("{name}:{:016x}", self.hash(key))),
            false => self.label(key),
        }
    }

    /// A coarse pattern of a key, such as `orders:*`. It has only words from a fixed list, so it is safe to show
    /// beside the key's hash.
    pub fn outline(&self, key: &[u8]) -> Option<String> {
        (self.mode != KeyRedaction::Off).then(|| words::outline(key))?
    }

    /// Redacts a key for a label. Different keys get different labels, so prefix mode adds a hash.
    pub fn label(&self, key: &[u8]) -> Option<String> {
        let hash = format!("{:016x}", self.hash(key));
        match (self.mode, self.key(Some(key))) {
            (KeyRedaction::Off, _) => None,
            // Escaped, an unprintable key could look like another key.
            (_, ShownKey::Text(text)) if text.as_bytes() == key && !text.contains(is_unprintable) => {
                Some(text.into())
            }
            (_, ShownKey::Text(part) | ShownKey::Prefix(part)) => Some(format!("{part}:{hash}")),
            _ => Some(hash),
        }
    }

    /// Redacts the path of a request to `route`. A hidden part is replaced by its placeholder, such as `{key}`.
    pub(super) fn path(&self, route: &str, path: &str) -> String {
        if !route.starts_with('/') {
            return UNKNOWN_PATH.to_owned();
        }
        let segments = route.split('/').zip(path.split('/')).map(|(template, segment)| {
            let is_key = template == "{key}";
            if PUBLIC_PARAMETERS.contains(&template) || is_key && self.mode == KeyRedaction::Plain {
                return segment.to_owned();
            }
            if !is_key {
                return template.to_owned();
            }
            match self.key(Some(&Cow::from(percent_decode_str(segment)))) {
                ShownKey::Prefix(prefix) => format!("{}:{template}", utf8_percent_encode(&prefix, RESERVED)),
                shown => shown.value().as_deref().unwrap_or(template).to_owned(),
            }
        });
        shorten(&segments.collect::<Vec<_>>().join("/"))
    }

    fn hash(&self, key: &[u8]) -> u64 {
        let [low, high] = self.secret.each_ref().map(|half| half.load(Relaxed));
        SipHasher13::new_with_keys(low, high).hash(key)
    }

    /// Redacts a key. In prefix mode, a key without a `:` is hidden completely.
    pub fn key(&self, key: Option<&[u8]>) -> ShownKey {
        let Some(key) = key else { return ShownKey::Nothing };
        match self.mode {
            KeyRedaction::Off => ShownKey::Nothing,
            KeyRedaction::Plain => ShownKey::Text(shorten(&String::from_utf8_lossy(key)).into()),
            KeyRedaction::Hashed => ShownKey::Hash(self.hash(key)),
            KeyRedaction::Prefix => match memchr::memchr(b':', key) {
                Some(end) => ShownKey::Prefix(shorten(&String::from_utf8_lossy(&key[..end])).into()),
                None => ShownKey::Nothing,
            },
        }
    }
}

fn shorten(text: &str) -> String {
    if text.len() <= SHOWN_BYTES_MAX {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(SHOWN_BYTES_MAX)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_redacted_as_configured() {
        let show = |mode, key: &[u8]| Redaction::new(mode).key(Some(key));
        assert_eq!(show(KeyRedaction::Off, b"a:b"), ShownKey::Nothing);
        assert_eq!(show(KeyRedaction::Plain, b"a:\xff"), ShownKey::Text("a:\u{fffd}".into()));
        assert_eq!(show(KeyRedaction::Prefix, b"sess:42"), ShownKey::Prefix("sess".into()));
        assert_eq!(show(KeyRedaction::Prefix, b"secret"), ShownKey::Nothing);
        let hashed = Redaction::new(KeyRedaction::Hashed);
        assert_eq!(hashed.key(Some(b"k")), hashed.key(Some(b"k")));
        assert_ne!(hashed.key(Some(b"k")), hashed.key(Some(b"l")));
        assert!(matches!(hashed.key(Some(b"k")).field(), Some((_, hash)) if hash.len() == 16));
        assert!(matches!(show(KeyRedaction::Plain, &[b'x'; 5000]), ShownKey::Text(text) if text.len() < 300));
    }

    #[test]
    fn no_label_holds_a_whole_key_unless_keys_are_plain() {
        // The name has letters that no hexadecimal hash contains.
        let [plain, prefix] = [KeyRedaction::Plain, KeyRedaction::Prefix].map(Redaction::new);
        for pattern in ["login:failures:zoe.king", "login:zoe.king:*", "zoe", ":*:zoe", "login:zoe@host:*"] {
            let label = prefix.pattern(pattern).unwrap();
            assert!(!label.contains("zoe") && label != prefix.pattern(&format!("{pattern}x")).unwrap());
            assert_eq!(plain.pattern(pattern).unwrap(), pattern);
        }
        for pattern in ["user:*:profile", "Order-*", ":*:django.contrib.sessions.*"] {
            assert_eq!(prefix.pattern(pattern).unwrap(), pattern);
        }
        assert!(prefix.label(b"queue:*").is_some_and(|it| it.starts_with("queue:") && !it.contains('*')));
        assert_ne!(plain.label(b"\xfe"), plain.label(b"\xff"));
        assert_eq!(Redaction::new(KeyRedaction::Off).label(b"queue:mail"), None);
    }

    #[test]
    fn a_path_shows_no_more_of_a_key_than_the_mode_allows_and_no_element() {
        let route = "/api/stores/{store}/hashes/{key}/fields/{field}";
        let path = "/api/stores/shop/hashes/a%2Fb%3Aada/fields/mail";
        let show = |mode| Redaction::new(mode).path(route, path);
        assert_eq!(show(KeyRedaction::Plain), "/api/stores/shop/hashes/a%2Fb%3Aada/fields/{field}");
        assert_eq!(show(KeyRedaction::Prefix), "/api/stores/shop/hashes/a%2Fb:{key}/fields/{field}");
        assert_eq!(show(KeyRedaction::Off), "/api/stores/shop/hashes/{key}/fields/{field}");
        let hashed = Redaction::new(KeyRedaction::Hashed);
        let key = hashed.hash(b"a/b:ada");
        assert_eq!(hashed.path(route, path), format!("/api/stores/shop/hashes/{key:016x}/fields/{{field}}"));
        let long = Redaction::new(KeyRedaction::Plain).path("/{key}", &format!("/{}", "x".repeat(5000)));
        assert!(long.len() < 300);
    }

    #[test]
    fn a_path_without_a_route_is_never_shown() {
        let show = |mode, path: &str| Redaction::new(mode).path("_OTHER", path);
        for mode in [KeyRedaction::Plain, KeyRedaction::Hashed, KeyRedaction::Prefix, KeyRedaction::Off] {
            assert_eq!(show(mode, "/api/cache/ada/a:b"), "/{path}");
        }
    }

    #[test]
    fn hashes_match_only_with_the_same_secret() {
        let [one, other] = [KeyRedaction::Hashed; 2].map(Redaction::new);
        assert_ne!(one.key(Some(b"k")), other.key(Some(b"k")));
        one.set_secret([1, 2]);
        other.set_secret([1, 2]);
        assert_eq!(one.key(Some(b"k")), other.key(Some(b"k")));
    }
}
