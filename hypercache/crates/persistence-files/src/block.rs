//! Compresses WAL frames and snapshot blocks.

mod lz4;

use std::cell::RefCell;
use std::io;
use std::io::{BufRead, Read};

use hypercache_config::Compression;
use thiserror::Error;
use zstd::bulk::{Compressor, Decompressor};
use zstd::zstd_safe;

/// The fastest regular level, because clients wait while the WAL is written.
pub(crate) const ZSTD_LEVEL: i32 = 1;

/// The size of the length prefix of an LZ4 block.
const LZ4_SIZE: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BlockError {
    #[error("a block of {size} bytes exceeds the limit of {limit}")]
    TooLarge {
        /// The size that the block declares.
        size: u64,
        limit: usize,
    },
    #[error("invalid {} block: {reason}", hypercache_config::Word::word(*.compression))]
    Malformed { compression: Compression, reason: String },
}

/// The number that identifies a compression algorithm in files.
pub fn code(compression: Compression) -> u8 {
    match compression {
        Compression::None => 0,
        Compression::Lz4 => 1,
        Compression::Zstd => 2,
    }
}

pub fn from_code(code: u8) -> Option<Compression> {
    [Compression::None, Compression::Lz4, Compression::Zstd].get(usize::from(code)).copied()
}

thread_local! {
    // Creating a context takes longer than compressing a small block.
    static COMPRESSOR: RefCell<Option<Compressor<'static>>> = const { RefCell::new(None) };
    static DECOMPRESSOR: RefCell<Option<Decompressor<'static>>> = const { RefCell::new(None) };
}

/// Compresses a block of less than 4 GiB. The output may be longer than the input.
pub fn compress(compression: Compression, bytes: &[u8]) -> Vec<u8> {
    match compression {
        Compression::None => bytes.to_vec(),
        Compression::Lz4 => lz4_flex::block::compress_prepend_size(bytes),
        Compression::Zstd => COMPRESSOR.with_borrow_mut(|compressor| {
            let compressor = compressor
                .get_or_insert_with(|| Compressor::new(ZSTD_LEVEL).expect("the compression level is valid"));
            compressor.compress(bytes).expect("the buffer fits the worst case")
        }),
    }
}

/// Decompresses a block. Never allocates more than `limit` bytes, whatever size the block declares.
pub fn decompress(compression: Compression, bytes: &[u8], limit: usize) -> Result<Vec<u8>, BlockError> {
    let malformed = |reason: String| BlockError::Malformed { compression, reason };
    let allowed = |size: u64| {
        usize::try_from(size).ok().filter(|size| *size <= limit).ok_or(BlockError::TooLarge { size, limit })
    };
    match compression {
        Compression::None => {
            allowed(bytes.len() as u64)?;
            Ok(bytes.to_vec())
        }
        Compression::Lz4 => {
            let size = bytes
                .first_chunk::<LZ4_SIZE>()
                .ok_or_else(|| malformed("the block is truncated".to_owned()))?;
            let size = allowed(u64::from(u32::from_le_bytes(*size)))?;
            let block = bytes.get(LZ4_SIZE..).unwrap_or_default();
            let decompressed =
                lz4_flex::block::decompress(block, size).map_err(|error| malformed(error.to_string()))?;
            if decompressed.len() != size {
                return Err(malformed(format!(
                    "decompressed to {} bytes, expected {size}",
                    decompressed.len()
                )));
            }
            Ok(decompressed)
        }
        Compression::Zstd => {
            let size = zstd_safe::get_frame_content_size(bytes)
                .ok()
                .flatten()
                .ok_or_else(|| malformed("the uncompressed size is missing".to_owned()))?;
            let size = allowed(size)?;
            let decompressed = DECOMPRESSOR.with_borrow_mut(|decompressor| {
                let decompressor = match decompressor {
                    Some(decompressor) => decompressor,
                    None => decompressor.insert(Decompressor::new()?),
                };
                decompressor.decompress(bytes, size)
            });
            decompressed.map_err(|error| malformed(error.to_string()))
        }
    }
}

/// Decompresses a block of any size in bounded memory.
pub(crate) fn reader<'a>(
    compression: Compression,
    mut source: impl BufRead + 'a,
) -> io::Result<Box<dyn Read + 'a>> {
    Ok(match compression {
        Compression::None => Box::new(source),
        Compression::Lz4 => {
            source.read_exact(&mut [0; LZ4_SIZE])?;
            Box::new(lz4::BlockReader::new(source))
        }
        Compression::Zstd => Box::new(zstd::stream::Decoder::with_buffer(source)?),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ALL: [Compression; 3] = [Compression::None, Compression::Lz4, Compression::Zstd];

    #[test]
    fn compression_codes_round_trip() {
        for compression in ALL {
            assert_eq!(from_code(code(compression)), Some(compression));
        }
        assert_eq!(from_code(3), None);
    }

    #[test]
    fn repetitive_data_compresses_and_the_limit_is_enforced() {
        let bytes = vec![b'a'; 100_000];
        for compression in [Compression::Lz4, Compression::Zstd] {
            let compressed = compress(compression, &bytes);
            assert!(compressed.len() < 1000, "{compression:?}: {}", compressed.len());
            assert_eq!(
                decompress(compression, &compressed, 99_999),
                Err(BlockError::TooLarge { size: 100_000, limit: 99_999 })
            );
        }
        assert!(decompress(Compression::None, &bytes, 99_999).is_err());
    }

    proptest! {
        #[test]
        fn a_block_is_decompressed_as_a_stream(
            runs in prop::collection::vec((prop::collection::vec(any::<u8>(), 1..400), 1usize..400), 0..8),
            buffer in 1usize..100,
        ) {
            let bytes = runs.iter().map(|(run, count)| run.repeat(*count)).collect::<Vec<_>>().concat().repeat(2);
            for compression in ALL {
                let (compressed, mut decompressed) = (compress(compression, &bytes), Vec::new());
                let source = io::BufReader::with_capacity(buffer, &compressed[..]);
                reader(compression, source).unwrap().read_to_end(&mut decompressed).unwrap();
                prop_assert!(decompressed == bytes);
            }
        }

        #[test]
        fn blocks_round_trip(bytes in prop::collection::vec(0u8..4, 0..5000)) {
            for compression in ALL {
                let compressed = compress(compression, &bytes);
                prop_assert_eq!(decompress(compression, &compressed, bytes.len()).unwrap(), bytes.clone());
            }
        }

        #[test]
        fn corrupt_blocks_fail_or_respect_the_limit(
            mut bytes in prop::collection::vec(any::<u8>(), 0..200),
            real in any::<bool>(),
            at in any::<prop::sample::Index>(),
            flip in 1u8..,
        ) {
            for compression in ALL {
                if real {
                    bytes = compress(compression, &bytes);
                    if !bytes.is_empty() {
                        let at = at.index(bytes.len());
                        bytes[at] ^= flip;
                    }
                }
                if let Ok(decompressed) = decompress(compression, &bytes, 1000) {
                    prop_assert!(decompressed.len() <= 1000);
                }
            }
        }
    }
}
