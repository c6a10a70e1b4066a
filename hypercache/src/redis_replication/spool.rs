//! Temporary files for RDB transfers.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Creates a file without a name in the data directory or, if that is not possible, in the system's temporary one.
pub(super) fn create(data_dir: &Path) -> io::Result<File> {
    let create_in = |directory: &Path| {
        let path = directory.join(format!("sync-{:016x}.tmp", rand::random::<u64>()));
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
        std::fs::remove_file(path).map(|()| file)
    };
    create_in(data_dir).or_else(|_| create_in(&std::env::temp_dir())).map_err(|error: io::Error| {
        io::Error::other(format!("cannot create a temporary file in {}: {error}", data_dir.display()))
    })
}
