use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::keyspace::setup::Setup;

use super::*;

#[test]
fn the_keys_of_job_libraries_are_recognized() {
    for (hint, keys) in [
        (Hint::Queue, "celery celery\x06\x163 queue:default queue:logs rq:queue:results bull:history:wait"),
        (Hint::Queue, "bull:a:prioritized resque:queue:mail events:queue emailQueue queues:default q1"),
        (Hint::Delayed, "schedule bull:a:delayed rq:scheduled:default delayed_jobs queues:default:delayed"),
        (Hint::Failed, "dead bull:events:failed rq:failed:queue orders:dlq dead_letter_queue"),
        (Hint::Processing, "rq:wip:default rq:queue:default:intermediate jobs:processing"),
        (Hint::Retry, "retry retry_queue"),
        (Hint::Done, "bull:a:completed rq:finished:jobs rq:results:17 queue:done"),
        (Hint::Record, "bull:queue:events bull:a:7:logs unacked_index"),
        (
            Hint::Lookalike,
            "bull:queue:marker queues:default:notify pool:connections login:failed failed_logins",
        ),
        (Hint::None, "emails user:17:friends"),
    ] {
        keys.split(' ').for_each(|key| assert_eq!(Name::of(key.as_bytes()).hint, hint, "{key}"));
    }
    for (hint, keys) in [
        (Hint::Lock, "lock:report unacked_mutex reportLock redlock:7"),
        (Hint::Lease, "leader:lock"),
        (Hint::Lease, "cron:lock:report"),
        (Hint::Lookalike, "dedup:lock:7 idempotency:9"),
        (Hint::None, "block:7 clock page:home"),
    ] {
        keys.split(' ').for_each(|key| assert_eq!(Name::of_lock(key.as_bytes()).hint, hint, "{key}"));
    }
}

#[test]
fn one_shot_keys_and_timelines_do_not_keep_slow_queues_out() {
    for seed in 0..3 {
        let (keyspace, tracker) = (Keyspace::new(1, Setup::plain(HashSeed(seed))), Tracker::default());
        let note = |key: &str, events: &[Event<'_>], now| {
            events
                .iter()
                .for_each(|event| tracker.note(keyspace.hashed(key.as_bytes()), ("list", *event), None, now));
        };
        for second in 0..30 {
            for n in 0..1000 {
                let now = 1_000_000 + second * 1000 + n;
                note(&format!("rpc:{second}-{n}"), &[Event::Awaited, Event::Added(1), Event::Popped(1)], now);
                note(&format!("wall:{n}"), &[Event::Added(1), Event::Trimmed(1)], now);
                if second >= 3 && n % 100 == 0 {
                    note(&format!("queue:{n}"), &[Event::Added(1)], now);
                    note(&format!("emails{}", n / 100), &[Event::Added(1)], now);
                }
            }
        }
        let (mut records, mut queues) = (0, 0);
        tracker.retain(|_, it| {
            records += 1;
            queues += usize::from(matches!(it.key[0], b'q' | b'e') && it.added >= 5);
            true
        });
        assert_eq!((records, queues), (STRIPES * RECORDS, 20), "seed {seed}");
    }
}
