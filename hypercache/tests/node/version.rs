//! The versions and the commit that a node reports.

use std::process::Command;

use crate::client::text;
use crate::cluster::Plan;
use crate::cluster::folder;
use crate::process::TestNode;
use crate::telemetry_support::wait_for;

#[test]
fn every_interface_reports_the_configured_version() {
    for (variable, version, number) in [("", "8.8.0", 0x08_0800), ("7.2.4", "7.2.4", 0x07_0204)] {
        let node = TestNode::start_with(|command| {
            command.env("HYPERCACHE_REDIS_VERSION", variable);
        });
        let mut client = node.client();
        assert_eq!(client.text("SCRIPT FLUSH"), "OK");
        for line in ["INFO server", "HELLO", "LOLWUT", "EVAL return(redis.REDIS_VERSION) 0"] {
            assert!(client.text(line).contains(version), "{line}");
        }
        assert!(node.curl("/health", &[]).contains(version));
        let library = "#!lua name=l\nlocal n = redis.REDIS_VERSION_NUM redis.register_function('f', function() return n end)";
        assert_eq!(text(&client.command(&["FUNCTION", "LOAD", library])), "l");
        assert_eq!(client.text("FCALL f 0"), number.to_string());
    }
}

#[test]
fn the_binary_info_and_cluster_status_report_the_same_commit() {
    let run = |arguments: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_hypercache")).args(arguments).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    let (version, printed) = (env!("CARGO_PKG_VERSION"), run(&["--version"]));
    let commit =
        printed.strip_prefix(&format!("hypercache {version} (")).unwrap().strip_suffix(")\n").unwrap();
    let plan = Plan::new(3);
    let nodes = [0, 1, 2].map(|index| plan.start_with(index, &folder(), |_| {}));
    wait_for("the status has each node's version and commit", || {
        let table = run(&["cluster", "status", "--url", &format!("http://{}", nodes[0].http)]);
        let rows = table.lines().filter(|row| row.split_whitespace().skip(6).eq([version, commit]));
        (rows.count() == 3).then_some(())
    });
    let info = nodes[0].client().text("INFO server");
    assert!(
        info.contains(&format!("hypercache_version:{version}\r\nhypercache_commit:{commit}\r\n")),
        "{info}"
    );
}
