//! A destination that fills up.

use std::fs;
use std::io::Read as _;
use std::path::Path;

use hypercache_test_support::{Outcome, TestNode, temp_dir, tool, wait_until};

use crate::support::scheduled_backups::{cli, files, info, logged, schedule, wait_for_failure};

/// A file system in memory.
pub struct SmallDisk<'a>(&'a Path);

impl<'a> SmallDisk<'a> {
    pub fn mount(path: &'a Path, size: &str) -> Self {
        Outcome::of(tool("mount").args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"]).arg(path))
            .success();
        Self(path)
    }
}

impl Drop for SmallDisk<'_> {
    fn drop(&mut self) {
        drop(tool("umount").arg("--lazy").arg(self.0).status());
    }
}

#[test]
fn a_full_directory_keeps_its_archives_and_leaves_room_for_the_data_directory() {
    for (shares_disk, reason) in
        [(false, "No space left on device"), (true, "the data directory needs the rest")]
    {
        let mount_point = temp_dir();
        let (_disk, place) =
            (SmallDisk::mount(mount_point.path(), "8m"), mount_point.path().join("archives"));
        let node = TestNode::start_with(|command| {
            schedule(command, "1s", &place);
            command.env("HYPERCACHE_BACKUP_KEEP", "1");
            if shares_disk {
                command.arg("--data-dir").arg(mount_point.path().join("data"));
            }
        });
        wait_until("a backup has run", || !logged(&node, "finished").is_empty());
        let mut value = vec![0; 10 << 20];
        fs::File::open("/dev/urandom").unwrap().read_exact(&mut value).unwrap();
        node.client().command(&[&b"SET"[..], b"large", &value]);
        wait_for_failure(&node, reason);
        wait_until("only the last archive and its receipt are left", || files(&place).len() == 2);
        cli(&place, "restore . --latest --verify-only").success();
        assert_eq!(node.query("DEL large"), "1");
        wait_until("backups work again", || info(&mut node.client(), "last_status") == "ok");
    }
}
