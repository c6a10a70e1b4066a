//! Resolves the process memory limit from the configuration, cgroups and physical memory.
//!
//! The kernel kills a process that exceeds its cgroup limit without warning, so the node must know that
//! limit. System files are read relative to a root directory that tests can replace.

use std::path::{Component, Path, PathBuf};
use std::str::FromStr;
use std::sync::LazyLock;
use std::{fmt, fs};

use hypercache_base::memory_policy::{Fill, LIMIT_BYTES_MIN};
use hypercache_system::os;

use super::units::Size;
use super::{Cache, Config};
use crate::words;

/// `node.memory_limit`. `cache.max_memory` has the same syntax.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum MemoryLimit {
    /// The smallest limit of the process's cgroups, or else the machine's memory.
    #[display("auto")]
    Auto,
    /// A size in bytes, capped at the `Auto` limit. 0 disables the limit and memory pressure.
    #[display("{}", Size(*_0))]
    Bytes(u64),
}

impl FromStr for MemoryLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim().eq_ignore_ascii_case("auto") {
            return Ok(Self::Auto);
        }
        text.parse()
            .map(|Size(bytes)| Self::Bytes(bytes))
            .map_err(|wrong: String| format!("{wrong}, or auto"))
    }
}

words! {
    /// The names appear in log fields and metric labels.
    pub enum LimitSource {
        Configured = "configured",
        CgroupV2 = "cgroup_v2",
        CgroupV1 = "cgroup_v1",
        /// The machine's physical memory.
        Machine = "machine",
        /// The limit is disabled or cannot be determined.
        None = "none",
    }
}

/// The effective process memory limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProcessLimit {
    /// Bytes; 0: no limit.
    pub bytes: u64,
    pub source: LimitSource,
}

const NO_LIMIT: ProcessLimit = ProcessLimit { bytes: 0, source: LimitSource::None };

impl fmt::Display for ProcessLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whose = match self.source {
            LimitSource::Configured => "node.memory_limit",
            LimitSource::CgroupV2 | LimitSource::CgroupV1 => "the cgroup limit",
            LimitSource::Machine => "the machine's memory",
            LimitSource::None => return f.write_str("no limit"),
        };
        write!(f, "{} ({whose})", Size(self.bytes))
    }
}

impl ProcessLimit {
    /// How an operator raises this limit, as a sentence without its period.
    pub fn remedy(self) -> String {
        let size = Size(self.bytes);
        match self.source {
            LimitSource::CgroupV2 | LimitSource::CgroupV1 => format!(
                "Raise the container's memory limit ({size}), which the node follows without a restart"
            ),
            LimitSource::Configured => {
                format!("Raise node.memory_limit ({size}) within the container's limit, and restart the node")
            }
            LimitSource::Machine | LimitSource::None => {
                format!("Give the machine more memory ({size}), and restart the node")
            }
        }
    }
}

impl MemoryLimit {
    /// Returns the effective limit on this machine.
    pub fn resolve(self) -> ProcessLimit {
        self.resolve_in(os::kernel_files_root())
    }

    /// Returns the effective limit, reading system files under `root`.
    pub fn resolve_below(self, root: &Path) -> ProcessLimit {
        self.resolve_in(Some(root))
    }

    fn resolve_in(self, root: Option<&Path>) -> ProcessLimit {
        self.under(smallest(root.into_iter().flat_map(of_groups).chain(of_machine(root)))).process
    }

    /// Computes the effective limits from this configured limit, which the kernel's limit caps.
    fn under(self, of_kernel: ProcessLimit) -> EffectiveLimits {
        let process = match self {
            Self::Auto => of_kernel,
            Self::Bytes(0) => NO_LIMIT,
            Self::Bytes(bytes) => {
                smallest([ProcessLimit { bytes, source: LimitSource::Configured }, of_kernel])
            }
        };
        let is_in_cgroup = matches!(of_kernel.source, LimitSource::CgroupV1 | LimitSource::CgroupV2);
        let default_max_memory = if is_in_cgroup { Fill::DEFAULT.data_within(process.bytes) } else { 0 };
        EffectiveLimits { process, default_max_memory }
    }
}

/// The smallest nonzero limit. On a tie the first limit wins, so callers list the more informative source first.
fn smallest(limits: impl IntoIterator<Item = ProcessLimit>) -> ProcessLimit {
    limits.into_iter().filter(|limit| limit.bytes != 0).min_by_key(|limit| limit.bytes).unwrap_or(NO_LIMIT)
}

impl Cache {
    /// `cache.max_memory` as it was configured.
    pub(super) fn configured_max_memory(&self) -> MemoryLimit {
        if self.derives_max_memory && self.max_memory == 0 {
            MemoryLimit::Auto
        } else {
            MemoryLimit::Bytes(self.max_memory)
        }
    }
}

impl Config {
    /// Resolves `cache.max_memory: auto`. Outside a cgroup with a memory limit, the data stays unlimited.
    pub fn derive_max_memory(&mut self) {
        if let Some(root) = os::kernel_files_root() {
            self.derive_max_memory_below(root);
        }
    }

    fn derive_max_memory_below(&mut self, root: &Path) {
        if self.cache.configured_max_memory() == MemoryLimit::Auto {
            let of_kernel = MemoryLimit::Auto.resolve_below(root);
            self.cache.max_memory = self.node.memory_limit.under(of_kernel).default_max_memory;
        }
    }
}

/// The limits that result from the configuration and the kernel's limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EffectiveLimits {
    pub process: ProcessLimit,
    /// The value of `cache.max_memory: auto`; 0: no limit.
    pub default_max_memory: u64,
}

/// The cgroup limit files that existed at startup, including those that set no limit then.
#[derive(Debug)]
pub struct ContainerLimit {
    configured: MemoryLimit,
    machine: Option<ProcessLimit>,
    files: Vec<(LimitSource, PathBuf)>,
}

impl ContainerLimit {
    /// Returns `None` if the limit cannot change.
    pub fn find(configured: MemoryLimit) -> Option<Self> {
        Self::find_below(configured, os::kernel_files_root()?)
    }

    fn find_below(configured: MemoryLimit, root: &Path) -> Option<Self> {
        let files = limit_files(root);
        (configured != MemoryLimit::Bytes(0) && !files.is_empty()).then(|| Self {
            configured,
            machine: of_machine(Some(root)),
            files,
        })
    }

    /// Reads the files again. Returns `None` if one is unreadable, or if no node could run within the result.
    pub fn read(&self) -> Option<EffectiveLimits> {
        let mut limits = Vec::new();
        for (source, file) in &self.files {
            let text = fs::read_to_string(file).ok()?;
            if text.trim() != "max" {
                limits.push(ProcessLimit { bytes: limit(&text)?, source: *source });
            }
        }
        let of_kernel = smallest(limits.into_iter().chain(self.machine));
        (of_kernel.bytes >= LIMIT_BYTES_MIN).then(|| self.configured.under(of_kernel))
    }
}

/// The machine's memory in bytes, cached on first use. `None` if it cannot be determined.
pub fn machine_memory() -> Option<u64> {
    static BYTES: LazyLock<Option<u64>> =
        LazyLock::new(|| of_machine(os::kernel_files_root()).map(|machine| machine.bytes));
    *BYTES
}

fn of_machine(root: Option<&Path>) -> Option<ProcessLimit> {
    let Some(root) = root else {
        return Some(ProcessLimit { bytes: os::physical_memory()?, source: LimitSource::Machine });
    };
    let text = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    Some(ProcessLimit { bytes: total_memory(&text)?, source: LimitSource::Machine })
}

/// The machine's memory in bytes, from the text of `/proc/meminfo`.
fn total_memory(text: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kilobytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kilobytes.checked_mul(1024).filter(|bytes| *bytes > 0)
}

/// The limits of the process's cgroups.
fn of_groups(root: &Path) -> impl Iterator<Item = ProcessLimit> {
    let read = |(source, file): (LimitSource, PathBuf)| {
        Some(ProcessLimit { bytes: limit(&fs::read_to_string(file).ok()?)?, source })
    };
    limit_files(root).into_iter().filter_map(read)
}

/// The readable limit files of the process's cgroups and their ancestors.
fn limit_files(root: &Path) -> Vec<(LimitSource, PathBuf)> {
    let read = |name: &str| fs::read_to_string(root.join("proc/self").join(name)).unwrap_or_default();
    let (mounts, mut files) = (read("mountinfo"), Vec::new());
    for membership in memberships(&read("cgroup")) {
        let (source, (mount, path)) = (membership.source, membership.locate(&mounts));
        let directories = path.ancestors().map(|directory| root.join(mount).join(directory));
        let names: &[&str] = match source {
            // Above `memory.high` the kernel throttles a process until it stalls, so it also counts as a limit.
            LimitSource::CgroupV2 => &["memory.max", "memory.high"],
            _ => &["memory.limit_in_bytes"],
        };
        files
            .extend(directories.clone().flat_map(|it| names.iter().map(move |name| (source, it.join(name)))));
        // Only this file has the limits of ancestors outside the mount. The machine's root, which alone has a
        // `release_agent`, has none, and its statistics are slow to read.
        let own = directories.clone().find(|directory| directory.is_dir());
        let own = own.filter(|it| source == LimitSource::CgroupV1 && !it.join("release_agent").exists());
        files.extend(own.map(|directory| (source, directory.join("memory.stat"))));
    }
    files.retain(|(_, file)| {
        fs::read_to_string(file).is_ok_and(|text| text.trim() == "max" || limit(&text).is_some())
    });
    files
}

/// A cgroup that contains the process and may limit its memory.
#[derive(Debug, PartialEq, Eq)]
struct Membership {
    source: LimitSource,
    path: PathBuf,
}

impl Membership {
    /// The hierarchy's mount point, and the cgroup's path below it, from the text of `/proc/self/mountinfo`. In a
    /// container, the path often refers to the host's hierarchy, and the mount's root is the container's cgroup.
    fn locate<'a>(&'a self, mounts: &'a str) -> (&'a str, &'a Path) {
        let is_v2 = self.source == LimitSource::CgroupV2;
        let of_line = |line: &'a str| {
            let (mount, file_system) = line.split_once(" - ")?;
            let is_hierarchy = match *Vec::from_iter(file_system.split([' ', ','])) {
                ["cgroup2", ..] => is_v2,
                ["cgroup", _, ref options @ ..] => !is_v2 && options.contains(&"memory"),
                _ => false,
            };
            let mut paths = mount.split(' ').skip(3).map(|path| path.trim_start_matches('/'));
            let path = self.path.strip_prefix(paths.next()?).ok().filter(|_| is_hierarchy)?;
            Some((paths.next()?, path))
        };
        let usual = if is_v2 { "sys/fs/cgroup" } else { "sys/fs/cgroup/memory" };
        mounts.lines().rev().find_map(of_line).unwrap_or((usual, &self.path))
    }
}

/// Parses `/proc/self/cgroup`. Each line is `number:controllers:path`; cgroup v2 lists no controllers.
fn memberships(text: &str) -> Vec<Membership> {
    let of_line = |line: &str| {
        let mut parts = line.splitn(3, ':');
        let (number, controllers, path) = (parts.next()?, parts.next()?, parts.next()?);
        let source = if controllers.split(',').any(|controller| controller == "memory") {
            LimitSource::CgroupV1
        } else if number == "0" && controllers.is_empty() {
            LimitSource::CgroupV2
        } else {
            return None;
        };
        // Stop at `..`: cgroups outside this namespace cannot be read.
        let parts = Path::new(path).components();
        let inside = parts.take_while(|part| !matches!(part, Component::ParentDir));
        let path = inside.filter(|part| matches!(part, Component::Normal(_))).collect();
        Some(Membership { source, path })
    };
    text.lines().filter_map(of_line).collect()
}

/// Parses a limit file or `memory.stat`; `None` for `max`. cgroup v1 represents "unlimited" as a number larger than
/// the machine's memory.
fn limit(text: &str) -> Option<u64> {
    let of_ancestors = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    of_ancestors.unwrap_or(text).trim().parse().ok().filter(|bytes| *bytes > 0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Creates a temporary root directory with these files.
    fn root(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        root
    }

    fn found(limit: MemoryLimit, files: &[(&str, &str)]) -> (u64, LimitSource) {
        let ProcessLimit { bytes, source } = limit.resolve_below(root(files).path());
        (bytes, source)
    }

    const MEMORY: (&str, &str) = ("proc/meminfo", "MemTotal:       4194304 kB\nMemFree: 1 kB\n");
    const MACHINE: (u64, LimitSource) = (4 << 30, LimitSource::Machine);

    #[test]
    fn physical_memory_is_the_limit_without_cgroups() {
        assert_eq!(found(MemoryLimit::Auto, &[]), (0, LimitSource::None));
        assert_eq!(found(MemoryLimit::Auto, &[MEMORY]), MACHINE);
        assert_eq!(found(MemoryLimit::Bytes(0), &[MEMORY]), (0, LimitSource::None));
        assert_eq!(found(MemoryLimit::Bytes(64 << 20), &[MEMORY]), (64 << 20, LimitSource::Configured));
        assert_eq!(found(MemoryLimit::Bytes(64 << 30), &[MEMORY]), MACHINE, "capped at physical memory");
    }

    #[test]
    fn the_smallest_ancestor_cgroup_limit_applies() {
        let files = [
            MEMORY,
            ("proc/self/cgroup", "0::/kube/pod/box\n"),
            ("sys/fs/cgroup/kube/pod/box/memory.max", "max\n"),
            ("sys/fs/cgroup/kube/pod/box/memory.high", "max\n"),
            ("sys/fs/cgroup/kube/pod/memory.max", "536870912\n"),
            ("sys/fs/cgroup/kube/memory.max", "1073741824\n"),
        ];
        assert_eq!(found(MemoryLimit::Auto, &files), (512 << 20, LimitSource::CgroupV2));
        let with_high = [&files[..], &[("sys/fs/cgroup/kube/memory.high", "104857600\n")]].concat();
        assert_eq!(found(MemoryLimit::Auto, &with_high), (100 << 20, LimitSource::CgroupV2));
        assert_eq!(found(MemoryLimit::Bytes(1 << 20), &with_high), (1 << 20, LimitSource::Configured));
        assert_eq!(found(MemoryLimit::Bytes(1 << 30), &with_high), (100 << 20, LimitSource::CgroupV2));
    }

    #[test]
    fn the_mount_root_is_the_cgroup_of_a_container() {
        for path in ["/", "/docker/0123", "/../../other"] {
            let text = format!("0::{path}\n");
            let files =
                [MEMORY, ("proc/self/cgroup", text.as_str()), ("sys/fs/cgroup/memory.max", "134217728\n")];
            assert_eq!(found(MemoryLimit::Auto, &files), (128 << 20, LimitSource::CgroupV2), "{path}");
        }
    }

    #[test]
    fn a_huge_cgroup_v1_limit_means_unlimited() {
        let group = ("proc/self/cgroup", "9:name=systemd:/\n4:cpu,memory:/a/b\n0::/\n");
        let none = ("sys/fs/cgroup/memory/a/b/memory.limit_in_bytes", "9223372036854771712\n");
        assert_eq!(found(MemoryLimit::Auto, &[MEMORY, group, none]), MACHINE);
        let some = ("sys/fs/cgroup/memory/a/memory.limit_in_bytes", "268435456\n");
        assert_eq!(
            found(MemoryLimit::Auto, &[MEMORY, group, none, some]),
            (256 << 20, LimitSource::CgroupV1)
        );
    }

    #[test]
    fn a_limit_is_found_above_and_below_any_mount() {
        let stat = "cache 1\nhierarchical_memory_limit 268435456\nhierarchical_memsw_limit 1\n";
        let (v1, v2) = ("cgroup cgroup rw,cpu,memory", "cgroup2 cgroup2 rw");
        for (group, mount, kind, file, text) in [
            (
                "4:memory:/ecs/task/box",
                "/ecs/task/box /sys/fs/cgroup/memory",
                v1,
                "sys/fs/cgroup/memory/memory.stat",
                stat,
            ),
            ("4:cpu,memory:/\n0::/", "/ /cgroup/cpu,memory", v1, "cgroup/cpu,memory/memory.stat", stat),
            ("4:memory:/box/unit", "/box /cg", v1, "cg/unit/memory.limit_in_bytes", "268435456"),
            (
                "4:cpu:/\n0::/a/b",
                "/ /sys/fs/cgroup/unified",
                v2,
                "sys/fs/cgroup/unified/a/memory.max",
                "268435456",
            ),
            ("0::/", "/../.. /host/cgroup", v2, "sys/fs/cgroup/memory.max", "268435456"),
        ] {
            let mounts = format!("1 0 0:1 / / rw - ext4 /dev/a rw\n2 1 0:2 {mount} ro shared:1 - {kind}\n");
            let root =
                root(&[MEMORY, ("proc/self/cgroup", group), ("proc/self/mountinfo", &mounts), (file, text)]);
            let followed =
                ContainerLimit::find_below(MemoryLimit::Auto, root.path()).unwrap().read().unwrap();
            let at_start = MemoryLimit::Auto.resolve_below(root.path());
            assert_eq!((at_start.bytes, followed.process), (256 << 20, at_start), "{file}");
        }
    }

    #[test]
    fn max_memory_is_derived_only_in_a_limited_cgroup_and_only_if_unset() {
        let v1 = ("4:memory:/\n", "sys/fs/cgroup/memory/memory.limit_in_bytes");
        for (membership, file) in [v1, ("0::/\n", "sys/fs/cgroup/memory.max")] {
            let derived = |megabytes: u64, change: fn(&mut Config)| {
                let root =
                    root(&[MEMORY, ("proc/self/cgroup", membership), (file, &(megabytes << 20).to_string())]);
                let mut config = Config::default();
                change(&mut config);
                config.derive_max_memory_below(root.path());
                config.cache.max_memory >> 20
            };
            assert_eq!([64, 256, 512, 1 << 40].map(|limit| derived(limit, |_| ())), [16, 128, 320, 0]);
            assert_eq!(derived(512, |config| config.cache.derives_max_memory = false), 0);
            assert_eq!(derived(512, |config| config.cache.max_memory = 400 << 20), 400);
            assert_eq!(derived(512, |config| config.node.memory_limit = MemoryLimit::Bytes(256 << 20)), 128);
            assert_eq!(derived(512, |config| config.node.memory_limit = MemoryLimit::Bytes(0)), 0);
        }
    }

    #[test]
    fn a_changed_container_limit_is_read_unless_it_is_unusable() {
        let file = "sys/fs/cgroup/box/memory.max";
        let high = ("sys/fs/cgroup/box/memory.high", "max\n");
        let root = root(&[MEMORY, ("proc/self/cgroup", "0::/box\n"), (file, "268435456\n"), high]);
        let find = |configured| ContainerLimit::find_below(configured, root.path());
        let (auto, fixed) = (find(MemoryLimit::Auto).unwrap(), find(MemoryLimit::Bytes(256 << 20)).unwrap());
        assert!(find(MemoryLimit::Bytes(0)).is_none());
        let read = |container: &ContainerLimit, text: &str| {
            fs::write(root.path().join(file), text).unwrap();
            container
                .read()
                .map(|it| (it.process.bytes >> 20, it.process.source, it.default_max_memory >> 20))
        };
        assert_eq!(read(&auto, "536870912\n"), Some((512, LimitSource::CgroupV2, 320)));
        assert_eq!(read(&auto, "134217728\n"), Some((128, LimitSource::CgroupV2, 32)));
        assert_eq!(read(&auto, "max\n"), Some((4096, LimitSource::Machine, 0)));
        assert_eq!(read(&fixed, "536870912\n"), Some((256, LimitSource::Configured, 128)));
        assert_eq!(read(&fixed, "134217728\n"), Some((128, LimitSource::CgroupV2, 32)));
        for text in ["", "0", "4096", "-1", "much"] {
            assert_eq!(read(&auto, text), None, "{text:?}");
        }
        fs::remove_file(root.path().join(file)).unwrap();
        assert_eq!(auto.read(), None);
    }

    #[test]
    fn memory_limits_round_trip() {
        for text in ["auto", "0", "64MB", "1234"] {
            assert_eq!(text.parse::<MemoryLimit>().unwrap().to_string(), text);
        }
        assert!("much".parse::<MemoryLimit>().unwrap_err().ends_with("or auto"));
    }

    #[test]
    fn detects_the_memory_of_this_machine() {
        assert!(MemoryLimit::Auto.resolve().bytes > 1 << 20 && machine_memory().unwrap() > 1 << 20);
    }

    proptest! {
        #[test]
        fn parsing_never_panics_or_escapes_the_mount(text in ".{0,80}", path in "(/|\\.\\.|a|:|0::){0,8}") {
            prop_assert!(total_memory(&text).is_none_or(|bytes| bytes % 1024 == 0) && limit(&text) != Some(0));
            for line in [text, format!("0::{path}")] {
                for membership in memberships(&line) {
                    prop_assert!(membership.path.components().all(|part| matches!(part, Component::Normal(_))));
                }
            }
        }
    }
}
