//! Commands that a replica applies atomically, encoded in RESP.

use std::collections::BTreeMap;
use std::io::Write as _;

use crate::feed::{Example, Need};

/// The commands of one write, transaction or script.
#[derive(Debug, Default)]
pub struct Batch {
    bytes: Vec<u8>,
    commands: usize,
    /// The database that must be selected at its start, and the one that is selected at its end.
    databases: Option<(usize, usize)>,
    highest_database: usize,
    pub(super) examples: BTreeMap<Need, Example>,
}

impl Batch {
    /// Adds a command for a database, or one that concerns none.
    pub fn push<'a>(
        &mut self,
        database: Option<usize>,
        args: impl IntoIterator<Item = &'a [u8], IntoIter: Clone>,
    ) {
        if let Some(database) = database {
            self.name_database(database);
            let (_, last) = self.databases.get_or_insert((database, database));
            if std::mem::replace(last, database) != database {
                select(database, &mut self.bytes);
            }
        }
        encode(args.into_iter(), &mut self.bytes);
        self.commands += 1;
    }

    /// Adds a command that HyperCache nodes run instead of the last `replaced` ones. It is the argument of a `PING`, so
    /// other replicas ignore it.
    pub fn push_for_nodes<'a>(
        &mut self,
        (database, replaced): (Option<usize>, usize),
        args: impl IntoIterator<Item = &'a [u8], IntoIter: Clone>,
    ) {
        self.push(database, [&b"PING"[..], &for_nodes(replaced, args)]);
    }

    /// The number of commands.
    pub fn commands(&self) -> usize {
        self.commands
    }

    /// Records that a command uses this database.
    pub fn name_database(&mut self, database: usize) {
        self.highest_database = self.highest_database.max(database);
    }

    /// Records what a replica needs to apply the write to a key.
    pub fn require(&mut self, need: Need, store: usize, key: &[u8]) {
        self.examples.entry(need).or_insert_with(|| (store, key.to_vec()));
    }

    pub(super) fn needs(&self) -> impl Iterator<Item = Need> {
        self.examples
            .keys()
            .copied()
            .chain((self.highest_database > 0).then_some(Need::Database(self.highest_database)))
    }

    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Passes its bytes to `out`, for a stream in which the database `selected` is selected.
    pub(super) fn write(&self, selected: &mut Option<usize>, mut out: impl FnMut(&[u8])) {
        if let Some((first, last)) = self.databases
            && selected.replace(last) != Some(first)
        {
            let mut command = Vec::new();
            select(first, &mut command);
            out(&command);
        }
        if self.commands > 1 {
            out(b"*1\r\n$5\r\nMULTI\r\n");
        }
        out(&self.bytes);
        if self.commands > 1 {
            out(b"*1\r\n$4\r\nEXEC\r\n");
        }
    }
}

/// Encodes a command for `Batch::push_for_nodes`, or for an auxiliary field of an RDB file.
pub fn for_nodes<'a>(replaced: usize, args: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let (replaced, args, mut bytes) = (replaced.to_string(), Vec::from_iter(args), Vec::new());
    encode([&[replaced.as_bytes()], &args[..]].concat().into_iter(), &mut bytes);
    bytes
}

fn select(database: usize, out: &mut Vec<u8>) {
    encode([b"SELECT", database.to_string().as_bytes()].into_iter(), out);
}

fn encode<'a>(args: impl Iterator<Item = &'a [u8]> + Clone, out: &mut Vec<u8>) {
    const INFALLIBLE: &str = "writing to a Vec cannot fail";
    write!(out, "*{}\r\n", args.clone().count()).expect(INFALLIBLE);
    for arg in args {
        write!(out, "${}\r\n", arg.len()).expect(INFALLIBLE);
        out.extend_from_slice(arg);
        out.extend_from_slice(b"\r\n");
    }
}
