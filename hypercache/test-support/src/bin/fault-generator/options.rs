//! The command line. `scripts/test.sh fault-generator --help` describes it.

use std::path::PathBuf;

use crate::cases::{CASES, LARGE_CASES, LONG_CASES};
use crate::operations::OPERATIONS;
use crate::shape::Size;

/// The operations and the pinned cases.
pub fn catalogue() -> String {
    let operations: String = OPERATIONS
        .iter()
        .map(|operation| format!("  {:<19}{}\n", operation.name, operation.summary))
        .collect();
    let [cases, large, long] = [CASES, LARGE_CASES, LONG_CASES]
        .map(|cases| cases.iter().map(|case| format!("  {}\n", case.name)).collect::<String>());
    format!("Operations:\n{operations}\nCases:\n{cases}\nLarge cases:\n{large}\nLong cases:\n{long}")
}

#[derive(Default)]
pub struct Options {
    pub seeds: Vec<u64>,
    pub jobs: Option<usize>,
    pub size: Size,
    pub shape: String,
    pub operations: String,
    pub cases: String,
    pub old: Option<PathBuf>,
    pub keep: PathBuf,
    pub keeps_all: bool,
    pub only_prints: bool,
    pub only_lists: bool,
    /// Set in the process of a single run: the directory for its results.
    pub worker: Option<PathBuf>,
}

impl Options {
    pub fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Self, String> {
        let mut options = Self { seeds: vec![1], keep: "target/fault-generator".into(), ..Self::default() };
        while let Some(argument) = arguments.next() {
            let (name, attached) =
                argument.split_once('=').map_or((&*argument, None), |(name, value)| (name, Some(value)));
            let mut value = || {
                attached
                    .map(str::to_owned)
                    .or_else(|| arguments.next())
                    .ok_or(format!("{name} needs a value"))
            };
            match name {
                "--seeds" => options.seeds = seeds(&value()?)?,
                "--jobs" => options.jobs = Some(number(&value()?)?.max(1) as usize),
                "--size" => options.size = Size::parse(&value()?)?,
                "--shape" => options.shape = value()?,
                "--operations" => options.operations = value()?,
                "--cases" => options.cases = value()?,
                "--old" => options.old = Some(value()?.into()),
                "--keep" => options.keep = value()?.into(),
                "--worker" => options.worker = Some(value()?.into()),
                "--keep-all" => options.keeps_all = true,
                "--print" => options.only_prints = true,
                "--list" => options.only_lists = true,
                _ => return Err(format!("unknown argument {name}")),
            }
        }
        Ok(options)
    }
}

pub fn number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("{text:?} is not a number"))
}

fn seeds(list: &str) -> Result<Vec<u64>, String> {
    let mut seeds = Vec::new();
    for item in list.split(',') {
        let (first, last) = item.split_once('-').unwrap_or((item, item));
        let range = number(first)?..=number(last)?;
        if range.is_empty() || range.end() - range.start() >= 1_000_000 {
            return Err(format!("the range {item} must have between one and a million seeds"));
        }
        seeds.extend(range);
    }
    Ok(seeds)
}
