//! Checks the figures of the sizing page against the memory policy.

use hypercache_base::memory_policy::Fill;

const PAGE: &str = include_str!("../../../docs/sizing.md");
const MB: u64 = 1 << 20;

/// The sizes in the table row with this label, in bytes.
fn row(label: &str) -> Vec<u64> {
    let cells = PAGE.lines().find_map(|line| line.strip_prefix(&format!("| {label} |"))).unwrap();
    let size = |cell: &str| cell.replace([' ', ','], "").parse::<hypercache_config::units::Size>().unwrap().0;
    cells.split_terminator('|').map(size).collect()
}

#[test]
fn the_table_of_limits_follows_the_policy() {
    let limits = row("Container");
    assert!(limits.len() > 1);
    for (label, fill) in
        [("Default `cache.max_memory`", Fill::DEFAULT), ("Most [capacity](#clusters)", Fill::CAPACITY)]
    {
        let expected: Vec<u64> = limits.iter().map(|limit| fill.data_within(*limit) / MB * MB).collect();
        assert_eq!(row(label), expected, "{label}");
    }
}

#[test]
fn the_formula_for_a_container_follows_the_policy() {
    let formula = PAGE.split_once("`(cache.max_memory + ").unwrap().1.split_once('`').unwrap().0;
    let (overhead, share) = formula.split_once(" MB) ÷ ").unwrap();
    let (overhead, share): (f64, f64) = (overhead.parse().unwrap(), share.parse().unwrap());
    for data in [128, 3008] {
        assert_eq!(Fill::DEFAULT.limit_for(data * MB) / MB, ((data as f64 + overhead) / share) as u64);
    }
}
