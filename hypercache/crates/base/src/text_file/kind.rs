//! Recognizes the kind of a file that a user has given by mistake, so that an error can name that kind.

crate::named_enum! {
    /// A kind of text file.
    pub enum Kind as name {
        Acl = "an ACL file",
        Aof = "an append-only file (AOF)",
        Certificate = "a certificate",
        CertificateRequest = "a certificate signing request",
        Json = "JSON",
        Markup = "HTML or XML",
        Monitor = "MONITOR output",
        PrivateKey = "a private key",
        PublicKey = "a public key",
        RedisConf = "a redis.conf",
        RichText = "rich text (RTF)",
        SshKey = "an SSH key",
        Variables = "a file of environment variables",
        Yaml = "YAML",
    }
}

/// The ends of the labels of PEM sections.
const PEM_LABELS: [(&str, Kind); 5] = [
    ("CERTIFICATE", Kind::Certificate),
    ("CERTIFICATE REQUEST", Kind::CertificateRequest),
    ("OPENSSH PRIVATE KEY", Kind::SshKey),
    ("PRIVATE KEY", Kind::PrivateKey),
    ("PUBLIC KEY", Kind::PublicKey),
];

const COMMON_DIRECTIVES: [&str; 12] = [
    "appendonly",
    "bind",
    "daemonize",
    "databases",
    "dir",
    "include",
    "maxmemory",
    "maxmemory-policy",
    "port",
    "protected-mode",
    "requirepass",
    "save",
];

impl Kind {
    /// The kind of `text`, if it is recognizable. This is a guess, for use after a parser has failed.
    pub fn of(text: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(&text[..text.len().min(1 << 20)]);
        let is_statement = |line: &&str| !line.trim().is_empty() && !line.trim_start().starts_with('#');
        let lines: Vec<&str> = text.split(['\r', '\n']).filter(is_statement).collect();
        let first = lines.first()?.trim();
        let word = first.split_whitespace().next()?;
        let is_name = |name: &str| {
            !name.is_empty()
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte))
        };
        let starts_with_any = |line: &str, words: &[&str]| {
            line.split_once([' ', '\t']).is_some_and(|(word, _)| words.contains(&word))
        };
        if let Some(kind) = lines.iter().find_map(|line| Self::of_pem_header(line)) {
            return Some(kind);
        }
        Some(match first.as_bytes() {
            [b'*', b'0'..=b'9', ..] if lines.get(1).is_some_and(|line| line.starts_with('$')) => Self::Aof,
            _ if first.starts_with("{\\rtf") => Self::RichText,
            [b'{', ..] => Self::Json,
            [b'<', ..] => Self::Markup,
            _ if word == "---" || word.strip_suffix(':').is_some_and(is_name) => Self::Yaml,
            _ if word.split_once('=').is_some_and(|(name, _)| is_name(name) && name.contains('_')) => {
                Self::Variables
            }
            _ if lines.iter().all(|line| starts_with_any(line, &["user"])) => Self::Acl,
            _ if word == "user" => return None,
            _ if lines.iter().any(|line| starts_with_any(line, &COMMON_DIRECTIVES)) => Self::RedisConf,
            _ if lines.iter().take(2).any(|line| line.contains(" [") && line.contains("] \"")) => {
                Self::Monitor
            }
            _ => return None,
        })
    }

    fn of_pem_header(line: &str) -> Option<Self> {
        let label = line.strip_prefix("-----BEGIN ")?.trim_end().strip_suffix("-----")?;
        PEM_LABELS.iter().find(|(end, _)| label.ends_with(end)).map(|(_, kind)| *kind)
    }
}

/// Says what a binary file is instead of the `wanted` kind, if that is recognizable.
pub(crate) fn name_binary(bytes: &[u8], wanted: &str) -> Option<String> {
    let other = |name: &str| format!("is {name}, not {wanted}");
    let compressed = |program: &str| format!("is compressed with {program}; decompress it first");
    Some(match bytes {
        _ if bytes.starts_with(b"REDIS0") || bytes.starts_with(b"VALKEY0") => other("an RDB file"),
        _ if bytes.starts_with(b"HCBAK\n") => other("a HyperCache backup"),
        _ if bytes.starts_with(b"HCLOG\n") || bytes.starts_with(b"HCSNP\n") => {
            other("a HyperCache data file")
        }
        [0x1F, 0x8B, ..] => compressed("gzip"),
        [0x28, 0xB5, 0x2F, 0xFD, ..] => compressed("zstd"),
        [0xFD, b'7', b'z', b'X', b'Z', ..] => compressed("xz"),
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..] => compressed("bzip2"),
        [b'P', b'K', 3, 4, ..] => other("a ZIP archive or an office document"),
        _ if bytes.get(257..262) == Some(b"ustar") => other("a tar archive"),
        [0x30, 0x81 | 0x82, ..] | [0x30, _, 2, 1, 0 | 1, ..] => {
            other("a certificate or a key in DER or PKCS #12 format") + "; openssl converts it to PEM"
        }
        [b'*', b'0'..=b'9', ..] => other("an append-only file (AOF)"),
        _ => return None,
    })
}
