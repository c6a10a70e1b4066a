//! The data that a run starts with: protected keys, a sample of each data type, any cold keys, and strings up to the fill level.

use hypercache_resp::frame::Frame;

use crate::cold::ColdKeys;
use crate::compact_samples::COMPACT_SAMPLES;
use crate::connection::{Connection, Pipeline, code};
use crate::data_types::Sample;
use crate::ledger::{Expected, History, Outcome, Span, Write};
use crate::operations::Trait;
use crate::run::{Run, ensure};
use crate::scenario::Scenario;
use crate::shape::{MB, Shape, Size};
use crate::strings::{OVERWRITTEN, Strings, chunks};
use crate::{budget, checks, data_types, protected};

/// The room that the fill leaves for the dictionaries and tables of each further database.
const DATABASE_BYTES: u64 = MB / 2;

pub struct Fill {
    pub strings: Strings,
    /// The number of strings that were written.
    pub count: u64,
    pub cold: ColdKeys,
    /// The number of compact samples that the fill has left, and that the load may evict.
    pub evictable_samples: u64,
    /// Whether the data alone has taken a process close to its limit.
    pub causes_pressure: bool,
    samples: Vec<(&'static Sample, Frame)>,
    /// `EXISTS` for the strings that never change. Encoding these commands takes longer than running them.
    counting: Vec<Pipeline>,
    span: Span,
}

impl Fill {
    pub fn write(run: &Run<'_>) -> Result<Self, String> {
        let (scenario, shape, start) = (run.scenario, &run.scenario.shape, run.now());
        let mut connection = run.connect(run.leader().unwrap_or(0));
        store(run, &mut connection, &protected::writes(), false)?;
        let mut samples = Vec::new();
        for sample in
            data_types::samples().filter(|sample| sample.is_core || !scenario.has(Trait::NeedsCoreTypes))
        {
            let [write, read] = [sample.write, sample.read].map(|command| command.replace("KEY", sample.key));
            let reply = run.wait("fill", || connection.run(&format!("DEL {}; {write}; {read}", sample.key)));
            samples.push((sample, reply.ok_or("a sample was not written")?));
        }
        for database in 1..shape.databases {
            run.wait("fill", || connection.run(&format!("SELECT {database}; SELECT 0")));
        }
        let strings = Strings::new(scenario.seed, shape);
        if shape.has_budget {
            budget::create(run, &strings.values)?;
        }
        let is_compressed = !scenario.has(Trait::Expands);
        // Any node can hold this much, wherever the partitions move.
        let reserved = (shape.databases - 1) * DATABASE_BYTES + budget::bytes(scenario);
        let room = (shape.memory_mb * MB).saturating_sub(reserved) * shape.fill / 100;
        let cold_room = if scenario.has(Trait::ChangesColdKeys) { room * 3 / 4 } else { 0 };
        let (cold, cold_bytes) = ColdKeys::within(cold_room, &strings.values, is_compressed);
        let fitting = (room - cold_bytes) / strings.values.stored_bytes_max(shape.value_bytes, is_compressed);

        let write_cold = |connection: &mut Connection| {
            cold.writes(&strings.values, shape)
                .try_for_each(|it| store(run, connection, &it, false).map(drop))
        };
        // The strings would evict the cold keys, or else leave no room for them.
        if !shape.evicts() {
            write_cold(&mut connection)?;
        }
        let count = write_strings(run, &mut connection, &strings, fitting)?;
        if shape.evicts() {
            write_cold(&mut connection)?;
        }
        let causes_pressure = run.is_under_pressure();
        let pressure = if causes_pressure { "; the memory pressure is high" } else { "" };
        run.note(&format!("filled with {count} strings and {} cold keys{pressure}", cold.count));
        let counting = chunks(OVERWRITTEN..count, 100 * strings.block());
        let counting = counting.map(|numbers| strings.command("EXISTS", numbers)).collect();
        let evictable = COMPACT_SAMPLES.iter().filter(|sample| shape.evicts() && is_evictable(shape, sample));
        let exists = Pipeline::of(evictable.map(|sample| format!("EXISTS {}", sample.key)));
        let evictable_samples =
            run.wait("fill", || connection.sum(&exists)).ok_or("the samples were not counted")?;
        Ok(Self {
            strings,
            count,
            cold,
            evictable_samples,
            causes_pressure,
            samples,
            counting,
            span: Span { start, end: run.now() },
        })
    }

    pub fn verify(
        &self,
        scenario: &Scenario,
        shape: &Shape,
        history: &History,
        connection: &mut Connection,
    ) -> Result<(), String> {
        // While the cold keys are locked, a burst cannot compress them to make room.
        let is_locked_out =
            scenario.has(Trait::ChangesColdKeys) && scenario.shape.fill >= 90 && shape.burst_mb > 0;
        let is_full = shape.fill == 100 || is_locked_out;
        let expected = history.expects(Write { span: self.span, outcome: Outcome::Acknowledged });
        let allows = |found: u64, all: u64, is_evictable: bool| match expected {
            Expected::Present => found == all || is_evictable,
            Expected::Absent => found == 0,
            Expected::Either => true,
        };
        let (found, all) = (protected::remaining(connection)?, protected::KEYS);
        ensure(allows(found, all, false), || {
            format!("{found} of {all} protected keys exist, not {expected:?}")
        })?;
        for (sample, reply) in &self.samples {
            let key = sample.key;
            let exists = connection.sum(&Pipeline::of([format!("EXISTS {key}")]))?;
            ensure(allows(exists, 1, is_full && is_evictable(shape, sample)), || {
                format!("EXISTS {key} is {exists}, not {expected:?}")
            })?;
            // A crash may leave a sample with only some of its commands.
            if exists == 1 && expected == Expected::Present {
                let found = connection.run(&sample.read.replace("KEY", key))?;
                ensure(found == *reply, || format!("{key} was {reply:?} and is {found:?}"))?;
            }
        }
        let found = self.counting.iter().map(|it| connection.sum(it)).sum::<Result<u64, _>>()?;
        let all = self.count.saturating_sub(OVERWRITTEN);

        // Memory pressure alone explains only a few evictions.
        let is_explained = scenario.shape.fill == 100 || is_locked_out || found >= all - all / 100;
        ensure(allows(found, all, is_full && is_explained && shape.eviction != "none"), || {
            format!("{found} of {all} strings exist, not {expected:?}")
        })?;
        let step = all as usize / if shape.is_compressible() { 128 } else { 16 } + 1;
        for number in (OVERWRITTEN..self.count).step_by(step) {
            self.strings.verify(connection, number..number + 1)?;
        }
        if expected == Expected::Present {
            self.cold.verify(&self.strings.values, shape, history, connection)?;
        }
        Ok(())
    }
}

/// Whether a full store may evict the sample.
fn is_evictable(shape: &Shape, sample: &Sample) -> bool {
    shape.eviction != "none" && (!shape.needs_ttls() || sample.key.starts_with("ttl"))
}

/// Returns how many strings the store has accepted. The store must accept `fitting` strings, or nearly all of them if
/// that many fill the store.
fn write_strings(
    run: &Run<'_>,
    connection: &mut Connection,
    strings: &Strings,
    fitting: u64,
) -> Result<u64, String> {
    let shape = &run.scenario.shape;
    let shares = if shape.is_sharded() { shape.nodes } else { shape.factor } as u64;
    let overflowing = shape.memory_mb * MB * 23 / 20 * shares
        / shape.factor as u64
        / strings.values.stored_bytes_min(shape.value_bytes);
    let wanted = if shape.fill == 100 { overflowing } else { fitting };
    // If `max_memory` is above its default, the limit of the process may be reached first.
    let promised = if shape.memory_mb <= shape.default_memory_mb() { fitting * 4 / 5 } else { 0 };
    let blocks = if shape.size == Size::Small { 1 } else { 4 };
    for (round, numbers) in chunks(0..wanted, blocks * strings.block()).enumerate() {
        let may_be_full = shape.refuses() && numbers.start >= promised;
        if !store(run, connection, &strings.set_in_bulk(numbers.clone()), may_be_full)? {
            // Leaves a little room, so that most small writes succeed. At the limit of the process, the code that the load
            // runs for the first time needs room too.
            let kept = numbers.start - numbers.start / if promised == 0 { 16 } else { 32 };
            for numbers in chunks(kept..numbers.end, 100 * strings.block()) {
                run.wait("fill", || connection.all_succeed(&strings.command("DEL", numbers.clone())));
            }
            return Ok(kept);
        }
        // `overflowing` is far too many for short strings, and writing them is most of a large run's work.
        if shape.size == Size::Large && shape.evicts() && numbers.end > fitting && round % 16 == 0 {
            let evicted = |node| checks::info_field(&mut run.connect(node), "stats", "evicted_keys").ok();
            if run.members().into_iter().filter_map(evicted).sum::<u64>() > numbers.end / 32 {
                return Ok(numbers.end);
            }
        }
    }
    Ok(wanted)
}

/// Repeats writes until they succeed. Returns false if the store is full.
fn store(
    run: &Run<'_>,
    connection: &mut Connection,
    writes: &Pipeline,
    may_be_full: bool,
) -> Result<bool, String> {
    let is_stored = run.wait("fill", || match connection.all_succeed(writes) {
        Err(error) if code(&error) == "OOM" && may_be_full => Ok(false),
        Err(error) if code(&error) == "OOM" => {
            let bytes = checks::info_field(connection, "memory", "used_memory_dataset").unwrap_or(0);
            run.fail("out-of-memory", &format!("with {} MB of data, the fill got: {error}", bytes / MB));
            Err(error)
        }
        replies => replies.map(|_| true),
    });
    is_stored.ok_or("a key was not written".to_owned())
}
