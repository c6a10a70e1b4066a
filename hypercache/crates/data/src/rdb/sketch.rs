//! The encoding of a sketch.

use crate::rdb::Malformed;
use crate::rdb::Reader;
use crate::rdb::Writer;
use crate::value::sketch::Sketch;

pub fn write(_: &Sketch, _: &mut Writer) {}

pub fn is_type(_: u64) -> bool {
    false
}

pub fn read(_: u64, _: &mut Reader<'_>) -> Result<Sketch, Malformed> {
    Err(Malformed("unknown module type"))
}
