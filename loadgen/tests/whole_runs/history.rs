//! Tests `loadgen history` against correct and faulty servers.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::{Behaviour, Ended, Server, run};

const FLAGS: &str = "--registers 4 --counters 2 --lists 0 --locks 0 --pause 1ms --duration 2s";

fn check(behaviour: Behaviour) -> Ended {
    let server = Server::start(behaviour);
    run(&format!("history --target {} {FLAGS}", server.addr))
}

#[test]
fn a_correct_server_passes() {
    let ended = check(Behaviour::default());
    let report = ended.report.unwrap();
    assert_eq!(ended.code, 0, "{}", ended.stderr);
    assert!(report["answered"].as_u64().unwrap() > 500, "{report}");
    assert_eq!((&report["unknown"], &report["keys"]["registers"][3].is_string()), (&0.into(), &true));
    assert_eq!(report["faults"]["registers"].as_array().unwrap().len(), 0);
}

#[test]
fn lost_keys_and_stalls_are_detected() {
    let ended = check(Behaviour { forget: Some(300), ..Behaviour::default() });
    assert_eq!(ended.code, 1, "{}", ended.stderr);
    let report = ended.report.unwrap();
    assert!(!report["faults"]["counters"].as_array().unwrap().is_empty(), "{report}");
    assert!(ended.stderr.contains("not linearizable: the value was "), "{}", ended.stderr);

    let (stall, began) = (Some((300, Duration::from_millis(700))), Instant::now());
    let ended = check(Behaviour { stall, ..Behaviour::default() });
    assert_eq!(ended.code, 0, "{}", ended.stderr);
    // A busy machine can lengthen the stall, and add others.
    let silences = ended.report.unwrap()["silences"].take();
    let length = |it: &Value| it["until_unix_ms"].as_u64().unwrap() - it["from_unix_ms"].as_u64().unwrap();
    let longest = silences.as_array().unwrap().iter().map(length).max().unwrap_or(0);
    assert!((600..=began.elapsed().as_millis() as u64).contains(&longest), "{silences}");
}

#[test]
fn an_unreachable_server_gives_status_3() {
    let ended = run("history --target 127.0.0.1:1 --duration 100ms --patience 0s");
    assert_eq!(ended.code, 3, "{}", ended.stderr);
}
