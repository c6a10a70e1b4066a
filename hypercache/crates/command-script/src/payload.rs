//! The payload of `FUNCTION DUMP` and `FUNCTION RESTORE`: each library after its RDB opcode, then the RDB
//! version and a checksum.

use hypercache_command::ReplyError;
use hypercache_data::rdb::crc64::crc64;
use hypercache_data::rdb::payload::sealed;
use hypercache_data::rdb::{Reader, Writer};

/// The opcode that precedes a library.
const LIBRARY: u8 = 245;
/// The opcode that release candidates of Redis 7.0 used.
const LIBRARY_BEFORE_RELEASE: u8 = 246;
/// The marker of an LZF-compressed string.
const COMPRESSED: u8 = 0xc3;
/// The RDB version that is written, that of Redis 7.2.
const VERSION: u16 = 11;
/// The size of the version and the checksum, in bytes.
const FOOTER: usize = 10;

/// The most bytes that the compressed libraries of one payload may expand to.
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

const TOO_LARGE: ReplyError =
    ReplyError::err("the compressed libraries in the payload expand to more than 64 MiB");
const WRONG: ReplyError = ReplyError::err("DUMP payload version or checksum are wrong");

/// Serializes library sources into a payload.
pub fn write<'a>(sources: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut writer = Writer::new();
    for source in sources {
        writer.byte(LIBRARY);
        writer.count(source.len());
        writer.bytes(source);
    }
    sealed(writer.into_bytes(), VERSION)
}

/// Validates a payload and returns its library sources.
pub fn read(payload: &[u8]) -> Result<Vec<Vec<u8>>, ReplyError> {
    let body = payload.len().checked_sub(FOOTER).ok_or(WRONG)?;
    let (mut rest, footer) = payload.split_at(body);
    let version = u16::from_le_bytes([footer[0], footer[1]]);
    let checksum = u64::from_le_bytes(footer[2..].try_into().expect("the footer has ten bytes"));
    if (version > VERSION && !hypercache_data::rdb::version::is_known(version))
        || checksum != crc64(0, &payload[..body + 2])
    {
        return Err(WRONG);
    }
    let (mut sources, mut bytes_left) = (Vec::new(), DECOMPRESSED_BYTES_MAX);
    while let Some((mark, after)) = rest.split_first() {
        match *mark {
            LIBRARY => {}
            LIBRARY_BEFORE_RELEASE => {
                return Err(ReplyError::err("Pre-GA function format not supported"));
            }
            _ => return Err(ReplyError::err("given type is not a function")),
        }
        bytes_left = bytes_left.checked_sub(decompressed_length(after).unwrap_or(0)).ok_or(TOO_LARGE)?;
        let mut reader = Reader::new(after);
        let source = reader.string().map_err(|_| ReplyError::err("Failed loading library code"))?;
        sources.push(source.into_owned());
        rest = &after[after.len() - reader.remaining()..];
    }
    Ok(sources)
}

/// The length that a string claims to expand to, or `None` if it is not compressed.
fn decompressed_length(bytes: &[u8]) -> Option<usize> {
    let mut reader = Reader::new(bytes.strip_prefix(&[COMPRESSED])?);
    reader.length().and_then(|_| reader.length()).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn invalid_payloads_are_rejected() {
        let good = write([&b"abc"[..]].into_iter());
        assert_eq!(read(&good), Ok(vec![b"abc".to_vec()]));
        let mut broken = good.clone();
        broken[1] ^= 1;
        assert_eq!(read(&broken), Err(WRONG));
        assert_eq!(read(&good[..5]), Err(WRONG));
        for (body, error) in [
            (&b"\xf6\x01a"[..], "Pre-GA function format not supported"),
            (b"\x00\x01a", "given type is not a function"),
            (b"\xf5\x05a", "Failed loading library code"),
            (b"\xf5\x81\xff\xff\xff\xff\xff\xff\xff\xffa", "Failed loading library code"),
            (
                b"\xf5\xc3\x02\x80\x04\x00\x00\x01\x00a",
                "the compressed libraries in the payload expand to more than 64 MiB",
            ),
            (b"\xf5\xc3\x03\x7f\x20\x00\x00", "Failed loading library code"),
        ] {
            let mut payload = body.to_vec();
            payload.extend_from_slice(&VERSION.to_le_bytes());
            let checksum = crc64(0, &payload);
            payload.extend_from_slice(&checksum.to_le_bytes());
            assert_eq!(read(&payload).unwrap_err().text, error, "{body:?}");
        }
    }

    #[test]
    fn compressed_sources_are_read() {
        // "aaaaaaaaaa": one literal byte, then nine bytes copied from a distance of one.
        let payload =
            |distance| sealed(vec![LIBRARY, COMPRESSED, 5, 10, 0, b'a', 0xe0, 0, distance], VERSION);
        assert_eq!(read(&payload(0)), Ok(vec![b"aaaaaaaaaa".to_vec()]));
        assert_eq!(read(&payload(1)).unwrap_err().text, "Failed loading library code");
    }

    proptest! {
        #[test]
        fn sources_round_trip(sources in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..5)) {
            let payload = write(sources.iter().map(Vec::as_slice));
            prop_assert_eq!(read(&payload), Ok(sources));
        }

        #[test]
        fn reading_arbitrary_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
            let mut payload = bytes;
            payload.extend_from_slice(&VERSION.to_le_bytes());
            let checksum = crc64(0, &payload);
            payload.extend_from_slice(&checksum.to_le_bytes());
            drop(read(&payload));
        }
    }
}
