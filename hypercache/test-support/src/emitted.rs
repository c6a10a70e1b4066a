//! Records what nodes emit, for the check of the telemetry catalogue.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use tempfile::NamedTempFile;

use crate::TestNode;
use crate::program::path_variable;
use crate::wait::poll;

const LOG_QUEUE: &str = "hypercache_telemetry_queue_length{signal=\"log\"} ";

/// `$EMITTED_TELEMETRY_DIR`. Each line of its files is `event NAME`, `metric NAME` or `operation NAME`.
pub fn emitted_telemetry_dir() -> Option<PathBuf> {
    path_variable("EMITTED_TELEMETRY_DIR")
}

/// Records a node's events, its gauges, and the counters and histograms that are above zero.
pub fn record(node: &TestNode) {
    let Some(directory) = emitted_telemetry_dir() else { return };
    let page = scrape_when_logs_are_written(node);
    let mut emitted: BTreeSet<String> =
        node.events().iter().map(|action| format!("event {action}\n")).collect();
    let gauges: BTreeSet<&str> =
        page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" gauge")).collect();
    for line in page.lines().filter(|line| !line.starts_with('#')) {
        let Some((series, value)) = line.rsplit_once(' ') else { continue };
        let name = series.split('{').next().unwrap_or(series);
        if value.parse::<f64>().is_ok_and(|value| value != 0.0 || gauges.contains(name)) {
            emitted.insert(format!("metric {name}\n"));
            if let Some((_, operation)) = series.split_once("operation=\"") {
                emitted.insert(format!("operation {}\n", operation.split('"').next().unwrap_or_default()));
            }
        }
    }
    fs::create_dir_all(&directory).unwrap();
    let (_, file) = NamedTempFile::with_prefix_in("node-", directory).unwrap().keep().unwrap();
    fs::write(file, String::from_iter(emitted)).unwrap();
}

/// The metrics page, which is empty if the node does not respond. Gives up on a node that cannot write its logs.
fn scrape_when_logs_are_written(node: &TestNode) -> String {
    let mut page = String::new();
    if node.exit_status().is_none() {
        poll(Duration::from_secs(2), || {
            let response = node.request("GET", "/metrics").timeout(Duration::from_secs(5)).try_send();
            page = response.map(|response| response.text()).unwrap_or_default();
            page.lines()
                .find_map(|line| line.strip_prefix(LOG_QUEUE))
                .is_none_or(|bytes| bytes == "0")
                .then_some(())
        });
    }
    page
}
