//! `hypercache top` and the completions, as their users have them.
#![expect(clippy::unwrap_used, reason = "clippy knows only functions marked as tests for tests")]

use std::io::BufRead as _;
use std::io::BufReader;
use std::io::Read as _;
use std::io::Write as _;
use std::net::TcpStream;
use std::process::Child;
use std::process::Command;
use std::process::Output;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering;
use std::thread;

use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_hypercache");

/// A node on free ports, which ends with the test.
struct Node {
    process: Child,
    resp: String,
    http: String,
    _folder: TempDir,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

fn start() -> Node {
    let folder = tempfile::tempdir().unwrap();
    let flags = ["--resp-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0", "--cluster-addr", "127.0.0.1:0"];
    let mut process =
        Command::new(PROGRAM).args(flags).current_dir(folder.path()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(process.stderr.take().unwrap()).lines();
    let ready = lines.find_map(|line| line.unwrap().split_once("RESP on ").map(|(_, rest)| rest.to_owned()));
    let ready = ready.expect("a node tells where it listens");
    let (resp, http) = ready.split_once(", HTTP on ").unwrap();
    thread::spawn(move || lines.for_each(drop));
    Node { process, resp: resp.to_owned(), http: format!("http://{http}"), _folder: folder }
}

fn run(arguments: &[&str]) -> (Option<i32>, String, String) {
    let Output { status, stdout, stderr } = Command::new(PROGRAM).args(arguments).output().unwrap();
    (status.code(), String::from_utf8(stdout).unwrap(), String::from_utf8(stderr).unwrap())
}

#[test]
fn one_page_tells_what_the_node_is_doing() {
    let node = start();
    // Enough accesses to lift the key above the noise floor, however slow the machine is.
    let mut stream = TcpStream::connect(&node.resp).unwrap();
    stream.write_all(&b"SET user:1 1\r\n".repeat(1000)).unwrap();
    stream.read_exact(&mut [0; 5000]).unwrap();
    let over = Arc::new(AtomicBool::new(false));
    let (address, ended) = (node.resp.clone(), Arc::clone(&over));
    let client = thread::spawn(move || {
        let mut stream = TcpStream::connect(address).unwrap();
        while !ended.load(Ordering::Relaxed) {
            stream.write_all(b"SET user:1 1\r\n").unwrap();
            stream.read_exact(&mut [0; 5]).unwrap();
        }
    });
    let (code, page, reason) = run(&["top", "--once", "--interval", "300ms", "--url", &node.http]);
    over.store(true, Ordering::Relaxed);
    client.join().unwrap();
    assert_eq!((code, reason.as_str()), (Some(0), ""));
    assert!(page.starts_with("node-1  HyperCache ") && page.contains("  healthy\n"), "{page}");
    let line = |beginning: &str| page.lines().find(|line| line.starts_with(beginning)).unwrap_or_default();
    let calls = line("SET ").split_ascii_whitespace().nth(1).unwrap_or_default();
    assert!(!["", "0", "-"].contains(&calls), "{page}");
    assert!(page.contains("hot keys in default") && page.contains("user:1"), "{page}");
}

#[test]
fn without_a_node_or_a_terminal_it_says_so() {
    let (code, page, reason) = run(&["top", "--once", "--url", "http://127.0.0.1:1"]);
    assert_eq!((code, page.as_str()), (Some(1), ""));
    assert!(reason.contains("is the node running?"), "{reason}");
    let (code, _, reason) = run(&["top"]);
    assert!(code == Some(1) && reason.contains("--once"), "{reason}");
}

#[test]
fn shells_can_complete_the_command_line() {
    for (shell, part) in
        [("bash", "complete -F"), ("zsh", "#compdef hypercache"), ("fish", "complete -c hypercache")]
    {
        let (code, script, _) = run(&["completions", shell]);
        assert!(code == Some(0) && script.contains(part) && script.contains("check-config"), "{shell}");
    }
    assert_eq!(run(&["completions", "dos"]).0, Some(2));
}
