//! The strings that fill the databases. A string's number determines its key, its value and its database.

use std::io::Write as _;
use std::ops::Range;

use hypercache_resp::frame::Frame;

use crate::connection::{Connection, Pipeline};
use crate::run::ensure;
use crate::shape::Shape;
use crate::values::Values;

/// The load overwrites the strings below this number. The others never change.
pub const OVERWRITTEN: u64 = 16;

pub struct Strings {
    pub values: Values,
    mean_bytes: u64,
    databases: u64,
    has_ttl: bool,
}

impl Strings {
    pub fn new(seed: u64, shape: &Shape) -> Self {
        let values = Values::new(seed, shape);
        Self {
            values,
            mean_bytes: shape.value_bytes,
            databases: shape.databases,
            has_ttl: shape.needs_ttls(),
        }
    }

    /// This many consecutive strings share a database.
    pub fn block(&self) -> u64 {
        (128_000 / self.mean_bytes).clamp(1, 100)
    }

    /// Calls `add` for each part of `numbers` that is in one block, with its database selected.
    fn by_block(&self, numbers: Range<u64>, mut add: impl FnMut(&mut Pipeline, Range<u64>)) -> Pipeline {
        let (mut pipeline, mut first) = (Pipeline::default(), numbers.start);
        while first < numbers.end {
            let block = first / self.block();
            let end = numbers.end.min((block + 1) * self.block());
            if self.databases > 1 {
                pipeline.push(&format!("SELECT {}", block % self.databases));
            }
            add(&mut pipeline, first..end);
            first = end;
        }
        if self.databases > 1 {
            pipeline.push("SELECT 0");
        }
        pipeline
    }

    fn add_pair(&self, pipeline: &mut Pipeline, number: u64) {
        add_key(pipeline, number);
        pipeline.argument(&self.values.get(number, self.mean_bytes));
    }

    fn ttl(&self) -> &'static [&'static str] {
        if self.has_ttl { &["EX", "86400"] } else { &[] }
    }

    /// One `SET` for each string.
    pub fn set(&self, numbers: Range<u64>) -> Pipeline {
        self.by_block(numbers, |pipeline, numbers| {
            for number in numbers {
                pipeline.begin("SET", 2 + self.ttl().len());
                self.add_pair(pipeline, number);
                self.ttl().iter().for_each(|word| pipeline.argument(word.as_bytes()));
            }
        })
    }

    /// As `set`, with one command for each block if the strings are short.
    pub fn set_in_bulk(&self, numbers: Range<u64>) -> Pipeline {
        if self.block() < 100 {
            return self.set(numbers);
        }
        self.by_block(numbers, |pipeline, numbers| {
            let count = numbers.clone().count();
            if self.has_ttl {
                pipeline.begin("MSETEX", 3 + 2 * count);
                pipeline.argument(count.to_string().as_bytes());
            } else {
                pipeline.begin("MSET", 2 * count);
            }
            numbers.for_each(|number| self.add_pair(pipeline, number));
            self.ttl().iter().for_each(|word| pipeline.argument(word.as_bytes()));
        })
    }

    /// A command that takes keys, such as `DEL`, once for each block.
    pub fn command(&self, name: &str, numbers: Range<u64>) -> Pipeline {
        self.by_block(numbers, |pipeline, numbers| {
            pipeline.begin(name, numbers.clone().count());
            numbers.for_each(|number| add_key(pipeline, number));
        })
    }

    /// Those of these strings that exist must have their value.
    pub fn verify(&self, connection: &mut Connection, numbers: Range<u64>) -> Result<(), String> {
        let replies = connection.all_succeed(&self.command("MGET", numbers.clone()))?;
        let found =
            replies.iter().flat_map(|reply| if let Frame::Array(items) = reply { &items[..] } else { &[] });
        numbers.zip(found).try_for_each(|(number, found)| {
            let is_wrong =
                matches!(found, Frame::Bulk(value) if *value != self.values.get(number, self.mean_bytes));
            ensure(!is_wrong, || format!("fill:{number} has a wrong value"))
        })
    }
}

fn add_key(pipeline: &mut Pipeline, number: u64) {
    let length = "fill:".len() + number.checked_ilog10().unwrap_or(0) as usize + 1;
    write!(pipeline.bytes, "${length}\r\nfill:{number}\r\n").expect("a vector accepts all bytes");
}

/// Divides a range into parts of at most this length.
pub fn chunks(numbers: Range<u64>, length: u64) -> impl Iterator<Item = Range<u64>> {
    numbers.clone().step_by(length as usize).map(move |first| first..numbers.end.min(first + length))
}
