//! Fuzzes the readers of the WAL, snapshots and full sync data, behind valid checksums.

use std::path::Path;
use std::sync::Arc;

use hypercache_config::Compression;
use hypercache_data::value::limits::Limits;
use hypercache_persistence_files::block;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::log::frame::Records;
use hypercache_persistence_files::log::read::Reader;
use hypercache_persistence_files::log::{frame, segment};
use hypercache_persistence_files::record::Requests;
use hypercache_persistence_files::snapshot::{Snapshot, parcel};

const COMPRESSIONS: [Compression; 3] = [Compression::None, Compression::Lz4, Compression::Zstd];
/// The maximum decompressed size of a block.
const UNPACKED_MAX: usize = 64 << 10;
/// The allowed allocation per input byte, which covers decompression and index entries.
const ALLOCATED_PER_BYTE: u64 = 2000;
/// The allowed allocation regardless of the input size. Files are read through fixed-size buffers.
const ALLOCATED_BASE: u64 = 16 << 20;
/// The ID of the WAL.
const LOG: u64 = 7;

/// The number of readers. The first input byte selects one.
pub const KINDS: u8 = 6;

/// Checks that a reader returns and allocates no more than its input justifies. Temporary files go in `directory`.
/// `allocated` returns the total bytes that this thread has allocated.
pub fn run(data: &[u8], directory: &Path, allocated: impl Fn() -> u64) {
    let Some((kind, data)) = data.split_first() else { return };
    let before = allocated();
    match kind % KINDS {
        0 => entries(data),
        1 => requests(data),
        2 => records(data),
        3 => blocks(data),
        4 => log(data, directory),
        _ => snapshot(data, directory),
    }
    let (used, limit) = (allocated() - before, ALLOCATED_BASE + ALLOCATED_PER_BYTE * data.len() as u64);
    assert!(used <= limit, "{used} bytes allocated for {} input bytes of kind {}", data.len(), kind % KINDS);
}

/// Snapshot entries.
fn entries(data: &[u8]) {
    if let Ok(entries) = parcel::unpack(data, &Limits::DEFAULT) {
        assert!(entries.len() <= data.len());
    }
}

/// The commands of a WAL record.
fn requests(data: &[u8]) {
    let (mut arguments, mut bytes) = (0, 0);
    let read = Requests::default().read(data, |request| {
        arguments += request.args.len();
        bytes += request.args.iter().map(<[u8]>::len).sum::<usize>();
    });
    assert!(read.is_ok() || arguments == 0, "an invalid record yields no commands");
    assert!(bytes + arguments <= data.len(), "{bytes} bytes of {arguments} arguments");
}

/// WAL frames, whose records may be invalid.
fn records(data: &[u8]) {
    let (compression, count) =
        (COMPRESSIONS[data.len() % 3], u32::from(data.first().copied().unwrap_or(0)) % 9);
    let mut sealed = [&[0; frame::HEADER], data].concat();
    frame::seal(&mut sealed, compression, count, 1, 0, LOG);
    let header = frame::Header::decode(&sealed, LOG).expect("the header was just written");
    if let Ok(raw) = header.unpack(&sealed[frame::HEADER..], LOG) {
        assert_eq!((&*raw, Records::new(&raw).count()), (data, count as usize));
    }
}

fn blocks(data: &[u8]) {
    for compression in COMPRESSIONS {
        if let Ok(unpacked) = block::decompress(compression, data, UNPACKED_MAX) {
            assert!(unpacked.len() <= UNPACKED_MAX);
        }
    }
}

/// A WAL segment. It cannot yield more items than it has bytes.
fn log(data: &[u8], directory: &Path) {
    if let Ok(header) = segment::Header::decode(data) {
        assert_eq!(segment::Header::decode(&header.encode()), Ok(header));
    }
    std::fs::write(segment::path(directory, 1), data).expect("the file is written");
    let Ok(mut reader) = Reader::open(Arc::new(RealDisk), directory, None, 0) else { return };
    let mut items = 0;
    while let Ok(Some(_)) = reader.next_item() {
        items += 1;
        assert!(items <= data.len(), "the reader does not terminate");
    }
}

/// A snapshot file, with and without repair.
fn snapshot(data: &[u8], directory: &Path) {
    let path = directory.join("snapshot");
    std::fs::write(&path, data).expect("the file is written");
    for repair in [false, true] {
        let Ok(snapshot) = Snapshot::open(&RealDisk, &path, repair) else { continue };
        if let Ok(findings) = snapshot.verify(Limits::DEFAULT) {
            assert!(findings.keys <= data.len() as u64);
        }
    }
}
