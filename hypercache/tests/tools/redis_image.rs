//! The conventions of Redis Stack and Bitnami, through the scripts of the image but without a container.
//! `scripts/ci/drop_in_test.py` covers users, owners and real mounts.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;

use hypercache_test_support::{Port, TestNode, program, temp_dir, text, tool, wait_until};
use tempfile::TempDir;

const AOF: &str = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$3\r\naof\r\n";
const RDB: &[u8] = include_bytes!("../golden/redis-6.0.rdb");
const BITNAMI_DATA: &str = "bitnami/redis/data";

/// The file system of a container. In a command or a variable, `@` stands for its root.
struct Container(Arc<TempDir>);

impl Container {
    /// `/data` is always a volume.
    fn with_mounts(mounts: &[&str]) -> Self {
        let container = Self(temp_dir());
        let mut table = "1 0 0:1 / / rw\n".to_owned();
        for mount in mounts.iter().chain(&["data"]).map(|mount| container.path(mount)) {
            fs::create_dir_all(&mount).unwrap();
            table += &["2 1 0:2 / ", mount.to_str().unwrap(), " rw\n"].concat();
        }
        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/docker");
        let server = "#!/bin/sh\nexec hypercache redis-server \"$@\" --resp-addr 127.0.0.1:0\n";
        container.write("proc/self/mountinfo", table).write("usr/local/libexec/redis-server", server);
        let libexec = container.path("usr/local/libexec");
        fs::set_permissions(libexec.join("redis-server"), fs::Permissions::from_mode(0o755)).unwrap();
        symlink(program(), libexec.join("hypercache")).unwrap();
        symlink(scripts.join("conventions.sh"), libexec.join("conventions")).unwrap();
        for name in ["redis-server", "redis-stack-server", "run.sh"] {
            symlink(scripts.join("redis-server.sh"), container.path(name)).unwrap();
        }
        container
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().canonicalize().unwrap().join(path)
    }

    fn expand(&self, text: &str) -> String {
        text.replace('@', self.0.path().canonicalize().unwrap().to_str().unwrap())
    }

    fn write(&self, path: &str, content: impl AsRef<[u8]>) -> &Self {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), content).unwrap();
        self
    }

    /// Each variable is `NAME=VALUE`.
    fn try_start(&self, line: &str, variables: &[&str]) -> Result<TestNode, String> {
        let mut command = tool("bash");
        command.args(self.expand(&format!("@/{line}")).split(' ')).current_dir(self.path("data")).env_clear();
        command.env("PATH", self.expand("@/usr/local/libexec:") + &std::env::var("PATH").unwrap());
        let image = [
            "DROP_IN_TEST_ROOT=@",
            "SKIP_DROP_PRIVS=1",
            "HYPERCACHE_PROTECTED_MODE=no",
            "HYPERCACHE_REPLICAOF_GUARD=false",
            "HYPERCACHE_HTTP_ADDR=127.0.0.1:0",
        ];
        for (name, value) in image.iter().chain(variables).map(|it| it.split_once('=').unwrap()) {
            command.env(name, self.expand(value));
        }
        TestNode::try_spawn(&mut command)
    }

    /// Starts a server that must ask for the password `secret`.
    #[track_caller]
    fn start(&self, line: &str, variables: &[&str]) -> TestNode {
        let node = self.try_start(line, variables).unwrap();
        assert!(node.query("DBSIZE").starts_with("NOAUTH"), "{line} {variables:?}");
        wait_until("the data is loaded", || ask(&node, "PING") == "PONG");
        node
    }

    fn has_data_in(&self, directory: &str) -> bool {
        self.path(directory).join("hypercache-data").exists()
    }
}

fn ask(node: &TestNode, command: &str) -> String {
    node.query(&format!("AUTH secret; {command}"))
}

fn setting(node: &TestNode, name: &str) -> String {
    ask(node, &format!("CONFIG GET {name}")).lines().nth(1).unwrap_or_default().to_owned()
}

#[test]
fn the_arguments_of_redis_stack_apply_after_its_file() {
    let container = Container::with_mounts(&["store"]);
    container.write("store/appendonly.aof", AOF).write("users.acl", "user default on >secret ~* +@all\n");
    let file = "aclfile @/users.acl\ndir /\ndatabases 2\nmaxmemory 1gb\nloadmodule /lib/rediscompat.so";
    container.write("redis-stack.conf", container.expand(file));
    let variables = ["REDIS_ARGS=--databases 3 --save \"\"\n--appendonly yes", "REDIS_DATA_DIR=@/store"];
    let node = container.start("redis-server", &variables);
    assert_eq!(["databases", "maxmemory", "save"].map(|name| setting(&node, name)), ["3", "1073741824", ""]);
    assert_eq!(ask(&node, "GET k"), "aof");
}

#[test]
fn redis_stack_server_uses_its_own_directory_if_that_is_a_volume() {
    for (mounts, directory) in [(&["var/lib/redis-stack"][..], "var/lib/redis-stack"), (&[], "data")] {
        let container = Container::with_mounts(mounts);
        container.write("opt/redis-stack/etc/redis-stack.conf", "requirepass secret");
        container.write(&format!("{directory}/appendonly.aof"), AOF);
        assert_eq!(ask(&container.start("redis-stack-server --appendonly yes", &[]), "GET k"), "aof");
    }
}

#[test]
fn every_way_to_give_a_password_protects_the_data() {
    for (line, variable) in [
        ("redis-server", "REDIS_PASSWORD=secret"),
        ("redis-server", "REDIS_PASSWORD=\"secret\""),
        ("redis-server", "VALKEY_PASSWORD_FILE=@/password"),
        ("redis-server", "REDIS_ACLFILE=@/users.acl"),
        ("redis-server", "REDIS_EXTRA_FLAGS=--requirepass secret"),
        ("redis-server", "REDIS_OVERRIDES_FILE=@/password.conf"),
        ("run.sh --requirepass secret", "ALLOW_EMPTY_PASSWORD=yes"),
        ("redis-server --appendonly yes", "REDIS_PASSWORD=secret"),
    ] {
        let container = Container::with_mounts(&[BITNAMI_DATA]);
        container.write("password", "secret\r\n").write("password.conf", "requirepass secret");
        container.write("users.acl", "user default on >secret ~* +@all\n");
        container.write("bitnami/redis/data/appendonly.aof", AOF);
        assert_eq!(ask(&container.start(line, &[variable]), "GET k"), "aof", "{line} {variable}");
        assert!(container.has_data_in(BITNAMI_DATA) && !container.has_data_in("data"));
    }
}

#[test]
fn a_password_may_contain_any_punctuation() {
    let (container, password) = (Container::with_mounts(&[]), r#"tcp://a "b" \n '$c' #&*"#);
    let node = container.try_start("redis-server", &[&format!("REDIS_PASSWORD={password}")]).unwrap();
    assert_eq!(text(&node.client().command(&["AUTH", password])), "OK");
}

#[test]
fn each_reading_of_a_password_variable_logs_in() {
    for (variable, accepted) in [
        ("REDIS_PASSWORD=\"a b\"", &["\"a b\"", "a b"][..]),
        ("VALKEY_PASSWORD='a b'", &["'a b'", "a b"]),
        ("REDIS_PASSWORD_FILE=@/marked", &["\u{feff}a b ", "a b"]),
        ("REDIS_PASSWORD_FILE=@/utf16", &["a b"]),
    ] {
        let container = Container::with_mounts(&[BITNAMI_DATA]);
        container.write("marked", "\u{feff}a b\r\n \r\n").write("utf16", b"\xff\xfea\0 \0b\0\r\0\n\0");
        let log_in = |node: &TestNode, password| text(&node.client().command(&["AUTH", password]));
        let mut node = container.try_start("redis-server", &[variable]).unwrap();
        accepted.iter().for_each(|password| assert_eq!(log_in(&node, password), "OK", "{variable}"));
        assert!(log_in(&node, "").starts_with("WRONGPASS"));
        assert!(!node.stop().stderr.contains("images ignore"));
        let node = container.start("run.sh --requirepass secret", &[variable]);
        accepted.iter().for_each(|password| assert!(log_in(&node, password).starts_with("WRONGPASS")));
    }
}

#[test]
fn a_password_that_the_official_image_ignores_is_named() {
    let container = Container::with_mounts(&[]);
    let node = container.start("redis-server", &["REDIS_PASSWORD=secret"]);
    let log = node.stderr();
    assert!(log.lines().next().unwrap().contains("REDIS_PASSWORD sets the password"), "{log}");
    assert!(log.contains("is set by REDIS_PASSWORD"), "{log}");
    wait_until("the finding names the variable", || {
        assert!(node.query("GET k").starts_with("NOAUTH"));
        ask(&node, "DIAGNOSE").contains("The variable REDIS_PASSWORD")
    });
}

#[test]
fn health_checks_with_nc_work() {
    let (node, script) = (TestNode::start(), concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/docker/nc.sh"));
    let address = format!("{} {}", node.resp.ip(), node.resp.port());
    let passes = |check: &str| {
        let line = check.replace("nc ", "bash \"$0\" ").replace('@', &address);
        tool("bash").args(["-c", &line, script]).stdin(Stdio::null()).output().unwrap().status.success()
    };
    let checks = ["nc -z @", "nc -zvw60 @", "nc @ -w 9 -z", "nc @", "echo PING | nc -w 60 @ | grep -q +PONG"];
    checks.iter().for_each(|check| assert!(passes(check), "{check}"));
    assert!(!passes("nc -l @"));
    let reserved = Port::reserve();
    assert!(!passes(&format!("nc -z {} {}", reserved.address().ip(), reserved.number())));
}

#[test]
fn the_variables_and_files_of_bitnami_apply_in_its_order() {
    let container = Container::with_mounts(&["bitnami"]);
    let file = "requirepass old\nmaxmemory 1gb\ndatabases 2\nrename-command FLUSHDB \"\"";
    container.write("opt/bitnami/valkey/etc/valkey.conf", file);
    container.write("opt/bitnami/valkey/mounted-etc/overrides.conf", "databases 3\ntimeout 50");
    let variables = [
        "VALKEY_PASSWORD=secret",
        "VALKEY_DISABLE_COMMANDS=FLUSHDB,FLUSHALL, flushall",
        "VALKEY_AOF_ENABLED=no",
        "VALKEY_RDB_POLICY=900#1 300#10",
        "VALKEY_EXTRA_FLAGS=--timeout 600",
        "VALKEY_REPLICA_PORT=tcp://10.0.0.1:6379",
    ];
    let node = container.start("redis-server", &variables);
    let found = ["maxmemory", "databases", "timeout", "appendonly", "save"].map(|name| setting(&node, name));
    assert_eq!(found, ["1073741824", "3", "600", "no", "900 1 300 10"]);
    for command in ["FLUSHDB", "FLUSHALL"] {
        assert!(ask(&node, command).starts_with("ERR unknown command"));
    }
    assert!(container.has_data_in("bitnami/valkey/data"));
}

#[test]
fn a_mounted_file_of_bitnami_replaces_its_variables_except_the_password() {
    let container = Container::with_mounts(&[BITNAMI_DATA]);
    container.write("opt/bitnami/redis/mounted-etc/redis.conf", "databases 2");
    let node = container.start("redis-server", &["REDIS_PASSWORD=secret", "REDIS_AOF_ENABLED=yes"]);
    let found = ["databases", "appendonly", "protected-mode"].map(|name| setting(&node, name));
    assert_eq!(found, ["2", "no", "yes"]);
}

#[test]
fn stray_variables_do_not_move_the_data_of_an_official_image() {
    let container = Container::with_mounts(&[]);
    container.write("data/dump.rdb", RDB);
    let variables = ["REDIS_PASSWORD=secret", "REDIS_DATA_DIR=@/on/the/host"];
    let mut node = container.start("redis-server", &variables);
    assert_ne!(ask(&node, "DBSIZE"), "0");
    assert_eq!(setting(&node, "appendonly"), "no");
    node.stop();
    // No image reads the variables for this command.
    let node = container.try_start("redis-server --databases 16", &variables).unwrap();
    wait_until("the data is served", || node.query("DBSIZE").parse::<u64>().is_ok_and(|keys| keys > 0));
    assert!(node.stderr().contains("REDIS_PASSWORD does not apply"));
}

#[test]
fn a_setting_that_cannot_be_honoured_stops_the_start_by_name() {
    let tls = ["REDIS_TLS_ENABLED=yes", "ALLOW_EMPTY_PASSWORD=yes"];
    for (line, variables, name) in [
        ("redis-server", &["ALLOW_EMPTY_PASSWORD=no"][..], "REDIS_PASSWORD is empty"),
        ("run.sh", &["REDIS_PASSWORD="], "REDIS_PASSWORD is empty"),
        ("redis-server", &["REDIS_PASSWORD_FILE=@/missing"], "REDIS_PASSWORD_FILE"),
        ("redis-server", &["REDIS_PASSWORD_FILE=/dev/null"], "REDIS_PASSWORD_FILE"),
        ("redis-server", &["REDIS_PASSWORD_FILE=@/blank"], "blank is empty"),
        ("redis-server", &["REDIS_ARGS=--requirepass 'a b'"], "in a configuration file"),
        ("redis-server", &["REDIS_ARGS=--save '60 1'"], "in a configuration file"),
        ("redis-server", &["REDIS_ACLFILE=@/missing"], "missing"),
        ("redis-server", &["REDIS_OVERRIDES_FILE=@/missing"], "REDIS_OVERRIDES_FILE"),
        ("redis-server", &["REDIS_AOF_ENABLED=maybe"], "REDIS_AOF_ENABLED"),
        ("redis-server", &["REDIS_RDB_POLICY=900"], "REDIS_RDB_POLICY"),
        ("redis-server", &tls, "REDIS_TLS_ENABLED"),
        ("redis-server", &[tls[0], "REDIS_TLS_KEY_FILE_PASS=a"], "REDIS_TLS_KEY_FILE_PASS"),
        ("redis-server", &[tls[0], "VALKEY_TLS_CA_DIR=@"], "VALKEY_TLS_CA_DIR"),
        ("redis-server", &["REDIS_REPLICATION_MODE=slave"], "REDIS_REPLICATION_MODE"),
        ("redis-server", &["REDIS_REPLICATION_MODE=other"], "REDIS_REPLICATION_MODE"),
        ("redis-server", &["REDIS_NODES=a b c"], "REDIS_NODES"),
        ("redis-server", &["REDIS_MASTER_SET=a"], "REDIS_MASTER_SET"),
        ("redis-server", &["REDIS_ARGS=--min-replicas-to-write 1"], "min-replicas-to-write"),
        ("redis-stack-server", &["REDIS_ARGS=--requirepass a"], "REDIS_ARGS has --requirepass"),
        ("redis-server --save 60 1", &["REDIS_ARGS=--aclfile a"], "REDIS_ARGS has --aclfile"),
    ] {
        let container = Container::with_mounts(&[]);
        container.write("blank", "\r\n");
        let error = container.try_start(line, variables).err().unwrap_or_else(|| panic!("{variables:?}"));
        assert!(error.contains(name), "{variables:?}: {error}");
        assert_eq!(fs::read_dir(container.path("data")).unwrap().count(), 0, "{variables:?}");
    }
}

#[test]
fn two_directories_with_data_need_a_choice() {
    let container = Container::with_mounts(&[BITNAMI_DATA]);
    container.write("data/dump.rdb", RDB).write("bitnami/redis/data/appendonly.aof", AOF);
    let error = container.try_start("redis-server", &["REDIS_PASSWORD=secret"]).err().unwrap();
    assert!(error.contains("hold data; set HYPERCACHE_REDIS_DIR"), "{error}");
    let variables = ["REDIS_PASSWORD=secret", "HYPERCACHE_REDIS_DIR=@/bitnami/redis/data"];
    assert_eq!(ask(&container.start("redis-server", &variables), "GET k"), "aof");
}

#[test]
fn a_bitnami_replica_follows_its_primary() {
    let containers = [(); 2].map(|()| Container::with_mounts(&[BITNAMI_DATA]));
    let primary = containers[0].start("run.sh", &["REDIS_PASSWORD=secret", "REDIS_REPLICATION_MODE=master"]);
    assert_eq!(ask(&primary, "JSON.SET document $ 1"), "OK");
    let variables = [
        "VALKEY_PASSWORD=secret",
        "VALKEY_REPLICATION_MODE=replica",
        "VALKEY_PRIMARY_HOST=127.0.0.1",
        &format!("VALKEY_PRIMARY_PORT_NUMBER={}", primary.resp.port()),
        "VALKEY_PRIMARY_PASSWORD=secret",
    ];
    let replica = containers[1].start("redis-server", &variables);
    wait_until("the document arrives", || ask(&replica, "JSON.GET document") == "1");
}
