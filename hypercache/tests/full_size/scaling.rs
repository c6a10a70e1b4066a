//! The time and the extra memory to save and load one value of each type, at two sizes. With `--nocapture`, the test
//! prints the figures of `docs/dev/benchmarks.md`.

use std::fs;
use std::time::Instant;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, text, wire};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::deployment::{deploy, metric, save};
use crate::memory::standalone;
use crate::support::reservations::{MB, accept};
use crate::writes::connect;

const SMALL_BYTES: usize = 20 * MB;
const ELEMENT_BYTES: usize = 1000;
const OVERHEAD_MAX: usize = 32 * MB;
/// Saving or loading ten times the size may take this many times as long. Times below `SECONDS_MIN` are mostly noise.
const TIME_RATIO_MAX: f64 = 25.0;
const SECONDS_MIN: f64 = 0.2;

/// For each type: its name, the command that adds an element, and the command that returns the size. `#` stands for the
/// element's number, `@` for its offset, `$` for its bytes and `%` for its first 16 bytes.
const TYPES: [(&str, &str, &str); 8] = [
    ("string", "SETRANGE k @ $", "STRLEN k"),
    ("list", "RPUSH k $", "LLEN k"),
    ("set", "SADD k $", "SCARD k"),
    ("zset", "ZADD k # $", "ZCARD k"),
    ("hash", "HSET k # $", "HLEN k"),
    ("stream", "XADD k * f $", "XLEN k"),
    ("bloom", "BF.ADD k %", "BF.INFO k"),
    ("cuckoo", "CF.ADD k %", "CF.INFO k"),
];

fn grow(client: &mut Client, kind: &str, template: &str, bytes: usize) {
    match kind {
        // Growing the string in steps would need room for two copies.
        "string" => accept(client, &["SETRANGE", "k", &bytes.to_string(), "."]),
        "bloom" => accept(client, &["BF.RESERVE", "k", "0.01", &(bytes * 2 / 3).to_string()]),
        "cuckoo" => accept(client, &["CF.RESERVE", "k", &(bytes / 3).to_string()]),
        _ => {}
    }
    let (mut random, mut element) = (StdRng::seed_from_u64(1), [0; ELEMENT_BYTES]);
    for first in (0..bytes / ELEMENT_BYTES).step_by(500) {
        let commands = (first..first + 500).map(|number| {
            random.fill(&mut element[..]);
            let words = template.split(' ').map(|word| match word {
                "#" => number.to_string().into_bytes(),
                "@" => (number * ELEMENT_BYTES).to_string().into_bytes(),
                "$" => element.to_vec(),
                "%" => element[..16].to_vec(),
                _ => word.into(),
            });
            wire(&words.collect::<Vec<_>>())
        });
        client.send(commands.collect::<Vec<_>>().concat());
        for reply in (0..500).map(|_| client.reply()) {
            assert!(!matches!(reply, Frame::Error(_)), "{template}: {}", text(&reply));
        }
    }
}

/// Prints one row. Returns the seconds to save and to load.
fn measure((kind, template, read_size): (&str, &str, &str), bytes: usize) -> [f64; 2] {
    let mut seconds = [0.0; 2];
    deploy(standalone(), "none", |nodes, _| {
        let (node, mut client) = (&nodes.cluster[0], connect(&nodes.cluster[0]));
        grow(&mut client, kind, template, bytes);
        let size = client.run(read_size);
        // Waits for a snapshot that the growing WAL has started.
        save(node);
        assert_eq!(client.query("SET changed 1; MEMORY PURGE"), "OK");
        let (data, resident) = (metric(node, "hypercache_memory_used_bytes"), node.resident_bytes() as usize);
        // Resets the peak.
        fs::write(format!("/proc/{}/clear_refs", node.pid()), "5").unwrap();
        let began = Instant::now();
        save(node);
        let (saving, save_peak) = (began.elapsed().as_secs_f64(), node.resident_bytes_max() as usize);

        nodes.crash(0);
        let began = Instant::now();
        nodes.revive(0);
        let (loading, node) = (began.elapsed().as_secs_f64(), &nodes.cluster[0]);
        let peak = save_peak.max(node.resident_bytes_max() as usize);
        assert_eq!(node.client().run(read_size), size, "the {kind} has changed in the restart");
        println!(
            "| {kind} | {} | {} | {} | {saving:.2} | {loading:.2} |",
            data / MB,
            resident / MB,
            peak / MB
        );
        assert!(peak <= resident + OVERHEAD_MAX, "the {kind} took {} MiB more", (peak - resident) / MB);
        seconds = [saving, loading];
    });
    seconds
}

#[test]
fn saving_and_loading_take_linear_time_and_constant_memory() {
    println!("| Type | Data, MiB | Resident, MiB | Peak while saving or loading, MiB | Save, s | Load, s |");
    for kind in TYPES {
        for (small, large) in measure(kind, SMALL_BYTES).into_iter().zip(measure(kind, 10 * SMALL_BYTES)) {
            let is_linear = large <= TIME_RATIO_MAX * small.max(SECONDS_MIN);
            assert!(is_linear, "for a {}, the time grew from {small:.2} to {large:.2} s", kind.0);
        }
    }
}
