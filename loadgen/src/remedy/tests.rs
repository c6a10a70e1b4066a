//! The operator against a mock server, whose finding ends when a rule is set.

use hypercache_protocol::resp::Protocol;
use hypercache_protocol::resp::frame::{FrameLimits, decode};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use super::*;

const LINE: &str = "RULE SET expensive-client:tour-report NAME tour-report COMMANDS eval CPU 1 FOR 1h";

struct Server {
    protocol: Protocol,
    /// The reply to `DIAGNOSE` while no rule is set.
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
        Some(match command == Frame::Array(vec![bulk("DIAGNOSE")]) {
            true if self.lines.lock().is_empty() => self.report.clone(),
            true => report(&[]),
            false => Frame::Integer(0),
        })
    }

    /// Runs the demo until its last notice. Returns the notices, and the inline commands received.
    async fn run(self) -> (Vec<String>, Vec<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (target, server) = (listener.local_addr().unwrap().to_string(), Arc::new(self));
        let shared = Arc::clone(&server);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&shared).serve(stream));
            }
        });
        let (sender, mut receiver) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            let note = |text: &str| sender.send(text.to_owned()).unwrap();
            let (options, timeout) = (&ClientOptions::default(), Duration::from_mins(1));
            Demo { target: &target, options, timeout, interval: Duration::ZERO, note: &note }.run().await;
        });
        let mut notes = Vec::new();
        while !notes.last().is_some_and(|note: &String| note.starts_with("the finding ended"))
            && let Some(note) = receiver.recv().await
        {
            notes.push(note);
        }
        (notes, server.lines.lock().clone())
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
            ("headline", bulk(&format!("{culprit} is expensive."))),
            ("remedy", bulk(&LINE.replace(CULPRIT, culprit))),
            ("remedy-details", map([("rule", map([("client-name", client_name.clone())]))])),
        ])
    };
    map([("findings", Frame::Array(findings.iter().map(finding).collect()))])
}

#[tokio::test]
async fn the_offered_rule_is_printed_and_applied_for_a_short_time() {
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let report = report(&[("shop", bulk("shop")), (CULPRIT, bulk(CULPRIT))]);
        let (notes, lines) = Server { protocol, ..Server::new(report) }.run().await;
        assert_eq!(lines, [LINE.replace("FOR 1h", "FOR 2m")]);
        let offer = format!("DIAGNOSE offers: {LINE}");
        assert_eq!(notes[..2], ["DIAGNOSE reports: tour-report is expensive.", &offer]);
        assert!(notes[3].starts_with("the finding ended after"), "{notes:?}");
    }
}

#[tokio::test]
async fn no_rule_is_set_that_could_limit_another_client() {
    let older_node = map([("findings", Frame::Array(vec![map([("culprit", bulk(CULPRIT))])]))]);
    for report in [report(&[(CULPRIT, Frame::Null)]), report(&[(CULPRIT, bulk("tour-*"))]), older_node] {
        let (notes, lines) = Server::new(report).run().await;
        assert_eq!(notes.last().unwrap(), "skipping the remedy: DIAGNOSE offers no rule for tour-report");
        assert!(lines.is_empty(), "{lines:?}");
    }
}

#[tokio::test]
async fn a_rejected_command_is_reported() {
    let error = Frame::Error("NOPERM denied".into());
    let without_rules = Server { reply: error.clone(), ..Server::new(report(&[(CULPRIT, bulk(CULPRIT))])) };
    for (server, command) in [(Server::new(error), "DIAGNOSE"), (without_rules, "RULE SET")] {
        let expected = format!("skipping the remedy: the server rejected {command}: NOPERM denied");
        assert_eq!(server.run().await.0.last(), Some(&expected));
    }
}
