//! `FT.AGGREGATE`: a search whose hits become rows, and the steps that compute a table from those.
//!
//! The node that holds a key writes its row (`source`). One node then runs all steps (`steps`) on the rows of all nodes.

mod expression;
mod functions;
mod plan;
mod reducer;
pub mod source;
mod steps;
pub mod table;
mod value;

use std::sync::Arc;
use std::time::Duration;

use hypercache_resp::{Args, Cursor, OwnedArgs};

use crate::aggregate::plan::Planner;
use crate::aggregate::steps::Step;
use crate::aggregate::table::{Layout, Table};
use crate::arguments;
use crate::arguments::{OptionValues, keyword};
use crate::definition::{Definition, FIELDS_MAX, KeyType};
use crate::error::Error;
use crate::meter::Meter;
use crate::request::{LIST_MAX, Request};

const STEPS_MAX: usize = 256;
const CURSOR_ROWS: usize = 1000;
const CURSOR_IDLE_MAX: Duration = Duration::from_secs(300);
const UNSUPPORTED: &str = "WITHSCHEMA WITHOUTCOUNT FORMAT SLOP INORDER INKEYS INFIELDS EXPANDER PAYLOAD";

/// A parsed aggregation.
#[derive(Debug)]
pub struct Aggregation {
    /// The search whose hits are the first rows. Its `write_hit` writes what `run` takes.
    pub request: Request,
    pub cursor: Option<CursorOptions>,
    steps: Vec<Step>,
    /// The number of properties in the first rows.
    width: usize,
    layout: Layout,
}

/// The arguments of `WITHCURSOR`.
#[derive(Debug, Clone, Copy)]
pub struct CursorOptions {
    /// The rows in each reply.
    pub count: usize,
    pub idle_max: Duration,
}

/// A step as the client has written it. Its properties can be resolved only once the query is parsed.
enum Written<'a> {
    LoadAll,
    Load(Args<'a>),
    Group(Args<'a>, Vec<WrittenReducer<'a>>),
    Apply { expression: &'a [u8], name: &'a [u8] },
    Filter(&'a [u8]),
    Sort { keys: Args<'a>, max: usize },
    Limit { offset: usize, count: usize },
}

struct WrittenReducer<'a> {
    function: &'a [u8],
    args: Args<'a>,
    name: Option<&'a [u8]>,
}

impl Aggregation {
    /// Parses the arguments after the index name, beginning with the query.
    pub fn parse(definition: &Arc<Definition>, args: Args<'_>) -> Result<Self, Error> {
        let mut args = Cursor::at(args, 0);
        let (mut search, mut written) = (vec![args.value("the query")?], Vec::new());
        let (mut cursor, mut scorer, mut adds_scores) = (None, None, false);
        while let (before, Some(option)) = (args, args.next()) {
            let name = keyword(option);
            match &*name {
                "WITHCURSOR" => cursor = Some(CursorOptions::parse(&mut args)?),
                "ADDSCORES" => adds_scores = true,
                "SCORER" => scorer = Some(args.value("SCORER")?),
                "VERBATIM" | "NOSTOPWORDS" | "WITHCOUNT" => search.push(option),
                "TIMEOUT" | "DIALECT" | "LANGUAGE" => search.extend([option, args.value(&name)?]),
                "PARAMS" => search.extend(before.take(2 + args.list("PARAMS", LIST_MAX)?.len())),
                _ => written.push(Written::parse(option, &mut args)?),
            }
            Error::check_limit("The number of steps", written.len(), STEPS_MAX)?;
        }
        // redis-py names a scorer in every aggregation, but it matters only with the scores.
        if adds_scores {
            search.push(b"WITHSCORES");
            search.extend(scorer.into_iter().flat_map(|scorer| [&b"SCORER"[..], scorer]));
        }
        let request = Request::parse(definition, OwnedArgs::new(search).view())?;
        if request.returns_arrays() && definition.key_type == KeyType::Json {
            return Err(Error::Unsupported("DIALECT 3 in an aggregation of JSON documents".to_owned()));
        }
        let mut planner = Planner::new(request);
        written.iter().try_for_each(|step| planner.add(step))?;
        Ok(planner.finish(cursor))
    }

    /// Runs the steps on the rows that `request` has written, of `total` matches. `stop` is polled in proportion to the
    /// work and to the memory that it allocates.
    pub fn run<'a>(
        &self,
        total: u64,
        rows: impl Iterator<Item = &'a [u8]>,
        stop: &dyn Fn() -> bool,
    ) -> Result<Table, Error> {
        let meter = Meter::new(stop);
        let columns = self.request.columns.as_deref().unwrap_or_default();
        let rows = rows.map(|row| {
            meter.scan(row.len() + self.width * size_of::<value::Value>())?;
            source::read_row(row, columns, self.width)
        });
        let (total, rows) = steps::run(&self.steps, total, Box::new(rows), &meter)?;
        Ok(Table::new(self.layout.clone(), total, rows))
    }
}

impl CursorOptions {
    fn parse(args: &mut Cursor<'_>) -> Result<Self, Error> {
        let mut options = Self { count: CURSOR_ROWS, idle_max: CURSOR_IDLE_MAX };
        loop {
            if args.word("COUNT") {
                options.count = args.count_of("COUNT", 1, usize::MAX)?;
            } else if args.word("MAXIDLE") {
                // redis-py sends a fraction.
                let millis = arguments::amount("MAXIDLE", args.value("MAXIDLE")?, f64::MAX)?;
                options.idle_max = Duration::from_millis(millis.max(1.0) as u64).min(CURSOR_IDLE_MAX);
            } else {
                return Ok(options);
            }
        }
    }
}

impl<'a> Written<'a> {
    fn parse(option: &[u8], args: &mut Cursor<'a>) -> Result<Self, Error> {
        let alias = |args: &mut Cursor<'a>| args.word("AS").then(|| args.value("AS")).transpose();
        Ok(match &*keyword(option) {
            "LOAD" if args.word("*") => Self::LoadAll,
            "LOAD" => Self::Load(args.list("LOAD", 3 * FIELDS_MAX)?),
            "GROUPBY" => {
                let (properties, mut reducers) = (args.list("GROUPBY", FIELDS_MAX)?, Vec::new());
                while args.word("REDUCE") {
                    let (function, list) = (args.value("REDUCE")?, args.list("REDUCE", FIELDS_MAX)?);
                    reducers.push(WrittenReducer { function, args: list, name: alias(args)? });
                    Error::check_limit("The number of reducers", reducers.len(), FIELDS_MAX)?;
                }
                Self::Group(properties, reducers)
            }
            "APPLY" => {
                let expression = args.value("APPLY")?;
                Self::Apply { expression, name: alias(args)?.unwrap_or(expression) }
            }
            "FILTER" => Self::Filter(args.value("FILTER")?),
            "SORTBY" => {
                let keys = args.list("SORTBY", FIELDS_MAX)?;
                Self::Sort {
                    keys,
                    max: if args.word("MAX") { args.count_of("MAX", 0, usize::MAX)? } else { 0 },
                }
            }
            "LIMIT" => Self::Limit {
                offset: args.count_of("LIMIT", 0, usize::MAX)?,
                count: args.count_of("LIMIT", 0, usize::MAX)?,
            },
            _ => return Err(arguments::refuse(option, UNSUPPORTED)),
        })
    }
}
