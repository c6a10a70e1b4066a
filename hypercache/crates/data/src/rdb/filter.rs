//! Bloom and cuckoo filters as module types. The type IDs are this server's own, because RedisBloom hashes
//! items differently and has only one fingerprint width. Each server therefore refuses the other's filters by
//! name.

use std::borrow::Cow;

use crate::rdb::Malformed;
use crate::rdb::Reader;
use crate::rdb::Writer;
use crate::rdb::module;
use crate::value::Value;
use crate::value::bloom::Bloom;
use crate::value::bloom::form::Header as BloomHeader;
use crate::value::cuckoo::Cuckoo;
use crate::value::cuckoo::form::Header as CuckooHeader;

const BLOOM: u64 = module::type_id(b"HCbloom--", 1);
const CUCKOO: u64 = module::type_id(b"HCcuckoo-", 1);

const DAMAGED: Malformed = Malformed("corrupt filter");

/// Writes a filter: its header, and the bytes of each link.
pub fn write_bloom(filter: &Bloom, writer: &mut Writer) {
    let links = filter.links().iter().map(|link| link.data().contiguous());
    write(BLOOM, &filter.header(), links, writer);
}

/// Writes a filter: its header, and the bytes of each table.
pub fn write_cuckoo(filter: &Cuckoo, writer: &mut Writer) {
    let tables = filter.tables().iter().map(|table| table.data().contiguous());
    write(CUCKOO, &filter.header(), tables, writer);
}

fn write<'a>(id: u64, header: &'a [u8], parts: impl Iterator<Item = Cow<'a, [u8]>>, writer: &mut Writer) {
    module::begin(id, writer);
    for part in std::iter::once(Cow::Borrowed(header)).chain(parts) {
        module::write_string(&part, writer);
    }
    module::end(writer);
}

/// Whether a type ID is that of a filter.
pub fn is_type(id: u64) -> bool {
    matches!(id, BLOOM | CUCKOO)
}

/// Reads a filter whose type ID has been read.
pub fn read(id: u64, reader: &mut Reader<'_>) -> Result<Value, Malformed> {
    let value = if id == BLOOM { read_bloom(reader)?.into() } else { read_cuckoo(reader)?.into() };
    module::read_end(reader).map(|()| value)
}

/// Reads parts of these lengths. The filter is allocated only after all of them have been read.
fn parts(reader: &mut Reader<'_>, lengths: impl Iterator<Item = usize>) -> Result<Vec<Vec<u8>>, Malformed> {
    let one = |length| {
        module::read_string(reader)
            .and_then(|part| if part.len() == length { Ok(part.into_owned()) } else { Err(DAMAGED) })
    };
    lengths.map(one).collect()
}

fn read_bloom(reader: &mut Reader<'_>) -> Result<Bloom, Malformed> {
    let header = BloomHeader::read(&module::read_string(reader)?).ok_or(DAMAGED)?;
    Ok(header.with_data(parts(reader, header.link_bytes())?))
}

fn read_cuckoo(reader: &mut Reader<'_>) -> Result<Cuckoo, Malformed> {
    let header = CuckooHeader::read(&module::read_string(reader)?).ok_or(DAMAGED)?;
    Ok(header.with_data(parts(reader, header.table_bytes())?))
}
