//! Wall clock jumps and process pauses.

use std::path::{Path, PathBuf};
use std::process::Command;

use hypercache_test_support::tool;
use tempfile::TempDir;

/// An `LD_PRELOAD` shim that adds the seconds in the file `$CLOCK_AHEAD` to the wall clock.
pub const SHIM: &str = r#"
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    const char *path = getenv("CLOCK_AHEAD");
    if (clock == CLOCK_REALTIME && path) {
        char text[32] = {0};
        int file = open(path, O_RDONLY);
        if (file >= 0) {
            if (read(file, text, sizeof text - 1) > 0) now->tv_sec += atol(text);
            close(file);
        }
    }
    return result;
}
"#;

/// Compiles the shim and returns the library's path.
pub fn shim(directory: &Path) -> PathBuf {
    let (source, library) = (directory.join("clock.c"), directory.join("clock.so"));
    std::fs::write(&source, SHIM).unwrap();
    let built = tool("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &source]).status().unwrap();
    assert!(built.success());
    library
}

/// A node's wall clock, which a test can set.
pub struct Clock {
    pub directory: TempDir,
    pub library: PathBuf,
}

impl Clock {
    #[expect(clippy::new_without_default, reason = "it compiles a library")]
    pub fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let clock = Self { library: shim(directory.path()), directory };
        clock.set(0);
        clock
    }

    /// Makes a process use this clock.
    pub fn attach(&self, command: &mut Command) {
        command.env("LD_PRELOAD", &self.library).env("CLOCK_AHEAD", self.directory.path().join("ahead"));
    }

    /// Puts it so many seconds ahead of the real time.
    pub fn set(&self, seconds: i64) {
        let new = self.directory.path().join("new");
        std::fs::write(&new, seconds.to_string()).unwrap();
        std::fs::rename(&new, self.directory.path().join("ahead")).unwrap();
    }
}
