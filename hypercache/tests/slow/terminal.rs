//! A node whose standard output is a pseudo-terminal.

use std::fs;
use std::fs::File;
use std::io::Read as _;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;

use hypercache_fixtures::certificates::Authority;
use hypercache_test_support::{Client, Request, TestNode, hypercache, node_command, program, wait_for};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal};
use serde_json::Value;

use crate::support::terminal::pseudo_terminal;

/// A process on a terminal. Dropping it kills the process.
struct OnTerminal {
    child: Child,
    screen: Arc<Mutex<Vec<u8>>>,
    reader: Option<JoinHandle<()>>,
}

impl OnTerminal {
    fn start(command: Command) -> Self {
        Self::with_errors_in(None, command)
    }

    fn with_errors_in(file: Option<File>, mut command: Command) -> Self {
        let (mut control, terminal) = pseudo_terminal();
        let errors = file.unwrap_or_else(|| terminal.try_clone().unwrap());
        let child = command.stdin(Stdio::null()).stdout(terminal).stderr(errors).spawn().unwrap();
        let screen = Arc::<Mutex<Vec<u8>>>::default();
        let shown = Arc::clone(&screen);
        let reader = std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = control.read(&mut buffer) {
                shown.lock().extend(&buffer[..length]);
            }
        });
        Self { child, screen, reader: Some(reader) }
    }

    /// The complete lines so far.
    fn text(&self) -> String {
        let text = String::from_utf8_lossy(&self.screen.lock()).replace("\r\n", "\n");
        text[..text.rfind('\n').map_or(0, |end| end + 1)].to_owned()
    }

    /// Waits for a line with this text, and returns the rest of it.
    fn after(&self, start: &str) -> String {
        wait_for(&format!("the terminal shows {start:?}"), || {
            Some(self.text().split_once(start)?.1.lines().next()?.trim().to_owned())
        })
    }

    fn redis(&self) -> SocketAddr {
        self.after("  Redis ").split(',').next().unwrap().parse().unwrap()
    }

    /// Waits for the exit. Returns its code and everything that was shown.
    fn end(mut self) -> (Option<i32>, String) {
        let status = wait_for("the node exits", || self.child.try_wait().unwrap());
        self.reader.take().unwrap().join().unwrap();
        (status.code(), self.text())
    }

    fn stop(self) -> String {
        rustix::process::kill_process(Pid::from_child(&self.child), Signal::INT).unwrap();
        let (code, text) = self.end();
        assert_eq!(code, Some(0), "{text}");
        text
    }
}

impl Drop for OnTerminal {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
        if std::thread::panicking() {
            eprintln!("the terminal:\n{}", self.text());
        }
    }
}

fn node(directory: &Path, flags: &str) -> Command {
    let mut command = node_command(directory);
    command.args(flags.split_whitespace());
    command
}

fn is_json(line: &str) -> bool {
    serde_json::from_str::<Value>(line).is_ok_and(|line| line["@timestamp"].is_string())
}

#[test]
fn a_terminal_gets_a_banner_and_readable_lines_and_files_get_json() {
    let directory = tempfile::tempdir().unwrap();
    let terminal = OnTerminal::start(node(directory.path(), ""));
    let address = terminal.redis();
    assert_eq!(terminal.after("  Try "), format!("redis-cli -p {} PING", address.port()));
    assert_eq!(Client::connect(address).text("PING"), "PONG");
    let console = terminal.after("  Console      http://").strip_suffix('/').unwrap().parse().unwrap();
    assert!(
        Request::new(console, "GET", "/").header("Accept", "text/html").send().text().contains("<title>")
    );
    assert!(terminal.after("  Persistence ").starts_with("snapshot_only in "));
    assert!(terminal.after("  Memory ").contains("limit"));
    let text = terminal.stop();
    let is_unoptimized = program() == Path::new(env!("CARGO_BIN_EXE_hypercache")) && cfg!(debug_assertions);
    assert!(!is_unoptimized || text.contains("  Build        unoptimized, not for benchmarks"), "{text}");
    for expected in [
        &format!("Z INFO  This node listens for resp on {address} network.protocol=resp server={address}\n"),
        "Z INFO  This node stopped in ",
    ] {
        assert!(text.contains(expected), "{text}");
    }
    assert!(!text.contains("@timestamp") && !text.contains("RESP on"), "{text}");
    let file = fs::read_to_string(directory.path().join("logs/node-1/node.ndjson")).unwrap();
    assert!(file.contains("node-stopped") && file.lines().all(is_json), "{file}");
}

#[test]
fn the_banner_follows_the_settings_and_has_no_secret() {
    let (directory, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let files = authority.sign(&["localhost"]);
    let [ca, cert, key] = [authority.file(), files.cert, files.key].map(|it| it.display().to_string());
    fs::write(directory.path().join("password"), "hunter2").unwrap();
    let flags = format!(
        "--requirepass-file password --persistence aof+snapshot --data-dir d --max-memory 64MB --tls-require all \
         --tls-auth-clients yes --tls-ca-cert-file {ca} --tls-cert-file {cert} --tls-key-file {key}"
    );
    let terminal = OnTerminal::start(node(directory.path(), &flags));
    let port = terminal.redis().port();
    let command = format!("redis-cli -p {port} --tls --cacert {ca} --cert {cert} --key {key} --askpass PING");
    assert_eq!(terminal.after("  Try "), command);
    assert!(terminal.after("  Console ").starts_with("https://127.0.0.1:"));
    assert_eq!(terminal.after("  Persistence "), "aof+snapshot in d");
    assert!(terminal.after("  Memory ").starts_with("limit of 64"));
    assert!(!terminal.stop().contains("hunter2"));
}

#[test]
fn the_command_uses_what_the_node_has_left() {
    let directory = tempfile::tempdir().unwrap();
    let conf = "port 0\nunixsocket s\nuser default off\nuser app on >hunter2 ~* &* +@all\nrename-command PING hunter2\n";
    fs::write(directory.path().join("redis.conf"), conf).unwrap();
    let mut command = hypercache(directory.path());
    command.args(["redis.conf", "--http-addr", "off"]);
    let terminal = OnTerminal::start(command);
    assert_eq!(terminal.after("  Try "), "redis-cli -s s --user app --askpass ECHO hello");
    assert_eq!(terminal.after("  Console "), "off");
    terminal.after("* Ready to accept");
    assert!(!terminal.stop().contains("hunter2"));
}

#[test]
fn clients_can_neither_control_nor_flood_the_terminal() {
    let directory = tempfile::tempdir().unwrap();
    let terminal = OnTerminal::start(node(directory.path(), ""));
    let mut client = Client::connect(terminal.redis());
    client.command(&[
        "EVAL",
        "redis.log(redis.LOG_WARNING, ARGV[1])",
        "0",
        "\x1b[2J\r\nforged\u{9b}\u{202e}",
    ]);
    for _ in 0..500 {
        assert_eq!(client.text("FLUSHALL"), "OK");
    }
    let text = terminal.stop();
    assert!(text.contains("forged") && !text.contains("\nforged"), "{text}");
    assert!(!text.contains(|it: char| it != '\n' && it.is_control() || it == '\u{202e}'), "{text:?}");
    assert!(text.lines().count() < 100 && text.contains("more INFO lines of keys-flushed"), "{text}");
}

#[test]
fn a_configured_format_wins_and_scripts_keep_their_line() {
    let directory = tempfile::tempdir().unwrap();
    let errors = directory.path().join("errors");
    for (format, is_text) in [("json", false), ("auto", true)] {
        let mut command = node(directory.path(), "");
        command.env("HYPERCACHE_LOG_FORMAT", format);
        let terminal = OnTerminal::with_errors_in(File::create(&errors).ok(), command);
        terminal.after("This node is ready");
        let text = terminal.stop();
        assert!(text.lines().all(|line| is_json(line) != is_text), "{text}");
        assert!(fs::read_to_string(&errors).unwrap().contains(": RESP on 127.0.0.1:"));
    }
    for (flags, is_text) in [("", false), ("--log-format text", true)] {
        let text = TestNode::spawn(&mut node(directory.path(), flags)).stop().stdout;
        assert!(text.contains("node stopped") && !text.contains("Console"), "{text}");
        assert!(text.lines().all(|line| is_json(line) != is_text), "{text}");
    }
}

#[test]
fn a_fatal_error_is_shown_once_and_last() {
    let (directory, taken) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let mut command = hypercache(directory.path());
    command.args(["--http-addr", "127.0.0.1:0", "--resp-addr", &taken.local_addr().unwrap().to_string()]);
    let (code, text) = OnTerminal::start(command).end();
    assert_eq!((code, text.matches("cannot listen").count()), (Some(1), 1), "{text}");
    assert!(
        text.ends_with("choose another address with --resp-addr\n") && !text.contains("Console"),
        "{text}"
    );
}
