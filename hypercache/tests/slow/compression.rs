//! Value compression together with limits, restarts, replication and backups.

mod damage;
mod fitting;
mod lifetime;
#[cfg(target_os = "linux")]
mod process;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

fn page(number: u64) -> (String, String) {
    let mut random = StdRng::seed_from_u64(!number);
    let rows = (0..12).map(|_| {
        let (id, votes): (u64, u16) = random.random();
        format!("<li class=topic><a href=/forum/thread/{id}>Read the whole discussion</a><span class=votes>{votes}</span></li>")
    });
    (format!("page:{number}"), rows.collect())
}
