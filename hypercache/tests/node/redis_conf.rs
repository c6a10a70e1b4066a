//! Real nodes, started like `redis-server`.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use hypercache_test_support::{
    Client, FREE_PORTS, Outcome, Port, Process, TestNode, hypercache, temp_dir, wait_until,
};
use rustix::process::Signal;

use crate::support::redis_conf::{check, server};

const RDB: &[u8] = include_bytes!("../golden/redis-6.0.rdb");

/// The standard error of a start that must fail.
fn refusal(command: &mut Command) -> String {
    TestNode::try_spawn(command).err().unwrap()
}

/// An append-only file of these space-separated commands.
fn aof(commands: &[&str]) -> String {
    let bulk = |word: &str| format!("${}\r\n{word}\r\n", word.len());
    let array = |line: &&str| {
        format!("*{}\r\n{}", line.split(' ').count(), String::from_iter(line.split(' ').map(bulk)))
    };
    commands.iter().map(array).collect()
}

#[test]
fn the_flags_of_redis_server_start_a_node() {
    let directory = temp_dir();
    let reserved = Port::reserve();
    let (host, port) = (reserved.address().ip(), reserved.number());
    let arguments = format!(
        "--port {port} --maxmemory 1gb --maxmemory-policy allkeys-lru --appendonly yes --requirepass hunter2 \
         --bind {host} --maxmemory-samples 9 --http-addr 127.0.0.1:0"
    );
    let start = || TestNode::spawn(hypercache(directory.path()).args(arguments.split(' ')));
    let run = |line: &str| Client::connect(reserved.address()).query(line);
    let mut node = start();
    assert_eq!(node.resp.to_string(), format!("{host}:{port}"));
    assert!(run("PING").starts_with("NOAUTH"));
    for (name, value) in [
        ("maxmemory", "1073741824"),
        ("maxmemory-policy", "allkeys-lru"),
        ("appendonly", "yes"),
        ("maxmemory-samples", "9"),
        ("hypercache.security.requirepass", ""),
    ] {
        assert_eq!(
            run(&format!("AUTH hunter2; CONFIG GET {name}")).lines().nth(1).unwrap_or_default(),
            value
        );
    }
    assert_eq!(run("AUTH hunter2; SET k v"), "OK");
    let Outcome { stdout, stderr, .. } = node.stop();
    assert!(
        stdout.contains("This node is ready") && !format!("{stdout}{stderr}").contains("hunter2"),
        "{stdout}{stderr}"
    );
    assert!(stderr.contains("* Ready to accept connections\n"), "{stderr}");
    let _node = start();
    assert_eq!(run("AUTH hunter2; GET k"), "v");
}

#[test]
fn the_image_runs_the_command_of_a_redis_container() {
    let (volume, elsewhere) = (temp_dir(), temp_dir());
    fs::write(volume.path().join("redis.conf"), "protected-mode yes\r\ndatabases 3\r\n").unwrap();
    let start = |command: &mut Command| {
        command.env("HYPERCACHE_REDIS_DIR", volume.path()).env("HYPERCACHE_IMAGE_DATA_DIR", elsewhere.path());
        TestNode::spawn(command.env("HYPERCACHE_PROTECTED_MODE", "no"))
    };
    let mut node = start(&mut server(elsewhere.path(), "valkey-server redis.conf --databases 4"));
    assert_eq!(node.query("CONFIG GET protected-mode"), "protected-mode\nyes");
    assert_eq!(node.query("CONFIG GET databases"), "databases\n4");
    assert_eq!(node.query("SET k v"), "OK");
    node.stop();
    let node = start(hypercache(elsewhere.path()).arg0("/usr/local/bin/redis-server").args(FREE_PORTS));
    assert_eq!(node.query("GET k"), "v", "snapshots are on by default");
    assert_eq!(fs::read_dir(elsewhere.path()).unwrap().count(), 0);
}

#[test]
fn port_0_serves_only_the_unix_socket() {
    let directory = temp_dir();
    let path = directory.path().join("s");
    let arguments = ["--port", "0", "--unixsocket", "s", "--unixsocketperm", "770"];
    // The second start finds the socket file of a killed process.
    for signal in [Signal::KILL, Signal::TERM] {
        let process = Process::spawn(hypercache(directory.path()).args(arguments));
        wait_until("the node is ready", || {
            process.stderr().contains("RESP on no TCP port, HTTP on no TCP port")
        });
        wait_until("the log is written", || process.stdout().contains("node-ready"));
        let mut client = Client::connect_unix(&path);
        assert_eq!(client.query("SET k v; CONFIG GET port"), "port\n0");
        assert_eq!(client.query("CONFIG GET unixsocketperm"), "unixsocketperm\n770");
        assert!(client.query("INFO server").contains("\ntcp_port:0\r"));
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o770);
        assert!(!process.stdout().contains("listener-bound"));
        process.signal(signal);
        assert_eq!(process.wait_for_exit().success(), signal == Signal::TERM);
        assert_eq!(path.exists(), signal == Signal::KILL);
    }
    let errors = refusal(hypercache(directory.path()).args(["--port", "0"]));
    assert!(errors.contains("Configured to not listen anywhere, exiting."), "{errors}");
}

#[test]
fn redis_server_prints_its_version_as_redis_does() {
    let version = Outcome::of(hypercache(temp_dir().path()).arg0("redis-server").arg("-v")).success();
    assert!(
        version.starts_with("Redis server v=8.8.0 sha=") && version.contains(" build=hypercache-"),
        "{version}"
    );
}

#[test]
fn user_lines_define_the_users() {
    let directory = temp_dir();
    let text = "user default off\nuser app on >hunter2 ~app:* +@all -flushall (+get ~other)\n\
                acl-pubsub-default allchannels\n";
    fs::write(directory.path().join("redis.conf"), text).unwrap();
    let node = TestNode::spawn(&mut server(directory.path(), "redis.conf"));
    let run = |line: &str| node.query(&format!("AUTH app hunter2; {line}"));
    assert!(node.query("GET app:1").starts_with("NOAUTH"));
    assert_eq!(
        (run("SET app:1 v"), run("GET other"), run("PUBLISH a b")),
        ("OK".into(), String::new(), "0".into())
    );
    assert!(run("SET other v").starts_with("NOPERM") && run("FLUSHALL").starts_with("NOPERM"));
    assert!(!run("CONFIG GET *").contains("hunter2"));
    drop(node);

    for (rules, expected) in [("+gte", "+gte: Unknown command"), (">two hunter2", "Syntax error")] {
        let arguments = format!("--user app on {rules}");
        let (code, _, checked) = check(directory.path(), &arguments);
        for errors in [checked, refusal(&mut server(directory.path(), &arguments))] {
            assert!(errors.contains(&format!("user \"app\": {expected}")), "{errors}");
            assert!(code == 1 && !errors.contains("hunter2"), "{errors}");
        }
    }
}

#[test]
fn a_directive_that_cannot_be_honoured_stops_the_start() {
    let directory = temp_dir();
    fs::write(directory.path().join("redis.conf"), "min-replicas-to-write 1\n\nmaxmemroy 1gb\n").unwrap();
    assert_eq!(
        refusal(&mut server(directory.path(), "redis.conf --loadmodule a.so")),
        "hypercache: redis.conf:1: min-replicas-to-write: not supported: a standalone node has no replicas; see \
         docs/cluster.md\n\
         redis.conf:3: maxmemroy: unknown directive; did you mean maxmemory?\n\
         --loadmodule: not supported: modules cannot be loaded; JSON, search and the probabilistic types are built in\n"
    );
    assert!(
        refusal(&mut server(directory.path(), "--config redis.conf")).contains("run `hypercache redis.conf`")
    );
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
}

#[test]
fn check_config_prints_the_equivalent_yaml() {
    let directory = temp_dir();
    let text =
        "bind 127.0.0.1\nport 7000\nhz 20\nsave 900 1\nuser a on nopass \"(+get ~k)\"\ndaemonize yes\n";
    fs::write(directory.path().join("redis.conf"), text).unwrap();
    fs::write(directory.path().join("dump.rdb"), RDB).unwrap();
    let (code, yaml, errors) = check(directory.path(), "redis.conf");
    assert_eq!((code, errors.as_str()), (0, "warning: these directives have no effect here: daemonize\n"));
    for line in
        ["resp_addr: \"127.0.0.1:7000\"", "hz: \"20\"", "snapshot_interval: 15m", "import_from: dump.rdb"]
    {
        assert!(yaml.contains(line), "{line} is not in {yaml}");
    }
    fs::write(directory.path().join("node.yaml"), &yaml).unwrap();
    assert_eq!(check(directory.path(), "node.yaml --print"), (0, yaml, String::new()));
    let (code, yaml, errors) = check(directory.path(), "redis.conf --print --requirepass hunter2");
    assert!(code == 0 && yaml.contains("# requirepass: set") && !(yaml + &errors).contains("hunter2"));
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 3);
}

#[test]
fn a_failed_import_stops_every_start() {
    let directory = temp_dir();
    let dump = directory.path().join("dump.rdb");
    for damaged in [&RDB[..RDB.len() / 2], &RDB[..RDB.len() / 2], b""] {
        fs::write(&dump, damaged).unwrap();
        let errors = refusal(&mut server(directory.path(), "redis-server"));
        assert!(errors.contains("cannot import all of dump.rdb"), "{errors}");
    }
    // What a crash during an import leaves behind.
    fs::create_dir_all(directory.path().join("hypercache-data/first-import.tmp/data")).unwrap();
    fs::write(directory.path().join("hypercache-data/first-import.tmp/data/manifest.json"), "{").unwrap();
    fs::write(&dump, RDB).unwrap();
    assert_ne!(TestNode::spawn(&mut server(directory.path(), "redis-server")).query("DBSIZE"), "0");
}

#[test]
fn a_partial_import_stops_the_start_until_it_is_accepted() {
    let directory = temp_dir();
    // A string, and an empty value of an unknown module. A checksum of 0 is not verified.
    let rdb = b"REDIS0009\xfe\x00\x00\x01k\x01v\x07\x01m\x81\x01\x02\x03\x04\x05\x06\x07\x08\x00\xff\0\0\0\0\0\0\0\0";
    fs::write(directory.path().join("dump.rdb"), rdb).unwrap();
    let [_, errors] = [(); 2].map(|()| refusal(&mut server(directory.path(), "redis-server")));
    assert!(errors.contains("skipped: "), "{errors}");
    let (_, advice) = errors.split_once("first run: hypercache ").unwrap();
    assert!(hypercache(directory.path()).args(advice.split_whitespace()).output().unwrap().status.success());
    assert_eq!(TestNode::spawn(&mut server(directory.path(), "redis-server")).query("GET k"), "v");
}

#[test]
fn an_import_that_was_committed_before_a_crash_is_completed() {
    let directory = temp_dir();
    fs::write(directory.path().join("appendonly.aof"), aof(&["SET k v"])).unwrap();
    let import = "import appendonly.aof --persistence aof_only --data-dir hypercache-data/first-import.done";
    assert!(hypercache(directory.path()).args(import.split(' ')).output().unwrap().status.success());
    let data = directory.path().join("hypercache-data");
    fs::remove_file(data.join("first-import.done/node.lock")).unwrap();
    fs::rename(data.join("first-import.done/manifest.json"), data.join("manifest.json")).unwrap();
    fs::remove_file(directory.path().join("appendonly.aof")).unwrap();
    assert_eq!(TestNode::spawn(&mut server(directory.path(), "--appendonly yes")).query("GET k"), "v");
}

#[test]
fn an_empty_aof_starts_an_empty_node() {
    let directory = temp_dir();
    fs::write(directory.path().join("appendonly.aof"), "").unwrap();
    assert_eq!(TestNode::spawn(&mut server(directory.path(), "--appendonly yes")).query("DBSIZE"), "0");
}
