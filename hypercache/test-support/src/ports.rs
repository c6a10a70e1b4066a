//! Reserves ports.

use std::fs::{File, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::{fs, io};

use socket2::{Domain, Socket, Type};

/// Not below `$TMPDIR`, because all users must share it.
const LOCK_DIRECTORY: &str = "/tmp/hypercache-test-ports";

/// Ports that the kernel does not assign by itself, unless it is configured to assign nearly all of them.
static CANDIDATES: LazyLock<Vec<u16>> = LazyLock::new(|| {
    let range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let mut bounds = range.split_whitespace().filter_map(|bound| bound.parse().ok());
    let ephemeral = bounds.next().unwrap_or(32_768)..=bounds.next().unwrap_or(u16::MAX);
    let (inside, outside): (Vec<_>, Vec<_>) = (22_000..=u16::MAX).partition(|port| ephemeral.contains(port));
    outside.into_iter().chain(inside).take(4000).collect()
});

/// A TCP and UDP port that no other test gets until this is dropped, whichever process or user runs it.
#[derive(Debug)]
pub struct Port {
    number: u16,
    _lock: File,
}

impl Port {
    /// Reserves a port on which nothing listens.
    pub fn reserve() -> Self {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        if fs::create_dir(LOCK_DIRECTORY).is_ok() {
            fs::set_permissions(LOCK_DIRECTORY, Permissions::from_mode(0o1777)).unwrap();
        }
        let mut last_error = None;
        for _ in 0..CANDIDATES.len() {
            let number = CANDIDATES[NEXT.fetch_add(1, Relaxed) % CANDIDATES.len()];
            match lock(number).and_then(|file| check_unused(number).map(|()| file)) {
                Ok(file) => return Self { number, _lock: file },
                Err(error) => last_error = Some(error),
            }
        }
        panic!("cannot reserve a port in {LOCK_DIRECTORY}: {last_error:?}");
    }

    /// The port number.
    pub fn number(&self) -> u16 {
        self.number
    }

    /// The port on 127.0.0.1.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.number))
    }
}

fn lock(port: u16) -> io::Result<File> {
    let path = Path::new(LOCK_DIRECTORY).join(port.to_string());
    if let Ok(created) = File::create_new(&path) {
        created.set_permissions(Permissions::from_mode(0o444))?;
    }
    // A lock needs only read access, so it works on another user's file.
    let file = File::open(path)?;
    file.try_lock()?;
    Ok(file)
}

/// Fails if a program other than a test uses the port.
///
/// A child that another thread is spawning holds a copy of every socket until it calls `exec`. The check therefore
/// neither listens nor binds a UDP socket: such a copy would keep the port from its owner.
fn check_unused(port: u16) -> io::Result<()> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddr::from(([0; 4], port)).into())?;
    let has_port =
        |table| fs::read_to_string(table).is_ok_and(|text| text.contains(&format!(":{port:04X} ")));
    if ["/proc/net/udp", "/proc/net/udp6"].into_iter().any(has_port) {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    Ok(())
}
