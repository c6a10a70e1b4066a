//! Memory cgroups, with cgroup v1 or v2.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

const MOUNT: &str = "/sys/fs/cgroup";

/// A memory cgroup without swap. Its processes must have exited when it is dropped.
pub struct MemoryCgroup {
    path: PathBuf,
    is_v2: bool,
}

impl MemoryCgroup {
    /// Creates a cgroup without a limit.
    pub fn create() -> Self {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let (parent, is_v2) = parent().expect("this test needs the cgroup memory controller");
        // A killed run with the same process ID may have left its cgroups behind.
        let path = std::iter::repeat_with(|| NEXT.fetch_add(1, Relaxed))
            .map(|number| parent.join(format!("hypercache-{}-{number}", std::process::id())))
            .find(|path| !path.exists())
            .unwrap();
        if let Err(error) = fs::create_dir(&path) {
            panic!("this test needs permission to create the cgroup {}: {error}", path.display());
        }
        let cgroup = Self { path, is_v2 };
        let swap = cgroup.file("memory.swappiness", "memory.swap.max");
        if swap.exists() {
            fs::write(swap, "0").unwrap();
        }
        cgroup
    }

    /// Sets the limit. With cgroup v1, this fails if the processes cannot shrink to it.
    pub fn set_limit(&self, bytes: u64) {
        fs::write(self.file("memory.limit_in_bytes", "memory.max"), bytes.to_string()).unwrap();
    }

    /// A command that runs a program in this cgroup.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", r#"echo $$ >"$0" && exec "$@""#])
            .arg(self.path.join("cgroup.procs"))
            .arg(program);
        command
    }

    /// The number of processes that the kernel has killed for lack of memory.
    pub fn oom_kills(&self) -> u64 {
        let events = fs::read_to_string(self.file("memory.oom_control", "memory.events")).unwrap();
        events.lines().find_map(|line| line.strip_prefix("oom_kill ")).unwrap().parse().unwrap()
    }

    /// The peak usage, including the page cache.
    pub fn peak_bytes(&self) -> u64 {
        fs::read_to_string(self.file("memory.max_usage_in_bytes", "memory.peak"))
            .unwrap()
            .trim()
            .parse()
            .unwrap()
    }

    fn file(&self, v1: &str, v2: &str) -> PathBuf {
        self.path.join(if self.is_v2 { v2 } else { v1 })
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        drop(fs::remove_dir(&self.path));
    }
}

/// Where to create cgroups, and whether that hierarchy is v2.
fn parent() -> Option<(PathBuf, bool)> {
    let memberships = fs::read_to_string("/proc/self/cgroup").ok()?;
    let own = |controller: &str| {
        memberships.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
            controllers.split(',').any(|name| name == controller).then_some(path)
        })
    };
    if let Some(path) = own("memory") {
        // In a container, the mount is the process's own cgroup and the path is the host's.
        let mount = Path::new(MOUNT).join("memory");
        return Some((if mount.join(path).is_dir() { mount.join(path) } else { mount }, false));
    }
    // A v2 cgroup that has processes cannot enable a controller for its children, so use the nearest that has.
    let has_controller = |path: &&Path| {
        fs::read_to_string(path.join("cgroup.subtree_control"))
            .is_ok_and(|enabled| enabled.contains("memory"))
    };
    Some((Path::new(MOUNT).join(own("")?).ancestors().find(has_controller)?.to_owned(), true))
}
