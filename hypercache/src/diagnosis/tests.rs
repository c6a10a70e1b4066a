//! Reports do not wait for the thread that measures, and they show stalled commands.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use crate::admin::fixture::Fixture;
use crate::command::context::Effects;
use crate::command::table::table;
use crate::diagnosis::findings;
use crate::resp::OwnedArgs;
use crate::survey::Survey;

/// Whether `work` ends while the caller keeps `held`.
fn ends_beside<T>(held: T, work: impl FnOnce() + Send) -> bool {
    let (end, ended) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(move || {
            work();
            end.send(()).is_ok()
        });
        let has_ended = ended.recv_timeout(Duration::from_secs(60)).is_ok();
        drop(held);
        has_ended
    })
}

#[test]
fn reports_do_not_wait_for_a_reading_of_the_queues() {
    let mut fixture = Fixture::new();
    for command in ["RPUSH jobs a b c", "LPOP jobs", "LPOP jobs"] {
        fixture.raw(command);
    }
    let (diagnosis, telemetry) = (&fixture.node.diagnosis, &fixture.node.telemetry);
    diagnosis.tick();
    let report = || {
        drop(diagnosis.evidence());
        let page = telemetry.render();
        assert!(page.lines().any(|line| line.starts_with("hypercache_queue_depth{")), "{page}");
    };
    assert!(ends_beside(diagnosis.queues.lock(), report));
}

#[test]
fn a_scrape_does_not_wait_for_the_page_of_an_export() {
    let fixture = Fixture::new();
    let telemetry = &fixture.node.telemetry;
    let ((gate, opened), (arrive, arrived)) = (mpsc::channel::<()>(), mpsc::channel());
    let first = parking_lot::Mutex::new(Some(opened));
    telemetry.collect_on_scrape(Box::new(move |_| {
        let opened = first.lock().take();
        if let Some(opened) = opened {
            arrive.send(()).unwrap();
            opened.recv().unwrap_err();
        }
    }));
    thread::scope(|scope| {
        scope.spawn(|| telemetry.render());
        arrived.recv().unwrap();
        assert!(ends_beside(gate, || drop(telemetry.render())));
    });
}

#[test]
fn a_stall_is_a_finding_that_names_its_cause() {
    const NS: u64 = 45_000_000_000;
    for (effects, cause) in [
        (Effects { lock_wait_ns: NS, ..Effects::default() }, "waiting for a lock"),
        (Effects { eviction_ns: NS, ..Effects::default() }, "reclaiming memory"),
        (Effects::default(), "blocked"),
    ] {
        let (fixture, args) = (Fixture::new(), OwnedArgs::new(["SET"]));
        fixture.node.profiler.stalls.judge(table().resolve(args.view()), &effects, NS, 0);
        let replies = vec![("n1".to_owned(), fixture.node.diagnosis.evidence())];
        let mut found = findings::evaluate(&Survey { replies, missing: Vec::new() }).findings;
        found.retain(|finding| finding.kind == "commands-slow");
        assert_eq!(found.len(), 1);
        let evidence = &found[0].evidence;
        assert!(evidence.starts_with("SET stalled for 45") && evidence.contains(cause), "{evidence}");
    }
}
