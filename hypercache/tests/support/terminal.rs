//! A node whose standard output is a pseudo-terminal.

use std::ffi::CStr;
use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;

use parking_lot::Mutex;

/// The controlling side and the program's side of a new pseudo-terminal.
#[expect(unsafe_code, reason = "the standard library cannot unlock or name a pseudo-terminal")]
pub fn pseudo_terminal() -> (File, File) {
    static NAMING: Mutex<()> = Mutex::new(());
    let open =
        |path: &str| File::options().read(true).write(true).custom_flags(libc::O_NOCTTY).open(path).unwrap();
    let (control, _naming) = (open("/dev/ptmx"), NAMING.lock());
    // SAFETY: the descriptor is open. `ptsname` returns a C string in a static buffer, which the lock protects.
    let name = unsafe {
        assert_eq!([libc::grantpt(control.as_raw_fd()), libc::unlockpt(control.as_raw_fd())], [0, 0]);
        let name = libc::ptsname(control.as_raw_fd());
        assert!(!name.is_null());
        CStr::from_ptr(name).to_str().unwrap()
    };
    (control, open(name))
}
