//! Fuzzes the reader of `RESTORE` payloads, behind a valid checksum.

use hypercache_data::rdb::{payload, version};
use hypercache_data::value::limits::Limits;

/// The allowed allocation per input byte, which covers decompression and index entries.
const ALLOCATED_PER_BYTE: u64 = 2000;
/// The allowed allocation regardless of the input size.
const ALLOCATED_BASE: u64 = 1 << 20;

/// Checks that a payload is rejected, or keeps its serialized length through a round trip. `allocated` returns the
/// total bytes that this thread has allocated.
pub fn run(data: &[u8], allocated: impl Fn() -> u64) {
    let sealed = payload::sealed(data.to_vec(), version::REDIS_NEWEST);
    let is_unsupported = payload::unsupported_type(&sealed).is_some();
    let before = allocated();
    let Ok(value) = payload::value_of(&sealed, &Limits::DEFAULT) else {
        return check_allocated(data, allocated() - before);
    };
    check_allocated(data, allocated() - before);
    assert!(!is_unsupported, "a value of an unsupported type was read");
    let written = payload::of_value(value.view());
    drop(value);
    let again = payload::value_of(&written, &Limits::DEFAULT).expect("a serialized value can be read back");
    assert_eq!(payload::of_value(again.view()).len(), written.len(), "the length changed in a round trip");
}

fn check_allocated(data: &[u8], bytes: u64) {
    let limit = ALLOCATED_BASE + ALLOCATED_PER_BYTE * data.len() as u64;
    assert!(bytes <= limit, "{bytes} bytes allocated for {} input bytes", data.len());
}
