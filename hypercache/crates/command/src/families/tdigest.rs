//! Commands on t-digests, with the syntax and the replies of RedisBloom.

mod query;

use std::collections::BTreeMap;

use hypercache_data::value::number;
use hypercache_data::value::sketch::t_digest::distribution::Distribution;
use hypercache_data::value::sketch::t_digest::{COMPRESSION_MAX, TDigest};
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::context::EventClass;
use crate::spec::{Access, Flags, Group, Handler, Keys, Spec, bind};
use crate::{Context, Outcome, ReplyError};

const QUERYING: &str = "O((c + n) * log(c)), where c is the compression and n is the number of arguments";
const ALLOCATING: &str = "O(c), where c is the compression";

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    write("TDIGEST.ADD", -3, add).doc(
        "2.4.0",
        "Adds observations to a t-digest.",
        "key value [value ...]",
        "O(n * log(c)) amortized, where n is the number of values and c is the compression",
    ),
    Spec::read("TDIGEST.BYRANK", -3, Group::TDigest, query::byrank).on_replicas().doc(
        "2.4.0",
        "Estimates the value at each rank of a t-digest. The smallest observation has rank 0.",
        "key rank [rank ...]",
        QUERYING,
    ),
    Spec::read("TDIGEST.BYREVRANK", -3, Group::TDigest, query::byrevrank).on_replicas().doc(
        "2.4.0",
        "Estimates the value at each reverse rank of a t-digest. The largest observation has rank 0.",
        "key rank [rank ...]",
        QUERYING,
    ),
    Spec::read("TDIGEST.CDF", -3, Group::TDigest, query::cdf).on_replicas().doc(
        "2.4.0",
        "Estimates the fraction of a t-digest's observations below each value. Equal ones count half.",
        "key value [value ...]",
        QUERYING,
    ),
    write("TDIGEST.CREATE", -2, create).doc(
        "2.4.0",
        "Creates a t-digest.",
        "key [COMPRESSION compression]",
        ALLOCATING,
    ),
    Spec::read("TDIGEST.INFO", 2, Group::TDigest, query::info).on_replicas().doc(
        "2.4.0",
        "Returns information about a t-digest.",
        "key",
        "O(1)",
    ),
    Spec::read("TDIGEST.MAX", 2, Group::TDigest, query::max).with(Flags::FAST).on_replicas().doc(
        "2.4.0",
        "Returns the largest observation of a t-digest.",
        "key",
        "O(1)",
    ),
    write("TDIGEST.MERGE", -4, merge)
        .keys(Keys::DestinationAndNumkeys)
        .access(Access::READ_UPDATE.then(Access::READ))
        .doc(
            "2.4.0",
            "Merges t-digests into the destination. Creates the destination if it doesn't exist.",
            "destination numkeys source [source ...] [COMPRESSION compression] [OVERRIDE]",
            "O(c * log(c)), where c is the sum of the compressions",
        ),
    Spec::read("TDIGEST.MIN", 2, Group::TDigest, query::min).with(Flags::FAST).on_replicas().doc(
        "2.4.0",
        "Returns the smallest observation of a t-digest.",
        "key",
        "O(1)",
    ),
    Spec::read("TDIGEST.QUANTILE", -3, Group::TDigest, query::quantile).on_replicas().doc(
        "2.4.0",
        "Estimates the value at each quantile of a t-digest.",
        "key quantile [quantile ...]",
        QUERYING,
    ),
    Spec::read("TDIGEST.RANK", -3, Group::TDigest, bind!(query::ranks, Distribution::rank))
        .on_replicas()
        .doc(
            "2.4.0",
            "Estimates the number of a t-digest's observations below each value. Equal ones count half.",
            "key value [value ...]",
            QUERYING,
        ),
    write("TDIGEST.RESET", 2, reset).with(Flags::FAST).doc(
        "2.4.0",
        "Removes all observations from a t-digest.",
        "key",
        ALLOCATING,
    ),
    Spec::read("TDIGEST.REVRANK", -3, Group::TDigest, bind!(query::ranks, Distribution::reverse_rank))
        .on_replicas()
        .doc(
            "2.4.0",
            "Estimates the number of a t-digest's observations above each value. Equal ones count half.",
            "key value [value ...]",
            QUERYING,
        ),
    Spec::read("TDIGEST.TRIMMED_MEAN", 4, Group::TDigest, query::trimmed_mean).on_replicas().doc(
        "2.4.0",
        "Estimates the mean of a t-digest's observations between two quantiles.",
        "key low-quantile high-quantile",
        "O(c * log(c)), where c is the compression",
    ),
];

const DEFAULT_COMPRESSION: usize = 100;

const NOT_FOUND: ReplyError = ReplyError::err("T-Digest: key does not exist");
const EXISTS: ReplyError = ReplyError::err("T-Digest: key already exists");
const BAD_KEYWORD: ReplyError = ReplyError::err("T-Digest: wrong keyword");
const BAD_COMPRESSION: ReplyError = ReplyError::err("T-Digest: error parsing compression parameter");
const LOW_COMPRESSION: ReplyError =
    ReplyError::err("T-Digest: compression parameter needs to be a positive integer");
const BAD_OBSERVATION: ReplyError = ReplyError::err("T-Digest: error parsing val parameter");
const NOT_FINITE: ReplyError = ReplyError::err("T-Digest: val parameter needs to be a finite number");
const BAD_NUMKEYS: ReplyError = ReplyError::err("T-Digest: error parsing numkeys");
const LOW_NUMKEYS: ReplyError = ReplyError::err("T-Digest: numkeys needs to be a positive integer");
const OVERFLOW: ReplyError = ReplyError::err("T-Digest: overflow detected");

const fn write(name: &'static str, arity: i16, handler: Handler) -> Spec {
    Spec::write(name, arity, Group::TDigest, handler).with(Flags::DENYOOM)
}

fn parse_compression(text: &[u8]) -> Result<usize, ReplyError> {
    match usize::try_from(number::decimal(text).ok_or(BAD_COMPRESSION)?) {
        Ok(0) | Err(_) => Err(LOW_COMPRESSION),
        Ok(compression @ ..=COMPRESSION_MAX) => Ok(compression),
        Ok(_) => Err(ReplyError::text(format!("T-Digest: compression must be at most {COMPRESSION_MAX}"))),
    }
}

fn create(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let compression = match args.len() {
        2 => DEFAULT_COMPRESSION,
        4 if args[2].eq_ignore_ascii_case(b"COMPRESSION") => parse_compression(&args[3])?,
        4 => return Err(BAD_KEYWORD),
        _ => return Err(ReplyError::arity("tdigest.create")),
    };
    let key = &args[1];
    if cx.peek_collection::<TDigest>(key)?.is_some() {
        return Err(EXISTS);
    }
    let _reserved = cx.memory().data(key, TDigest::bytes_for(compression))?;
    cx.set(key, TDigest::new(compression), None);
    cx.notify(EventClass::Generic, "tdigest.create", key);
    reply.ok();
    Ok(())
}

fn reset(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let key = &args[1];
    let compression = cx.peek_collection::<TDigest>(key)?.ok_or(NOT_FOUND)?.compression();
    let _scratch = cx.memory().scratch(TDigest::bytes_for(compression))?;
    cx.change_present_collection(key, |digest: &mut TDigest| *digest = TDigest::new(compression))?;
    cx.changed(1);
    cx.notify(EventClass::Generic, "tdigest.reset", key);
    reply.ok();
    Ok(())
}

fn add(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, memory) = (&args[1], cx.memory());
    let digest = cx.peek_collection::<TDigest>(key)?.ok_or(NOT_FOUND)?;
    let parse = |text| match number::float(text) {
        Some(value) if value.is_finite() => Ok(value),
        Some(_) => Err(NOT_FINITE),
        None => Err(BAD_OBSERVATION),
    };
    let values = args.from(2).iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    if values.len() as u64 > digest.room() {
        return Err(OVERFLOW);
    }
    let _scratch = memory.scratch(digest.scratch_bytes_to_add(values.len()))?;
    cx.change_present_collection(key, |digest: &mut TDigest| {
        values.iter().for_each(|value| digest.add(*value))
    })?;
    cx.changed(1);
    cx.notify(EventClass::Generic, "tdigest.add", key);
    reply.ok();
    Ok(())
}

/// The arguments of `TDIGEST.MERGE`.
#[derive(Default)]
struct MergeOptions<'a> {
    /// How often each key is named. Repeating a key therefore costs no further time or memory.
    sources: BTreeMap<&'a [u8], u64>,
    compression: Option<usize>,
    overrides: bool,
}

impl<'a> MergeOptions<'a> {
    fn parse(args: Args<'a>) -> Result<Self, ReplyError> {
        let count = number::decimal(&args[2]).ok_or(BAD_NUMKEYS)?;
        if count < 1 {
            return Err(LOW_NUMKEYS);
        }
        let missing = |_| ReplyError::arity("tdigest.merge");
        let (mut options, mut cursor) = (Self::default(), Cursor::at(args, 3));
        for _ in 0..count {
            *options.sources.entry(cursor.required().map_err(missing)?).or_default() += 1;
        }
        while cursor.remaining() > 0 {
            if cursor.word("COMPRESSION") {
                options.compression = Some(parse_compression(cursor.required().map_err(missing)?)?);
            } else if cursor.word("OVERRIDE") {
                options.overrides = true;
            } else {
                return Err(BAD_KEYWORD);
            }
        }
        Ok(options)
    }
}

fn merge(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let destination = &args[1];
    let exists = cx.peek_collection::<TDigest>(destination)?.is_some();
    let options = MergeOptions::parse(args)?;
    let mut highest = 1;
    for key in options.sources.keys() {
        highest = highest.max(cx.read_collection::<TDigest>(key)?.ok_or(NOT_FOUND)?.compression());
    }
    let retained = cx.seen_collection::<TDigest>(destination).filter(|_| !options.overrides);
    let compression = options.compression.or(retained.map(TDigest::compression)).unwrap_or(highest);
    let named = options.sources.iter().filter_map(|(key, times)| Some((cx.seen_collection(key)?, *times)));
    let sources: Vec<(&TDigest, u64)> = named.chain(retained.map(|digest| (digest, 1))).collect();
    let source_bytes: usize = sources.iter().map(|(source, _)| source.scratch_bytes()).sum();
    let scratch = cx.memory().scratch(source_bytes + TDigest::bytes_for(compression))?;
    let union = TDigest::union(compression, &sources).or(Err(OVERFLOW))?;
    drop(scratch);
    cx.reserve_result(destination, union.heap_bytes())?;
    if exists {
        cx.change_present_collection(destination, |digest: &mut TDigest| *digest = union)?;
        cx.changed(1);
    } else {
        cx.set(destination, union, None);
    }
    cx.notify(EventClass::Generic, "tdigest.merge", destination);
    reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests;
