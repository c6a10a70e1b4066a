//! A service that changes from Redis to a node with the same arguments, and back.

pub mod real_servers;
pub mod room;
pub mod saving;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use hypercache_test_support::{
    Client, FREE_PORTS, Outcome, Redis, RedisKind, TestNode, hypercache, temp_dir, wait_until,
};
use tempfile::TempDir;

use self::real_servers::{Left, write_keys};
use super::{assert_exit, run_all};
use crate::support::import::image::{Image, image};

impl Service {
    pub fn redis(&self, kind: RedisKind) -> Redis {
        Redis::start_in(kind, &self.volume, &self.arguments)
    }

    pub fn argument(&self, name: &str, default: &'static str) -> &'static str {
        self.arguments.iter().position(|it| *it == name).map_or(default, |at| self.arguments[at + 1])
    }

    /// Lets Redis write, and returns its keys.
    pub fn fill(&self, kind: RedisKind, left: Left) -> Image {
        if left == Left::Nothing {
            return Image::new();
        }
        let mut redis = self.redis(kind);
        write_keys(&mut redis.client(), 0);
        let has_aof = self.argument("--appendonly", "no") == "yes";
        if has_aof {
            redis.rewrite("yes");
            run_all(&mut redis.client(), &["SAVE"]);
        }
        write_keys(&mut redis.client(), 1);
        let keys = image(&mut redis.client());
        if has_aof {
            // With `appendfsync everysec`, Redis postpones its writes while an fsync is running.
            wait_until("the AOF is complete", || info(&mut redis.client(), "aof_buffer_length") == "0");
            redis.kill()
        } else {
            redis.stop()
        }
        if left == Left::SingleAof {
            let directory = self.path(self.argument("--appenddirname", "appendonlydir"));
            let parts = files(&directory);
            let part =
                |end: &str| parts.iter().rfind(|(path, _)| path.to_string_lossy().ends_with(end)).unwrap().1;
            let single = [&part(".base.rdb")[..], part(".incr.aof")].concat();
            fs::write(self.path(self.argument("--appendfilename", "appendonly.aof")), single).unwrap();
            fs::remove_dir_all(directory).unwrap();
        }
        keys
    }
}

impl Service {
    /// A copy of the volume in which every file has the same modification time.
    pub fn copy(&self) -> Self {
        let (copy, now) = (Self { volume: temp_dir(), arguments: self.arguments.clone() }, SystemTime::now());
        for (path, content) in files(self.volume.path()) {
            let target = copy.volume.path().join(path.strip_prefix(self.volume.path()).unwrap());
            if path.is_dir() {
                fs::create_dir(target).unwrap();
            } else {
                fs::write(&target, content).unwrap();
                fs::File::open(target).unwrap().set_modified(now).unwrap();
            }
        }
        copy
    }

    pub fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap()
    }
}

pub const MANIFEST: &str = "appendonlydir/appendonly.aof.manifest";

/// A volume and the arguments of `redis-server`.
pub struct Service {
    pub volume: Arc<TempDir>,
    pub arguments: Vec<&'static str>,
}

impl Service {
    pub fn new(arguments: &'static str) -> Self {
        Self { volume: temp_dir(), arguments: arguments.split_terminator('|').collect() }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.volume.path().join(name)
    }

    /// Writes a file as a server would at this time, relative to now.
    pub fn write(&self, name: &str, content: &[u8], seconds: i32) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), content).unwrap();
        let (now, offset) = (SystemTime::now(), Duration::from_secs(seconds.unsigned_abs().into()));
        let time = if seconds < 0 { now - offset } else { now + offset };
        fs::File::open(self.path(name)).unwrap().set_modified(time).unwrap();
    }

    pub fn command(&self) -> Command {
        let mut command = hypercache(self.volume.path());
        command.arg("redis-server").args(&self.arguments).args(FREE_PORTS);
        command
    }

    pub fn start(&self) -> TestNode {
        TestNode::spawn(&mut self.command())
    }

    /// Starts a node, runs commands and stops it. Returns the last reply.
    pub fn query(&self, commands: &str) -> String {
        let mut node = self.start();
        let reply = node.query(commands);
        node.stop();
        reply
    }

    pub fn go_back(&self, request: &str) -> Outcome {
        Outcome::of(self.command().env("HYPERCACHE_GO_BACK", request))
    }

    /// The standard error of a start that must fail and change nothing.
    pub fn refusal(&self) -> String {
        let before = files(self.volume.path());
        let errors = TestNode::try_spawn(&mut self.command()).err().expect("the node has started");
        assert!(files(self.volume.path()) == before, "the volume has changed: {errors}");
        errors
    }

    /// Going back must have this result, and change no data.
    #[track_caller]
    pub fn assert_stays(&self, request: &str, code: i32, expected: &str) {
        let data = || {
            let mut files = files(self.volume.path());
            files.retain(|path, _| !path.ends_with("node.lock"));
            files
        };
        let before = data();
        assert_exit(&self.go_back(request), code, expected);
        assert!(data() == before, "the volume has changed");
    }
}

/// A field of `INFO`.
pub fn info(client: &mut Client, field: &str) -> String {
    let text = client.text("INFO");
    text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).expect(field).to_owned()
}

/// Every file with its content, and every directory.
pub fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(files(&path));
        }
        found.insert(path.clone(), fs::read(path).unwrap_or_default());
    }
    found
}

/// An RDB file with these items and the key `k`. A checksum of 0 is not verified.
pub fn rdb(header: &str, items: &[u8], value: char) -> Vec<u8> {
    [header.as_bytes(), b"\xfe\0", items, b"\0\x01k\x01", &[value as u8], b"\xff\0\0\0\0\0\0\0\0"].concat()
}
