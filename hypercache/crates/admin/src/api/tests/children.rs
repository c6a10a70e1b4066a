//! Commands are children of their request's span.

use hypercache_command::{Call, Execution, ReplyError};
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;
use hypercache_telemetry::TraceContext;
use parking_lot::Mutex;

use super::*;

/// Records each command's parent span and client. Replies as if every key existed.
#[derive(Default)]
struct Parents(Mutex<Vec<(String, Option<TraceContext>, u64)>>);

impl Executor for Parents {
    fn execute(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let name = call.command.name.clone();
        match name.as_str() {
            "GETPTTL" => {
                reply.array(2);
                reply.bulk("1");
                reply.integer(-1);
            }
            _ => reply.ok(),
        }
        self.0.lock().push((name, session.use_trace(), session.client.id));
        Ok(Execution::default())
    }
}

#[tokio::test]
async fn all_commands_of_a_request_are_children_of_its_span() {
    let parents = Arc::new(Parents::default());
    let executor: Arc<dyn Executor> = Arc::<Parents>::clone(&parents);
    let fixture = Fixture::with(Setup { executor: Some(executor), ..Setup::default() });
    let id = "4bf92f3577b34da6a3ce929d0e0e4736";
    for (path, body, names) in [
        ("/api/cache/batch/get", r#"{"keys":["a","b"]}"#, vec!["GETPTTL", "GETPTTL"]),
        (
            "/api/cache/batch/put",
            r#"{"items":[{"key":"a","value":1},{"key":"b","value":2}]}"#,
            vec!["SET", "SET"],
        ),
    ] {
        let request = Request::post(path)
            .header("content-type", "application/json")
            .header("traceparent", format!("00-{id}-00f067aa0ba902b7-01"));
        assert_eq!(fixture.send(request.body(body.into()).unwrap()).await.status(), StatusCode::OK);
        let seen = std::mem::take(&mut *parents.0.lock());
        assert_eq!(seen.iter().map(|(name, ..)| name.as_str()).collect::<Vec<_>>(), names);
        let (_, first, client) = &seen[0];
        let first = first.as_ref().expect("a command has a parent");
        assert_eq!(format!("{:032x}", first.trace_id), id);
        assert_ne!(first.span_id, 0x00f0_67aa_0ba9_02b7, "the parent is the request, not its caller");
        assert!(
            seen.iter().all(|(_, parent, of)| parent.as_ref() == Some(first) && of == client),
            "{seen:?}"
        );
    }
}
