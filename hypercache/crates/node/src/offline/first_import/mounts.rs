//! Finds out whether a path is on storage that disappears with the container.

use std::fs;
use std::path::Path;

use hypercache_system::os;

/// A line of the mount table. Paths are in its escaped form.
#[derive(PartialEq, Eq)]
struct Mount<'a> {
    /// The mounted directory, within its file system.
    root: &'a str,
    point: &'a str,
    file_system: &'a str,
}

impl<'a> Mount<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (mount, source) = line.split_once(" - ")?;
        let mut fields = mount.split(' ').skip(3);
        Some(Self { root: fields.next()?, point: fields.next()?, file_system: source.split(' ').next()? })
    }

    /// The mount that holds `path`, or would if the path were created.
    fn of(path: &Path, table: &'a str) -> Option<Self> {
        let path = std::path::absolute(path).ok()?.ancestors().find_map(|it| fs::canonicalize(it).ok())?;
        let escaped = path.to_string_lossy().replace('\\', r"\134").replace(' ', r"\040");
        let holding =
            table.lines().filter_map(Self::parse).filter(|it| Path::new(&escaped).starts_with(it.point));
        // The last of several mounts at one point hides the others.
        holding.max_by_key(|mount| mount.point.len())
    }

    /// A description of the mount if it is temporary storage, and otherwise `None`.
    fn temporary_kind(&self) -> Option<&'static str> {
        let is_id = |name: &str| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        match Vec::from_iter(self.root.rsplit('/'))[..] {
            _ if self.file_system == "tmpfs" => Some("a tmpfs"),
            _ if self.point == "/" && self.file_system == "overlay" => {
                Some("the container's own file system")
            }
            // Docker and Podman (first pattern) and containerd (second pattern) name anonymous volumes by an ID.
            ["_data", name, ..] | [name, "volumes", ..] if is_id(name) => Some("an anonymous volume"),
            [_, "kubernetes.io~empty-dir", ..] => Some("an emptyDir volume"),
            _ => None,
        }
    }
}

/// The kind of temporary storage that holds `data_dir`, if Redis's data at `source` is on another mount.
pub fn temporary_unlike(data_dir: &Path, source: &Path) -> Option<&'static str> {
    let table = os::mount_table()?;
    let (own, of_redis) = (Mount::of(data_dir, &table)?, Mount::of(source, &table)?);
    own.temporary_kind().filter(|_| own != of_redis && of_redis.file_system != "tmpfs")
}
