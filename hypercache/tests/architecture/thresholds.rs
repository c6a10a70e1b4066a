//! Only `base::memory_policy` defines shares of a memory limit.

use crate::sources;
use crate::sources::report;

/// How the code names a memory limit, a node's capacity or free memory.
const LIMITS: &[&str] = &[
    "limit",
    "limit_bytes",
    "limit_bytes()",
    "limit.bytes",
    "limit().bytes",
    "max_memory",
    ".capacity",
    "free_bytes()",
];

/// Lines whose `limit` is not one of memory.
const EXEMPT: &[&str] = &[
    "late > limit / 2",
    "GROWTH_MIN.min(limit / 10)",
    "limit / SERIALIZED_RATIO_MAX",
    "self.buffer_limit / 2",
];

/// Whether a limit is divided by a number or a constant.
fn takes_a_share(line: &str) -> bool {
    line.match_indices(" / ").any(|(at, operator)| {
        let (dividend, divisor) = (&line[..at], &line[at + operator.len()..]);
        LIMITS.iter().any(|limit| dividend.ends_with(limit))
            && divisor.starts_with(|first: char| first.is_ascii_digit() || first.is_ascii_uppercase())
    })
}

#[test]
fn only_the_memory_policy_takes_a_share_of_a_limit() {
    let mut violations = Vec::new();
    for source in sources::server().iter().filter(|source| source.module() != "test-support") {
        let lines = source.code().lines().filter(|line| takes_a_share(line));
        for line in lines.filter(|line| !EXEMPT.iter().any(|exempt| line.contains(exempt))) {
            violations.push(format!(
                "{}: define this in memory_policy: {}",
                source.path.display(),
                line.trim()
            ));
        }
    }
    report(violations);
}

#[test]
fn the_rule_recognizes_shares() {
    for line in ["limit / 100 * 95", "pressure.limit().bytes / DIVISOR", "(holder.capacity / 32)"] {
        assert!(takes_a_share(line), "{line}");
    }
    assert!(!takes_a_share("limit / partitions") && !takes_a_share("WRITES.of(limit)"));
}
