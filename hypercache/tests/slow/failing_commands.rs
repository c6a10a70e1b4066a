//! Every command and route fails with marked keys, values and passwords, and no mark reaches the telemetry.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use hypercache_command::spec::{Flags, Group, Run};
use hypercache_command::table::table;
use hypercache_command::{Command, syntax};
use hypercache_resp::frame::Frame;
use hypercache_test_support::{TestNode, wire};
use serde_json::json;

use crate::support::key_privacy::{DISRUPTIVE, is_among};
use crate::support::refusals::uses;
use crate::support::telemetry::Collector;

/// A mark is this text and the number of its request. Keys, values and passwords have the number 0.
const MARK: &str = "zq7f3a9c1mark";
const KEY: &str = "o'zq7f3a9c1mark0x@example.com";
const VALUE: &str = "zq7f3a9c1mark0x";
/// If one of these succeeds, an argument may be the name of a client, a user, a store, an index or a rule.
const NAMING: &str =
    "CLIENT|SETNAME CLIENT|SETINFO HELLO ACL|SETUSER STORE|CREATE STORE|ALTER FT.CREATE RULE|SET";

/// Mistakes that the syntax of their command does not generate. `@` stands for a mark.
const MISTAKES: [&[&str]; 17] = [
    &["@", "@"],
    &["CLIENT", "@"],
    &["AUTH", "@"],
    &["HELLO", "3", "AUTH", "@", "@"],
    &["ACL", "SETUSER", "app", "<@"],
    &["ACL", "SETUSER", "app", "(>@"],
    &["ACL", "SETUSER", "app", "#@"],
    &["CONFIG", "SET", "maxmemory", "@", "requirepass", "@"],
    &["CONFIG", "SET", "hypercache.cache.max_memory", "@"],
    &["CONFIG", "SET", "masterauth", "@", "@", "@"],
    &["EVAL", "error(KEYS[1] .. ARGV[1])", "1", "@", "@"],
    &["EVAL", "return redis.error_reply(ARGV[1])", "0", "@"],
    &["EVAL", "return redis.error_reply('WRONGTYPE ' .. ARGV[1])", "0", "@"],
    &["EVAL", "return redis.call(ARGV[1])", "0", "@"],
    &["EVAL", "return redis.call('GEOADD', KEYS[1], ARGV[1], 1, 1)", "1", "@", "@"],
    &["EVAL", "return @", "0"],
    &["FUNCTION", "LOAD", "#!lua name=library\nerror('@')"],
];

type Request = Vec<String>;

/// The requests that contain a mark, by its number.
struct Marks(Vec<Request>);

impl Marks {
    /// Replaces `@` by a new mark.
    fn mark(&mut self, words: impl IntoIterator<Item = impl AsRef<str>>) -> Request {
        let mark = format!("{MARK}{}x", self.0.len());
        let marked = |word: &str| if word == KEY { word.to_owned() } else { word.replace('@', &mark) };
        self.0.push_mut(words.into_iter().map(|word| marked(word.as_ref())).collect()).clone()
    }

    /// Each use with a bad argument in each position, bare and with a quote.
    fn bad_arguments(&mut self, command: &Command, uses: &[Request]) -> Vec<Request> {
        let (mut seen, mut requests) = (BTreeSet::new(), Vec::new());
        for words in uses {
            for at in command.name.split('|').count()..words.len() {
                // Options repeat the required arguments.
                let is_keyword = words[at].bytes().all(|byte| byte.is_ascii_uppercase());
                let word = if is_keyword { "" } else { words[at].as_str() };
                let is_new = seen.insert((at.min(5), &words[at - 1], word));
                for bad in ["@", "@'@"].into_iter().filter(|_| is_new) {
                    let words = words.iter().enumerate();
                    requests.push(self.mark(words.map(|(index, word)| if index == at { bad } else { word })));
                }
            }
        }
        requests
    }
}

fn marked_uses(command: &Command) -> Vec<Request> {
    let word = |word: String| match word.as_str() {
        "KEY" | "OTHER" => KEY.to_owned(),
        "NEW" | "NAME" | "PAYLOAD" | "CHUNK" => VALUE.to_owned(),
        _ => word,
    };
    let all = if syntax::parse(command.spec.syntax).is_ok() { uses::uses(command) } else { Vec::new() };
    all.into_iter().map(|words| words.into_iter().map(word).collect()).collect()
}

/// The command with this many words.
fn filled(command: &Command, count: usize) -> Request {
    let mut words = Vec::from_iter(command.name.split('|').map(str::to_owned));
    words.resize(count.max(words.len()), VALUE.to_owned());
    words
}

/// Sends the requests of one command over RESP and HTTP. Returns which of them have failed.
fn send(node: &TestNode, user: &str, command: &Command, requests: &[Request]) -> Vec<bool> {
    // The half-close ends a command that blocks, and a new connection forgets a subscription or a transaction.
    let can_pipeline = matches!(command.spec.run, Run::Data(_)) && !command.spec.flags.has(Flags::BLOCKING);
    let mut failed = Vec::new();
    for pipeline in requests.chunks(if can_pipeline { 100 } else { 1 }) {
        let mut client = node.client();
        client.send(wire(&["AUTH", user, VALUE]));
        client.send(pipeline.iter().flat_map(|request| wire(request)).collect::<Vec<u8>>());
        client.finish();
        client.reply();
        failed.extend(pipeline.iter().map(|_| matches!(client.try_reply(), Some(Frame::Error(_)))));
    }
    for pipeline in requests.chunks(100) {
        node.request("POST", "/api/command")
            .basic_auth(user, VALUE)
            .json(&json!(pipeline).to_string())
            .send();
    }
    failed
}

fn seed(node: &TestNode, commands: &str) {
    let mut client = node.client();
    let script = format!("AUTH {VALUE};DEL KEY;{commands}").replace(" KEY", &format!(" {KEY}"));
    let lines = Vec::from_iter(script.split(';').map(|line| wire(&Vec::from_iter(line.split_whitespace()))));
    client.send(lines.concat());
    lines.iter().for_each(|_| drop(client.reply()));
}

/// Returns the requests that may have given something a marked name.
fn try_commands(node: &TestNode, marks: &mut Marks) -> Vec<Request> {
    let mut naming = Vec::new();
    for command in table().all() {
        let (arity, uses) = (usize::from(command.spec.arity.unsigned_abs()), marked_uses(command));
        send(node, "nobody", command, &[uses.first().cloned().unwrap_or_else(|| filled(command, arity))]);
        let mut wrong_arity = vec![filled(command, arity - 1), filled(command, arity + 1)];
        wrong_arity.retain(|request| !command.spec.takes(request.len()));
        assert!(!send(node, "default", command, &wrong_arity).contains(&false), "{wrong_arity:?}");
        if is_among(DISRUPTIVE, &command.name) {
            continue;
        }
        assert!(!command.spec.syntax.contains("host port"), "add {} to DISRUPTIVE", command.name);
        if uses.first().is_some_and(|request| request.iter().any(|word| word == KEY)) {
            let is_list = command.spec.group == Group::List;
            seed(node, &format!("{} KEY {VALUE}", if is_list { "SET" } else { "RPUSH" }));
            send(node, "default", command, &uses[..1]);
            seed(node, &uses::seeds(command.spec.group)[0]);
        }
        let requests = marks.bad_arguments(command, &uses);
        for (has_failed, request) in send(node, "default", command, &requests).into_iter().zip(requests) {
            // The audit log names the store of a refused change too.
            let names_store = request[0] == "STORE" && request[2].contains(MARK);
            if names_store || !has_failed && is_among(NAMING, &command.name) {
                naming.push(request);
            }
        }
    }
    let mistakes = MISTAKES.map(|mistake| marks.mark(mistake));
    let unknown = table().all().iter().find(|it| matches!(it.spec.run, Run::Unknown)).unwrap();
    assert_eq!(send(node, "default", unknown, &mistakes), MISTAKES.map(|_| true));
    naming
}

fn try_routes(node: &TestNode) {
    let document = node.request("GET", "/api/openapi.json").bearer(VALUE).send().json();
    for (template, operations) in document["paths"].as_object().unwrap() {
        let segments = template.split('/').map(|segment| match segment {
            "{store}" => "default",
            "{file}" | "{id}" | "{node}" => "1",
            _ if segment.starts_with('{') => VALUE,
            _ => segment,
        });
        let path = Vec::from_iter(segments).join("/");
        for method in operations.as_object().unwrap().keys().filter(|it| *it != "parameters") {
            for (user, suffix) in
                [("default", ""), ("default", "?@=@"), ("default", "/@/@/@/@/@"), ("nobody", ""), (VALUE, "")]
            {
                let request =
                    node.request(&method.to_uppercase(), &(path.clone() + &suffix.replace('@', VALUE)));
                request.basic_auth(user, VALUE).json(&json!({VALUE: VALUE}).to_string()).send();
            }
        }
    }
}

#[test]
fn no_mark_reaches_a_log_a_metric_or_a_span() {
    let collector = Collector::start();
    // Only the sampling differs from the defaults, so that every failure is recorded.
    let mut node = TestNode::start_with(|command| {
        command.args(["--command-log", "all", "--tracing-mode", "all"]).env("HYPERCACHE_REQUIREPASS", VALUE);
        command.env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.endpoint());
    });
    seed(&node, &format!("ACL SETUSER nobody on >{VALUE}"));
    let mut marks = Marks(vec![vec!["a key, a value or a password".to_owned()]]);
    let naming = try_commands(&node, &mut marks);
    try_routes(&node);
    let metrics = node.request("GET", "/metrics").bearer(VALUE).send().success().text();
    let printed = node.stop().text();
    let logs = fs::read_dir(node.log("node").parent().unwrap()).unwrap();
    let logs: String = logs.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).collect();
    let spans: String = collector.spans().iter().map(|span| format!("{span:?}\n")).collect();
    assert!(logs.contains("WRONGTYPE") && spans.contains("WRONGTYPE") && metrics.contains("WRONGTYPE"));

    let mut leaks = BTreeMap::new();
    for line in [logs, spans, metrics, printed].iter().flat_map(|text| text.lines()) {
        for rest in line.to_ascii_lowercase().split(MARK).skip(1) {
            let request = &marks.0[rest.split('x').next().unwrap().parse().unwrap_or(0)];
            if !naming.contains(request) {
                let name = request.iter().take(2).filter(|word| !word.contains(MARK)).collect::<Vec<_>>();
                leaks.entry(name).or_insert_with(|| format!("{request:?} shows in {line:.600}"));
            }
        }
    }
    assert!(leaks.is_empty(), "{}", Vec::from_iter(leaks.into_values()).join("\n"));
}
