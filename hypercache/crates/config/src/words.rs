//! Enumerated settings and their names.

use super::CommandLog;
use super::Eviction;
use super::KeyRedaction;
use super::LogFormat;
use super::TracingMode;
use super::ValueCompression;

/// A setting with a fixed set of named values.
pub trait Word: Copy + PartialEq + 'static {
    /// Each name and its value. The first name of a value is the canonical one.
    const WORDS: &'static [(&'static str, Self)];

    /// Further accepted words, which messages do not list. `true` and `false` stand for every spelling of a
    /// boolean.
    const SYNONYMS: &'static [(&'static str, Self)] = &[];

    /// Parses a name, ignoring case and treating `-` and `_` alike. Returns `None` for an unknown name.
    fn from_word(word: &str) -> Option<Self> {
        let word = word.replace('_', "-");
        let mut known = Self::WORDS.iter().chain(Self::SYNONYMS);
        known
            .find(|(known, _)| known.replace('_', "-").eq_ignore_ascii_case(&word))
            .map(|(_, meaning)| *meaning)
    }

    /// The canonical name of this value.
    fn word(self) -> &'static str {
        let found = Self::WORDS.iter().find(|(_, meaning)| *meaning == self);
        found.map(|(word, _)| *word).expect("WORDS holds every variant; a test holds it to that")
    }
}

impl Word for ValueCompression {
    const SYNONYMS: &'static [(&'static str, Self)] = &[("false", Self::No), ("true", Self::Yes)];
    const WORDS: &'static [(&'static str, Self)] =
        &[("no", Self::No), ("auto", Self::Auto), ("yes", Self::Yes)];
}

impl Word for Eviction {
    const SYNONYMS: &'static [(&'static str, Self)] = &[("false", Self::None)];
    const WORDS: &'static [(&'static str, Self)] = &[
        ("none", Self::None),
        ("lru", Self::Lru),
        ("lfu", Self::Lfu),
        ("session", Self::Session),
        ("random", Self::Random),
        ("volatile-lru", Self::VolatileLru),
        ("volatile-lfu", Self::VolatileLfu),
        ("volatile-random", Self::VolatileRandom),
        ("volatile-ttl", Self::VolatileTtl),
        // Redis's names for the policies above.
        ("noeviction", Self::None),
        ("allkeys-lru", Self::Lru),
        ("allkeys-lfu", Self::Lfu),
        ("allkeys-random", Self::Random),
    ];
}

impl Word for DebugCommand {
    const SYNONYMS: &'static [(&'static str, Self)] = &[("false", Self::No), ("true", Self::Yes)];
    const WORDS: &'static [(&'static str, Self)] =
        &[("no", Self::No), ("local", Self::Local), ("yes", Self::Yes)];
}

impl Word for AuthClients {
    const SYNONYMS: &'static [(&'static str, Self)] = &[("false", Self::No), ("true", Self::Yes)];
    const WORDS: &'static [(&'static str, Self)] =
        &[("no", Self::No), ("optional", Self::Optional), ("yes", Self::Yes)];
}

impl Word for RequireTls {
    const SYNONYMS: &'static [(&'static str, Self)] = &[("false", Self::None), ("true", Self::All)];
    const WORDS: &'static [(&'static str, Self)] =
        &[("none", Self::None), ("resp", Self::Resp), ("http", Self::Http), ("all", Self::All)];
}

impl Word for CommandLog {
    const SYNONYMS: &'static [(&'static str, Self)] = &[("false", Self::Off), ("none", Self::Off)];
    const WORDS: &'static [(&'static str, Self)] =
        &[("adaptive", Self::Adaptive), ("all", Self::All), ("off", Self::Off)];
}

impl Word for LogFormat {
    const WORDS: &'static [(&'static str, Self)] =
        &[("auto", Self::Auto), ("json", Self::Json), ("text", Self::Text)];
}

impl Word for KeyRedaction {
    const SYNONYMS: &'static [(&'static str, Self)] = &[("false", Self::Off), ("none", Self::Off)];
    const WORDS: &'static [(&'static str, Self)] =
        &[("hashed", Self::Hashed), ("plain", Self::Plain), ("prefix", Self::Prefix), ("off", Self::Off)];
}

impl Word for TracingMode {
    const SYNONYMS: &'static [(&'static str, Self)] = &[("false", Self::Off), ("none", Self::Off)];
    const WORDS: &'static [(&'static str, Self)] =
        &[("adaptive", Self::Adaptive), ("all", Self::All), ("parent", Self::Parent), ("off", Self::Off)];
}

/// Whether clients must present a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum AuthClients {
    /// No certificate is requested.
    #[default]
    No,
    /// A certificate is optional, but must be valid if presented.
    Optional,
    /// A valid certificate is required.
    Yes,
}

impl AuthClients {
    /// The name of this value in the configuration.
    pub fn word(self) -> &'static str {
        Word::word(self)
    }
}

/// Which listeners accept only TLS connections. The others also accept plaintext.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RequireTls {
    #[default]
    None,
    Resp,
    Http,
    All,
}

impl RequireTls {
    /// Whether RESP clients must use TLS.
    pub fn resp(self) -> bool {
        matches!(self, Self::Resp | Self::All)
    }

    /// Whether HTTP clients must use TLS.
    pub fn http(self) -> bool {
        matches!(self, Self::Http | Self::All)
    }

    /// The name of this value in the configuration.
    pub fn word(self) -> &'static str {
        Word::word(self)
    }
}

/// Which clients may use `DEBUG`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DebugCommand {
    #[default]
    No,
    /// Clients on this machine.
    Local,
    Yes,
}

impl DebugCommand {
    /// The name of this value in the configuration.
    pub fn word(self) -> &'static str {
        Word::word(self)
    }
}

/// An OTLP transport.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// Chosen from the endpoint's port and path.
    Auto,
    Grpc,
    /// OTLP/HTTP with protobuf bodies.
    Http,
}

impl Word for Protocol {
    const SYNONYMS: &'static [(&'static str, Self)] = &[("http", Self::Http)];
    const WORDS: &'static [(&'static str, Self)] =
        &[("auto", Self::Auto), ("grpc", Self::Grpc), ("http/protobuf", Self::Http)];
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Compression;
    use crate::Fsync;
    use crate::PersistenceMode;
    use crate::Recovery;

    fn holds<W: Word + std::fmt::Debug>(all: &[W]) {
        assert!(W::WORDS.iter().all(|(_, meaning)| all.contains(meaning)));
        for meaning in all {
            assert_eq!(W::from_word(meaning.word()), Some(*meaning));
            assert_eq!(W::from_word(&meaning.word().to_uppercase()), Some(*meaning));
        }
        assert_eq!(W::from_word("Adaptive "), None);
    }

    #[test]
    fn every_variant_round_trips_through_its_name() {
        holds(&Eviction::ALL);
        holds(&crate::EmptyPrimary::ALL);
        holds(&[CommandLog::Adaptive, CommandLog::All, CommandLog::Off]);
        holds(&[DebugCommand::No, DebugCommand::Local, DebugCommand::Yes]);
        holds(&[AuthClients::No, AuthClients::Optional, AuthClients::Yes]);
        holds(&[RequireTls::None, RequireTls::Resp, RequireTls::Http, RequireTls::All]);
        holds(&[
            PersistenceMode::Disabled,
            PersistenceMode::AofAndSnapshot,
            PersistenceMode::AofOnly,
            PersistenceMode::SnapshotOnly,
        ]);
        holds(&[Fsync::Always, Fsync::Periodic, Fsync::Never]);
        holds(&[Compression::None, Compression::Lz4, Compression::Zstd]);
        holds(&[Recovery::Strict, Recovery::Repair]);
        holds(&[LogFormat::Auto, LogFormat::Json, LogFormat::Text]);
        holds(&[KeyRedaction::Plain, KeyRedaction::Hashed, KeyRedaction::Prefix, KeyRedaction::Off]);
        holds(&[TracingMode::Adaptive, TracingMode::All, TracingMode::Parent, TracingMode::Off]);
    }
}
