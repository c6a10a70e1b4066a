//! Runs a procedure on both sides, and decides whether the node's data is as good as Redis's.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use hypercache_test_support::{REDIS_8, Redis, temp_dir};

use super::side::{NEVER_DUE, Side};
use crate::support::import::image::{Image, assert_same, image};
use crate::support::import::service::info;

/// What has happened on one of the control's hosts since it last saved.
#[derive(Clone, Default)]
struct Unsaved {
    /// When `dump.rdb` last changed.
    file: Option<(i64, i64)>,
    /// The data that it saved, and that after each later step. The flag says whether a node may have saved it.
    states: Vec<(Image, bool)>,
}

impl Unsaved {
    /// Each key must be as in Redis, or more recent. A deleted key that Redis lacks too may be back only if a save
    /// point could have caught it.
    fn assert_as_recent(&self, found: &Image, expected: &Image) {
        for key in expected.keys().chain(found.keys()).filter(|key| found.get(key) != expected.get(key)) {
            let is_deleted = self.states.last().is_some_and(|(last, _)| !last.contains_key(key));
            let is_back = is_deleted && !expected.contains_key(key);
            let mut states = self.states.iter().filter(|(_, may_be_saved)| *may_be_saved || !is_back);
            let (found, expected) = (found.get(key), expected.get(key));
            assert!(
                states.any(|(state, _)| state.get(key) == found),
                "{key:?}: the node has {found:?}, and Redis {expected:?}"
            );
        }
    }
}

struct Comparison {
    redis: Side,
    node: Side,
    unsaved: [Unsaved; 2],
    archived: Option<Unsaved>,
}

pub fn run(steps: &str) {
    let (redis, node) = (Side::new(true), Side::new(false));
    let mut comparison = Comparison { redis, node, unsaved: Default::default(), archived: None };
    println!();
    for step in steps.split("; ") {
        print!("{step}; ");
        if let Some((step, named)) = step.split_once(" ? ") {
            comparison.redis.run(step).unwrap();
            match comparison.node.run(step) {
                Ok(()) => comparison.check(step),
                Err(error) => return assert!(error.contains(named), "{error}"),
            }
        } else {
            comparison.step(step);
        }
    }
    comparison.assert_equal();
}

/// The data that Redis loads from an RDB file.
fn content(file: Option<&[u8]>) -> Image {
    let Some(file) = file else { return Image::new() };
    let directory = temp_dir();
    fs::write(directory.path().join("dump.rdb"), file).unwrap();
    image(&mut Redis::start_in(REDIS_8, &directory, &[]).client())
}

impl Comparison {
    fn step(&mut self, step: &str) {
        let host = self.redis.host;
        match step.split_once(' ').unwrap_or((step, "")) {
            ("save-point", _) if self.rules() != NEVER_DUE => {}
            ("back-up", _) => self.back_up(),
            ("archive", flags) => {
                self.on_both(&format!("$ rm -rf ../archive && cp {flags} . ../archive"));
                self.archived = Some(self.unsaved[host].clone());
            }
            ("unarchive", flags) => {
                let Some(archived) = self.archived.clone() else { return };
                self.on_both(&format!("$ rm -rf ./* && cp {flags} ../archive/. ."));
                self.unsaved[host] = Unsaved { file: self.file(), ..archived };
            }
            _ => self.on_both(step),
        }
        self.check(step);
    }

    /// Only a replica may refuse a step.
    fn on_both(&mut self, step: &str) {
        let expected = self.redis.run(step);
        assert!(
            expected.as_ref().err().is_none_or(|error| error.starts_with("READONLY")),
            "Redis: {expected:?}"
        );
        assert_eq!(self.node.run(step), expected, "the node left, Redis right");
    }

    fn check(&mut self, step: &str) {
        let (host, file) = (self.redis.host, self.file());
        // A start saves nothing new: Redis only empties the file if it replays `FLUSHALL` from its AOF.
        if std::mem::replace(&mut self.unsaved[host].file, file) != file && !step.starts_with("start") {
            self.unsaved[host].states.clear();
        }
        if !self.redis.is_running() {
            return;
        }
        let role = info(&mut self.redis.client(), "role");
        assert_eq!(info(&mut self.node.client(), "role"), role, "the node left, Redis right");
        if step == "catch-up" {
            self.assert_equal();
        } else if role != "master" {
            // Its data may change at any time.
            return;
        } else if step.starts_with("start") {
            self.check_start();
        }
        let may_be_saved = self.unsaved[host].states.is_empty() || !self.rules().is_empty();
        self.unsaved[host].states.push((image(&mut self.redis.client()), may_be_saved));
    }

    fn check_start(&mut self) {
        if info(&mut self.redis.client(), "aof_enabled") == "1" {
            return self.assert_equal();
        }
        let (found, expected) = (image(&mut self.node.client()), image(&mut self.redis.client()));
        self.unsaved[self.redis.host].assert_as_recent(&found, &expected);
        if found == expected {
            self.unsaved[self.redis.host].states.clear();
        } else {
            // The node has kept more, and the later steps need equal data.
            self.step("FUNCTION FLUSH & FLUSHALL");
        }
    }

    /// Both sides keep the node's file, so that they must be equal after a restore.
    fn back_up(&self) {
        let sides = [&self.node, &self.redis];
        let [found, expected] = sides.map(|side| fs::read(side.path("dump.rdb")).ok());
        self.unsaved[self.redis.host]
            .assert_as_recent(&content(found.as_deref()), &content(expected.as_deref()));
        let Some(file) = found else { return };
        for side in sides {
            fs::write(side.path("../dump.rdb"), &file).unwrap();
        }
    }

    fn assert_equal(&self) {
        assert_same("the data", &mut self.node.client(), &image(&mut self.redis.client()));
    }

    fn rules(&self) -> String {
        self.redis.client().query("CONFIG GET save").replace("save\n", "")
    }

    fn file(&self) -> Option<(i64, i64)> {
        fs::metadata(self.redis.path("dump.rdb")).ok().map(|file| (file.ctime(), file.ctime_nsec()))
    }
}
