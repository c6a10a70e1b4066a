use std::fs;

use hypercache_data::rdb::Format;
use hypercache_data::rdb::file::{Entry, FileWriter};
use hypercache_data::value::string::Str;

use super::*;
use crate::disk::RealDisk;

const MANIFEST: &str = "file a.aof.2.base.rdb seq 2 type b\nfile a.aof.2.incr.aof seq 2 type i\nfile a.aof.3.incr.aof seq 3 type i\n";
const SET: &str = "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n";
const SELECT: &str = "*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n";

fn entry() -> Entry {
    let value = Str::new(b"v").into();
    Entry { database: 0, key: b"k".to_vec(), value, deadline: None, idle: None, frequency: None }
}

fn rdb() -> Vec<u8> {
    let mut writer = FileWriter::new(Vec::new(), Format::Redis7_2);
    writer.entry(&(&entry()).into()).unwrap();
    writer.finish().unwrap()
}

fn read(path: &Path) -> Result<Vec<Record>, ReadError> {
    RedisFiles::open(&RealDisk, path, &Limits::DEFAULT)?.collect()
}

fn directory(files: &[(&str, &[u8])]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    files.iter().for_each(|(name, bytes)| fs::write(directory.path().join(name), bytes).unwrap());
    directory
}

fn set(database: u32) -> Record {
    Record::Command(Command {
        database,
        written: None,
        args: hypercache_resp::OwnedArgs::new(["SET", "a", "1"]),
    })
}

#[test]
fn a_single_file_may_have_an_rdb_preamble() {
    let entry = || Record::Rdb(Item::Entry(entry()));
    let both = [&rdb(), SELECT.as_bytes(), SET.as_bytes()].concat();
    let directory = directory(&[
        ("dump.rdb", &rdb()),
        ("both.aof", &both),
        ("plain.aof", SET.as_bytes()),
        ("empty.aof", b""),
    ]);
    for (name, records) in [
        ("dump.rdb", vec![entry()]),
        ("both.aof", vec![entry(), set(3)]),
        ("plain.aof", vec![set(0)]),
        ("empty.aof", vec![]),
    ] {
        assert_eq!(read(&directory.path().join(name)).unwrap(), records, "{name}");
    }
}

#[test]
fn the_files_of_a_directory_are_read_in_order() {
    let first = [SELECT, SET].concat();
    let second = [SET, &SET[..9]].concat();
    let directory = directory(&[
        ("a.aof.manifest", MANIFEST.as_bytes()),
        ("a.aof.2.base.rdb", &rdb()),
        ("a.aof.2.incr.aof", first.as_bytes()),
        ("a.aof.3.incr.aof", second.as_bytes()),
    ]);
    // Each file begins with database 0.
    let path = directory.path().join("a.aof.3.incr.aof");
    let torn = Record::Torn(Torn { path, offset: SET.len() as u64, bytes: 9 });
    let records = [Record::Rdb(Item::Entry(entry())), set(3), set(0), torn];
    assert_eq!(read(directory.path()).unwrap(), records);
    assert_eq!(read(&directory.path().join("a.aof.manifest")).unwrap(), records);
}

#[test]
fn missing_or_corrupt_files_are_reported_with_their_position() {
    let parts: [(&str, &[u8]); 4] = [
        ("a.aof.manifest", MANIFEST.as_bytes()),
        ("a.aof.2.base.rdb", &rdb()),
        ("a.aof.2.incr.aof", SET.as_bytes()),
        ("a.aof.3.incr.aof", SET.as_bytes()),
    ];
    let rdb = rdb();
    for (name, bytes, expected) in [
        (
            "a.aof.2.incr.aof",
            &SET.as_bytes()[..20],
            "a.aof.2.incr.aof: the last command or transaction is truncated (20 bytes starting at byte 0), and it is not the last file",
        ),
        ("a.aof.3.incr.aof", b"SET a 1\r\n", "a.aof.3.incr.aof: byte 0: expected a command"),
        ("a.aof.2.base.rdb", &rdb[..12], "a.aof.2.base.rdb: byte 12: key \"k\": unexpected end of data"),
        ("a.aof.2.base.rdb", b"REDIS0099", "a.aof.2.base.rdb: byte 0: unsupported RDB version 0099"),
        ("a.aof.manifest", b"file x\n", "a.aof.manifest: line 1: the sequence number is missing"),
        ("b.manifest", b"", ": the directory contains 2 manifests; specify the file to import"),
    ] {
        let directory = directory(&parts);
        fs::write(directory.path().join(name), bytes).unwrap();
        let error = read(directory.path()).unwrap_err().to_string();
        assert!(error.ends_with(expected), "{error}");
    }
    let directory = directory(&parts);
    fs::remove_file(directory.path().join("a.aof.3.incr.aof")).unwrap();
    assert!(
        matches!(read(directory.path()), Err(ReadError::Disk { path, .. }) if path.ends_with("a.aof.3.incr.aof"))
    );
    assert!(matches!(read(&directory.path().join("nothing")), Err(ReadError::Disk { .. })));
}

#[test]
fn iteration_ends_after_an_error() {
    let directory = directory(&[("a.aof", [SET, "x", SET].concat().as_bytes())]);
    let mut files = RedisFiles::open(&RealDisk, &directory.path().join("a.aof"), &Limits::DEFAULT).unwrap();
    assert!(matches!(files.next(), Some(Ok(_))));
    assert!(matches!(files.next(), Some(Err(ReadError::Commands { .. }))));
    assert!(files.next().is_none());
}
