//! The operator against a mock server.

use hypercache_resp::Protocol;
use hypercache_resp::frame::{FrameLimits, decode};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

const CULPRIT: &str = "exporter";
const LINE: &str = "RULE SET limit-exporter NAME exporter COMMANDS sort_ro CPU 1 FOR 1h";

struct Server {
    protocol: Protocol,
    /// The reply to `DIAGNOSE`.
    report: Frame,
    /// The reply to `RULE SET`.
    reply: Frame,
    /// The inline commands received.
    lines: Mutex<Vec<String>>,
}

impl Server {
    fn new(report: Frame) -> Self {
        Self { protocol: Protocol::Resp2, report, reply: Frame::Integer(1), lines: Mutex::default() }
    }

    async fn serve(self: Arc<Self>, mut stream: TcpStream) {
        let mut input = Vec::new();
        while stream.read_buf(&mut input).await.is_ok_and(|read| read > 0) {
            let Some(reply) = self.reply_to(&input) else { continue };
            input.clear();
            let mut out = Vec::new();
            reply.encode(self.protocol, &mut out);
            stream.write_all(&out).await.ok();
        }
    }

    /// `None` if the request is incomplete.
    fn reply_to(&self, request: &[u8]) -> Option<Frame> {
        if !request.starts_with(b"*") {
            self.lines.lock().push(str::from_utf8(request).unwrap().strip_suffix("\r\n")?.to_owned());
            return Some(self.reply.clone());
        }
        let (command, _) = decode(request, &FrameLimits::default()).unwrap()?;
        let is_diagnose = command == Frame::Array(vec![bulk("DIAGNOSE")]);
        Some(if is_diagnose { self.report.clone() } else { Frame::Integer(0) })
    }

    /// Limits the culprit until a time that has passed. Returns the outcome, and the inline commands received.
    async fn run(self) -> (Result<String, String>, Vec<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (target, server) = (listener.local_addr().unwrap().to_string(), Arc::new(self));
        let shared = Arc::clone(&server);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&shared).serve(stream));
            }
        });
        let (options, timeout) = (&ClientOptions::default(), Duration::from_mins(1));
        let outcome = Operator { targets: &[target], options, timeout }.limit(CULPRIT, Instant::now()).await;
        (outcome.map_err(|error| error.to_string()), server.lines.lock().clone())
    }
}

fn bulk(text: &str) -> Frame {
    Frame::Bulk(text.to_owned().into())
}

fn map<const N: usize>(fields: [(&str, Frame); N]) -> Frame {
    Frame::Map(fields.map(|(name, value)| (bulk(name), value)).into())
}

/// A report with one finding for each pair in `findings`. A pair holds the culprit, and the client name in the
/// finding's rule.
fn report(findings: &[(&str, Frame)]) -> Frame {
    let finding = |(culprit, client_name): &(&str, Frame)| {
        map([
            ("culprit", bulk(culprit)),
            ("remedy", bulk(&LINE.replace(CULPRIT, culprit))),
            ("remedy-details", map([("rule", map([("client-name", client_name.clone())]))])),
        ])
    };
    map([("findings", Frame::Array(findings.iter().map(finding).collect()))])
}

#[tokio::test]
async fn the_offered_rule_is_applied_until_the_act_ends() {
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let report = report(&[("shop", bulk("shop")), (CULPRIT, bulk(CULPRIT))]);
        let line = LINE.replace("FOR 1h", "FOR 1s");
        assert_eq!(Server { protocol, ..Server::new(report) }.run().await, (Ok(line.clone()), vec![line]));
    }
}

#[test]
fn no_rule_is_chosen_that_could_limit_another_client() {
    let no_remedy = map([("findings", Frame::Array(vec![map([("culprit", bulk(CULPRIT))])]))]);
    for report in [report(&[(CULPRIT, Frame::Null)]), report(&[(CULPRIT, bulk("export*"))]), no_remedy] {
        assert_eq!(remedy_for(CULPRIT, &report), None);
    }
}

#[tokio::test]
async fn a_rejected_command_is_reported() {
    let error = Frame::Error("NOPERM denied".into());
    let without_rules = Server { reply: error.clone(), ..Server::new(report(&[(CULPRIT, bulk(CULPRIT))])) };
    for (server, command) in [(Server::new(error), "DIAGNOSE"), (without_rules, "RULE SET")] {
        assert_eq!(server.run().await.0, Err(format!("the server rejected {command}: NOPERM denied")));
    }
}
