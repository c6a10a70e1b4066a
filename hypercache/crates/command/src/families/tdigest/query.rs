//! The commands that read a t-digest.

use hypercache_data::value::number;
use hypercache_data::value::sketch::Sketch;
use hypercache_data::value::sketch::t_digest::TDigest;
use hypercache_data::value::sketch::t_digest::distribution::Distribution;
use hypercache_resp::{Args, ReplyWriter};

use crate::families::tdigest::NOT_FOUND;
use crate::{Context, Outcome, ReplyError};

/// The rank of any value in an empty digest.
const NO_RANK: i64 = -2;

const BAD_QUANTILE: ReplyError = ReplyError::err("T-Digest: error parsing quantile");
const QUANTILE_RANGE: ReplyError = ReplyError::err("T-Digest: quantile should be in [0,1]");
const BAD_CDF: ReplyError = ReplyError::err("T-Digest: error parsing cdf");
const BAD_VALUE: ReplyError = ReplyError::err("T-Digest: error parsing value");
const BAD_RANK: ReplyError = ReplyError::err("T-Digest: error parsing rank");
const NEGATIVE_RANK: ReplyError = ReplyError::err("T-Digest: rank needs to be non negative");
const BAD_LOW_CUT: ReplyError = ReplyError::err("T-Digest: error parsing low_cut_percentile");
const BAD_HIGH_CUT: ReplyError = ReplyError::err("T-Digest: error parsing high_cut_percentile");
const CUT_RANGE: ReplyError =
    ReplyError::err("T-Digest: low_cut_percentile and high_cut_percentile should be in [0,1]");
const CUT_ORDER: ReplyError =
    ReplyError::err("T-Digest: low_cut_percentile should be lower than high_cut_percentile");

/// The distribution of a key's digest, or `None` if the digest is empty.
fn distribution(cx: &mut Context<'_>, key: &[u8]) -> Result<Option<Distribution>, ReplyError> {
    let memory = cx.memory();
    let digest = cx.read_collection::<TDigest>(key)?.ok_or(NOT_FOUND)?;
    let _scratch = memory.scratch(digest.scratch_bytes())?;
    Ok(digest.distribution())
}

/// Replies with a double for each argument after the key.
fn estimates<T>(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    parse: fn(&[u8]) -> Result<T, ReplyError>,
    estimate: fn(&Distribution, T) -> f64,
) -> Outcome {
    let distribution = distribution(cx, &args[1])?;
    let inputs = args.from(2).iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    reply.array(inputs.len());
    for input in inputs {
        reply.double(distribution.as_ref().map_or(f64::NAN, |distribution| estimate(distribution, input)));
    }
    Ok(())
}

/// Replies with a rank for each argument after the key.
pub(super) fn ranks(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    rank: fn(&Distribution, f64) -> i64,
) -> Outcome {
    let distribution = distribution(cx, &args[1])?;
    let values = args.from(2).iter().map(number::float).collect::<Option<Vec<_>>>().ok_or(BAD_VALUE)?;
    reply.array(values.len());
    for value in values {
        reply.integer(distribution.as_ref().map_or(NO_RANK, |distribution| rank(distribution, value)));
    }
    Ok(())
}

fn parse_quantile(text: &[u8]) -> Result<f64, ReplyError> {
    let quantile = number::float(text).ok_or(BAD_QUANTILE)?;
    if (0.0..=1.0).contains(&quantile) { Ok(quantile) } else { Err(QUANTILE_RANGE) }
}

fn parse_rank(text: &[u8]) -> Result<u64, ReplyError> {
    u64::try_from(number::decimal(text).ok_or(BAD_RANK)?).or(Err(NEGATIVE_RANK))
}

pub(super) fn quantile(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    estimates(cx, args, reply, parse_quantile, Distribution::quantile)
}

pub(super) fn cdf(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    estimates(cx, args, reply, |text| number::float(text).ok_or(BAD_CDF), Distribution::cdf)
}

pub(super) fn byrank(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    estimates(cx, args, reply, parse_rank, Distribution::by_rank)
}

pub(super) fn byrevrank(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    estimates(cx, args, reply, parse_rank, Distribution::by_reverse_rank)
}

pub(super) fn trimmed_mean(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let distribution = distribution(cx, &args[1])?;
    let low = number::float(&args[2]).ok_or(BAD_LOW_CUT)?;
    let high = number::float(&args[3]).ok_or(BAD_HIGH_CUT)?;
    if ![low, high].iter().all(|cut| (0.0..=1.0).contains(cut)) {
        return Err(CUT_RANGE);
    }
    if low >= high {
        return Err(CUT_ORDER);
    }
    reply.double(distribution.map_or(f64::NAN, |distribution| distribution.trimmed_mean(low, high)));
    Ok(())
}

pub(super) fn min(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let digest = cx.read_collection::<TDigest>(&args[1])?.ok_or(NOT_FOUND)?;
    reply.double(digest.range().map_or(f64::NAN, |(min, _)| min));
    Ok(())
}

pub(super) fn max(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let digest = cx.read_collection::<TDigest>(&args[1])?.ok_or(NOT_FOUND)?;
    reply.double(digest.range().map_or(f64::NAN, |(_, max)| max));
    Ok(())
}

pub(super) fn info(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let digest = cx.read_collection::<TDigest>(&args[1])?.ok_or(NOT_FOUND)?;
    let unmerged = digest.unmerged() as u64;
    let fields = [
        ("Compression", digest.compression() as u64),
        ("Capacity", digest.capacity() as u64),
        ("Merged nodes", digest.merged() as u64),
        ("Unmerged nodes", unmerged),
        ("Merged weight", digest.observations() - unmerged),
        ("Unmerged weight", unmerged),
        ("Observations", digest.observations()),
        ("Total compressions", digest.compressions()),
        ("Memory usage", (size_of::<Sketch>() + digest.heap_bytes()) as u64),
    ];
    reply.map(fields.len());
    for (name, number) in fields {
        reply.simple(name);
        reply.integer(number.cast_signed());
    }
    Ok(())
}
