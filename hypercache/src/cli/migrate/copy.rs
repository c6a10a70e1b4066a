//! Migration by `SCAN` and `DUMP`. Each pass copies the keys that differ, until one finds none.

use std::io;
use std::time::Duration;

use crate::cli::migrate::Migration;
use crate::cli::migrate::REQUEST_TIMEOUT;
use crate::cli::migrate::about;
use crate::cli::migrate::compare::Difference;
use crate::cli::migrate::source;
use crate::rdb::file::describe_key;
use crate::resp::frame::Frame;
use crate::resp_client::Connection;

/// The source counts as idle if it has received no write during a pass and this long after it.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// If this many passes over an idle source find differences, the target does not keep what it is given.
const IDLE_PASSES_MAX: u32 = 3;
/// Writes are pipelined up to these limits.
const PIPELINE_KEYS: usize = 256;
const PIPELINE_BYTES: usize = 4 << 20;

/// A second connection to the target, because the first is busy with the comparison.
struct Writer {
    connection: Connection,
    database: u64,
    /// The keys whose replies are not read yet.
    pending: Vec<Vec<u8>>,
    pending_bytes: usize,
}

/// Returns the verdict.
pub(super) fn run(migration: &mut Migration) -> io::Result<String> {
    let connection = migration.target_server.connect(REQUEST_TIMEOUT).map_err(about("the target"))?;
    let mut writer = Writer { connection, database: 0, pending: Vec::new(), pending_bytes: 0 };
    let (mut pass, mut idle_passes) = (0, 0);
    loop {
        pass += 1;
        let (before, mut copied) = (migration.source.changes()?, 0_u64);
        copy_libraries(migration)?;
        let keys = migration.compare("copying", |difference| {
            copied += 1;
            writer.write(difference)
        })?;
        writer.finish()?;
        std::thread::sleep(QUIET_TIME);
        let is_idle = migration.source.changes()? == before;
        if is_idle && copied == 0 {
            return Ok(format!("all {keys} keys are equal, and the source receives no writes"));
        }
        let advice = if is_idle { "" } else { "; the source receives writes: stop its writers to finish" };
        println!("pass {pass}: {copied} of {keys} keys copied or deleted{advice}");
        idle_passes = if is_idle && before.is_some() { idle_passes + 1 } else { 0 };
        if idle_passes == IDLE_PASSES_MAX {
            let problem = "keys still differ although the source is idle; the target may be evicting them, or receiving other writes";
            return Err(io::Error::other(problem));
        }
        migration.check_deadline("waiting for the source's writers to stop")?;
    }
}

fn copy_libraries(migration: &mut Migration) -> io::Result<()> {
    if !migration.source.has_exact_ttls {
        // Functions came with Redis 7.0 too.
        return Ok(());
    }
    let node = &mut migration.source.nodes[0];
    node.send(["FUNCTION", "DUMP"]);
    match node.reply()? {
        Frame::Bulk(payload) => {
            let restored = migration.target.call([&b"FUNCTION"[..], b"RESTORE", &payload, b"FLUSH"]);
            restored.map(drop).map_err(about("the target refuses the function libraries"))
        }
        Frame::Error(text) => {
            eprintln!("warning: function libraries are not copied: {}", String::from_utf8_lossy(&text));
            Ok(())
        }
        _ => Err(source::unexpected()),
    }
}

impl Writer {
    fn write(&mut self, Difference { database, key, expected }: Difference<'_>) -> io::Result<()> {
        if database != self.database {
            self.finish()?;
            source::select(&mut self.connection, database).map_err(about("the target"))?;
            self.database = database;
        }
        match expected {
            None => self.connection.send([b"DEL", key]),
            Some(value) => {
                let deadline = value.deadline.unwrap_or(0).to_string();
                self.connection.send([
                    b"RESTORE",
                    key,
                    deadline.as_bytes(),
                    &value.payload,
                    b"REPLACE",
                    b"ABSTTL",
                ]);
                self.pending_bytes += value.payload.len();
            }
        }
        self.pending.push(key.to_vec());
        if self.pending.len() >= PIPELINE_KEYS || self.pending_bytes >= PIPELINE_BYTES {
            self.finish()
        } else {
            Ok(())
        }
    }

    /// Reads the outstanding replies.
    fn finish(&mut self) -> io::Result<()> {
        self.pending_bytes = 0;
        for key in self.pending.drain(..) {
            self.connection.success().map_err(|error| {
                io::Error::other(format!(
                    "the target refuses {}: {error}",
                    describe_key(self.database as u32, &key)
                ))
            })?;
        }
        Ok(())
    }
}
