//! `check-config`, `healthcheck` and configuration errors of the real binary.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use hypercache_test_support::{Outcome, Port, TestNode, program};

fn cli(arguments: &[&str]) -> Command {
    let mut command = Command::new(program());
    command.env_clear().args(arguments);
    command
}

fn run(command: &mut Command) -> (i32, String, String) {
    let Outcome { code, stdout, stderr } = Outcome::of(command);
    (code.unwrap(), stdout, stderr)
}

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

#[test]
fn check_config_accepts_the_files_of_the_repository() {
    for (file, summary) in [
        (
            "configs/node1-config.yaml",
            "ok (node node-1, RESP 127.0.0.1:8080, HTTP 127.0.0.1:9080, 1 store: default)",
        ),
        (
            "configs/node2-config.yaml",
            "ok (node node-2, RESP 127.0.0.1:8081, HTTP 127.0.0.1:9081, 1 store: default)",
        ),
        (
            "configs/node3-config.yaml",
            "ok (node node-3, RESP 127.0.0.1:8082, HTTP 127.0.0.1:9082, 1 store: default)",
        ),
    ] {
        let (code, out, err) = run(cli(&["check-config", file]).current_dir(repository()));
        let (first, second) = out.split_once('\n').unwrap();
        assert_eq!((code, first, err), (0, format!("{file}: {summary}").as_str(), String::new()));
        // The limit depends on the machine.
        assert!(second.starts_with("process memory limit on this machine: "), "{second}");
        assert!(second.ends_with(" (the machine's memory)\n") || second.ends_with(" limit)\n"), "{second}");
    }
}

#[test]
fn check_config_reports_every_error() {
    let directory = tempfile::tempdir().unwrap();
    let text = "network:\n  resp_adr: 127.0.0.1:1\ncache:\n  shards: 3\n";
    std::fs::write(directory.path().join("x.yaml"), text).unwrap();
    let (code, out, err) = run(cli(&["check-config", "x.yaml"]).current_dir(directory.path()));
    assert_eq!((code, out.as_str()), (1, ""));
    assert_eq!(
        err,
        "x.yaml:2: network.resp_adr: unknown key; did you mean resp_addr?\n\
         x.yaml:4: cache.shards: is 3, must be a power of two\n\
         x.yaml: 2 errors; a node would not start with this file\n"
    );
}

#[test]
fn check_config_ignores_the_environment() {
    let mut command = cli(&["check-config", "configs/node1-config.yaml"]);
    command.current_dir(repository()).env("HYPERCACHE_RESP_ADDR", "nonsense");
    assert_eq!(run(&mut command).0, 0);
}

#[test]
fn check_config_prints_a_valid_configuration() {
    let directory = tempfile::tempdir().unwrap();
    let printed =
        run(cli(&["check-config", "configs/node2-config.yaml", "--print"]).current_dir(repository()));
    assert_eq!((printed.0, printed.2.as_str()), (0, ""));
    std::fs::write(directory.path().join("again.yaml"), &printed.1).unwrap();
    let again = run(cli(&["check-config", "again.yaml", "--print"]).current_dir(directory.path()));
    assert_eq!(again, printed);
}

#[test]
fn check_config_warns_of_exposed_ports_and_hides_passwords() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("x.yaml");
    std::fs::write(&path, "network:\n  http_addr: 0.0.0.0:9080\n").unwrap();
    let (code, _, err) = run(cli(&["check-config", "x.yaml"]).current_dir(directory.path()));
    assert_eq!(code, 0);
    assert!(err.starts_with("warning: x.yaml:2: network.http_addr: 0.0.0.0:9080 can be reached"), "{err}");
    std::fs::write(&path, "security:\n  requirepass: hunter2\n").unwrap();
    let (code, out, err) = run(cli(&["check-config", "--print", "x.yaml"]).current_dir(directory.path()));
    assert!(code == 0 && !out.contains("hunter2") && !err.contains("hunter2"), "{out}{err}");
}

#[test]
fn a_node_refuses_wrong_flags_and_variables() {
    let mut command = cli(&["--io-threads", "lots"]);
    command.env("HYPERCACHE_LOG_LEVL", "info");
    let (code, _, err) = run(&mut command);
    assert_ne!(code, 0);
    assert!(err.contains("--io-threads: network.io_threads: \"lots\" is not valid"), "{err}");
    assert!(
        err.contains("HYPERCACHE_LOG_LEVL: unknown variable; did you mean HYPERCACHE_LOG_LEVEL?"),
        "{err}"
    );
}

#[test]
#[cfg(not(feature = "system-allocator"))]
fn the_allocator_accepts_its_built_in_options() {
    let (code, _, stderr) = run(cli(&["--version"]).env("_RJEM_MALLOC_CONF", "confirm_conf:true"));
    assert!(
        code == 0 && stderr.contains("Set conf value: slab_sizes:") && !stderr.contains("Invalid"),
        "{stderr}"
    );
}

#[test]
fn help_and_version_are_printed() {
    let (code, out, _) = run(&mut cli(&["--version"]));
    assert!(code == 0 && out.starts_with(concat!("hypercache ", env!("CARGO_PKG_VERSION"), " (")), "{out}");
    let (code, out, _) = run(&mut cli(&["--help"]));
    assert_eq!(code, 0);
    for part in ["check-config", "healthcheck", "--resp-addr", "Examples:", "What to do next:"] {
        assert!(out.contains(part), "{part} is not in\n{out}");
    }
    assert_eq!(run(&mut cli(&["--no-such-flag"])).0, 2);
}

#[test]
fn import_and_export_list_only_the_node_options_about_data() {
    for command in ["import", "export"] {
        let (code, out, _) = run(&mut cli(&[command, "--help"]));
        assert!(code == 0 && out.contains("--data-dir <DIR>") && out.contains("--cacert"), "{out}");
        assert!(!out.contains("--gossip-addr") && !out.contains("--otlp-endpoint"), "{out}");
        assert_eq!(run(&mut cli(&[command, "--gossip-addr", "127.0.0.1:1", "--help"])).0, 0);
    }
}

/// Serves one request with `response`; returns the port, and the request once it has been served.
fn serve_once(response: &'static str) -> (u16, std::thread::JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let served = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = Vec::new();
        let mut chunk = [0; 512];
        while !request.ends_with(b"\r\n\r\n") {
            let read = stream.read(&mut chunk).unwrap();
            assert_ne!(read, 0, "the request does not end");
            request.extend_from_slice(&chunk[..read]);
        }
        stream.write_all(response.as_bytes()).unwrap();
        String::from_utf8(request).unwrap()
    });
    (port, served)
}

#[test]
fn healthcheck_succeeds_on_200() {
    let (port, served) = serve_once("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok");
    let url = format!("http://127.0.0.1:{port}/health/live?x=1");
    let (code, out, err) = run(&mut cli(&["healthcheck", "--url", &url, "--timeout", "20s"]));
    assert_eq!((code, out, err), (0, format!("{url}: ok\n"), String::new()));
    let request = served.join().unwrap();
    let start = format!("GET /health/live?x=1 HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\n");
    assert!(request.starts_with(&start), "{request}");
}

#[test]
fn healthcheck_reports_why_a_node_is_not_ready() {
    let (port, served) =
        serve_once("HTTP/1.1 503 Service Unavailable\r\nContent-Length: 10\r\n\r\nis loading");
    let url = format!("http://127.0.0.1:{port}/health/ready");
    let (code, out, err) = run(&mut cli(&["healthcheck", "--url", &url, "--timeout", "20s"]));
    assert_eq!((code, out, err), (1, String::new(), format!("{url}: returned HTTP 503 is loading\n")));
    served.join().unwrap();
}

#[test]
fn healthcheck_takes_its_address_from_the_environment() {
    let (port, served) = serve_once("HTTP/1.1 200 OK\r\n\r\n");
    let mut command = cli(&["healthcheck", "--timeout", "20s"]);
    command.env("HYPERCACHE_HTTP_ADDR", format!("0.0.0.0:{port}"));
    assert_eq!(run(&mut command).1, format!("http://127.0.0.1:{port}/health/ready: ok\n"));
    served.join().unwrap();

    let (port, served) = serve_once("HTTP/1.1 200 OK\r\n\r\n");
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("x.yaml");
    std::fs::write(&path, format!("network: {{http_addr: '127.0.0.1:{port}'}}")).unwrap();
    let mut command = cli(&["healthcheck", "--timeout", "20s"]);
    command.env("HYPERCACHE_CONFIG", &path);
    assert_eq!(run(&mut command).0, 0);
    served.join().unwrap();
}

#[test]
fn healthcheck_fails_on_a_closed_port_or_a_timeout() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/health/ready", silent.local_addr().unwrap());
    let (code, _, err) = run(&mut cli(&["healthcheck", "--url", &url, "--timeout", "200ms"]));
    assert_eq!((code, err), (1, format!("{url}: the request timed out\n")));

    let closed = Port::reserve();
    let url = format!("http://{}/health/ready", closed.address());
    let (code, _, err) = run(&mut cli(&["healthcheck", "--url", &url, "--timeout", "20s"]));
    assert_eq!(code, 1);
    assert!(err.contains("cannot connect to") && err.ends_with("; is the node running?\n"), "{err}");

    let (code, _, err) = run(&mut cli(&["healthcheck", "--url", "ftp://localhost"]));
    assert_eq!(
        (code, err.as_str()),
        (1, "ftp://localhost: expected http://host:port/path or https://host:port/path\n")
    );
}

#[test]
fn a_node_accepts_clients_with_any_keepalive_interval() {
    let node = TestNode::configured("network: { tcp_keepalive: 1s }\n");
    for seconds in [2, 32_768, i32::MAX] {
        assert_eq!(node.client().text(&format!("CONFIG SET tcp-keepalive {seconds}")), "OK");
    }
    assert_eq!(node.client().text("PING"), "PONG");
}

#[test]
fn errors_show_combining_marks_and_escape_invisible_characters() {
    let directory = hypercache_test_support::temp_dir();
    let file = directory.path().join("node.yaml");
    let yaml = "node: { id: \"mu\u{308}ller's\" }\ncluster: { zone: \"a\u{200b}b\" }\n";
    for (yaml, shown) in [
        (yaml, "\"mu\u{308}ller's\""),
        (yaml, r#""a\u{200b}b""#),
        ("cache: { max_memory: fu\u{308}nf }", "\"fu\u{308}nf\""),
    ] {
        std::fs::write(&file, yaml).unwrap();
        let (code, _, err) = run(cli(&["check-config"]).arg(&file));
        assert!(code != 0 && err.contains(shown), "{shown}: {err}");
    }
}

#[test]
fn a_closed_pipe_does_not_change_the_exit_status() {
    for (line, code) in [
        ("check-config configs/node1-config.yaml --print", 0),
        ("check-config missing.yaml", 1),
        ("completions bash", 0),
    ] {
        let (_, pipe) = std::io::pipe().unwrap();
        let mut command = cli(&Vec::from_iter(line.split(' ')));
        command.current_dir(repository()).stdout(pipe.try_clone().unwrap()).stderr(pipe);
        assert_eq!(command.status().unwrap().code(), Some(code), "{line}");
    }
}

#[test]
fn config_get_reports_that_the_log_hides_keys() {
    let (node, name) = (TestNode::configured("telemetry: {log: {keys: 'off'}}"), "hide-user-data-from-log");
    assert_eq!(node.query(&format!("CONFIG SET {name} yes;CONFIG GET {name}")), format!("{name}\nyes"));
    assert!(node.query(&format!("CONFIG SET {name} no")).contains("restart the server"));
}
