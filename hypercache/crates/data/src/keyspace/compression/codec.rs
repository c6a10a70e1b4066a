//! Compresses and decompresses bytes with zstd and a dictionary.

use std::cell::RefCell;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use zstd::zstd_safe;
use zstd::zstd_safe::{CCtx, CDict, CParameter, DCtx, DDict, DictAttachPref};

pub const LEVEL: i32 = 3;
/// The level for data that does not fit otherwise. It is several times slower to compress, but not to decompress.
const DENSE_LEVEL: i32 = 12;

/// The magic number, a descriptor without optional fields, and a window of 1 MiB (RFC 8878, section 3.1.1).
const FRAME_HEADER: [u8; 6] = [0x28, 0xb5, 0x2f, 0xfd, 0, 0x50];
const BLOCK_HEADER_BYTES: usize = 3;
/// The low bits of a block header: the block is the last one, and compressed.
const LAST_COMPRESSED: u32 = 0b101;

/// Up to this size, searching a dictionary's tables in place is faster than copying them for each value. zstd would
/// copy them from 16 KiB on.
const ATTACHED_BYTES_MAX: usize = 256 << 10;

/// A thread frees a larger compression context or buffer after each use.
const RETAINED_BYTES_MAX: usize = 1 << 20;

/// Returns monotonic nanoseconds.
pub type Stopwatch = fn() -> u64;

thread_local! {
    static COMPRESSOR: RefCell<Option<CCtx<'static>>> = const { RefCell::new(None) };
    /// The dense tables that this thread used last.
    static DENSE_TABLES: RefCell<Option<Arc<CDict<'static>>>> = const { RefCell::new(None) };
    static DECOMPRESSOR: RefCell<(Option<DCtx<'static>>, Vec<u8>)> = const { RefCell::new((None, Vec::new())) };
}

/// What values need to be decompressed. The shards that have such values share it.
#[derive(derive_more::Debug)]
// Omits the content, which has fragments of values.
#[debug("Dictionary({} bytes)", self.bytes())]
pub struct Dictionary {
    /// `None` if there was too little data to train one.
    tables: Option<DDict<'static>>,
    pub(in crate::keyspace) stopwatch: Stopwatch,
}

impl Dictionary {
    /// The memory that it uses.
    pub fn bytes(&self) -> usize {
        self.tables.as_ref().map_or(0, DDict::sizeof)
    }

    /// Reverses `Encoder::compress`. Returns `None` if the blocks are invalid or yield more than `bytes`.
    pub(super) fn decompress(&self, blocks: &[u8], is_one_block: bool, bytes: usize) -> Option<Vec<u8>> {
        DECOMPRESSOR.with_borrow_mut(|(context, frame)| {
            frame.clear();
            frame.extend(FRAME_HEADER);
            if is_one_block {
                frame.extend(&block_header(blocks.len())[..BLOCK_HEADER_BYTES]);
            }
            frame.extend_from_slice(blocks);
            let (context, mut plain) = (context.get_or_insert_with(DCtx::create), Vec::with_capacity(bytes));
            match &self.tables {
                Some(tables) => context.decompress_using_ddict(&mut plain, frame, tables),
                None => context.decompress(&mut plain, frame),
            }
            .ok()?;
            Some(plain)
        })
    }
}

/// A dictionary with the larger tables that compression needs. Only a store's current dictionary has them.
#[derive(derive_more::Debug)]
#[debug("Encoder(dictionary: {dictionary:?})")]
pub struct Encoder {
    pub(in crate::keyspace) dictionary: Arc<Dictionary>,
    /// The keyspace's generation when the samples were taken.
    pub(in crate::keyspace) generation: u64,
    content: Vec<u8>,
    tables: OnceLock<Option<CDict<'static>>>,
    /// These take about 1 MB, which is more than they save in a small store. The threads that use them own them, so that
    /// they do not add up over the stores.
    pub(super) dense_tables: Mutex<Weak<CDict<'static>>>,
}

impl Encoder {
    /// An empty `content` means no dictionary.
    pub(in crate::keyspace) fn new(mut content: Vec<u8>, generation: u64, stopwatch: Stopwatch) -> Self {
        let tables = (!content.is_empty()).then(|| DDict::try_create(&content)).flatten();
        if tables.is_none() {
            content = Vec::new();
        }
        Self {
            dictionary: Arc::new(Dictionary { tables, stopwatch }),
            generation,
            content,
            tables: OnceLock::new(),
            dense_tables: Mutex::default(),
        }
    }

    /// Appends the blocks for `plain` to `out`. Returns whether that is a single block without its header, or `None`
    /// if zstd has no memory.
    pub(super) fn compress(&self, plain: &[u8], is_dense: bool, out: &mut Vec<u8>) -> Option<bool> {
        let level = if is_dense { DENSE_LEVEL } else { LEVEL };
        let mut frame = Vec::with_capacity(zstd_safe::compress_bound(plain.len()));
        let mut context = COMPRESSOR.take().or_else(CCtx::try_create)?;
        if self.content.is_empty() {
            context.compress(&mut frame, plain, level).ok()?;
        } else if is_dense {
            context.compress_using_cdict(&mut frame, plain, &*self.dense_tables()?).ok()?;
        } else {
            let tables = self.tables.get_or_init(|| CDict::try_create(&self.content, LEVEL)).as_ref()?;
            let is_short = plain.len() <= ATTACHED_BYTES_MAX;
            let access = if is_short { DictAttachPref::ForceAttach } else { DictAttachPref::ForceCopy };
            context.set_parameter(CParameter::ForceAttachDict(access)).ok()?;
            context.compress_with_cdict(&mut frame, plain, tables).ok()?;
        }
        COMPRESSOR.set(Some(context).filter(|context| context.sizeof() <= RETAINED_BYTES_MAX));
        let blocks = frame.get(frame_header_bytes(*frame.get(4)?)..)?;
        let (header, first) = blocks.split_at_checked(BLOCK_HEADER_BYTES)?;
        let is_one_block = *header == block_header(first.len())[..BLOCK_HEADER_BYTES];
        out.extend_from_slice(if is_one_block { first } else { blocks });
        Some(is_one_block)
    }

    /// Releases the thread's previous tables before it builds new ones.
    fn dense_tables(&self) -> Option<Arc<CDict<'static>>> {
        let mut shared = self.dense_tables.lock();
        DENSE_TABLES.with_borrow_mut(|own| {
            *own = shared.upgrade();
            if own.is_none() {
                *shared =
                    Arc::downgrade(own.insert(Arc::new(CDict::try_create(&self.content, DENSE_LEVEL)?)));
            }
            own.clone()
        })
    }
}

/// The header of a frame's only block, and one more byte.
fn block_header(bytes: usize) -> [u8; 4] {
    ((bytes as u32) << 3 | LAST_COMPRESSED).to_le_bytes()
}

/// The length of a frame header with this descriptor.
fn frame_header_bytes(descriptor: u8) -> usize {
    let is_one_segment = descriptor & 0x20 != 0;
    let content_size = [usize::from(is_one_segment), 2, 4, 8][usize::from(descriptor >> 6)];
    5 + usize::from(!is_one_segment) + [0, 1, 2, 4][usize::from(descriptor & 3)] + content_size
}
