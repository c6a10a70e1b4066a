//! Values that are frozen and streamed.

use hypercache_data::keyspace::departure::Departure;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::value::shareable::Merge;

use super::*;
use crate::snapshot::entry;
use crate::snapshot::format::{BLOCK, Block, HEAD};
use crate::snapshot::write::{Chunk, Writer};

const COMPRESSIONS: [Compression; 3] = [Compression::None, Compression::Lz4, Compression::Zstd];

/// One hash of 3 MB, which expires.
fn large_keyspace() -> Keyspace {
    let (keyspace, mut hash) = (Keyspace::new(1, setup()), Hash::new());
    for number in 0..750_u32 {
        let field = number.to_le_bytes();
        hash.set(Pair::new(&field, &field.repeat(1000), None), &Limits::DEFAULT);
    }
    set(&keyspace, b"large", hash, Some(NOW + 5), NOW);
    keyspace
}

fn loaded(disk: &FaultyDisk) -> BTreeMap<Vec<u8>, Held> {
    let keyspace = Keyspace::new(1, setup());
    load_into(disk, &keyspace, false).unwrap();
    contents(&keyspace)
}

#[test]
fn a_large_value_is_saved_as_captured_despite_later_changes() {
    for case in 0..7 {
        let (disk, keyspace) = (FaultyDisk::default(), large_keyspace());
        let (expected, key, other) =
            (contents(&keyspace), keyspace.hashed(b"large"), keyspace.hashed(b"other"));
        let taking = begin(&disk, &keyspace, 1, COMPRESSIONS[case % 3]);
        let write = |shard: &mut Shard, key, field: u32| {
            let remove = |value: &mut Value| value.as_hash_mut().unwrap().remove(&field.to_le_bytes());
            assert_eq!(shard.update(key, NOW, |_| true, remove), Some(true));
        };
        let mut shard = keyspace.lock(0);
        write(&mut shard, key, 1);
        match case {
            0 => write(&mut shard, key, 2),
            1 => drop(shard.remove(key, Departure::Deleted)),
            2 => drop(shard.remove(key, Departure::Evicted)),
            3 => assert_eq!(shard.sweep(NOW + 9, 9).keys, 1),
            4 => drop(shard.set(key, Str::new(b"new").into(), None, NOW)),
            5 => drop(shard.take(keyspace.empty_shard())),
            _ => {
                let renamed = shard.remove(key, Departure::Deleted).unwrap().into_value();
                shard.set(other, renamed.into(), None, NOW);
                write(&mut shard, other, 2);
            }
        }
        drop(shard);
        taking.run(|| vec![&keyspace], Pace::default()).unwrap();
        assert!(loaded(&disk) == expected, "case {case}");
        let merge = keyspace.lock(0).update(key, NOW, |_| true, |value| value.merge(0));
        assert_eq!(merge.unwrap_or(Merge::Done), Merge::Done, "old versions are freed");
    }
}

/// The last release encodes and decodes each block in one buffer.
#[test]
fn streamed_and_buffered_blocks_have_the_same_format() {
    let keyspace = large_keyspace();
    let bytes = {
        let shard = keyspace.lock(0);
        let entry = shard.get(keyspace.hashed(b"large")).unwrap();
        entry::write(
            hypercache_data::keyspace::capture::Captured { entry, lifetime: None, frequency: None },
            Vec::new(),
        )
    };
    for compression in COMPRESSIONS {
        let disk = FaultyDisk::default();
        let mut file =
            Writer::create(Arc::new(disk.clone()), PATH.into(), head(&keyspace, 1), compression).unwrap();
        file.add(Chunk { shard: 0, entries: 1, bytes: bytes.clone() }).unwrap();
        file.finish().unwrap();
        assert!(loaded(&disk) == contents(&keyspace), "{compression:?}");

        begin(&disk, &keyspace, 1, compression).run(|| vec![&keyspace], Pace::default()).unwrap();
        let mut file = disk.read(Path::new(PATH), u64::MAX).unwrap();
        let block = Block::decode(&file[HEAD..], 1).unwrap();
        let stored = &file[HEAD + BLOCK..][..block.stored as usize];
        assert!(block.is_of(stored, 1) && block.unpack(stored.to_vec()).unwrap() == bytes, "{compression:?}");

        file[HEAD + BLOCK + block.stored as usize / 2] ^= 1;
        disk.remove(Path::new(PATH)).unwrap();
        crate::disk::append_all(&*disk.create(Path::new(PATH)).unwrap(), &file).unwrap();
        assert!(matches!(
            load_into(&disk, &Keyspace::new(1, setup()), false),
            Err(ReadError::Damaged { .. })
        ));
    }
}
