//! Tests of the archive format.

use std::path::Path;

use hypercache_config as config;

use super::catalog::Functions;
use super::frame::KeyBlock;
use super::*;

/// An entry in the encoding of snapshots: a string with a deadline.
fn entry(key: &str, deadline: u64) -> Vec<u8> {
    let length = u8::try_from(key.len()).unwrap();
    [&[8, 0, 0, 0, 0][..], &deadline.to_le_bytes(), &[length], key.as_bytes(), b"\0\x01v"].concat()
}

/// Writes an archive in which one partition was read twice.
fn write(path: &Path) {
    let catalog = Catalog {
        fullest_node: None,
        settings: Default::default(),
        time: 1000,
        version: "test".to_owned(),
        is_partial: false,
        stores: vec![StoreInfo::of(70, 3, &config::Store::named("pages".to_owned()))],
        functions: Functions::of_libraries(&[b"code".to_vec()]),
    };
    let mut output = OutputFile::create(path).unwrap();
    let mut writer = ArchiveWriter::new(&mut output, &catalog).unwrap();
    let block = |entries: &[Vec<u8>]| KeyBlock::encode(70, 1000, &entries.concat()).unwrap();
    writer.keys(&block(&[entry("first", 2000), entry("expired", 1000)])).unwrap();
    writer.checkpoint().unwrap();
    for _ in 0..5 {
        writer.keys(&block(&[entry("discarded", 2000)])).unwrap();
    }
    writer.rewind().unwrap();
    writer.keys(&block(&[entry("second", 3000)])).unwrap();
    writer.finish().unwrap();
    assert!(!path.exists(), "the name appears only when the archive is complete");
    output.commit().unwrap();
}

fn read(path: &Path) -> Result<(Vec<String>, Contents), String> {
    let mut keys = Vec::new();
    let contents = ArchiveFile::open(path)?.scan(&mut |store, key| {
        keys.push(format!("{store} {} {:?}", key.name.escape_ascii(), key.deadline));
        Ok(())
    })?;
    Ok((keys, contents))
}

#[test]
fn an_archive_has_the_live_keys_of_the_last_attempt() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.hcb");
    write(&path);
    let (keys, contents) = read(&path).unwrap();
    assert_eq!(keys, ["3 first Some(2000)", "3 second Some(3000)"]);
    assert_eq!(contents.libraries, [b"code"]);
    assert_eq!(contents.stores[0].parse(), Ok(config::Store::named("pages".to_owned())));
}

#[test]
fn every_truncation_and_every_changed_byte_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.hcb");
    write(&path);
    let good = std::fs::read(&path).unwrap();
    let mut damaged = vec![[&good[..], b"\n"].concat()];
    for at in 0..good.len() {
        let mut changed = good.clone();
        changed[at] ^= 1 << (at % 8);
        damaged.extend([changed, good[..at].to_vec()]);
    }
    for (number, bytes) in damaged.iter().enumerate() {
        std::fs::write(&path, bytes).unwrap();
        assert!(read(&path).is_err(), "variant {number}");
    }
}
