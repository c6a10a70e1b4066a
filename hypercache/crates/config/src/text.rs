//! Reads the text files that operators write: the configuration, passwords and ACL rules.

use std::io;
use std::io::Read as _;
use std::path::Path;

/// Removes a byte order mark and converts UTF-16, which Windows PowerShell writes, to UTF-8. Other
/// content is returned unchanged.
///
/// # Errors
/// The content has a UTF-16 byte order mark but is not UTF-16. The message follows the file's name.
pub fn without_byte_order_mark(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
    let (rest, unit): (&[u8], fn(_) -> _) = match bytes.as_slice() {
        [0xEF, 0xBB, 0xBF, rest @ ..] => return Ok(rest.to_vec()),
        [0xFF, 0xFE, rest @ ..] => (rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => (rest, u16::from_be_bytes),
        _ => return Ok(bytes),
    };
    let units: Vec<u16> = rest.chunks_exact(2).map(|pair| unit([pair[0], pair[1]])).collect();
    let text = String::from_utf16(&units).ok();
    text.filter(|text| rest.len().is_multiple_of(2) && !text.contains('\0'))
        .map(String::into_bytes)
        .ok_or_else(|| "is not valid UTF-16; save it as UTF-8".to_owned())
}

/// What to add to a syntax error if the file contains a no-break space, which looks like a space but is not
/// one.
pub fn no_break_space_hint(text: &[u8]) -> Option<String> {
    let mut lines = text.split(|byte| *byte == b'\n');
    let index = lines.position(|line| line.windows(2).any(|pair| pair == "\u{a0}".as_bytes()))?;
    Some(format!("line {} contains a no-break space (U+00A0); replace it with an ordinary space", index + 1))
}

/// Why a file that the operator has named cannot be read, and what to do. It follows the file's name.
pub fn unreadable(error: &io::Error) -> String {
    let advice = match error.kind() {
        io::ErrorKind::PermissionDenied => "make it readable by the user that runs hypercache",
        io::ErrorKind::IsADirectory => {
            "name a file (Docker creates a directory if the source of a mount is missing)"
        }
        _ => "check the path, which is absolute or relative to the working directory",
    };
    format!("cannot be read: {error}; {advice}")
}

/// The content of a file of at most `bytes_max` bytes. An error message follows the file's name.
pub(super) fn read_bytes(path: &Path, bytes_max: u64) -> Result<Vec<u8>, String> {
    let cannot = |error| unreadable(&error);
    let file = std::fs::File::open(path).map_err(cannot)?;
    let mut bytes = Vec::new();
    file.take(bytes_max + 1).read_to_end(&mut bytes).map_err(cannot)?;
    if bytes.len() as u64 > bytes_max {
        return Err(format!("is longer than {bytes_max} bytes"));
    }
    without_byte_order_mark(bytes)
}

/// As `read_bytes`, for a file that must be text throughout.
pub(super) fn read(path: &Path, bytes_max: u64) -> Result<String, String> {
    String::from_utf8(read_bytes(path, bytes_max)?).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.split(|byte| *byte == b'\n').count();
        format!("is not valid UTF-8 (line {line}); save it as UTF-8")
    })
}
