//! The data that a run starts with: a sample of each data type, and strings up to the fill level.

use std::ops::Range;

use hypercache_protocol::resp::frame::Frame;
use hypercache_test_support::wire;

use crate::connection::Connection;
use crate::connection::code;
use crate::data_types::SAMPLES;
use crate::data_types::Sample;
use crate::ledger::Expected;
use crate::ledger::History;
use crate::ledger::Outcome;
use crate::ledger::Span;
use crate::ledger::Write;
use crate::operations::Trait;
use crate::random::Random;
use crate::run::Run;
use crate::run::ensure;
use crate::shape::MB;
use crate::shape::Shape;

/// The load overwrites the strings below this number. The others never change.
pub const OVERWRITTEN: u64 = 16;

/// A compressible value alternates between random bytes and this text.
const TEXT: &[u8; 56] = br#"","state":"shipped","warehouse":"north","gift":0},{"id":"#;
const NOISE_BYTES: u64 = 24;

pub struct Fill {
    pub strings: Strings,
    /// The number of strings that were written.
    pub count: u64,
    samples: Vec<(&'static Sample, Frame)>,
    span: Span,
}

/// Derives each string's value from its number.
pub struct Strings {
    seed: u64,
    is_compressible: bool,
    length: usize,
    has_ttl: bool,
}

impl Strings {
    fn new(seed: u64, shape: &Shape) -> Self {
        let (length, is_compressible) = (shape.value_bytes as usize, shape.is_compressible());
        Self { seed, is_compressible, length, has_ttl: shape.eviction.starts_with("volatile") }
    }

    fn value(&self, number: u64) -> Vec<u8> {
        let (mut random, mut value) = (Random(Random(self.seed << 32 | number).number()), Vec::new());
        while value.len() < self.length {
            (0..NOISE_BYTES / 8).for_each(|_| value.extend_from_slice(&random.number().to_le_bytes()));
            if self.is_compressible {
                value.extend_from_slice(TEXT);
            }
        }
        value.truncate(self.length);
        value
    }

    pub fn set(&self, number: u64) -> Vec<u8> {
        let (key, value) = (format!("fill:{number}"), self.value(number));
        let command: [&[u8]; 5] = [b"SET", key.as_bytes(), &value, b"EX", b"86400"];
        wire(&command[..if self.has_ttl { 5 } else { 3 }])
    }

    /// The number of strings in one pipeline.
    pub fn batch(&self) -> u64 {
        (128_000 / self.length as u64).clamp(1, 100)
    }
}

impl Fill {
    pub fn write(run: &Run<'_>) -> Result<Self, String> {
        let (shape, start) = (&run.scenario.shape, run.now());
        let mut connection = run.connect(run.leader().unwrap_or(0));
        let mut samples = Vec::new();
        for sample in
            SAMPLES.iter().filter(|sample| sample.is_core || !run.scenario.has(Trait::NeedsCoreTypes))
        {
            let [write, read] = [sample.write, sample.read].map(|command| command.replace("KEY", sample.key));
            let reply = run.wait("fill", || connection.run(&format!("DEL {}; {write}; {read}", sample.key)));
            samples.push((sample, reply.ok_or("a sample was not written")?));
        }
        let strings = Strings::new(run.scenario.seed, shape);
        let count = write_strings(run, &mut connection, &strings)?;
        run.note(&format!("filled with {count} strings"));
        Ok(Self { strings, count, samples, span: Span { start, end: run.now() } })
    }

    pub fn verify(
        &self,
        shape: &Shape,
        history: &History,
        connection: &mut Connection,
    ) -> Result<(), String> {
        let expected = history.expects(Write { span: self.span, outcome: Outcome::Acknowledged });
        let allows = |found: u64, all: u64, is_evictable: bool| match expected {
            Expected::Present => found == all || is_evictable,
            Expected::Absent => found == 0,
            Expected::Either => true,
        };
        for (sample, reply) in &self.samples {
            let (key, exists) = (sample.key, count(connection, [sample.key.to_owned()])?);
            let is_evictable = shape.evicts_any_key() || shape.evicts() && key == "ttl";
            ensure(allows(exists, 1, is_evictable), || {
                format!("EXISTS {key} is {exists}, not {expected:?}")
            })?;
            // A crash may leave a sample with only some of its commands.
            if exists == 1 && expected == Expected::Present {
                let found = connection.run(&sample.read.replace("KEY", key))?;
                ensure(found == *reply, || format!("{key} was {reply:?} and is {found:?}"))?;
            }
        }
        let (stable, mut found) = (OVERWRITTEN..self.count, 0);
        for first in stable.clone().step_by(1000) {
            found += count(connection, keys(first..self.count.min(first + 1000)))?;
        }
        let all = self.count.saturating_sub(OVERWRITTEN);
        ensure(allows(found, all, shape.evicts()), || {
            format!("{found} of {all} strings exist, not {expected:?}")
        })?;
        for number in stable.step_by(all as usize / if shape.is_compressible() { 128 } else { 16 } + 1) {
            if let Frame::Bulk(value) = connection.run(&format!("GET fill:{number}"))? {
                ensure(value == self.strings.value(number), || format!("fill:{number} has a wrong value"))?;
            }
        }
        Ok(())
    }
}

fn write_strings(run: &Run<'_>, connection: &mut Connection, strings: &Strings) -> Result<u64, String> {
    let shape = &run.scenario.shape;
    let bytes = match shape.fill {
        100 if shape.is_sharded() => {
            shape.memory_mb * MB * 23 / 20 * shape.nodes as u64 / shape.factor as u64
        }
        100 => shape.memory_mb * MB * 23 / 20,
        // Any node can hold this much, wherever the partitions move.
        percent => shape.memory_mb * MB * percent / 100,
    };
    let stored_bytes = match shape.fill {
        _ if !shape.is_compressible() => shape.value_bytes,
        // No compression gets below the random part.
        100 => shape.value_bytes * NOISE_BYTES / (NOISE_BYTES + TEXT.len() as u64),
        _ if run.scenario.has(Trait::Upgrades) || run.scenario.has(Trait::Expands) => shape.value_bytes,
        _ => shape.value_bytes * 2 / 5,
    };
    let (wanted, mut written) = (bytes / (stored_bytes * 21 / 20 + 80), 0);
    while written < wanted {
        let batch = written..wanted.min(written + strings.batch());
        let commands: Vec<_> = batch.clone().map(|number| strings.set(number)).collect();
        let is_full = run.wait("fill", || match connection.send(&commands.concat(), commands.len()) {
            Err(error) if code(&error) == "OOM" && shape.refuses() => Ok(true),
            reply => reply.map(|_| false),
        });
        if is_full.ok_or("a string was not written")? {
            // Leaves a little room, so that most small writes succeed.
            written -= written / 32;
            let delete = format!("DEL {}", keys(written..batch.end).collect::<Vec<_>>().join(" "));
            run.wait("fill", || connection.run(&delete));
            break;
        }
        written = batch.end;
    }
    Ok(written)
}

fn keys(numbers: Range<u64>) -> impl Iterator<Item = String> {
    numbers.map(|number| format!("fill:{number}"))
}

/// How many of these keys exist.
fn count(connection: &mut Connection, keys: impl IntoIterator<Item = String>) -> Result<u64, String> {
    let reply = connection.text(&format!("EXISTS {}", keys.into_iter().collect::<Vec<_>>().join(" ")))?;
    reply.parse().map_err(|_| format!("EXISTS replied {reply}"))
}
