//! Compares the miss-ratio curves of public traces with simulated caches. `scripts/test.sh public-traces` downloads the
//! traces and runs this test.

use std::collections::HashSet;

use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::keyspace::miss_ratio::{Curve, Sampler, Touches};
use traces::Reference;

#[path = "../../crates/data/src/keyspace/miss_ratio/tests/simulation.rs"]
mod simulation;

mod traces {
    /// One lookup, with the size of its key.
    pub struct Reference {
        pub hash: u64,
        pub bytes: u64,
    }
}

/// Lookups between two ticks.
const BETWEEN_TICKS: usize = 100_000;

/// Reads a file whose lines have a key and its size, separated by a space.
fn read(file: &str) -> Vec<Reference> {
    let text = std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{file}: {error}"));
    let reference = |line: &str| {
        let (key, bytes) = line.split_once(' ').unwrap_or_else(|| panic!("{file}: {line:?}"));
        let bytes = bytes.parse().unwrap_or_else(|_| panic!("{file}: {line:?}"));
        Reference { hash: HashSeed(7).hash(key.as_bytes()), bytes }
    };
    text.lines().map(reference).collect()
}

/// Samples the curve of a cache whose clients write each key that they miss.
fn sampled(trace: &[Reference]) -> Curve {
    let (sampler, mut touches, mut written) = (Sampler::off(), Touches::default(), HashSet::new());
    sampler.start();
    sampler.take_now(&mut touches);
    for part in trace.chunks(BETWEEN_TICKS) {
        for Reference { hash, bytes } in part {
            let (found, size) = (!written.insert(*hash), usize::try_from(*bytes).unwrap_or(usize::MAX));
            if touches.look_up(*hash) {
                touches.looked_up(*hash, found.then_some((size, None)), 0);
            }
            if !found {
                touches.written(*hash, size, None);
            }
            sampler.take(&mut touches);
        }
        assert!(sampler.tick(u64::MAX), "the sampler is running");
        sampler.take_now(&mut touches);
    }
    sampler.curve().expect("the sampler is running")
}

#[test]
fn curves_of_public_traces_match_simulated_caches() {
    let files =
        std::env::var("HYPERCACHE_TRACES").expect("HYPERCACHE_TRACES is a colon-separated list of files");
    for file in files.split(':') {
        let trace = read(file);
        let curve = sampled(&trace);
        let error = simulation::mean_error(&trace, |bytes| 1.0 - curve.miss_ratio(bytes).unwrap_or(1.0));
        println!(
            "{file}: {} lookups, {} keys followed ({:.4} of all), mean error {error:.4}",
            trace.len(),
            curve.sampled_keys,
            curve.sampling_ratio
        );
        assert!(error < 0.02, "{file}: mean error {error:.4}");
    }
}
