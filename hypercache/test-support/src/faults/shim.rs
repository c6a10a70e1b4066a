//! Builds `shim.c`, and controls it through a file that the node maps into its memory.

use std::fs;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use tempfile::TempDir;

use crate::{Outcome, tool};

const DROP_DATAGRAMS_OFFSET: u64 = 2 << 16;
const DISK_OFFSET: u64 = 3 << 16;
const CLOCK_OFFSET: u64 = DISK_OFFSET + 4;

static LIBRARY: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("shim.c"), include_str!("shim.c")).unwrap();
    Outcome::of(tool("cc").args(["-shared", "-fPIC", "-o", "shim.so", "shim.c"]).current_dir(&directory))
        .success();
    fs::read(directory.path().join("shim.so")).unwrap()
});

/// The behavior of a node's data directory. Reads, renames and deletions always work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disk {
    /// No fault.
    Healthy,
    /// Writes fail with `ENOSPC`. The reported free space does not change.
    Full,
    /// Writes fail with `EIO`.
    FailingWrites,
    /// `fsync` and `fdatasync` fail with `EIO`.
    FailingFsync,
    /// `fsync` and `fdatasync` block until the fault ends.
    StalledFsync,
}

/// The library and the control file of one node.
pub struct Shim {
    directory: TempDir,
    control: File,
}

impl Shim {
    pub fn build() -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("shim.so"), &*LIBRARY).unwrap();
        let control = File::create(directory.path().join("control")).unwrap();
        control.set_len(CLOCK_OFFSET + 4).unwrap();
        Self { directory, control }
    }

    /// Makes a command load the library. `data_dir` must be canonical.
    pub fn preload(&self, command: &mut Command, data_dir: &Path) {
        command.env("LD_PRELOAD", self.directory.path().join("shim.so"));
        command
            .env("FAULT_CONTROL_FILE", self.directory.path().join("control"))
            .env("FAULT_DATA_DIR", data_dir);
    }

    /// Sends the node's new connections to `port` through a proxy.
    pub fn redirect(&self, port: u16, proxy: u16) {
        self.control.write_all_at(&proxy.to_ne_bytes(), 2 * u64::from(port)).unwrap();
    }

    pub fn drop_datagrams(&self, port: u16, percent: u8) {
        self.control.write_all_at(&[percent], DROP_DATAGRAMS_OFFSET + u64::from(port)).unwrap();
    }

    pub fn set_clock(&self, seconds: i32) {
        self.control.write_all_at(&seconds.to_ne_bytes(), CLOCK_OFFSET).unwrap();
    }

    pub fn set_disk(&self, disk: Disk) {
        self.control.write_all_at(&[disk as u8], DISK_OFFSET).unwrap();
    }
}
