//! Sends every write of the command table to a node that may refuse it: alone, in a transaction and from a script.

#[path = "../allocator/uses.rs"]
pub mod uses;

use std::sync::LazyLock;

use hypercache_command::Command;
use hypercache_command::spec::Flags;
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text, wire};

pub const CONFIG: &str = "security: {enable_debug_command: local}\ncache: {shards: 4, value_compression: no}";

type Request = Vec<Vec<u8>>;

/// A valid use of a write, on keys of its own.
pub struct Write {
    pub command: &'static Command,
    request: Request,
    /// The requests that create its keys.
    seed: Vec<Request>,
}

/// One use of each data command that writes. The use changes the data, if the command has such a use.
pub static WRITES: LazyLock<Vec<Write>> = LazyLock::new(|| {
    let node = TestNode::configured(CONFIG);
    let client = &mut node.client();
    let commands = uses::commands().filter(|command| command.spec.flags.has(Flags::WRITE));
    let (writes, changes): (Vec<_>, Vec<_>) = commands.map(|command| find_use(client, command)).unzip();
    let effective = changes.iter().filter(|changes| **changes).count();
    assert!(10 * effective > 9 * writes.len(), "only {effective} of {} writes change data", writes.len());
    writes
});

fn words(line: &str) -> Request {
    line.split(' ').map(Vec::from).collect()
}

fn key(command: &Command, name: &str) -> String {
    format!("{{{}}}{name}", command.name)
}

fn pipeline(client: &mut Client, requests: &[Request]) -> Vec<Frame> {
    client.send(requests.iter().flat_map(|request| wire(request)).collect::<Vec<_>>());
    requests.iter().map(|_| client.reply()).collect()
}

/// Also returns whether the use changes the data.
fn find_use(client: &mut Client, command: &'static Command) -> (Write, bool) {
    let (own, other, mut first) = (key(command, "key"), key(command, "other"), None);
    for lines in uses::seeds(command.spec.group) {
        let lines = format!("FLUSHALL; {lines}; DUMP KEY").replace("KEY", &own);
        let dumped = pipeline(client, &Vec::from_iter(lines.split("; ").map(words))).pop();
        let Some(Frame::Bulk(payload)) = dumped else { panic!("{lines}: {dumped:?}") };
        let restore = |key| [words(&format!("RESTORE {key} 999999000")), vec![payload.to_vec()]].concat();
        let seed = vec![restore(&own), restore(&other)];
        // The digest leaves out consumer groups.
        let state = [words("DEBUG DIGEST"), words(&format!("DUMP {own}"))];
        let before = pipeline(client, &[&[words("FLUSHALL")], &seed[..], &state].concat()).split_off(3);
        for usage in uses::uses(command).into_iter().filter(|usage| usage.iter().all(|word| word != "BLOCK"))
        {
            let argument = |word: &String| match word.as_str() {
                "KEY" | "OTHER" | "NEW" => key(command, &word.to_lowercase()).into_bytes(),
                "PAYLOAD" => payload.to_vec(),
                word => word.into(),
            };
            let write = Write { command, request: usage.iter().map(argument).collect(), seed: seed.clone() };
            let is_valid = !matches!(client.command(&write.request), Frame::Error(_));
            if is_valid && pipeline(client, &state) != before {
                return (write, true);
            }
            first.get_or_insert(write);
        }
    }
    (first.unwrap(), false)
}

impl Write {
    /// A `MIGRATE` to this node.
    pub fn migration(target: &TestNode) -> Self {
        let command = hypercache_command::table::table().find(b"MIGRATE").unwrap();
        let (key, port) = (key(command, "key"), target.resp.port());
        let request = words(&format!("MIGRATE 127.0.0.1 {port} {key} 0 60000"));
        Self { command, request, seed: vec![words(&format!("SET {key} 1"))] }
    }

    /// The write alone, in a transaction after a write that a full node accepts, and from a script.
    fn forms(&self) -> Vec<Vec<Request>> {
        let request = self.request.clone();
        let script = [words("EVAL return(redis.call(unpack(ARGV))) 0"), request.clone()].concat();
        let transaction = vec![words("MULTI"), words("LPOP witness"), request.clone(), words("EXEC")];
        let mut forms = vec![transaction, vec![request]];
        forms.extend((!self.command.spec.flags.has(Flags::NOSCRIPT)).then(|| vec![script]));
        forms
    }
}

/// Creates the keys of these writes.
pub fn load<'w>(client: &mut Client, writes: impl IntoIterator<Item = &'w Write>) {
    let mut requests: Vec<_> = writes.into_iter().flat_map(|write| write.seed.clone()).collect();
    requests.extend([
        words(&format!("RPUSH witness{}", " x".repeat(200))),
        words("SELECT 1"),
        words("SELECT 0"),
    ]);
    for reply in pipeline(client, &requests) {
        assert!(!matches!(reply, Frame::Error(_)), "{reply:?}");
    }
}

/// Sends each form of each write as `writer`, and asserts that a reply with one of `refusals` has changed nothing.
/// Returns the names of the writes that had another reply.
pub fn send<'w>(
    (writer, observer): (&mut Client, &mut Client),
    writes: impl IntoIterator<Item = &'w Write>,
    refusals: &[&str],
) -> Vec<String> {
    let (before, mut accepted) = (observer.text("DEBUG DIGEST"), Vec::new());
    for write in writes {
        let keys = ["key", "other", "new"].map(|name| key(write.command, name)).join(" ");
        let state =
            [format!("DEBUG DIGEST-VALUE witness {keys}"), format!("DUMP {}", key(write.command, "key"))];
        let mut digests = || pipeline(observer, &state.each_ref().map(|line| words(line)));
        let mut known = digests();
        assert!(matches!(known[0], Frame::Array(_)), "{known:?}");
        for form in write.forms() {
            let reply = text(&pipeline(writer, &form).pop().unwrap());
            let previous = std::mem::replace(&mut known, digests());
            if refusals.iter().chain(&["EXECABORT"]).any(|refusal| reply.contains(refusal)) {
                assert_eq!(known, previous, "{} has changed data: {reply}", write.command.name);
            } else {
                accepted.push(format!("{}: {reply:.100}", write.command.name));
            }
        }
    }
    assert!(!accepted.is_empty() || observer.text("DEBUG DIGEST") == before, "a refusal has changed data");
    accepted
}

/// Asserts that neither health route says `ok`, and that the node stays ready.
#[track_caller]
pub fn assert_degraded(node: &TestNode) {
    for path in ["/health", "/health/ready"] {
        let response = node.get(path);
        assert_eq!((response.status, &response.json()["status"]), (200, &"degraded".into()), "{path}");
    }
}
