//! Commands on a store's optional cuckoo filter of its own keys. Filters as values are in `cuckoo` and
//! `bloom`.

use hypercache_diagnosis_reports::filter::KeyFilter;
use hypercache_diagnosis_reports::resp::{Fields, Spelling};
use hypercache_resp::{Args, ReplyWriter};

use crate::spec::{Flags, Group, Keys, Merge, Route, Spec};
use crate::{Context, Outcome, ReplyError};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[Spec::container("FILTER", Group::Generic, FILTER)
    .container_doc("1.0.0", "A container for commands on a store's key filter. A HyperCache extension.")];

const FILTER: &[Spec] = &[
    Spec::read("EXISTS", 3, Group::Generic, exists).with(Flags::FAST).keys(Keys::SECOND).doc(
        "1.0.0",
        "Checks a key against the store's filter. 1 means that the key may exist; 0 means that it does not.",
        "key",
        "O(1)",
    ),
    Spec::help("1.0.0").group(Group::Generic),
    Spec::read("INFO", 2, Group::Generic, info).keys(Keys::None).with(Flags::FAST).doc(
        "1.0.0",
        "Returns the size, state and accuracy statistics of the store's filter.",
        "",
        "O(S) where S is the number of shards",
    ),
    Spec::read("MEXISTS", -3, Group::Generic, mexists)
        .with(Flags::FAST)
        .keys(Keys::BUT_FIRST)
        .route(Route::EachKey(Merge::ByKey))
        .doc(
            "1.0.0",
            "Checks keys against the store's filter. 1 means that a key may exist; 0 means that it does \
             not.",
            "key [key ...]",
            "O(N) where N is the number of keys",
        ),
];

const NO_FILTER: ReplyError = ReplyError::new(
    "NOFILTER",
    "this store has no filter; enable one with STORE ALTER name FILTER ON, or with cuckoo_filter in the \
     configuration",
);

fn check(cx: &Context<'_>) -> Outcome {
    cx.store().keyspace().setup().filter.map(|_| ()).ok_or(NO_FILTER)
}

/// If the filter cannot answer, the key may exist.
fn may_exist(cx: &Context<'_>, key: &[u8]) -> bool {
    cx.may_exist(key).unwrap_or(true)
}

fn exists(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    check(cx)?;
    reply.boolean(may_exist(cx, &args[2]));
    Ok(())
}

fn mexists(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    check(cx)?;
    let keys = args.from(2);
    reply.array(keys.len());
    keys.iter().for_each(|key| reply.boolean(may_exist(cx, key)));
    Ok(())
}

fn info(cx: &mut Context<'_>, _args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let filter = cx.store().keyspace().filter_stats().ok_or(NO_FILTER)?;
    let tally = filter.tally;
    let report = KeyFilter {
        items: filter.items,
        slots: filter.slots,
        bytes: filter.bytes,
        fingerprint_bits: filter.fingerprint_bits.into(),
        negatives: tally.negatives,
        true_positives: tally.true_positives,
        false_positives: tally.false_positives,
        moves: tally.kicks,
        splits: tally.splits,
        joins: tally.joins,
        segments_built: tally.built,
        segments_unbuilt: filter.unbuilt,
        segments_overflown: filter.overflown,
        built: filter.covered,
        wanted_rate: filter.wanted_rate,
        expected_rate: filter.expected_rate,
        measured_rate: filter.measured_rate(),
    };
    Fields::of(&report).write(Spelling::Underscores, 0, reply);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bench::Bench;

    #[test]
    fn a_store_without_a_filter_returns_nofilter() {
        let mut bench = Bench::new();
        for command in [&["FILTER", "INFO"][..], &["FILTER", "EXISTS", "k"], &["FILTER", "MEXISTS", "k", "l"]]
        {
            assert!(bench.run(command).starts_with("-NOFILTER "), "{command:?}");
        }
    }
}
