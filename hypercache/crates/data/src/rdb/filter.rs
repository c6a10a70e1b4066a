//! Bloom and cuckoo filters as module types. The type IDs are this server's own, because RedisBloom hashes
//! items differently and has only one fingerprint width. Each server therefore refuses the other's filters by
//! name.

use std::borrow::Cow;

use crate::rdb::module::{Export, ModuleType};
use crate::rdb::{Malformed, Reader, Writer, module};
use crate::value::bloom::Bloom;
use crate::value::bloom::form::Header as BloomHeader;
use crate::value::cuckoo::Cuckoo;
use crate::value::cuckoo::form::Header as CuckooHeader;

const BLOOM: u64 = module::type_id(b"HCbloom--", 1);
const CUCKOO: u64 = module::type_id(b"HCcuckoo-", 1);

const DAMAGED: Malformed = Malformed("corrupt filter");

const EXPORT: Export = Export::Refused("other servers cannot read HyperCache's Bloom and cuckoo filters");

/// The header, and the bytes of each link.
impl ModuleType for Bloom {
    const IDS: &[u64] = &[BLOOM];
    const EXPORT: Export = EXPORT;

    fn write(&self, writer: &mut Writer) {
        write(BLOOM, &self.header(), self.links().iter().map(|link| link.data().contiguous()), writer);
    }

    fn read(_: u64, reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let header = BloomHeader::read(&module::read_string(reader)?).ok_or(DAMAGED)?;
        Ok(header.with_data(parts(reader, header.link_bytes())?))
    }
}

/// The header, and the bytes of each table.
impl ModuleType for Cuckoo {
    const IDS: &[u64] = &[CUCKOO];
    const EXPORT: Export = EXPORT;

    fn write(&self, writer: &mut Writer) {
        write(CUCKOO, &self.header(), self.tables().iter().map(|table| table.data().contiguous()), writer);
    }

    fn read(_: u64, reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let header = CuckooHeader::read(&module::read_string(reader)?).ok_or(DAMAGED)?;
        Ok(header.with_data(parts(reader, header.table_bytes())?))
    }
}

fn write<'a>(id: u64, header: &'a [u8], parts: impl Iterator<Item = Cow<'a, [u8]>>, writer: &mut Writer) {
    module::begin(id, writer);
    for part in std::iter::once(Cow::Borrowed(header)).chain(parts) {
        module::write_string(&part, writer);
    }
    module::end(writer);
}

/// Reads parts of these lengths, and the end mark. The filter is allocated only after all of them have been read.
fn parts(reader: &mut Reader<'_>, lengths: impl Iterator<Item = usize>) -> Result<Vec<Vec<u8>>, Malformed> {
    let one = |length| {
        module::read_string(reader)
            .and_then(|part| if part.len() == length { Ok(part.into_owned()) } else { Err(DAMAGED) })
    };
    let parts = lengths.map(one).collect::<Result<_, _>>()?;
    module::read_end(reader).map(|()| parts)
}
