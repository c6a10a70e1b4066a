//! Client-side caching over real connections.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{TestNode, text, wait_until, wire};

use crate::support::tracking::{shown, tracker};

/// A client that caches each read until it is invalidated ends up with the server's values.
#[test]
fn a_tracking_cache_never_keeps_a_stale_value() {
    const KEYS: usize = 8;
    let node = TestNode::start();
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..3 {
            let (node, stop) = (&node, &stop);
            scope.spawn(move || {
                let mut writer = node.client();
                for n in 0..6000_usize {
                    let key = format!("k{}", n % KEYS);
                    let line = match n % 11 {
                        0 => format!("DEL {key}"),
                        5 => format!("SET {key} {n} PX 1"),
                        7 => format!("RENAME k{} {key}", (n + 3) % KEYS),
                        _ => format!("INCRBY {key} {n}"),
                    };
                    writer.run(&line);
                }
                stop.store(true, SeqCst);
            });
        }
        scope.spawn(|| {
            let mut reader = tracker(&node, "");
            let mut cache = vec![None::<String>; KEYS];
            let mut reads = 0_u32;
            let forget = |cache: &mut Vec<Option<String>>, message: &Frame| {
                let invalidation = shown(message);
                let key =
                    invalidation.strip_prefix("invalidate k").unwrap_or_else(|| panic!("{invalidation}"));
                cache[key.parse::<usize>().unwrap()] = None;
            };
            while !stop.load(SeqCst) || reads < 1000 {
                let key = reads as usize % KEYS;
                reads += 1;
                reader.send(wire(&["GET", &format!("k{key}")]));
                loop {
                    match reader.reply() {
                        message @ Frame::Push(_) => forget(&mut cache, &message),
                        value => break cache[key] = Some(text(&value)),
                    }
                }
            }
            // The reply to a later command follows every invalidation that was in flight.
            let mut fresh = node.client();
            wait_until("cache and store agree", || {
                reader.send(wire(&["PING"]));
                while let message @ Frame::Push(_) = reader.reply() {
                    forget(&mut cache, &message);
                }
                let agree = |(key, cached): (usize, &Option<String>)| {
                    cached.as_ref().is_none_or(|cached| *cached == fresh.text(&format!("GET k{key}")))
                };
                cache.iter().enumerate().all(agree)
            });
        });
    });
}
