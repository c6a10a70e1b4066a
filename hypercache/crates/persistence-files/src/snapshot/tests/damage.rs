//! Tests corrupt snapshot files.

use super::*;

/// A file of several blocks.
fn taken(keys: u32, compression: Compression) -> (FaultyDisk, Keyspace) {
    let (disk, keyspace) = (FaultyDisk::default(), Keyspace::new(4, setup()));
    fill(&keyspace, keys);
    begin(&disk, &keyspace, 9, compression).run(|| vec![&keyspace], Pace::default()).unwrap();
    (disk, keyspace)
}

fn bytes(disk: &FaultyDisk) -> Vec<u8> {
    disk.read(Path::new(PATH), u64::MAX).unwrap()
}

/// The offsets of the blocks.
fn blocks(bytes: &[u8]) -> Vec<usize> {
    memchr::memmem::find_iter(bytes, b"\xf5HCB").collect()
}

#[test]
fn every_flipped_byte_is_detected() {
    for compression in [Compression::None, Compression::Zstd] {
        let (disk, _) = taken(30, compression);
        for at in 0..bytes(&disk).len() {
            disk.edit(Path::new(PATH), |bytes| bytes[at] ^= 0x10);
            assert!(load_into(&disk, &Keyspace::new(4, setup()), false).is_err(), "{at}");
            if let Ok(snapshot) = Snapshot::open(&disk, Path::new(PATH), true) {
                assert_ne!(snapshot.verify(Limits::DEFAULT).unwrap().damage, [], "{at}");
            }
            disk.edit(Path::new(PATH), |bytes| bytes[at] ^= 0x10);
        }
        assert!(load_into(&disk, &Keyspace::new(4, setup()), false).is_ok());
    }
}

#[test]
fn every_truncation_is_detected() {
    let (disk, _) = taken(30, Compression::None);
    let intact = bytes(&disk);
    for length in 0..intact.len() {
        disk.edit(Path::new(PATH), |bytes| *bytes = intact[..length].to_vec());
        assert!(load_into(&disk, &Keyspace::new(4, setup()), false).is_err(), "{length}");
    }
}

/// Loads the intact blocks. Returns the key count and the offsets of the corruption.
fn repaired(disk: &FaultyDisk, expected: &BTreeMap<Vec<u8>, Held>) -> (usize, Vec<u64>) {
    let keyspace = Keyspace::new(4, setup());
    let loaded = load_into(disk, &keyspace, true).unwrap();
    let found = contents(&keyspace);
    assert!(found.iter().all(|(key, held)| expected.get(key) == Some(held)));
    assert_eq!(loaded.keys, found.len() as u64);
    let findings = Snapshot::open(disk, Path::new(PATH), true).unwrap().verify(Limits::DEFAULT).unwrap();
    assert_eq!((findings.keys, &findings.damage), (loaded.keys, &loaded.damage));
    (found.len(), loaded.damage.into_iter().map(|damage| damage.offset).collect())
}

#[test]
fn a_repair_loads_all_intact_blocks() {
    let (disk, keyspace) = taken(3000, Compression::None);
    let (intact, expected) = (bytes(&disk), contents(&keyspace));
    let blocks = blocks(&intact);
    assert!(blocks.len() >= 4, "{}", blocks.len());
    let entries = |block: usize| u32::from_le_bytes(*intact[blocks[block] + 8..].first_chunk().unwrap());
    let entries = |block: usize| entries(block) as usize;
    let damaged = |change: &dyn Fn(&mut Vec<u8>)| {
        disk.edit(Path::new(PATH), |bytes| {
            *bytes = intact.clone();
            change(bytes);
        });
        repaired(&disk, &expected)
    };
    let place = |block: usize| blocks[block] as u64;
    assert_eq!(damaged(&|_| {}), (3000, vec![]));
    assert_eq!(damaged(&|bytes| bytes[3] ^= 1), (3000, vec![0]), "the trailer has a copy of the header");
    for inside in [0, 20, 55, 56, 5000] {
        let left = 3000 - entries(1);
        assert_eq!(damaged(&|bytes| bytes[blocks[1] + inside] ^= 1), (left, vec![place(1)]));
    }
    let cut_out = |bytes: &mut Vec<u8>| drop(bytes.drain(blocks[1]..blocks[2]));
    assert_eq!(damaged(&cut_out), (3000 - entries(1), vec![place(1)]));
    let twice =
        |bytes: &mut Vec<u8>| drop(bytes.splice(blocks[2]..blocks[2], intact[blocks[1]..blocks[2]].to_vec()));
    assert_eq!(damaged(&twice), (3000, vec![place(2)]), "a duplicated block is loaded once");
    let last = blocks.len() - 1;
    let cut_off = damaged(&|bytes| bytes.truncate(blocks[last]));
    assert_eq!(cut_off, (3000 - entries(last), vec![place(last)]));
    let cut_in_two = damaged(&|bytes| bytes.truncate(blocks[last] + 100));
    assert_eq!(cut_in_two, (3000 - entries(last), vec![place(last)]));
}

#[test]
fn other_files_are_rejected() {
    let disk = FaultyDisk::default();
    let open = || Snapshot::open(&disk, Path::new(PATH), true).map(|_| ()).unwrap_err();
    assert!(matches!(open(), ReadError::Disk { .. }));
    for bytes in [&b""[..], b"REDIS0011", &[0; 1000]] {
        disk.put(Path::new(PATH), bytes);
        assert!(matches!(open(), ReadError::Damaged { .. }));
    }
    let mut newer = b"HCSNP\n\x02\x00".to_vec();
    newer.resize(500, 0);
    disk.put(Path::new(PATH), &newer);
    assert!(matches!(open(), ReadError::Version { version: 2, .. }));
}
