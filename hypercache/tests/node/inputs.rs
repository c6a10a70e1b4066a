//! Real nodes, started with the addresses, variables, files and directories that operators give them.

use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use hypercache_test_support::{Client, FREE_PORTS, Outcome, TestNode, hypercache, program};

fn responds(host: &str, port: u16) -> bool {
    Client::try_connect(SocketAddr::new(host.parse().unwrap(), port))
        .is_ok_and(|mut client| client.text("PING") == "PONG")
}

fn ready(host: &str, port: u16) -> bool {
    let url = format!("http://{host}:{port}/health/ready");
    hypercache(Path::new("/"))
        .args(["healthcheck", "--timeout", "30s", "--url", &url])
        .output()
        .unwrap()
        .status
        .success()
}

fn over_socket(directory: &Path, command: &str) -> String {
    Client::connect_unix(&directory.join("r.sock")).query(command)
}

/// The standard error of a node that must fail to start.
fn failure(command: &mut Command) -> String {
    TestNode::try_spawn(command).err().unwrap()
}

#[test]
fn a_node_starts_with_the_variables_of_a_pod() {
    let directory = tempfile::tempdir().unwrap();
    let node = TestNode::spawn(hypercache(directory.path()).envs([
        ("HYPERCACHE_PORT", "tcp://10.0.0.1:8080"),
        ("HYPERCACHE_SERVICE_HOST", "10.0.0.1"),
        ("HYPERCACHE_RESP_ADDR", "localhost:0"),
        ("HYPERCACHE_HTTP_ADDR", "localhost:0"),
        ("HYPERCACHE_MAX_MEMORY", "1G"),
        ("HYPERCACHE_EVICTION_POLICY", "LRU"),
        ("HYPERCACHE_FSYNC", "everysec"),
        ("HYPERCACHE_PROTECTED_MODE", "No"),
    ]));
    for (name, value) in
        [("maxmemory", "1000000000"), ("maxmemory-policy", "allkeys-lru"), ("protected-mode", "no")]
    {
        assert_eq!(node.query(&format!("CONFIG GET {name}")), format!("{name}\n{value}"));
    }
}

#[test]
fn the_ipv6_loopback_is_served_if_the_machine_has_it() {
    let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
    let directory = tempfile::tempdir().unwrap();
    let node = TestNode::spawn(hypercache(directory.path()).args(FREE_PORTS));
    assert_eq!(responds("::1", node.resp.port()), has_ipv6);
    assert_eq!(ready("[::1]", node.http.port()), has_ipv6);
    drop(node);
    let node =
        TestNode::spawn(hypercache(directory.path()).args(FREE_PORTS).env("HYPERCACHE_IPV6_LOOPBACK", "off"));
    assert!(TcpStream::connect(("::1", node.resp.port())).is_err());
}

#[test]
#[cfg(target_os = "linux")]
fn each_port_is_served_on_every_listed_address() {
    let directory = tempfile::tempdir().unwrap();
    // 203.0.113.0/24 is reserved for documentation, so no machine has it.
    let addresses = "127.0.0.1:0,127.0.0.2:0,-203.0.113.1:0";
    let node = TestNode::spawn(hypercache(directory.path()).args([
        "--resp-addr",
        addresses,
        "--http-addr",
        addresses,
    ]));
    for host in ["127.0.0.1", "127.0.0.2"] {
        assert!(responds(host, node.resp.port()));
        assert!(ready(host, node.http.port()));
    }
    assert!(TcpStream::connect(("127.0.0.3", node.resp.port())).is_err());
    drop(node);
    let error = failure(hypercache(directory.path()).args(["--resp-addr", "127.0.0.1:0,203.0.113.1:0"]));
    assert!(
        error.contains("RESP on 203.0.113.1:") && error.contains("an address of this machine"),
        "{error}"
    );
}

#[test]
fn the_unix_socket_serves_local_clients_and_survives_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    let (directory, socket) = (directory.path(), directory.path().join("r.sock"));
    let command = |id: &str| {
        let mut command = hypercache(directory);
        command.args(FREE_PORTS).args(["--node-id", id, "--unix-socket", "r.sock"]);
        command.args(["--unix-socket-permissions", "660"]);
        command
    };
    let node = TestNode::spawn(&mut command("a"));
    assert_eq!(socket.metadata().unwrap().permissions().mode() & 0o777, 0o660);
    assert_eq!(over_socket(directory, "SET k v"), "OK");
    assert_eq!(node.query("GET k"), "v");
    let info = over_socket(directory, "CLIENT INFO");
    assert!(info.contains(" addr=r.sock:0 laddr=r.sock:0 ") && info.contains(" flags=U "), "{info}");
    assert_eq!(node.query("CONFIG GET unixsocket"), "unixsocket\nr.sock");
    assert_eq!(node.query("CONFIG GET unixsocketperm"), "unixsocketperm\n660");
    assert!(failure(&mut command("b")).contains("another process is listening on it"));
    assert_eq!(over_socket(directory, "CONFIG SET requirepass secret"), "OK");
    assert!(over_socket(directory, "GET k").starts_with("NOAUTH"));

    drop(node);
    assert!(socket.exists());
    let mut node = TestNode::spawn(&mut command("a"));
    assert_eq!(over_socket(directory, "AUTH secret"), "OK");
    node.stop();
    assert!(!socket.exists());

    fs::write(&socket, "precious").unwrap();
    assert!(failure(&mut command("a")).contains("exists and is not a socket"));
    assert_eq!(fs::read_to_string(&socket).unwrap(), "precious");
}

#[test]
fn acl_and_password_files_from_redis_and_windows_load() {
    let directory = tempfile::tempdir().unwrap();
    let users = "\u{feff}# Application\r\nuser app on >pw ~* +@all -migrate -flushall\r\n";
    fs::write(directory.path().join("users.acl"), users).unwrap();
    fs::write(directory.path().join("password"), "\u{feff}root\r\n\r\n").unwrap();
    let files = ["--users-file", "users.acl", "--requirepass-file", "password"];
    let node = TestNode::spawn(hypercache(directory.path()).args(FREE_PORTS).args(files));
    assert_eq!(node.query("AUTH app pw; SET k v"), "OK");
    assert!(node.query("AUTH app pw; FLUSHALL").starts_with("NOPERM"));
    assert_eq!(node.query("AUTH root; ACL SAVE"), "OK");
    let saved = fs::read_to_string(directory.path().join("users.acl")).unwrap();
    assert!(saved.contains("+@all -migrate -flushall\n"), "{saved}");

    fs::write(directory.path().join("users.acl"), "user app on -flushal\n").unwrap();
    fs::write(directory.path().join("x.yaml"), "security: {users_file: users.acl}").unwrap();
    let checked = Outcome::of(hypercache(directory.path()).args(["check-config", "x.yaml"])).text();
    assert!(checked.contains("users.acl:1: Error in applying operation '-flushal'"), "{checked}");
}

/// Runs the program in `directory` as a user who cannot write there.
fn unprivileged(directory: &Path) -> Command {
    if !rustix::process::geteuid().is_root() {
        Outcome::of(Command::new("chmod").args(["-R", "a-w"]).arg(directory)).success();
        let mut command = hypercache(directory);
        command.args(FREE_PORTS);
        return command;
    }
    // The build directory may be closed to other users.
    let copy = directory.join("hypercache");
    if !copy.exists() {
        Outcome::of(Command::new("cp").arg(program()).arg(&copy)).success();
    }
    Outcome::of(Command::new("chmod").args(["-R", "a+rX"]).arg(directory)).success();
    let mut command = Command::new(copy);
    command.env_clear().current_dir(directory).uid(65_534).gid(65_534).args(FREE_PORTS);
    command
}

#[test]
fn an_unwritable_directory_stops_only_a_node_that_has_data_to_persist() {
    let directory = tempfile::tempdir().unwrap();
    let persistent = ["--node-id", "old", "--persistence", "aof_only"];
    TestNode::spawn(hypercache(directory.path()).args(FREE_PORTS).args(persistent)).stop();

    let mut node = TestNode::spawn(unprivileged(directory.path()).arg("--persistence=disabled"));
    assert_eq!(node.query("SET k v"), "OK");
    assert!(node.query("CONFIG SET appendonly yes").starts_with("ERR"));
    let Outcome { stdout: log, stderr: errors, .. } = node.stop();
    assert!(log.contains("\"node-ready\"") && !log.contains("telemetry-degraded"), "{log}");
    assert!(errors.contains("logging to standard output only"), "{errors}");

    for (flags, advice) in [
        (["--persistence=aof_only", "--data-dir=data/new"], "choose a writable data directory"),
        (["--data-dir", "data/new"], "--persistence disabled"),
        (["--node-id=old", "--persistence=disabled"], "chown -R"),
    ] {
        let error = failure(unprivileged(directory.path()).args(flags));
        assert!(error.contains(advice), "{error}");
    }
    Outcome::of(Command::new("chmod").args(["-R", "u+w"]).arg(directory.path())).success();
}
