//! Sketches as Redis module values. The type names are HyperCache's own, because the layouts differ from
//! RedisBloom's.

use crate::rdb::module::{Export, ModuleType};
use crate::rdb::{Malformed, Reader, Writer, module};
use crate::value::shareable::bytes::ByteArray;
use crate::value::sketch::Sketch;
use crate::value::sketch::count_min::{CountMin, TOTAL_MAX};
use crate::value::sketch::grid::{Grid, Shape};
use crate::value::sketch::t_digest::{COMPRESSION_MAX, TDigest};
use crate::value::sketch::top_k::heap::Heap;
use crate::value::sketch::top_k::{K_MAX, TopK};

const COUNT_MIN: u64 = module::type_id(b"HCcms----", 1);
const TOP_K: u64 = module::type_id(b"HCtopk---", 1);
const T_DIGEST: u64 = module::type_id(b"HCtdigest", 1);

/// Arrays and items are written as strings of this size, and a shorter last one.
const CHUNK_BYTES: usize = 64 << 10;

const CORRUPT: Malformed = Malformed("corrupt sketch");

impl ModuleType for Sketch {
    const IDS: &[u64] = &[COUNT_MIN, TOP_K, T_DIGEST];
    const EXPORT: Export = Export::Refused("other servers cannot read HyperCache's sketches");

    fn write(&self, writer: &mut Writer) {
        match self {
            Self::CountMin(sketch) => {
                module::begin(COUNT_MIN, writer);
                module::write_unsigned(sketch.total, writer);
                write_grid(&sketch.grid, writer);
            }
            Self::TopK(sketch) => {
                module::begin(TOP_K, writer);
                module::write_unsigned(sketch.k() as u64, writer);
                module::write_double(sketch.decay, writer);
                module::write_unsigned(sketch.random, writer);
                write_grid(&sketch.grid, writer);
                for (item, count) in sketch.heap.slots() {
                    module::write_unsigned(count.into(), writer);
                    module::write_unsigned(item.len() as u64, writer);
                    item.chunks(CHUNK_BYTES).for_each(|chunk| module::write_string(chunk, writer));
                }
            }
            Self::TDigest(digest) => {
                module::begin(T_DIGEST, writer);
                module::write_unsigned(digest.compression() as u64, writer);
                module::write_unsigned(digest.merged() as u64, writer);
                module::write_unsigned(digest.compressions(), writer);
                write_array(&digest.nodes, writer);
            }
        }
        module::end(writer);
    }

    fn read(id: u64, reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let sketch = match id {
            COUNT_MIN => {
                let total = read_between(0, TOTAL_MAX, reader)?;
                Self::CountMin(CountMin { total, grid: read_grid(reader)? })
            }
            TOP_K => Self::TopK(read_top_k(reader)?),
            T_DIGEST => Self::TDigest(read_t_digest(reader)?),
            _ => return Err(CORRUPT),
        };
        module::read_end(reader)?;
        Ok(sketch)
    }
}

fn write_grid<const CELL: usize>(grid: &Grid<CELL>, writer: &mut Writer) {
    module::write_unsigned(grid.shape.width() as u64, writer);
    module::write_unsigned(grid.shape.depth() as u64, writer);
    write_array(&grid.cells, writer);
}

fn write_array(array: &ByteArray, writer: &mut Writer) {
    for start in (0..array.len()).step_by(CHUNK_BYTES) {
        module::write_string(&array.read(start, CHUNK_BYTES), writer);
    }
}

fn read_top_k(reader: &mut Reader<'_>) -> Result<TopK, Malformed> {
    let k = read_between(1, K_MAX, reader)?;
    let decay = module::read_double(reader)?;
    if !TopK::is_valid_decay(decay) {
        return Err(CORRUPT);
    }
    let random = module::read_unsigned(reader)?;
    let grid = read_grid(reader)?;
    let mut slots = Vec::new();
    for _ in 0..k {
        let count = read_between(0, u32::MAX, reader)?;
        let len = read_between(0, TopK::item_len_max(k), reader)?;
        slots.push((read_array(len, reader)?.into(), count));
    }
    Ok(TopK { grid, heap: Heap::from_slots(slots).ok_or(CORRUPT)?, decay, random })
}

fn read_t_digest(reader: &mut Reader<'_>) -> Result<TDigest, Malformed> {
    let compression = read_between(1, COMPRESSION_MAX, reader)?;
    let merged = read_between(0, usize::MAX, reader)?;
    let compressions = module::read_unsigned(reader)?;
    let nodes = read_array(TDigest::bytes_for(compression), reader)?;
    TDigest::restore(compression, merged, compressions, nodes).ok_or(CORRUPT)
}

fn read_grid<const CELL: usize>(reader: &mut Reader<'_>) -> Result<Grid<CELL>, Malformed> {
    let width = read_between(1, usize::MAX, reader)?;
    let shape = Shape::new(width, read_between(1, usize::MAX, reader)?).ok_or(CORRUPT)?;
    Ok(Grid { shape, cells: ByteArray::Own(read_array(shape.bytes(), reader)?) })
}

fn read_between<T: TryFrom<u64> + Ord>(min: T, max: T, reader: &mut Reader<'_>) -> Result<T, Malformed> {
    let number = T::try_from(module::read_unsigned(reader)?).ok();
    number.filter(|number| (min..=max).contains(number)).ok_or(CORRUPT)
}

/// The array grows as its chunks arrive, so a false length cannot cause a large allocation.
fn read_array(len: usize, reader: &mut Reader<'_>) -> Result<Vec<u8>, Malformed> {
    let mut array = Vec::new();
    while array.len() < len {
        let (chunk, missing) = (module::read_string(reader)?, len - array.len());
        if chunk.len() != missing.min(CHUNK_BYTES) {
            return Err(CORRUPT);
        }
        if array.len() == array.capacity() {
            array.reserve_exact(missing.min(array.len().max(CHUNK_BYTES)));
        }
        array.extend_from_slice(&chunk);
    }
    Ok(array)
}

#[cfg(test)]
mod tests;
