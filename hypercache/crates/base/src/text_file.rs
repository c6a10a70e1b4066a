//! Reads the text files that users write: configurations, passwords, ACL rules, certificates and recordings.
//!
//! `encoding_rs_io` removes a byte order mark, and converts UTF-16 that has one to UTF-8. Nothing else is guessed: a
//! file that is not text after that is an error. Each error message is phrased to follow the file's name.

mod kind;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io;
use std::io::{BufReader, Read};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytesBuilder;

pub use crate::text_file::kind::Kind;

const SECRET_BYTES_MAX: u64 = 4096;

/// The content of a text file of at most `bytes_max` bytes, with LF for each CRLF or CR. As in Redis's files, it may have
/// bytes that are not UTF-8: `ACL SAVE` writes key patterns as they are.
pub fn read_bytes(path: &Path, bytes_max: u64) -> Result<Vec<u8>, String> {
    let mut rest = decode_all(path, bytes_max)?.into_iter().peekable();
    let mut text = Vec::with_capacity(rest.len());
    while let Some(byte) = rest.next() {
        text.push(if byte == b'\r' { rest.next_if_eq(&b'\n').unwrap_or(b'\n') } else { byte });
    }
    Ok(text)
}

/// As `read_bytes`, for a file that must be Unicode throughout.
pub fn read(path: &Path, bytes_max: u64) -> Result<String, String> {
    to_string(read_bytes(path, bytes_max)?)
}

/// Opens a file that may be too large for memory. Its parser must reject what is not text.
pub fn open(path: &Path) -> Result<BufReader<impl Read + use<>>, String> {
    Ok(BufReader::new(decode(File::open(path).map_err(|error| unreadable(&error))?)))
}

/// The only non-blank line of a file. Spaces on that line are part of the secret, which `what` names in messages.
pub fn secret(path: &Path, what: &str) -> Result<String, String> {
    let text = to_string(decode_all(path, SECRET_BYTES_MAX)?)?;
    match filled_lines(&text)[..] {
        [line] => Ok(line.to_owned()),
        [] => Err(format!("is empty: it must contain the {what} on one line")),
        _ => Err(mistaken(text.as_bytes(), &format!("a {what} file"), &[])
            .unwrap_or_else(|| format!("has more than one line of text: it must contain only the {what}"))),
    }
}

/// The password that a client sends. As `secret`, but the password may also be blank or have several lines, because a
/// command can set such a password.
pub fn client_password(path: &Path) -> Result<String, String> {
    let text = to_string(decode_all(path, SECRET_BYTES_MAX)?)?;
    match filled_lines(&text)[..] {
        [line] => Ok(line.to_owned()),
        _ => mistaken(text.as_bytes(), "a password file", &[])
            .map_or_else(|| Ok(text.trim_end_matches(['\r', '\n']).to_owned()), Err),
    }
}

/// Says what `text` is, if its kind is recognizable and not among `expected`. `wanted` describes the expected kinds.
pub fn mistaken(text: &[u8], wanted: &str, expected: &[Kind]) -> Option<String> {
    let kind = Kind::of(text).filter(|kind| !expected.contains(kind))?;
    Some(format!("looks like {}, not {wanted}", kind.name()))
}

/// As `mistaken`, for the start of a file that may be binary.
pub fn mistaken_data(head: &[u8], wanted: &str, expected: &[Kind]) -> Option<String> {
    kind::name_binary(head, wanted).or_else(|| mistaken(head, wanted, expected))
}

/// What to add to a syntax error if the file contains a no-break space, which looks like a space but is not
/// one.
pub fn no_break_space_hint(text: &[u8]) -> Option<String> {
    let mut lines = text.split(|byte| *byte == b'\n');
    let index = lines.position(|line| line.windows(2).any(|pair| pair == "\u{a0}".as_bytes()))?;
    Some(format!("line {} contains a no-break space (U+00A0); replace it with an ordinary space", index + 1))
}

/// Why a file that the user has named cannot be read, and what to do.
pub fn unreadable(error: &io::Error) -> String {
    let advice = match error.kind() {
        io::ErrorKind::PermissionDenied => "make it readable by the user that runs this program",
        io::ErrorKind::IsADirectory => {
            "name a file (Docker creates a directory if the source of a mount is missing)"
        }
        _ => "check the path, which is absolute or relative to the working directory",
    };
    format!("cannot be read: {error}; {advice}")
}

fn decode(raw: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(raw)
}

fn decode_all(path: &Path, bytes_max: u64) -> Result<Vec<u8>, String> {
    let (mut raw, mut text) = (Vec::new(), Vec::new());
    File::open(path)
        .and_then(|file| file.take(bytes_max + 1).read_to_end(&mut raw))
        .and_then(|_| decode(&raw[..]).read_to_end(&mut text))
        .map_err(|error| unreadable(&error))?;
    if text.contains(&0) {
        let problem = "is not a text file in UTF-8, or in UTF-16 with a byte order mark; save it as UTF-8";
        return Err(kind::name_binary(&raw, "a text file").unwrap_or(problem.to_owned()));
    }
    if raw.len() as u64 > bytes_max {
        let kind = Kind::of(&text).map(|kind| format!(", and looks like {}", kind.name()));
        return Err(format!("is longer than {bytes_max} bytes{}", kind.unwrap_or_default()));
    }
    // The decoder reports invalid input only by writing U+FFFD instead, which would alter a password.
    if !raw.ends_with(&text) && String::from_utf8_lossy(&text).contains(char::REPLACEMENT_CHARACTER) {
        return Err("is not valid UTF-16; save it as UTF-8".to_owned());
    }
    Ok(text)
}

fn to_string(bytes: Vec<u8>) -> Result<String, String> {
    String::from_utf8(bytes).map_err(|error| {
        kind::name_binary(error.as_bytes(), "a text file").unwrap_or_else(|| {
            let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
            let line = valid.split(|byte| *byte == b'\n').count();
            format!("is not valid UTF-8 (line {line}); save it as UTF-8")
        })
    })
}

fn filled_lines(text: &str) -> Vec<&str> {
    text.split(['\r', '\n']).filter(|line| !line.trim().is_empty()).collect()
}
