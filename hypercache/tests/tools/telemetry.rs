//! The logs, spans and metrics of a real node.

use hypercache_test_support::{Port, Process, Request, TestNode, tool, wait_until};

use crate::support::telemetry::promtool;

#[test]
fn a_real_prometheus_scrapes_the_node() {
    let node = TestNode::start();
    let mut client = node.client();
    (0..100).for_each(|n| drop(client.run(&format!("SET k{n} v"))));
    let page = node.metrics();
    promtool(&page);

    let directory = tempfile::tempdir().unwrap();
    let config = format!(
        "global: {{ scrape_interval: 1s }}\nscrape_configs:\n- job_name: hypercache\n  static_configs: [{{ targets: ['{}'] }}]\n",
        node.http
    );
    std::fs::write(directory.path().join("prometheus.yml"), config).unwrap();
    let port = Port::reserve();
    let _prometheus = Process::spawn(
        tool("prometheus")
            .current_dir(directory.path())
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data", "--log.level=error"])
            .arg(format!("--web.listen-address={}", port.address())),
    );
    let query = "/api/v1/query?query=hypercache_command_duration_seconds_count%7Bcommand%3D%22SET%22%7D";
    wait_until("Prometheus has the number", || {
        Request::new(port.address(), "GET", query)
            .try_send()
            .is_ok_and(|response| response.text().contains("\"100\""))
    });
}
