//! Chance that a seed leads to. All that draws something here does so in the end by `getrandom` of the C library: random numbers, the order of
//! hash tables, the runtime where several tasks could go on. What stands here takes its place in the program that has the tests.

use std::cell::Cell;
use std::fs::File;
use std::io::Read;
use std::sync::OnceLock;

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The variable that has the seed. Without it chance is chance.
pub(super) const SEED: &str = "SIMULATION_SEED";

/// The seed of this process.
pub(super) fn seed() -> Option<u64> {
    static SEED_OF_PROCESS: OnceLock<Option<u64>> = OnceLock::new();
    *SEED_OF_PROCESS.get_or_init(|| std::env::var(SEED).ok()?.parse().ok())
}

fn fill(buffer: &mut [u8]) {
    thread_local! {
        // By thread: which of them is faster must not matter.
        static DRAWN: Cell<u64> = const { Cell::new(0) };
    }
    let Some(seed) = seed() else {
        let read = File::open("/dev/urandom").and_then(|mut source| source.read_exact(buffer));
        return read.expect("the system has random numbers");
    };
    for part in buffer.chunks_mut(8) {
        let drawn = DRAWN.replace(DRAWN.get() + 1);
        part.copy_from_slice(&xxh3_64_with_seed(&drawn.to_le_bytes(), seed).to_le_bytes()[..part.len()]);
    }
}

/// See `getrandom(2)`; never fails. Miri has its own.
#[expect(unsafe_code, reason = "it takes the place of a function of the C library")]
#[cfg_attr(not(miri), unsafe(no_mangle))]
extern "C" fn getrandom(buffer: *mut u8, length: usize, _: u32) -> isize {
    // SAFETY: whoever calls it says that so many bytes may be written there; as they may not have been before, they are first.
    let buffer = unsafe {
        buffer.write_bytes(0, length);
        std::slice::from_raw_parts_mut(buffer, length)
    };
    fill(buffer);
    length.cast_signed()
}
