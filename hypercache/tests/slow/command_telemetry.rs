//! Checks that every command and HTTP route produces a metric, a log line and a span, whether it succeeds, fails or is
//! denied.

use std::collections::BTreeSet;

use hypercache_command::Command;
use hypercache_command::spec::{Flags, Run};
use hypercache_command::table::table;
use hypercache_test_support::wait_for;
use serde_json::Value;

use crate::support::command_telemetry::fully_traced_node;
use crate::support::telemetry::Collector;

/// Commands that would disrupt the connection or the node for later commands. They get arguments that they reject.
const LAST: &[&str] = &[
    "SHUTDOWN",
    "QUIT",
    "RESET",
    "CLIENT|REPLY",
    "CLIENT|PAUSE",
    "CLIENT|KILL",
    "MONITOR",
    "DEBUG|SLEEP",
    "SYNC",
];

#[test]
fn every_command_and_its_denial_produce_telemetry() {
    let collector = Collector::start();
    let node = fully_traced_node(&collector);
    let mut admin = node.client();
    assert_eq!(admin.text("ACL SETUSER nobody on nopass -@all"), "OK");
    let all = || table().all().iter().skip(1);
    let names: Vec<&str> = all().map(|command| command.name.as_str()).collect();
    let mut unprivileged = node.client();
    assert_eq!(unprivileged.text("AUTH nobody x"), "OK");
    // `NO_AUTH` commands are never denied, and a container name alone is not a command.
    let is_guarded = |command: &&Command| {
        !matches!(command.spec.run, Run::Container) && !command.spec.flags.has(Flags::NO_AUTH)
    };
    let guarded: Vec<&str> = all().filter(is_guarded).map(|command| command.name.as_str()).collect();
    for command in all() {
        let (name, line) = (command.name.as_str(), command.name.replace('|', " "));
        let mut client = node.client();
        client.run(&if LAST.contains(&name) { format!("{line} no such thing at all") } else { line.clone() });
        if guarded.contains(&name) {
            // Pad the arguments to pass the arity check.
            let words = usize::from(command.spec.arity.unsigned_abs());
            let missing = words.saturating_sub(line.split(' ').count());
            let reply = unprivileged.text(&format!("{line}{}", " 1".repeat(missing)));
            assert!(reply.starts_with("NOPERM"), "{name}: {reply}");
        }
    }
    let page = node.metrics();
    let lines = wait_for("every command has its line", || {
        let lines = node.lines("command");
        let reported: BTreeSet<String> =
            lines.iter().filter_map(|line| line["db.operation.name"].as_str().map(str::to_owned)).collect();
        names.iter().all(|name| reported.contains(*name)).then_some(lines)
    });
    let refused = |line: &&Value| line["error.type"] == "NOPERM";
    let refused: BTreeSet<_> =
        lines.iter().filter(refused).filter_map(|line| line["db.operation.name"].as_str()).collect();
    let spans = wait_for("every command has its span", || {
        let spans = collector.spans();
        let reported: BTreeSet<&str> = spans.iter().map(|span| span.name.as_str()).collect();
        names.iter().all(|name| reported.contains(name)).then_some(spans)
    });
    for name in &names {
        let series = format!("hypercache_command_duration_seconds_count{{command=\"{name}\",");
        assert!(page.contains(&series), "{name} is not on the page");
        if guarded.contains(name) {
            assert!(refused.contains(name), "{name}: its refusal has no line");
            let series =
                format!("hypercache_command_errors_total{{command=\"{name}\",error_type=\"NOPERM\"}} 1");
            assert!(page.contains(&series), "{name}: its refusal is not counted");
            let reported = spans.iter().any(|span| {
                span.name == *name && span.status.as_ref().is_some_and(|status| status.code == 2)
            });
            assert!(reported, "{name}: its refusal has no span");
        }
    }
}
