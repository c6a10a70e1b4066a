//! The functions of `REDUCE`, which compute one value from the rows of a group.

use std::collections::BTreeSet;

use hypercache_resp::{Args, Cursor};
use xxhash_rust::xxh3::xxh3_64;

use crate::aggregate::expression::Resolve;
use crate::aggregate::value::{Row, Value};
use crate::arguments;
use crate::arguments::{OptionValues, keyword};
use crate::error::{Error, invalid};
use crate::meter::Meter;

const SAMPLE_MAX: usize = 1000;

#[derive(Debug)]
pub struct Reducer {
    function: Function,
    /// The property that it reduces.
    slot: Option<usize>,
}

#[derive(Debug, Clone, Copy)]
enum Function {
    Count,
    CountDistinct,
    ToList,
    Sum,
    Average,
    Min,
    Max,
    Deviation,
    Quantile(f64),
    /// With the slot of `BY`, and whether it descends.
    First(Option<(usize, bool)>),
    Sample(usize),
}

/// What a reducer has seen of one group.
pub enum State {
    Rows(u64),
    Distinct(BTreeSet<Value>),
    /// `squares` is the sum of the squared differences from the mean (Welford, 1962).
    Moments {
        count: f64,
        sum: f64,
        min: f64,
        max: f64,
        squares: f64,
    },
    Numbers(Vec<f64>),
    /// A value, and the one that it was chosen by.
    First(Option<(Value, Option<Value>)>),
    Sample {
        seen: u64,
        values: Vec<Value>,
    },
}

impl Reducer {
    pub fn parse(name: &[u8], args: Args<'_>, resolve: Resolve<'_>) -> Result<Self, Error> {
        let (name, mut args) = (keyword(name), Cursor::at(args, 0));
        let property = (name != "COUNT").then(|| args.next()).flatten();
        let function = match &*name {
            "COUNT" => Function::Count,
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Function::CountDistinct,
            "TOLIST" => Function::ToList,
            "SUM" => Function::Sum,
            "AVG" => Function::Average,
            "MIN" => Function::Min,
            "MAX" => Function::Max,
            "STDDEV" => Function::Deviation,
            "QUANTILE" => Function::Quantile(arguments::amount("QUANTILE", args.value("QUANTILE")?, 1.0)?),
            "FIRST_VALUE" if args.word("BY") => {
                Function::First(Some((resolve(args.value("BY")?)?, !args.word("ASC") && args.word("DESC"))))
            }
            "FIRST_VALUE" => Function::First(None),
            "RANDOM_SAMPLE" => Function::Sample(args.count_of("RANDOM_SAMPLE", 0, SAMPLE_MAX)?),
            _ => return Err(Error::Unsupported(format!("The reducer {name}"))),
        };
        if args.next().is_some() || property.is_none() && name != "COUNT" {
            return Err(invalid!("Bad arguments for {name}: wrong number of arguments"));
        }
        Ok(Self { function, slot: property.map(resolve).transpose()? })
    }

    pub fn start(&self) -> State {
        match self.function {
            Function::Count => State::Rows(0),
            Function::CountDistinct | Function::ToList => State::Distinct(BTreeSet::new()),
            Function::Sum | Function::Average | Function::Min | Function::Max | Function::Deviation => {
                State::Moments {
                    count: 0.0,
                    sum: 0.0,
                    min: f64::INFINITY,
                    max: f64::NEG_INFINITY,
                    squares: 0.0,
                }
            }
            Function::Quantile(_) => State::Numbers(Vec::new()),
            Function::First(_) => State::First(None),
            Function::Sample(_) => State::Sample { seen: 0, values: Vec::new() },
        }
    }

    /// Each element of a list counts as a value.
    pub fn add(&self, state: &mut State, row: &Row, meter: &Meter<'_>) -> Result<(), Error> {
        let value = self.slot.and_then(|slot| row[slot].as_ref());
        meter.scan(value.map_or(0, Value::bytes))?;
        let elements = value.map_or(&[][..], Value::elements).iter().filter(|value| **value != Value::Null);
        let numbers = elements.clone().filter_map(Value::to_number);
        match (state, self.function) {
            (State::Rows(count), _) => *count += 1,
            (State::Distinct(values), _) => values.extend(elements.cloned()),
            (State::Moments { count, sum, min, max, squares }, _) => {
                for number in numbers {
                    let mean = if *count == 0.0 { number } else { *sum / *count };
                    (*count, *sum, *min, *max) =
                        (*count + 1.0, *sum + number, min.min(number), max.max(number));
                    *squares += (number - mean) * (number - *sum / *count);
                }
            }
            (State::Numbers(all), _) => all.extend(numbers),
            (State::First(first), Function::First(Some((slot, descends)))) => {
                let precedes = |best: &Option<Value>| match (&row[slot], best) {
                    (Some(by), Some(best)) => (if descends { best.cmp(by) } else { by.cmp(best) }).is_lt(),
                    (by, _) => by.is_some(),
                };
                if let Some(value) = value.filter(|_| first.as_ref().is_none_or(|(_, best)| precedes(best))) {
                    *first = Some((value.clone(), row[slot].clone()));
                }
            }
            (State::First(first), _) => {
                first.get_or_insert_with(|| (value.cloned().unwrap_or(Value::Null), None));
            }
            (State::Sample { seen, values }, function) => {
                for element in elements.cloned() {
                    *seen += 1;
                    if matches!(function, Function::Sample(size) if values.len() < size) {
                        values.push(element);
                    } else if let Some(place) =
                        values.get_mut((xxh3_64(&seen.to_le_bytes()) % *seen) as usize)
                    {
                        *place = element;
                    }
                }
            }
        }
        Ok(())
    }

    pub fn finish(&self, state: State) -> Value {
        Value::Number(match (state, self.function) {
            (State::Distinct(values), Function::ToList) => return Value::List(values.into_iter().collect()),
            (State::First(first), _) => return first.map_or(Value::Null, |(value, _)| value),
            (State::Sample { values, .. }, _) => return Value::List(values.into()),
            (State::Rows(count), _) => count as f64,
            (State::Distinct(values), _) => values.len() as f64,
            (State::Moments { min, .. }, Function::Min) => min,
            (State::Moments { max, .. }, Function::Max) => max,
            (State::Moments { count, squares, .. }, Function::Deviation) => {
                (squares / (count - 1.0).max(1.0)).abs().sqrt()
            }
            (State::Moments { count, sum, .. }, Function::Sum) if count > 0.0 => sum,
            (State::Moments { count, sum, .. }, _) => sum / count,
            (State::Numbers(mut all), Function::Quantile(share)) if !all.is_empty() => {
                let rank = ((share * all.len() as f64).ceil() as usize).max(1) - 1;
                *all.select_nth_unstable_by(rank, f64::total_cmp).1
            }
            (State::Numbers(_), _) => f64::NAN,
        })
    }
}
