//! Telemetry as a collector, a log file, the console and a scrape see it.

use std::collections::HashSet;

use hypercache_config::CommandLog;
use hypercache_telemetry::{CommandSample, Fault, catalogue, operation};

use crate::support::telemetry::{Node, value_of};

#[test]
#[cfg(target_os = "linux")]
fn the_page_passes_promtool_and_each_family_appears_once() {
    let node = Node::start(|config| config.log.command_log = CommandLog::All);
    let meters = node.telemetry.meters();
    for (command, failed) in [(0, false), (1, true)] {
        meters.command(CommandSample { command, store: 0, failed, service_ns: 1500, execution_ns: 900 });
    }
    meters.error(1, "WRONGTYPE", Fault::Client);
    node.telemetry.on_scrape(Box::new(|| catalogue::STORE_KEYS.of(&["default", "all"]).set(7.0)));
    node.telemetry.scope(|| operation::EXPIRY_CYCLE.start().succeed());
    node.telemetry.render();
    let page = node.telemetry.render();

    let bucket =
        "hypercache_command_duration_seconds_bucket{command=\"GET\",store=\"default\",outcome=\"ok\",le=";
    for (le, count) in [("0.000001", 0.0), ("0.000002", 1.0), ("+Inf", 1.0)] {
        assert_eq!(value_of(&page, &format!("{bucket}\"{le}\"}}")), count, "{le}");
    }
    assert_eq!(value_of(&page, "hypercache_store_keys{store=\"default\",kind=\"all\"}"), 7.0);
    let errors = "hypercache_command_errors_total{command=\"SET\",error_type=\"WRONGTYPE\"}";
    assert_eq!(value_of(&page, errors), 1.0);
    assert!(value_of(&page, "process_resident_memory_bytes") > 1e6);
    assert!(value_of(&page, "hypercache_telemetry_series") > 100.0);

    let mut families = HashSet::new();
    for line in page.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let (name, kind) = line.split_once(' ').unwrap();
        assert!(families.insert(name), "{name} is there twice");
        let known = catalogue::CATALOGUE.iter().find(|metric| metric.name == name);
        assert_eq!(known.map(|metric| metric.kind.as_str()), Some(kind), "{name}");
    }
    crate::support::telemetry::promtool(&page);
}
