//! Checks that every released version of the snapshot format stays readable.

use std::fs;
use std::path::PathBuf;

use super::*;
use crate::disk::RealDisk;
use crate::snapshot::VERSION;

/// Set this variable to regenerate the current version's files. Never do that after the version is released.
const UPDATE: &str = "UPDATE_GOLDEN";

const COMPRESSIONS: [(&str, Compression); 3] =
    [("none", Compression::None), ("lz4", Compression::Lz4), ("zstd", Compression::Zstd)];

fn file(version: u16, name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join(format!("../../tests/golden/snapshot-{version}-{name}.hcs"))
}

fn keyspace() -> Keyspace {
    let keyspace = Keyspace::new(2, setup());
    fill(&keyspace, 40);
    keyspace
}

fn encode_current(compression: Compression) -> Vec<u8> {
    let (disk, keyspace) = (FaultyDisk::default(), keyspace());
    begin(&disk, &keyspace, 6, compression).run(|| vec![&keyspace], Pace::default()).unwrap();
    disk.read(Path::new(PATH), u64::MAX).unwrap()
}

#[test]
fn version_1_is_read() {
    for (name, compression) in COMPRESSIONS {
        if std::env::var_os(UPDATE).is_some() {
            fs::write(file(1, name), encode_current(compression)).unwrap();
        }
        let disk = FaultyDisk::default();
        disk.put(Path::new(PATH), &RealDisk.read(&file(1, name), 1 << 20).unwrap());
        let found = Keyspace::new(2, setup());
        load_into(&disk, &found, false).unwrap();
        assert!(contents(&found) == contents(&keyspace()), "{name}");
        assert_eq!(Snapshot::open(&disk, Path::new(PATH), false).unwrap().head(), head(&found, 6));
    }
}

/// Compressed bytes may change with the libraries. Any other change needs a new format version.
#[test]
fn the_output_matches_the_golden_file() {
    assert_eq!(VERSION, 1);
    assert!(encode_current(Compression::None) == fs::read(file(1, "none")).unwrap());
}
