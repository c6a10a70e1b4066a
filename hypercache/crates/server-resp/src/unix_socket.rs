//! The Unix socket listener for RESP.

use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::{fs, io};

use socket2::{Domain, SockAddr, Socket, Type};

/// A listening Unix socket and its file.
pub type UnixSocket = (Socket, SocketFile);

/// Dropping it removes the file.
pub struct SocketFile {
    pub(super) path: PathBuf,
    inode: u64,
}

/// Listens at `path` with these mode bits, replacing a stale socket file.
///
/// # Errors
/// Another process listens there, the path is not a socket, or the system refuses.
pub fn bind(path: &Path, mode: u32, backlog: u32) -> io::Result<UnixSocket> {
    let address = SockAddr::unix(path)?;
    remove_stale(path, &address)?;
    let socket = nonblocking_socket()?;
    socket.bind(&address)?;
    // No client can connect before `listen`, so none gets in under the umask's permissions.
    fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
    Ok((socket, SocketFile { path: path.to_owned(), inode: fs::metadata(path)?.ino() }))
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // Another process may have replaced the file. One that is left behind is removed at the next start.
        if fs::metadata(&self.path).is_ok_and(|found| found.ino() == self.inode) {
            drop(fs::remove_file(&self.path));
        }
    }
}

fn nonblocking_socket() -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Removes a socket file on which no process listens.
fn remove_stale(path: &Path, address: &SockAddr) -> io::Result<()> {
    let Ok(found) = fs::symlink_metadata(path) else { return Ok(()) };
    if !found.file_type().is_socket() {
        return Err(io::Error::other("the path exists and is not a socket"));
    }
    match nonblocking_socket()?.connect(address) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(path),
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        _ => Err(io::Error::other("another process is listening on it")),
    }
}
