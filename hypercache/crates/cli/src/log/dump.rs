//! `hypercache log dump`: prints the WAL, one command per line.

use std::collections::HashMap;
use std::io;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use hypercache_admin::api::hot_keys::Bytes;
use hypercache_base::quoting::quote;
use hypercache_command::table::table;
use hypercache_data::value::glob;
use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::disk::{Disk, RealDisk};
use hypercache_persistence_files::layout::wal_directory;
use hypercache_persistence_files::log::read::{Item, Reader};
use hypercache_persistence_files::log::{Sequence, segment};
use hypercache_persistence_files::record::{Request, Requests};
use hypercache_persistence_files::survey::find_manifest;
use serde::Serialize;

use crate::log::{Selection, time};

/// Prints the selected commands. Returns whether the WAL is intact.
pub(super) fn dump(directory: &Path, selection: &Selection) -> Result<bool, String> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let (manifest, _) = find_manifest(&*disk, directory).map_err(|error| error.to_string())?;
    let mut printer = Printer::new(&manifest, selection, io::BufWriter::new(io::stdout().lock()))?;
    let log = wal_directory(directory, manifest.log_id);
    let first = disk.list(&log).unwrap_or_default().iter().find_map(|path| segment::first_of(path));
    let from = selection.from.max(first.unwrap_or(0));
    let reader = Reader::open(disk, &log, Some(manifest.log_id), from);
    match printer.write(reader.map_err(|error| error.to_string())?) {
        // The reader has closed the pipe.
        Err(Stop::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(true),
        written => written.map_err(|stop| stop.to_string()),
    }
}

/// Why the dump ends early.
#[derive(Debug, thiserror::Error)]
enum Stop {
    #[error("{0}")]
    Input(String),
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

/// Filters and prints commands.
struct Printer<'a, W> {
    selection: &'a Selection,
    names: HashMap<u64, &'a str>,
    /// The number of the only store that is shown.
    store: Option<u64>,
    out: W,
}

impl<'a, W: Write> Printer<'a, W> {
    fn new(manifest: &'a Manifest, selection: &'a Selection, out: W) -> Result<Self, String> {
        let names: HashMap<u64, &str> =
            manifest.stores.iter().map(|entry| (entry.number, entry.name.as_str())).collect();
        let store = selection.store.as_deref().map(|wanted| {
            // The WAL may contain writes to dropped stores, which can be selected only by number.
            let known = names.iter().find(|(_, name)| **name == wanted).map(|(number, _)| *number);
            known.or_else(|| wanted.parse().ok()).ok_or_else(|| {
                let known: Vec<_> = manifest.stores.iter().map(|entry| entry.name.as_str()).collect();
                format!("unknown store {wanted}; available stores: {}", known.join(", "))
            })
        });
        Ok(Self { selection, names, store: store.transpose()?, out })
    }

    /// Prints the selected commands. Returns whether everything that was read is intact.
    fn write(&mut self, mut reader: Reader) -> Result<bool, Stop> {
        let (mut requests, mut is_intact) = (Requests::default(), true);
        while let Some(item) = reader.next_item().map_err(|error| Stop::Input(error.to_string()))? {
            match item {
                Item::Header(_) => {}
                Item::Damage(damage) => {
                    is_intact = false;
                    eprintln!(
                        "{} is corrupt at byte {}: {}",
                        damage.path.display(),
                        damage.offset,
                        damage.reason
                    );
                }
                Item::Block(block) if block.first > self.selection.to => break,
                Item::Block(block) => {
                    for (sequence, record) in block.records() {
                        if (self.selection.from..=self.selection.to).contains(&sequence) {
                            is_intact &= self.record(sequence, record, &mut requests)?;
                        }
                    }
                }
            }
        }
        self.out.flush()?;
        Ok(is_intact)
    }

    /// Prints a record. Returns false if it is malformed.
    fn record(&mut self, sequence: Sequence, record: &[u8], requests: &mut Requests) -> io::Result<bool> {
        let mut written = Ok(());
        let read = requests.read(record, |request| {
            if written.is_ok() && self.wants(&request) {
                written = self.request(sequence, &request);
            }
        });
        written?;
        if let Err(malformed) = &read {
            eprintln!("record {sequence}: {malformed}");
        }
        Ok(read.is_ok())
    }

    fn wants(&self, request: &Request<'_>) -> bool {
        let args = request.args;
        let is_of_store = self.store.is_none_or(|store| store == request.inputs.store);
        is_of_store
            && self.selection.key.as_ref().is_none_or(|pattern| {
                let mut keys = table().resolve(args).spec.keys.positions(args).peekable();
                keys.peek().is_none() || keys.any(|at| glob::matches(pattern.as_bytes(), &args[at]))
            })
    }

    fn request(&mut self, sequence: Sequence, request: &Request<'_>) -> io::Result<()> {
        let with = request.inputs;
        let store =
            self.names.get(&with.store).map_or_else(|| with.store.to_string(), |name| (*name).to_owned());
        let time = time(with.now);
        if self.selection.json {
            let args = request.args.iter().map(Bytes::of).collect();
            let default_ttl_ms = Some(with.default_ttl).filter(|ttl| *ttl != 0);
            serde_json::to_writer(
                &mut self.out,
                &Line { args, default_ttl_ms, record: sequence, store, time },
            )?;
            return writeln!(self.out);
        }
        let mut line = format!("{sequence} {time} {store}");
        for argument in request.args.iter() {
            line.push(' ');
            quote(argument, &mut line);
        }
        writeln!(self.out, "{line}")
    }
}

/// A request as `--json` prints it.
#[derive(Serialize)]
struct Line {
    args: Vec<Bytes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    default_ttl_ms: Option<u64>,
    record: Sequence,
    store: String,
    time: String,
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use clap::Parser;
    use hypercache_config::{Compression, Fsync};
    use hypercache_persistence_files::log::{AppendOptions, LogOptions};
    use hypercache_persistence_files::record::ReplayInputs;
    use hypercache_persistence_files::{Log, record};
    use serde_json::{Value, json};

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        selection: Selection,
    }

    /// Dumps a WAL of four records, the last of which has two commands.
    fn dumped(options: &str) -> Result<String, String> {
        let directory = tempfile::tempdir().unwrap();
        let mut manifest = Manifest::new(7, 1);
        let stores = [manifest.add("default", BTreeMap::new()), manifest.add("orders", BTreeMap::new())];
        let log =
            Log::open(Arc::new(RealDisk), directory.path(), 7, LogOptions::default(), 1, b"", None).unwrap();
        let with = |store: u64| ReplayInputs { store, now: 1_793_889_000_000, ..ReplayInputs::default() };
        let timed = ReplayInputs { default_ttl: 50, ..with(stores[1]) };
        for requests in [
            vec![(with(stores[0]), vec![&b"SET"[..], b"user:1", b"a \"b\"\n\xff"])],
            vec![(timed, vec![b"SET", b"order:1", b"x"])],
            vec![(with(9), vec![b"FLUSHDB"])],
            vec![
                (with(stores[0]), vec![b"DEL", b"a"]),
                (with(stores[1]), vec![b"MSET", b"x", b"1", b"user:2", b"2"]),
            ],
        ] {
            let mut bytes = Vec::new();
            requests.into_iter().for_each(|(with, args)| record::push(&mut bytes, with, args.into_iter()));
            log.append(
                &bytes,
                AppendOptions { store: 0, fsync: Fsync::Never, compression: Compression::None },
            );
        }
        log.shutdown().unwrap();
        let words = std::iter::once("dump").chain(options.split_whitespace());
        let selection = Line::parse_from(words).selection;
        let mut printer = Printer::new(&manifest, &selection, Vec::new())?;
        let reader = Reader::open(Arc::new(RealDisk), directory.path(), Some(7), selection.from).unwrap();
        assert!(printer.write(reader).is_ok_and(|is_intact| is_intact));
        Ok(String::from_utf8(printer.out).unwrap())
    }

    #[test]
    fn each_command_is_printed_on_one_line() {
        let time = "2026-11-05T14:30:00.000Z";
        assert_eq!(
            dumped("").unwrap(),
            format!(
                "1 {time} default \"SET\" \"user:1\" \"a \\\"b\\\"\\n\\xff\"\n\
                 2 {time} orders \"SET\" \"order:1\" \"x\"\n\
                 3 {time} 9 \"FLUSHDB\"\n\
                 4 {time} default \"DEL\" \"a\"\n\
                 4 {time} orders \"MSET\" \"x\" \"1\" \"user:2\" \"2\"\n"
            )
        );
    }

    #[test]
    fn filters_select_commands() {
        let numbers = |options: &str| -> Vec<String> {
            let text = dumped(options).unwrap();
            text.lines().map(|line| line.split(' ').next().unwrap_or_default().to_owned()).collect()
        };
        assert_eq!(numbers("--from 2 --to 3"), ["2", "3"]);
        assert_eq!(numbers("--store orders"), ["2", "4"]);
        assert_eq!(numbers("--store 9"), ["3"]);
        // A key filter also shows flushes, because they delete the key.
        assert_eq!(numbers("--key user:*"), ["1", "3", "4"]);
        assert_eq!(
            dumped("--store nowhere").unwrap_err(),
            "unknown store nowhere; available stores: default, orders"
        );
    }

    #[test]
    fn json_encodes_binary_arguments_as_base64() {
        let lines: Vec<Value> = dumped("--json --to 2")
            .unwrap()
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        let time = "2026-11-05T14:30:00.000Z";
        let bytes = json!({ "base64": "YSAiYiIK/w==" });
        assert_eq!(
            lines,
            [
                json!({ "record": 1, "time": time, "store": "default", "args": ["SET", "user:1", bytes] }),
                json!({ "record": 2, "time": time, "store": "orders", "default_ttl_ms": 50, "args": ["SET", "order:1", "x"] }),
            ]
        );
    }
}
