//! The encoding of a JSON document.

use crate::rdb::Malformed;
use crate::rdb::Reader;
use crate::rdb::Writer;
use crate::value::json::Json;

pub fn write(_: &Json, _: &mut Writer) {}

pub fn is_type(_: u64) -> bool {
    false
}

pub fn read(_: u64, _: &mut Reader<'_>) -> Result<Json, Malformed> {
    Err(Malformed("unknown module type"))
}
