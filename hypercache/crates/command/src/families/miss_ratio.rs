//! `MRC`: the hit ratio that a store would have with more or less memory.

use hypercache_data::keyspace::miss_ratio::HALF_LIFE_TICKS;
use hypercache_diagnosis_workload::prediction::{Prediction, SIZES};
use hypercache_resp::{Args, ReplyWriter};

use crate::spec::{Flags, Group, Spec, StoreAccess, argument};
use crate::{Context, Outcome, ReplyError, error};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[Spec::data("MRC", -1, Group::Server, mrc)
    .with(Flags::READONLY.and(Flags::LOADING).and(Flags::STALE))
    .category("keyspace")
    .stores(StoreAccess::NamedOrSelected(argument::<1>))
    .doc(
        "7.2.0",
        "Returns the miss-ratio curve of a store, specified by index or name, and its predicted hit ratio \
         at 0.5, 1, 2 and 4 times its size. A HyperCache extension.",
        "[store]",
        "O(1)",
    )];

const SWITCHED_OFF: ReplyError =
    ReplyError::err("miss-ratio curves are disabled; set cache.miss_ratio_curves to true");

fn mrc(context: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let store = match args.len() {
        1 => context.store(),
        2 => context.registry().find(&args[1]).ok_or(error::UNKNOWN_STORE)?,
        _ => return Err(error::SYNTAX),
    };
    let prediction = context.registry().prediction(store).ok_or(SWITCHED_OFF)?;
    let Prediction { curve, basis, bytes, .. } = &prediction;
    reply.map(10);
    reply.field("store").bulk(store.name());
    reply.field("basis").bulk(basis.word());
    for (name, number) in [
        ("bytes", *bytes),
        ("sampled-keys", curve.sampled_keys as u64),
        ("lookups", curve.lookups_ever),
        ("seconds", curve.ticks),
        ("half-life-seconds", HALF_LIFE_TICKS),
    ] {
        reply.bulk(name);
        reply.number(number);
    }
    reply.field("sampling-ratio").double(curve.sampling_ratio);
    reply.field("hit-ratios").map(SIZES.len());
    for (size, halves) in SIZES {
        reply.bulk(size);
        reply.optional(prediction.hit_ratio(halves), ReplyWriter::double);
    }
    reply.bulk("curve");
    let points = prediction.points();
    reply.array(points.len());
    for (bytes, misses) in points {
        reply.array(2);
        reply.number(bytes);
        reply.double(misses);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bench::Bench;

    #[test]
    fn mrc_returns_the_curve_and_the_hit_ratios_of_other_sizes() {
        let mut bench = Bench::new();
        let flat_reply = |bench: &mut Bench, line: &str| bench.run_line(line).replace("\r\n", " ");
        let nothing = flat_reply(&mut bench, "MRC");
        assert!(
            nothing.starts_with("*20 $5 store $7 default $5 basis $10 used_bytes $5 bytes :0 "),
            "{nothing}"
        );
        assert!(nothing.contains("$3 0.5 $-1 $1 1 $-1 $1 2 $-1 $1 4 $-1 $5 curve *0"), "{nothing}");
        for n in 0..200 {
            bench.run_line(&format!("SET k{n} v"));
        }
        for n in 0..400 {
            bench.run_line(&format!("GET k{}", n % 200));
        }
        let sampled = flat_reply(&mut bench, "MRC 0");
        assert!(
            sampled.contains(" $12 sampled-keys :200 ") && sampled.contains(" $14 sampling-ratio $1 1 "),
            "{sampled}"
        );
        assert!(
            sampled.contains("$3 0.5 $1 0 ") && sampled.contains(" $1 2 $1 1 "),
            "half the size should have no hits: {sampled}"
        );
        assert!(!sampled.contains("curve *0"), "{sampled}");
        bench.table(&[("MRC nowhere", "-NOSTORE There is no such store."), ("MRC 0 1", "-ERR syntax error")]);
        assert!(flat_reply(&mut bench, "MRC second").contains("$6 second"));
    }
}
