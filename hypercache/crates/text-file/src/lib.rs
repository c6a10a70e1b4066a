//! Reads the text files that users write: configurations, passwords, ACL rules, certificates and recordings.
//!
//! A byte order mark is removed, UTF-16 is converted to UTF-8, and CR line ends become LF. The CR of a CRLF remains,
//! and parsers treat it as white space. Each error message is phrased to follow the file's name.

mod kind;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::{self, BufReader, Cursor, Read};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytesBuilder;

pub use crate::kind::Kind;

/// The part of a streamed file that decides its kind and its line ends.
const HEAD_BYTES: u64 = 1 << 20;
const SECRET_BYTES_MAX: u64 = 4096;

/// The content of a text file of at most `bytes_max` bytes. It may be in an 8-bit encoding other than UTF-8.
pub fn read_bytes(path: &Path, bytes_max: u64) -> Result<Vec<u8>, String> {
    let mut bytes = decode_all(path, bytes_max)?;
    reject_binary(&bytes)?;
    if has_cr_line_ends(&bytes) {
        replace_cr(&mut bytes);
    }
    Ok(bytes)
}

/// As `read_bytes`, for a file that must be Unicode throughout.
pub fn read(path: &Path, bytes_max: u64) -> Result<String, String> {
    to_string(read_bytes(path, bytes_max)?)
}

/// As `read_bytes`, for a file that may be too large for memory.
pub fn open(path: &Path) -> Result<BufReader<impl Read + use<>>, String> {
    let (mut rest, mut head) = (decode(path)?.0, Vec::new());
    rest.by_ref().take(HEAD_BYTES).read_to_end(&mut head).map_err(|error| unreadable(&error))?;
    // A log that a crash has cut off may contain zeros further on.
    reject_binary(&head[..head.len().min(512)])?;
    let replaces_cr = has_cr_line_ends(&head);
    Ok(BufReader::new(LineEnds { text: Cursor::new(head).chain(rest), replaces_cr }))
}

/// The only non-blank line of a file. Spaces on that line are part of the secret, which `what` names in messages.
pub fn secret(path: &Path, what: &str) -> Result<String, String> {
    let text = secret_text(path)?;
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
    let text = secret_text(path)?;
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

/// The content without a byte order mark, and whether it is converted from UTF-16.
fn decode(path: &Path) -> Result<(impl Read + use<>, bool), String> {
    let cannot = |error| unreadable(&error);
    let (mut file, mut start) = (File::open(path).map_err(cannot)?, Vec::new());
    file.by_ref().take(4).read_to_end(&mut start).map_err(cannot)?;
    if matches!(start[..], [0xFF, 0xFE, 0, 0] | [0, 0, 0xFE, 0xFF]) {
        return Err("is UTF-32; save it as UTF-8".to_owned());
    }
    let is_utf16 = matches!(start[..], [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..]);
    let raw = Cursor::new(start).chain(file);
    Ok((DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(raw), is_utf16))
}

fn decode_all(path: &Path, bytes_max: u64) -> Result<Vec<u8>, String> {
    let ((text, is_utf16), mut bytes) = (decode(path)?, Vec::new());
    text.take(bytes_max + 1).read_to_end(&mut bytes).map_err(|error| unreadable(&error))?;
    if bytes.len() as u64 > bytes_max {
        reject_binary(&bytes)?;
        let kind = Kind::of(&bytes).map(|kind| format!(", and looks like {}", kind.name()));
        return Err(format!("is longer than {bytes_max} bytes{}", kind.unwrap_or_default()));
    }
    if is_utf16 && String::from_utf8_lossy(&bytes).contains(['\0', char::REPLACEMENT_CHARACTER]) {
        return Err("is not valid UTF-16; save it as UTF-8".to_owned());
    }
    Ok(bytes)
}

fn reject_binary(bytes: &[u8]) -> Result<(), String> {
    kind::binary(bytes).map_or(Ok(()), Err)
}

fn to_string(bytes: Vec<u8>) -> Result<String, String> {
    String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.split(|byte| *byte == b'\n').count();
        format!("is not valid UTF-8 (line {line}); save it as UTF-8")
    })
}

/// Any single line of UTF-8 is a valid secret, even if it resembles another kind of file.
fn secret_text(path: &Path) -> Result<String, String> {
    let bytes = decode_all(path, SECRET_BYTES_MAX)?;
    if !str::from_utf8(&bytes).is_ok_and(|text| filled_lines(text).len() == 1) {
        reject_binary(&bytes)?;
    }
    to_string(bytes)
}

fn filled_lines(text: &str) -> Vec<&str> {
    text.split(['\r', '\n']).filter(|line| !line.trim().is_empty()).collect()
}

/// A few stray CRs are not line ends: a script that inserts a password from a Windows file leaves one within a line.
fn has_cr_line_ends(text: &[u8]) -> bool {
    let count = |wanted: u8| text.iter().filter(|byte| **byte == wanted).count();
    let crlf = text.windows(2).filter(|pair| pair == b"\r\n").count();
    count(b'\r') - crlf > count(b'\n')
}

fn replace_cr(text: &mut [u8]) {
    text.iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
}

struct LineEnds<R> {
    text: R,
    replaces_cr: bool,
}

impl<R: Read> Read for LineEnds<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.text.read(buffer)?;
        if self.replaces_cr {
            replace_cr(&mut buffer[..length]);
        }
        Ok(length)
    }
}
