//! The slow log and event routes.

use hypercache_command::Call;
use hypercache_command_engine::profiler::Measured;
use hypercache_command_engine::profiler::command_log::LogKind;
use hypercache_resp::OwnedArgs;
use hypercache_session::{Client, Session, session};
use hypercache_telemetry::events::lifecycle::DebugLogged;
use hypercache_telemetry::{Event, TraceContext};

use super::*;

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

/// A sample of each response, with the name of its schema.
pub(super) async fn responses() -> Vec<(&'static str, Value)> {
    let fixture = Fixture::new();
    let mut responses = vec![("SlowCommands", fixture.call("GET", "/api/slowlog", "").await.1)];
    fixture.state.profiler.log.of(LogKind::Slow).set_threshold(Some(0));
    note(&fixture, "GET k", None);
    log_event(&fixture, "something");
    for (name, path) in [("SlowCommands", "slowlog?count=5"), ("Events", "events?after=0")] {
        let (status, answer) = fixture.call("GET", &format!("/api/{path}"), "").await;
        assert_eq!(status, StatusCode::OK, "{path}: {answer}");
        responses.push((name, answer));
    }
    responses
}

/// Records a command in the slow log with an execution time of 2.5 ms.
fn note(fixture: &Fixture, line: &str, trace: Option<TraceContext>) {
    let args = OwnedArgs::new(line.split(' '));
    let command = table().resolve(args.view());
    let call = Call { command, args: args.view(), received: Instant::now(), position: 0 };
    let nowhere = SocketAddr::from(([127, 0, 0, 1], 1));
    let client = Arc::new(Client::new(1, nowhere, nowhere));
    let mut session =
        Session::new(client, session::Frontend::Resp, fixture.state.authenticator.anonymous(), 1);
    session.set_trace(trace);
    let measured = Measured::new(2_500_000, 0);
    fixture.state.profiler.log.note(&call, &session, measured);
}

fn log_event(fixture: &Fixture, message: &str) {
    fixture.state.telemetry.scope(|| DebugLogged { message }.emit());
}

#[tokio::test]
async fn the_slow_log_has_trace_ids_and_no_secrets() {
    let fixture = Fixture::new();
    let log = fixture.state.profiler.log.of(LogKind::Slow);
    let (_, none) = fixture.call("GET", "/api/slowlog", "").await;
    assert_eq!(none, json!({ "threshold_seconds": null, "commands": [] }));
    log.set_threshold(Some(0));
    note(&fixture, "GET k", TraceContext::parse(&format!("00-{TRACE}-00f067aa0ba902b7-01"), None));
    note(&fixture, "AUTH secret", None);
    log.set_threshold(Some(1_500_000));
    let (_, body) = fixture.call("GET", "/api/slowlog", "").await;
    assert_eq!((&body["threshold_seconds"], body["commands"].as_array().unwrap().len()), (&json!(1.5), 2));
    let latest = json!({
        "id": 1, "at": body["commands"][0]["at"], "seconds": 0.0025, "command": ["AUTH", "(redacted)"],
        "client": "127.0.0.1:1", "client_name": "", "trace_id": null,
    });
    assert_eq!(body["commands"][0], latest);
    assert_eq!((&body["commands"][1]["trace_id"], &body["commands"][1]["id"]), (&json!(TRACE), &json!(0)));
    let (_, one) = fixture.call("GET", "/api/slowlog?count=1", "").await;
    assert_eq!(one["commands"].as_array().unwrap().len(), 1);
    assert_eq!(fixture.call("GET", "/api/slowlog?count=0", "").await.0, StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn each_event_is_returned_once_as_logged() {
    let fixture = Fixture::new();
    log_event(&fixture, "a \"message\"");
    let (_, body) = fixture.call("GET", "/api/events", "").await;
    let event = body["events"].as_array().unwrap().last().unwrap();
    assert_eq!(
        (&event["event.action"], &event["error.message"], &event["service.node.name"]),
        (&json!("debug-logged"), &json!("a \"message\""), &json!("node-1"))
    );
    let later = format!("/api/events?after={}", body["last"]);
    assert_eq!(fixture.call("GET", &later, "").await.1["events"], json!([]));
    log_event(&fixture, "another");
    let (_, body) = fixture.call("GET", &later, "").await;
    assert_eq!(
        (body["events"].as_array().unwrap().len(), &body["events"][0]["error.message"]),
        (1, &json!("another"))
    );
    assert_eq!(fixture.call("GET", "/api/events?after=x", "").await.0, StatusCode::BAD_REQUEST);
}

#[test]
fn events_and_the_slow_log_require_permissions() {
    let fixture = Fixture::with(Setup { password: Some("secret"), ..Setup::default() });
    let users = &fixture.state.authenticator.users;
    users.change("reader", &[&b"on"[..], b">pw", b"~*", b"+@read"]).unwrap();
    users.change("watcher", &[&b"on"[..], b">pw", b"+info", b"+slowlog|get"]).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    // reader:pw, watcher:pw
    let (reader, watcher) = ("Basic cmVhZGVyOnB3", "Basic d2F0Y2hlcjpwdw==");
    let ask = async |authorization: &str, path: &str| {
        let request = Request::get(path).header("authorization", authorization).body(Body::empty()).unwrap();
        let response = fixture.send(request).await;
        (response.status(), String::from_utf8(bytes(response).await).unwrap())
    };
    fixture.state.telemetry.scope(|| {
        runtime.block_on(async {
            for path in ["/api/events", "/api/slowlog"] {
                assert_eq!(ask("Bearer wrong", path).await.0, StatusCode::UNAUTHORIZED, "{path}");
                assert_eq!(ask(reader, path).await.0, StatusCode::FORBIDDEN, "{path}");
                assert_eq!(ask(watcher, path).await.0, StatusCode::OK, "{path}");
            }
            // Denied commands are audit events.
            let (_, all) = ask("Bearer secret", "/api/events").await;
            assert!(all.contains("command-denied") && all.contains("reader"), "{all}");
            let (_, some) = ask(watcher, "/api/events").await;
            assert!(!some.contains("command-denied") && !some.contains("authentication"), "{some}");
        });
    });
}
