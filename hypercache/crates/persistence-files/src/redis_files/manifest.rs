//! Parses the manifest of a multi-part AOF. Each line describes one file with name-value pairs.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use hypercache_base::quoting;
use hypercache_data::value::number::decimal;

/// The limit on a manifest's size.
pub const BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    base: Option<Vec<u8>>,
    /// The incremental files with their sequence numbers, in order.
    later: Vec<(i64, Vec<u8>)>,
}

impl Manifest {
    /// Parses a manifest. An error includes the line number, starting at 1.
    pub fn read(text: &[u8]) -> Result<Self, (usize, &'static str)> {
        let mut manifest = Self::default();
        for (number, line) in (1..).zip(text.split_inclusive(|byte| *byte == b'\n')) {
            if line[0] != b'#' {
                manifest.add(line).map_err(|reason| (number, reason))?;
            }
        }
        if manifest.files().next().is_none() {
            return Err((1, "the manifest lists no files"));
        }
        Ok(manifest)
    }

    fn add(&mut self, line: &[u8]) -> Result<(), &'static str> {
        // A line without its end may be cut off.
        let words =
            quoting::split(line).ok().filter(|_| line[0].is_ascii_lowercase() && line.ends_with(b"\n"));
        let words = words.ok_or("malformed manifest line")?;
        let value = |name: &[u8]| Some(&words.chunks(2).find(|pair| pair[0] == name)?.get(1)?[..]);
        let name = value(b"file").ok_or("the file name is missing")?;
        let number = value(b"seq").and_then(decimal).ok_or("the sequence number is missing")?;
        if name.is_empty() || name.contains(&b'/') || name == b".." || name == b"." {
            return Err("the file is outside the manifest's directory");
        }
        match value(b"type") {
            Some(b"b") if self.base.is_some() => return Err("more than one base file"),
            Some(b"b") => self.base = Some(name.to_vec()),
            Some(b"i") if self.later.last().is_some_and(|(last, _)| *last >= number) => {
                return Err("the files are out of order");
            }
            Some(b"i") => self.later.push((number, name.to_vec())),
            // A history file, which predates the base file and has not been removed yet.
            Some(b"h") => {}
            _ => return Err("unknown file type"),
        }
        Ok(())
    }

    /// The files to read, in order.
    pub fn files(&self) -> impl Iterator<Item = &OsStr> {
        let later = self.later.iter().map(|(_, name)| name);
        self.base.iter().chain(later).map(|name| OsStr::from_bytes(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_listed_in_order() {
        // The format of Redis 8.0, with a name that needs quotes.
        let text = b"file \"my file.aof.2.base.rdb\" seq 2 type b\n\
            file a.aof.1.incr.aof seq 1 type h\n\
            # a comment\n\
            file a.aof.2.incr.aof seq 2 type i startoffset 10 endoffset 12\n\
            file a.aof.3.incr.aof seq 3 type i\n";
        let manifest = Manifest::read(text).unwrap();
        let names = ["my file.aof.2.base.rdb", "a.aof.2.incr.aof", "a.aof.3.incr.aof"];
        assert!(manifest.files().eq(names), "{manifest:?}");
    }

    #[test]
    fn malformed_manifests_are_rejected() {
        for (text, line) in [
            ("", 1),
            ("# nothing\n", 1),
            ("file a seq 1 type h\n", 1),
            ("file a seq 1 type b\nfile b seq 2 type b\n", 2),
            ("file a seq 2 type i\nfile b seq 2 type i\n", 2),
            ("file a seq 1 type b", 1),
            ("file ../a seq 1 type b\n", 1),
            ("file .. seq 1 type b\n", 1),
            ("file \"\" seq 1 type b\n", 1),
            ("file a seq x type b\n", 1),
            ("file a type b\n", 1),
            ("file a seq 1 type x\n", 1),
            ("file a seq 1 type\n", 1),
            ("file \"a seq 1 type b\n", 1),
            ("\n", 1),
            ("*1\r\n$4\r\nfile\r\n", 1),
        ] {
            assert_eq!(Manifest::read(text.as_bytes()).map_err(|(line, _)| line), Err(line), "{text:?}");
        }
    }
}
