//! Loads `MONITOR` output or a node's command log for replay.

mod command_log;
mod monitor;

use std::collections::{BTreeMap, HashMap};
use std::io::{BufRead, Read};
use std::path::Path;
use std::time::Duration;

use anyhow::{anyhow, bail};
use hypercache_base::text_file::Kind;

use crate::operation::Operation;
use crate::request::write_command;

const LINE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// The limit on the commands held in memory.
const BYTES_MAX: usize = 4 * 1024 * 1024 * 1024;

/// The number of reasons for skipping commands that are listed individually.
const REASONS_MAX: usize = 8;

/// Commands that are not replayed, because they change the connection or the server rather than data. That includes
/// transactions, since several recorded clients may share one connection. Both formats list the commands of a
/// transaction individually.
const SKIPPED: &[&str] = &[
    "ACL",
    "ASKING",
    "AUTH",
    "BGREWRITEAOF",
    "BGSAVE",
    "CLIENT",
    "CLUSTER",
    "CONFIG",
    "DEBUG",
    "DISCARD",
    "EXEC",
    "FAILOVER",
    "HELLO",
    "MODULE",
    "MONITOR",
    "MULTI",
    "PSUBSCRIBE",
    "PSYNC",
    "PUNSUBSCRIBE",
    "QUIT",
    "READONLY",
    "READWRITE",
    "REPLCONF",
    "REPLICAOF",
    "RESET",
    "SAVE",
    "SELECT",
    "SHUTDOWN",
    "SLAVEOF",
    "SSUBSCRIBE",
    "STORE",
    "SUBSCRIBE",
    "SUNSUBSCRIBE",
    "SWAPDB",
    "SYNC",
    "UNSUBSCRIBE",
    "UNWATCH",
    "WATCH",
];

#[derive(Debug, PartialEq)]
enum Line {
    Command(Recorded),
    /// A command that cannot be replayed, with its name or the reason.
    Skipped(String),
    /// A line that holds no command.
    Nothing,
}

#[derive(Debug, PartialEq)]
struct Recorded {
    /// The time since the Unix epoch.
    at: Duration,
    client: String,
    /// The store, by name or number.
    store: String,
    /// Includes the command name.
    arguments: Vec<Vec<u8>>,
    /// The number of commands that this one represents in a sampled recording.
    weight: f64,
}

/// Commands sorted by time.
#[derive(Debug)]
pub struct Recording {
    entries: Vec<Entry>,
    /// All commands, RESP-encoded.
    bytes: Vec<u8>,
    stores: Vec<String>,
    clients: usize,
    /// Notices for the user.
    pub notes: Vec<String>,
}

#[derive(Debug, Clone, Copy)]
struct Entry {
    /// The time since the first command.
    at: Duration,
    client: usize,
    store: usize,
    operation: Operation,
    start: usize,
    end: usize,
}

impl Recording {
    /// Reads a file in either format. Fails if it is malformed, too large, or has no command to replay.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        let name = path.display();
        let mut lines =
            hypercache_base::text_file::open(path).map_err(|problem| anyhow!("{name} {problem}"))?;
        let wanted = "MONITOR output or a command log";
        let head = lines
            .fill_buf()
            .map_err(|error| anyhow!("{name} {}", hypercache_base::text_file::unreadable(&error)))?;
        let mistaken = hypercache_base::text_file::mistaken_data(head, wanted, &[Kind::Monitor, Kind::Json]);
        Self::read(lines).map_err(|error| match mistaken {
            Some(problem) => anyhow!("{name} {problem}"),
            None => error.context(name.to_string()),
        })
    }

    pub fn read(mut lines: impl BufRead) -> anyhow::Result<Self> {
        let mut builder = Builder::default();
        let mut line = Vec::new();
        let mut number = 0_u64;
        loop {
            line.clear();
            number += 1;
            let read = (&mut lines).take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
            if read == 0 {
                break;
            }
            if read as u64 == LINE_BYTES_MAX {
                bail!("line {number} is longer than {LINE_BYTES_MAX} bytes");
            }
            let text = line.trim_ascii();
            let parsed = match text.first() {
                None => continue,
                Some(b'{') => command_log::parse(text),
                Some(_) => monitor::parse(text),
            };
            match parsed {
                Some(line) => builder.add(line)?,
                // A truncated recording ends in the middle of a line.
                None if lines.fill_buf()?.is_empty() && !builder.entries.is_empty() => {}
                None => bail!("line {number} is not MONITOR output or a command log entry"),
            }
        }
        builder.finish()
    }

    pub const fn clients(&self) -> usize {
        self.clients
    }

    /// The mean commands per second, or `None` if the recording spans no time.
    pub fn rate(&self) -> Option<f64> {
        let time = self.entries.last().map(|last| last.at.as_secs_f64()).filter(|time| *time > 0.0)?;
        Some(self.entries.len() as f64 / time)
    }

    /// Returns the commands that one connection replays. Each recorded client maps to a single connection.
    pub fn track(&self, connection: usize, connections: usize) -> Track {
        let mut steps = Vec::new();
        let mut store = None;
        for (number, entry) in self.entries.iter().enumerate() {
            if entry.client % connections != connection {
                continue;
            }
            if self.stores.len() > 1 && store != Some(entry.store) {
                steps.push(Step::Select(number));
                store = Some(entry.store);
            }
            steps.push(Step::Run(number));
        }
        Track { steps, drawn: 0, written: 0 }
    }
}

/// One connection's part of a recording, and its position in it.
#[derive(Debug)]
pub struct Track {
    steps: Vec<Step>,
    drawn: usize,
    written: usize,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    /// Run the command of this entry.
    Run(usize),
    /// Select the store of this entry.
    Select(usize),
}

impl Track {
    pub fn left(&self) -> usize {
        self.steps.len() - self.drawn
    }

    /// The offset of the next request from the start of the recording, or `None` after the last.
    pub fn due(&self, recording: &Recording) -> Option<Duration> {
        let (Step::Run(entry) | Step::Select(entry)) = *self.steps.get(self.drawn)?;
        Some(recording.entries[entry].at)
    }

    /// Takes the next request. Panics if there is none.
    pub fn draw(&mut self, recording: &Recording) -> Operation {
        self.drawn += 1;
        match self.steps[self.drawn - 1] {
            Step::Run(entry) => recording.entries[entry].operation,
            Step::Select(_) => Operation::Other,
        }
    }

    /// Appends the oldest request that was drawn but not yet written.
    pub fn write(&mut self, recording: &Recording, out: &mut Vec<u8>) {
        match self.steps[self.written] {
            Step::Run(entry) => {
                let Entry { start, end, .. } = recording.entries[entry];
                out.extend_from_slice(&recording.bytes[start..end]);
            }
            Step::Select(entry) => {
                let store = &recording.stores[recording.entries[entry].store];
                write_command(out, &[b"SELECT", store.as_bytes()]);
            }
        }
        self.written += 1;
    }

    /// Skips requests that were drawn but never written, because there was no connection.
    pub const fn skip_unwritten(&mut self) {
        self.written = self.drawn;
    }
}

#[derive(Debug, Default)]
struct Builder {
    entries: Vec<Entry>,
    bytes: Vec<u8>,
    clients: HashMap<String, usize>,
    stores: HashMap<String, usize>,
    skipped: BTreeMap<String, u64>,
    weight: f64,
}

impl Builder {
    fn add(&mut self, line: Line) -> anyhow::Result<()> {
        let recorded = match line {
            Line::Nothing => return Ok(()),
            Line::Skipped(reason) => {
                *self.skipped.entry(reason).or_default() += 1;
                return Ok(());
            }
            Line::Command(recorded) => recorded,
        };
        let name = recorded.arguments[0].to_ascii_uppercase();
        if SKIPPED.iter().any(|skipped| skipped.as_bytes() == name) {
            *self.skipped.entry(String::from_utf8_lossy(&name).into_owned()).or_default() += 1;
            return Ok(());
        }
        let start = self.bytes.len();
        let arguments: Vec<&[u8]> = recorded.arguments.iter().map(Vec::as_slice).collect();
        write_command(&mut self.bytes, &arguments);
        if self.bytes.len() > BYTES_MAX {
            bail!("the recording has more than {BYTES_MAX} bytes of commands; split it");
        }
        let (clients, stores) = (self.clients.len(), self.stores.len());
        self.entries.push(Entry {
            at: recorded.at,
            client: *self.clients.entry(recorded.client).or_insert(clients),
            store: *self.stores.entry(recorded.store).or_insert(stores),
            operation: Operation::of_command(&name),
            start,
            end: self.bytes.len(),
        });
        self.weight += recorded.weight;
        Ok(())
    }

    fn finish(mut self) -> anyhow::Result<Recording> {
        let notes = self.notes();
        self.entries.sort_by_key(|entry| entry.at);
        let Some(first) = self.entries.first().map(|first| first.at) else {
            bail!(
                "the recording has no command that can be replayed{}",
                notes.first().map_or(String::new(), |note| format!(": {note}"))
            );
        };
        let mut notes = notes;
        let count = self.entries.len() as f64;
        if self.weight > count * 1.01 {
            notes.push(format!(
                "the recording is sampled: {count} lines represent {:.0} commands; set \
                 telemetry.log.command_log: all on the node to record every command",
                self.weight
            ));
        }
        for entry in &mut self.entries {
            entry.at -= first;
        }
        let mut stores = vec![String::new(); self.stores.len()];
        for (name, number) in self.stores {
            stores[number] = name;
        }
        Ok(Recording { entries: self.entries, bytes: self.bytes, stores, clients: self.clients.len(), notes })
    }

    fn notes(&self) -> Vec<String> {
        if self.skipped.is_empty() {
            return Vec::new();
        }
        let mut reasons: Vec<(&String, &u64)> = self.skipped.iter().collect();
        reasons.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
        let more = reasons.len().saturating_sub(REASONS_MAX);
        let mut summary: Vec<String> =
            reasons.iter().take(REASONS_MAX).map(|(reason, count)| format!("{count} {reason}")).collect();
        if more > 0 {
            summary.push(format!("{more} other kinds"));
        }
        vec![format!("skipped in the recording: {}", summary.join(", "))]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAPTURE: &str = "OK\n\
        1700000000.000000 [0 10.0.0.1:5000] \"SET\" \"a\" \"1\"\n\
        1700000000.500000 [0 10.0.0.2:5000] \"get\" \"a\"\n\
        1700000001.000000 [3 10.0.0.1:5000] \"hset\" \"h\" \"f\" \"v\"\n\
        1700000001.100000 [0 10.0.0.1:5000] \"AUTH\" \"(redacted)\"\n\
        1700000002.000000 [0 10.0.0.1:5000] \"PI";

    fn sent(recording: &Recording, track: &mut Track) -> Vec<(u128, Operation, String)> {
        let mut sent = Vec::new();
        while let Some(due) = track.due(recording) {
            let operation = track.draw(recording);
            let mut out = Vec::new();
            track.write(recording, &mut out);
            sent.push((due.as_millis(), operation, String::from_utf8(out).unwrap().replace("\r\n", " ")));
        }
        sent
    }

    #[test]
    fn each_client_keeps_its_order_and_its_store() {
        let recording = Recording::read(CAPTURE.as_bytes()).unwrap();
        assert_eq!(recording.clients(), 2);
        assert_eq!(recording.notes, ["skipped in the recording: 1 AUTH"]);
        let first = sent(&recording, &mut recording.track(0, 2));
        let summary: Vec<(u128, Operation)> =
            first.iter().map(|(due, operation, _)| (*due, *operation)).collect();
        let other = Operation::Other;
        assert_eq!(summary, [(0, other), (0, Operation::Set), (1000, other), (1000, other)]);
        assert_eq!(first[2].2, "*2 $6 SELECT $1 3 ");
        assert_eq!(first[3].2, "*4 $4 hset $1 h $1 f $1 v ");
        let second = sent(&recording, &mut recording.track(1, 2));
        assert_eq!((second.len(), second[1].1), (2, Operation::Get));
    }

    #[test]
    fn an_invalid_recording_is_rejected_with_its_line_number() {
        let refused = |text: &str| format!("{:#}", Recording::read(text.as_bytes()).unwrap_err());
        assert!(refused("# a note\nmore\n").contains("line 1 is not MONITOR output"));
        assert!(refused("").contains("no command"));
        assert!(refused("1700000000.1 [0 a:1] \"SHUTDOWN\"\n").contains("1 SHUTDOWN"));
        // Only the last line may be truncated.
        assert!(refused("1700000000.1 [0 a:1] \"PI\n1700000000.1 [0 a:1] \"PING\"\n").contains("line 1"));
    }
}
