//! Checks that every released version of the segment format stays readable.

use std::fs;
use std::path::PathBuf;

use super::*;
use crate::disk::RealDisk;

/// Set this variable to regenerate the current version's file. Never do that after the version is released.
const UPDATE: &str = "UPDATE_GOLDEN";

const COMPRESSIONS: [Compression; 3] = [Compression::None, Compression::Lz4, Compression::Zstd];

fn file(version: u16) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(format!("../../tests/golden/log-{version}.hcl"))
}

/// Three frames of five records, one per compression algorithm, and the marker of a clean shutdown.
fn encode_current() -> Vec<u8> {
    let disk = FaultyDisk::default();
    let location = Location { disk: Arc::new(disk.clone()), directory: DIRECTORY.into(), log_id: ID };
    let log = Inner::open(location, LogOptions::default(), 1, b"header".to_vec(), None).unwrap();
    for compression in COMPRESSIONS {
        for _ in 0..5 {
            log.append(&record(log.appended() + 1), AppendOptions { compression, ..ALWAYS });
        }
        log.sync().unwrap();
    }
    log.close().unwrap();
    disk.read(&disk.list(Path::new(DIRECTORY)).unwrap()[0], u64::MAX).unwrap()
}

#[test]
fn version_1_is_read() {
    if std::env::var_os(UPDATE).is_some() {
        fs::write(file(1), encode_current()).unwrap();
    }
    let disk = FaultyDisk::default();
    let bytes = RealDisk.read(&file(1), 1 << 20).unwrap();
    disk.put(&Path::new(DIRECTORY).join("00000000000000000001.hcl"), &bytes);
    let found = read(&disk, 1);
    assert_eq!(found.records, (1..=15).collect::<Vec<_>>());
    assert_eq!((found.damage.len(), found.ending), (0, Ending::Clean));
}

/// Compressed bytes may change with the libraries. Any other change needs a new format version.
#[test]
fn the_output_matches_the_golden_file() {
    let (now, then) = (encode_current(), fs::read(file(1)).unwrap());
    let plain = 48 + 6 + 64 + (1..=5).map(|sequence| record(sequence).len() + 1).sum::<usize>();
    let longer = (1..=5).filter(|sequence| record(*sequence).len() >= 128).count();
    assert_eq!(now[..plain + longer], then[..plain + longer]);
    assert_eq!(crate::log::segment::VERSION, 1);
}
