//! Group commit: the writes of a thread's ready tasks share one WAL write, and one message to each replica.

use std::cell::Cell;
use std::future::poll_fn;
use std::task::Poll;

/// After this many consecutive groups of one task, a thread stops polling its sockets for more.
const SINGLES_MAX: u8 = 8;

thread_local! {
    /// The tasks in the group that is forming.
    static MEMBERS: Cell<u8> = const { Cell::new(0) };
    /// The consecutive groups of one task.
    static SINGLES: Cell<u8> = const { Cell::new(0) };
}

/// Lets the thread's other ready tasks run. While it has concurrent writers, that includes the requests that have
/// arrived since it polled its sockets, which costs a system call.
pub async fn yield_to_writers() {
    MEMBERS.set(MEMBERS.get().saturating_add(1));
    if SINGLES.get() < SINGLES_MAX {
        tokio::task::yield_now().await;
    } else {
        let mut has_yielded = false;
        poll_fn(|context| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }
    match MEMBERS.take() {
        // Another member has resumed first.
        0 => {}
        1 => SINGLES.set(SINGLES.get().saturating_add(1)),
        _ => SINGLES.set(0),
    }
}
