//! Fuzzes the readers of RDB and append-only files.

use hypercache_data::rdb::Format;
use hypercache_data::rdb::file::window::Window;
use hypercache_data::rdb::file::{Entry, FileReader, FileWriter, Item, WriteError, is_rdb};
use hypercache_data::value::limits::Limits;
use hypercache_persistence_files::redis_files::commands::{Commands, Fault, Step};

/// The allowed allocation per input byte, which covers decompression and index entries.
const ALLOCATED_PER_BYTE: u64 = 2000;
/// The allowed allocation regardless of the input size.
const ALLOCATED_BASE: u64 = 1 << 20;

/// Checks that the readable part of an RDB file survives a round trip, and that the first half of an append-only file
/// yields a prefix of its commands. `allocated` returns the total bytes that this thread has allocated.
pub fn run(data: &[u8], allocated: impl Fn() -> u64) {
    let before = allocated();
    if is_rdb(data) {
        let items = items(data);
        check_allocated(data, allocated() - before);
        // Only the Redis 8.8 format holds the complete state of every stream.
        let is_recent = |item: &Item| matches!(item, Item::Entry(entry) if entry.value.view().as_stream().is_some_and(|it| it.needs_redis_8()));
        let format = if items.iter().any(is_recent) { Format::Redis8_8 } else { Format::Valkey9 };
        let mut writer = FileWriter::new(Vec::new(), format);
        let mut written = Vec::new();
        for item in &items {
            let Item::Entry(entry) = item else { continue };
            match writer.entry(&entry.into()) {
                Ok(()) => written.push(Item::Entry(Entry { database: 0, ..entry.clone() })),
                Err(WriteError::Refused { .. }) => {}
                Err(WriteError::Target(error)) => panic!("writing to memory cannot fail: {error}"),
            }
        }
        let again = self::items(&writer.finish().expect("writing to memory cannot fail"));
        assert!(again == written, "{written:?} is read as {again:?}");
    } else {
        let (steps, fault) = self::steps(data);
        check_allocated(data, allocated() - before);
        let (fewer, cut) = self::steps(&data[..data.len() / 2]);
        assert!(steps.starts_with(&fewer), "{fewer:?} become {steps:?}");
        assert!(!matches!(cut, Some(Fault::Damaged(_))) || matches!(fault, Some(Fault::Damaged(_))));
    }
}

fn check_allocated(data: &[u8], bytes: u64) {
    let limit = ALLOCATED_BASE + ALLOCATED_PER_BYTE * data.len() as u64;
    assert!(bytes <= limit, "{bytes} bytes allocated for {} input bytes", data.len());
}

fn items(data: &[u8]) -> Vec<Item> {
    let reader = FileReader::open(Window::new(data), &Limits::DEFAULT);
    reader.into_iter().flatten().map_while(Result::ok).collect()
}

fn steps(data: &[u8]) -> (Vec<Step>, Option<Fault>) {
    let (mut commands, mut steps) = (Commands::new(Window::new(data)), Vec::new());
    loop {
        match commands.next_step() {
            Ok(Some(step)) => steps.push(step),
            Ok(None) => return (steps, None),
            Err(fault) => return (steps, Some(fault)),
        }
    }
}
