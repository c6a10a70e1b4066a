//! Prints what a test's processes wrote, if the test fails.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::io::{Read as _, Seek as _};
use std::path::Path;
use std::sync::Once;

const TAIL_BYTES: u64 = 16 << 10;

thread_local! {
    /// The output of the processes that this thread has dropped. Each test has its own thread.
    static SAVED: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Prints the end of a file if the test is failing, and otherwise saves it in case the test fails later.
pub fn add(title: &str, file: &Path) {
    static HOOK: Once = Once::new();
    let Some(tail) = tail(file).ok().filter(|tail| !tail.is_empty()) else { return };
    let section = format!("\n==== {title} ====\n{tail}");
    if std::thread::panicking() {
        eprint!("{section}");
        return;
    }
    SAVED.with_borrow_mut(|saved| saved.push_str(&section));
    HOOK.call_once(|| {
        let previous = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            previous(panic);
            eprint!("{}", SAVED.try_with(RefCell::take).unwrap_or_default());
        }));
    });
}

fn tail(path: &Path) -> io::Result<String> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    let start = file.metadata()?.len().saturating_sub(TAIL_BYTES);
    file.seek(io::SeekFrom::Start(start))?;
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).split_inclusive('\n').skip(usize::from(start > 0)).collect())
}
