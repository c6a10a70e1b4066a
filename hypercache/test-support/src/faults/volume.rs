//! A small ext4 file system on a loop device, which can fill up and lose power.

use std::fs;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use rustix::ioctl::{Opcode, Setter, ioctl, opcode};
use tempfile::NamedTempFile;

use crate::{Outcome, tool};

const BYTES: u64 = 128 << 20;

/// From the kernel's `fs/ext4/ext4.h`.
const EXT4_IOC_SHUTDOWN: Opcode = opcode::read::<u32>(b'X', 125);
const EXT4_GOING_FLAGS_NOLOGFLUSH: u32 = 2;

/// A mounted file system. Dropping it unmounts it.
pub struct Volume {
    image: NamedTempFile,
    directory: PathBuf,
}

impl Volume {
    /// Mounts an empty file system at a new directory.
    pub fn create(directory: &Path) -> Self {
        let volume = Self { image: NamedTempFile::new().unwrap(), directory: directory.to_owned() };
        volume.image.as_file().set_len(BYTES).unwrap();
        Outcome::of(tool("mkfs.ext4").args(["-q", "-F"]).arg(volume.image.path())).success();
        fs::create_dir(directory).unwrap();
        volume.mount();
        volume
    }

    /// Takes all free space, or gives it back.
    pub fn set_full(&self, is_full: bool) {
        let path = self.directory.join("ballast");
        if !is_full {
            return drop(fs::remove_file(path));
        }
        let mut ballast = File::options().create(true).append(true).open(path).unwrap();
        for bytes in [vec![0; 1 << 20], vec![0; 1 << 10]] {
            while ballast.write_all(&bytes).is_ok() {}
        }
    }

    /// Discards everything that was not synced. No process may be using the file system.
    #[expect(unsafe_code, reason = "rustix has no wrapper for this ioctl")]
    pub fn lose_power(&self) {
        let directory = File::open(&self.directory).unwrap();
        // SAFETY: this opcode only reads one `u32`.
        unsafe { ioctl(directory, Setter::<EXT4_IOC_SHUTDOWN, u32>::new(EXT4_GOING_FLAGS_NOLOGFLUSH)) }
            .unwrap();
        Outcome::of(tool("umount").arg(&self.directory)).success();
        self.mount();
    }

    fn mount(&self) {
        Outcome::of(tool("mount").args(["-o", "loop"]).args([self.image.path(), &self.directory])).success();
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        Outcome::of(tool("umount").arg("--lazy").arg(&self.directory));
    }
}
