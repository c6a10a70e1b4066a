//! Internal server errors.

use std::io::Write;

use hypercache_command::{Call, Execution, ReplyError};
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;
use parking_lot::Mutex;

use super::*;

/// An executor that panics on every command.
struct Panicking;

impl Executor for Panicking {
    fn execute(&self, _: &Call<'_>, _: &mut Session, _: &mut ReplyWriter) -> Result<Execution, ReplyError> {
        panic!("this is what the test is about");
    }
}

/// Captures log output.
#[derive(Clone, Default)]
struct Console(Arc<Mutex<Vec<u8>>>);

impl Write for Console {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_panic_returns_500_is_logged_and_leaves_the_server_running() {
    let mut config = Config::default().telemetry;
    config.log.files = false;
    let (console, node) = (Console::default(), NodeIdentity { id: "node-1".to_owned(), version: "0" });
    let builder = Telemetry::builder(&config, &node, command_names(), store_names());
    let (telemetry, guard) = builder.console(Box::new(console.clone())).build().unwrap();
    let setup = Setup { executor: Some(Arc::new(Panicking)), ..Setup::default() };
    let fixture = Fixture::with_telemetry(telemetry.clone(), setup);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let problem = telemetry.scope(|| {
        runtime.block_on(async {
            let (status, problem) = fixture.get("secret-key").await;
            assert_eq!((status, &problem["code"]), (StatusCode::INTERNAL_SERVER_ERROR, &json!("INTERNAL")));
            assert_eq!(fixture.call("GET", "/health/live", "").await.0, StatusCode::OK);
            problem
        })
    });
    assert!(!problem.to_string().contains("what the test is about"), "{problem}");
    guard.shutdown(Duration::from_secs(10));
    let text = String::from_utf8(console.0.lock().clone()).unwrap();
    let mut lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let line = lines.find(|line| line["event.action"] == "request-failed").expect("the failure is logged");
    assert_eq!(line["url.path"], "/api/cache/{key}");
    assert_eq!(line["trace.id"], problem["trace_id"]);
}
