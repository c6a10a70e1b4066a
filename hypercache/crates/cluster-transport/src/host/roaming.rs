//! Tasks that run on the thread that gives them work, so that no other thread has to wake up.
//!
//! One thread at a time polls the tasks. A caller of `run_here` does so itself. Any other event wakes their *home*, the
//! runtime that their sockets are registered with. That is a *base* runtime, except during a *visit* to a frequent
//! caller. A caller's thread may block for seconds, so the base ends the visit when that thread stops polling.

#[cfg(test)]
mod tests;

use std::future::{Future, poll_fn};
use std::mem;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::{AcqRel, Acquire};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::task::{ArcWake, AtomicWaker, waker_ref};
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

/// How often the base checks a visit. A blocked thread delays the tasks for up to twice as long.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// A visit begins after this many calls that are less than `CHECK_INTERVAL` apart. Moving the sockets costs more than
/// fewer calls would save.
const CALLS_BEFORE_VISIT: u32 = 8;
/// The polls before a thread returns to its own work, and leaves the rest to the home.
const ROUNDS: usize = 4;

/// A task has been woken since the last poll began.
const WOKEN: u8 = 1;
/// A caller, or a visited runtime, is polling the tasks.
const RUNS_AWAY: u8 = 2;
/// The base is polling them.
const RUNS_ON_BASE: u8 = 4;

type Task = BoxFuture<'static, ()>;

/// A set of tasks that any thread can poll. Their timers and the tasks that they spawn belong to the base, and they are
/// cancelled when it stops.
#[derive(derive_more::Debug)]
#[debug("RoamingTasks")]
pub struct RoamingTasks {
    base: Handle,
    base_waker: AtomicWaker,
    /// `WOKEN`, and at most one of the other flags.
    state: AtomicU8,
    /// Polls all tasks. None once the base has stopped.
    tasks: Mutex<Option<Task>>,
    spawned: mpsc::UnboundedSender<Task>,
    home: Mutex<Home>,
    /// Notified when a visit begins or ends.
    moved: Notify,
}

struct Home {
    visit: Option<Visit>,
    /// The number of the latest visit.
    visits: u64,
    /// The calls that count towards the next visit, and the time of the last one.
    calls: u32,
    called_at: Instant,
}

struct Visit {
    runtime: Handle,
    /// Wakes the `Visitor`.
    waker: Waker,
    /// Since the last check, the runtime has polled the `Visitor`.
    has_polled: bool,
    /// Since the last check, it has called `run_here`.
    has_called: bool,
}

impl RoamingTasks {
    pub fn start(base: &Handle) -> Arc<Self> {
        let (spawned, arrivals) = mpsc::unbounded_channel();
        let tasks = Arc::new(Self {
            base: base.clone(),
            base_waker: AtomicWaker::new(),
            state: AtomicU8::new(WOKEN),
            // The budget would be that of the calling task, and its runtime would have to resume them.
            tasks: Mutex::new(Some(Box::pin(tokio::task::unconstrained(run_all(arrivals))))),
            spawned,
            home: Mutex::new(Home { visit: None, visits: 0, calls: 0, called_at: Instant::now() }),
            moved: Notify::new(),
        });
        base.spawn(Base(Arc::clone(&tasks)).run());
        base.spawn(Arc::clone(&tasks).check_visits());
        tasks
    }

    /// Adds a task. It must not block, and must await `return_to_base` before a long computation.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // The panic hook logs any panic.
        drop(self.spawned.send(Box::pin(AssertUnwindSafe(task).catch_unwind().map(drop))));
    }

    /// Calls `wake`, and polls the tasks that it wakes, unless another thread is polling. Call it on a runtime, on a
    /// thread of normal priority that holds no lock.
    pub fn run_here(self: &Arc<Self>, wake: impl FnOnce()) {
        self.poll(RUNS_AWAY, wake);
        let (runtime, mut home) = (Handle::current(), self.home.lock());
        if let Some(visit) = &mut home.visit {
            visit.has_called |= visit.runtime.id() == runtime.id();
            return;
        }
        let now = Instant::now();
        let is_frequent = now - mem::replace(&mut home.called_at, now) < CHECK_INTERVAL;
        home.calls = if is_frequent { home.calls + 1 } else { 1 };
        if home.calls >= CALLS_BEFORE_VISIT {
            let waker = Waker::noop().clone();
            home.visit = Some(Visit { runtime: runtime.clone(), waker, has_polled: false, has_called: true });
            home.visits += 1;
            let visitor = Visitor { tasks: Arc::clone(self), number: home.visits };
            drop(home);
            self.moved.notify_waiters();
            runtime.spawn(poll_fn(move |context| visitor.poll(context)));
        }
    }

    /// Whether a task has been woken, and waits for the home to poll it.
    pub fn is_waiting(&self) -> bool {
        self.state.load(Acquire) == WOKEN
    }

    /// Ends any visit, and resumes the calling task on the base.
    pub async fn return_to_base(&self) {
        poll_fn(|context| {
            self.end_visit_if(|_| true);
            if self.state.load(Acquire) & RUNS_ON_BASE != 0 {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }

    /// Reports the home, now and whenever it changes.
    pub async fn follow_home(self: Arc<Self>, report: impl Fn(Handle)) {
        loop {
            let moved = self.moved.notified();
            let home = self.home.lock().visit.as_ref().map_or(&self.base, |visit| &visit.runtime).clone();
            report(home);
            moved.await;
        }
    }

    fn poll(self: &Arc<Self>, runs: u8, wake: impl FnOnce()) {
        let claimed =
            self.state.try_update(AcqRel, Acquire, |state| (state <= WOKEN).then_some(state | runs));
        wake();
        if claimed.is_err() {
            // The thread that is polling checks `WOKEN` before it stops.
            return;
        }
        for _ in 0..ROUNDS {
            if self.state.compare_exchange(runs, 0, AcqRel, Acquire).is_ok() {
                return;
            }
            self.state.swap(runs, AcqRel);
            if let Some(tasks) = &mut *self.tasks.lock() {
                let _on_base = self.base.enter();
                let _never_ready = tasks.as_mut().poll(&mut Context::from_waker(&waker_ref(self)));
            }
        }
        if self.state.fetch_and(WOKEN, AcqRel) & WOKEN != 0 {
            self.wake_home();
        }
    }

    fn wake_home(&self) {
        let visitor = self.home.lock().visit.as_ref().map(|visit| visit.waker.clone());
        visitor.map_or_else(|| self.base_waker.wake(), Waker::wake);
    }

    /// Ends a visit to a runtime that is blocked, or has no more work for the tasks.
    async fn check_visits(self: Arc<Self>) {
        let is_active =
            |visit: &mut Visit| mem::take(&mut visit.has_polled) && mem::take(&mut visit.has_called);
        loop {
            let moved = self.moved.notified();
            if self.home.lock().visit.is_none() {
                moved.await;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
            self.end_visit_if(|home| home.visit.as_mut().is_some_and(|visit| !is_active(visit)));
        }
    }

    fn end_visit_if(&self, is_over: impl FnOnce(&mut Home) -> bool) {
        let mut home = self.home.lock();
        if !is_over(&mut home) {
            return;
        }
        home.calls = 0;
        let Some(visit) = home.visit.take() else { return };
        drop(home);
        self.moved.notify_waiters();
        // The visitor may have been woken, and will now end without polling.
        self.base_waker.wake();
        visit.waker.wake();
    }
}

impl ArcWake for RoamingTasks {
    fn wake_by_ref(tasks: &Arc<Self>) {
        if tasks.state.fetch_or(WOKEN, AcqRel) == 0 {
            tasks.wake_home();
        }
    }
}

fn run_all(mut arrivals: mpsc::UnboundedReceiver<Task>) -> impl Future<Output = ()> {
    let mut tasks = FuturesUnordered::new();
    poll_fn(move |context| {
        while let Poll::Ready(Some(task)) = arrivals.poll_recv(context) {
            tasks.push(task);
        }
        while tasks.poll_next_unpin(context) == Poll::Ready(Some(())) {}
        Poll::Pending
    })
}

/// Polls the tasks on the base, and cancels them when it stops.
struct Base(Arc<RoamingTasks>);

impl Base {
    async fn run(self) {
        poll_fn(|context| {
            self.0.base_waker.register(context.waker());
            self.0.poll(RUNS_ON_BASE, || {});
            Poll::<()>::Pending
        })
        .await;
    }
}

impl Drop for Base {
    fn drop(&mut self) {
        let tasks = self.0.tasks.lock().take();
        drop(tasks);
    }
}

/// Polls the tasks on a visited runtime, and ends the visit if that runtime stops.
struct Visitor {
    tasks: Arc<RoamingTasks>,
    number: u64,
}

impl Visitor {
    fn poll(&self, context: &Context<'_>) -> Poll<()> {
        let mut home = self.tasks.home.lock();
        let is_current = home.visits == self.number;
        let Some(visit) = home.visit.as_mut().filter(|_| is_current) else { return Poll::Ready(()) };
        visit.has_polled = true;
        visit.waker.clone_from(context.waker());
        drop(home);
        self.tasks.poll(RUNS_AWAY, || {});
        Poll::Pending
    }
}

impl Drop for Visitor {
    fn drop(&mut self) {
        self.tasks.end_visit_if(|home| home.visits == self.number);
    }
}
