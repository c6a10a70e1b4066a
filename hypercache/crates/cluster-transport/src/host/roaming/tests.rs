use std::thread;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

use super::*;
use crate::host::Host;

/// It runs nothing outside `block_on`.
fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

impl RoamingTasks {
    /// Calls from the current runtime until a visit has begun.
    pub(crate) fn visit(self: &Arc<Self>) {
        while self.home.lock().visit.is_none() {
            self.run_here(|| {});
        }
    }
}

#[tokio::test]
async fn no_wake_up_is_lost_between_concurrent_callers() {
    let tasks = RoamingTasks::start(&Handle::current());
    let (requests, mut received) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
    tasks.spawn(async { panic!("this ends no other task") });
    tasks.spawn(async move {
        while let Some(answer) = received.recv().await {
            answer.send(()).unwrap();
        }
    });
    let callers = [(); 3].map(|()| Host::start(thread::Builder::new()).unwrap());
    let calling = callers.iter().map(|caller| {
        let (tasks, requests) = (Arc::clone(&tasks), requests.clone());
        caller.runtime.spawn(async move {
            for number in 0..3000 {
                let (answer, answered) = oneshot::channel();
                let wake = || requests.send(answer).unwrap();
                if number % 3 == 0 {
                    wake()
                } else {
                    tasks.run_here(wake)
                }
                answered.await.unwrap();
            }
        })
    });
    let all = futures_util::future::try_join_all(calling);
    tokio::time::timeout(Duration::from_secs(120), all).await.unwrap().unwrap();
}

#[test]
fn a_task_runs_on_its_caller_until_it_returns_to_the_base() {
    let (base, caller) = (runtime(), runtime());
    let (tasks, (steps, mut done)) = (RoamingTasks::start(base.handle()), mpsc::unbounded_channel());
    let own = Arc::clone(&tasks);
    caller.block_on(async {
        tasks.visit();
        tasks.spawn(async move {
            steps.send("short").unwrap();
            own.return_to_base().await;
            steps.send("long").unwrap();
        });
        tasks.run_here(|| {});
        assert_eq!(done.try_recv(), Ok("short"));
        tokio::task::yield_now().await;
        tasks.run_here(|| {});
    });
    assert!(done.is_empty() && tasks.home.lock().visit.is_none());
    assert_eq!(base.block_on(done.recv()), Some("long"));
}

#[test]
fn a_visit_ends_with_its_runtime_and_the_tasks_end_with_the_base() {
    let (base, caller) = (runtime(), runtime());
    let (tasks, (mut sender, receiver)) = (RoamingTasks::start(base.handle()), oneshot::channel::<()>());
    tasks.spawn(receiver.map(drop));
    caller.block_on(async { tasks.visit() });
    drop(caller);
    assert!(tasks.home.lock().visit.is_none() && !sender.is_closed());
    drop(base);
    assert!(sender.closed().now_or_never().is_some());
}
