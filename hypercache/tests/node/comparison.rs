//! `DIAGNOSE COMPARE`.

use hypercache_test_support::TestNode;

#[test]
fn unrecorded_periods_and_bad_times_get_a_clear_answer() {
    let node = TestNode::start();
    for (options, expected) in [
        ("SINCE 2h UNTIL 1h", "there is no history of the period or the baseline"),
        ("SINCE 0", "there is no history of"),
        ("SINCE 10", "ERR since must be a duration ago"),
        ("SINCE 1h BASELINE soon", "ERR baseline must be"),
        ("SINCE 1h BASELINE 2h UNTIL 30m", "ERR the baseline must not overlap"),
        ("UNTIL 1h", "ERR until needs since"),
        ("5m", "ERR syntax error, try DIAGNOSE COMPARE"),
    ] {
        let reply = node.client().text(&format!("DIAGNOSE COMPARE {options}"));
        assert!(reply.contains(expected), "{options}: {reply}");
    }
    assert_eq!(node.get("/api/diagnose/compare?baseline_until=1h").status, 400);
    assert!(!node.cli(&["diagnose", "--compare", "--since", "1h"]).is_success());
    let disabled = TestNode::configured("telemetry: {history: 0}");
    assert!(disabled.client().text("DIAGNOSE COMPARE").contains("the history is disabled"));
}
