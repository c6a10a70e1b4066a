use std::io::BufRead as _;

use tempfile::NamedTempFile;

use super::*;

fn file(content: impl AsRef<[u8]>) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(file.path(), content).unwrap();
    file
}

/// `text` with each line end, in each encoding.
fn variants(text: &str) -> Vec<NamedTempFile> {
    let encode = |end| {
        let plain = text.replace('\n', end);
        let marked = format!("\u{feff}{plain}");
        let utf16 = |unit: fn(u16) -> [u8; 2]| file(Vec::from_iter(marked.encode_utf16().flat_map(unit)));
        [file(&plain), file(&marked), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
    };
    ["\n", "\r\n", "\r"].into_iter().flat_map(encode).collect()
}

#[test]
fn every_encoding_and_line_end_gives_the_same_lines() {
    let text = "# caf\u{e9}\n\nport 1\n";
    let files = variants(text);
    for file in &files {
        assert_eq!(read(file.path(), 100).unwrap(), text);
    }
    // The lines of a stream end in LF or CRLF.
    for file in &files[..8] {
        assert!(open(file.path()).unwrap().lines().map(Result::unwrap).eq(text.lines()));
    }
}

#[test]
fn line_ends_may_be_mixed_and_other_bytes_are_unchanged() {
    assert_eq!(read(file("a\rb\r\n\nc\r\r\n").path(), 100).unwrap(), "a\nb\n\nc\n\n");
    for text in [&b"user a ~\xff*\n"[..], "# \u{fffd}\n".as_bytes()] {
        assert_eq!(read_bytes(file(text).path(), 100).unwrap(), text);
        assert_eq!(read_bytes(file([b"\xef\xbb\xbf", text].concat()).path(), 100).unwrap(), text);
    }
}

#[test]
fn a_node_and_a_client_read_the_same_password() {
    for password in ["x", " p\u{e4}ss word ", "REDIS0011", "{a: b", "-----BEGIN CERTIFICATE-----"] {
        for text in [password.to_owned(), format!("{password}\n"), format!("\n \t\n{password}\n  \n\n")] {
            for file in variants(&text) {
                assert_eq!(secret(file.path(), "password").as_deref(), Ok(password));
                assert_eq!(client_password(file.path()).as_deref(), Ok(password));
            }
        }
    }
}

#[test]
fn only_a_client_accepts_a_blank_password_or_several_lines() {
    for (text, password) in [("", ""), (" \n", " "), ("a\nb\r\n", "a\nb")] {
        assert!(secret(file(text).path(), "password").is_err());
        assert_eq!(client_password(file(text).path()).as_deref(), Ok(password));
    }
}

#[test]
fn every_reader_names_a_file_that_is_not_text() {
    for (content, name) in [
        (&b"REDIS0011\xfa\x09redis-ver"[..], "an RDB file"),
        (b"\x1f\x8b\x08\0", "gzip"),
        (b"\x30\x82\x01\x0a", "DER"),
        (b"a\0b\0", "UTF-16 with a byte order mark"),
        (b"\xff\xfe\0\0a\0\0\0", "not a text file"),
        (b"\x7fELF\0\xff", "not a text file"),
        (b"\xff\xfea\0\0\xd8b\0", "not valid UTF-16"),
        (b"\xff\xfea\0b", "not valid UTF-16"),
        (b"\np\xe4ss", "not valid UTF-8 (line 2)"),
    ] {
        let file = file(content);
        let path = file.path();
        for error in [read(path, 100).err(), secret(path, "").err(), client_password(path).err()] {
            assert!(error.is_some_and(|error| error.contains(name)), "{name}");
        }
    }
    assert!(read(&std::env::temp_dir(), 100).unwrap_err().contains("directory"));
}

#[test]
fn text_files_are_recognized() {
    for (text, kind) in [
        ("# a\nnode:\n  id: a", Some(Kind::Yaml)),
        ("tcp-backlog 5\nport 1", Some(Kind::RedisConf)),
        ("user a on\nuser b off", Some(Kind::Acl)),
        ("user a on\nport 1", None),
        ("*1\r\n$4\r\nPING\r\n", Some(Kind::Aof)),
        ("Bag Attributes\n-----BEGIN EC PRIVATE KEY-----", Some(Kind::PrivateKey)),
        ("-----BEGIN CERTIFICATE REQUEST-----", Some(Kind::CertificateRequest)),
        ("REDIS_PASSWORD=a", Some(Kind::Variables)),
        ("OK\n1.5 [0 a:1] \"GET\" \"k\"", Some(Kind::Monitor)),
        ("node id: a", None),
        ("", None),
    ] {
        assert_eq!(Kind::of(text.as_bytes()), kind, "{text}");
    }
}
