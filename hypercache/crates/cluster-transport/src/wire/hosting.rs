//! Moves an incoming connection to the thread of its request handler, if the handler has one.
//!
//! That thread can be blocked for seconds, for example by a script. The peer would then consider this node lost, and
//! report an unknown outcome to its clients. So the cluster's runtime monitors the connection, and sends keepalives
//! while the thread is blocked.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::wire::conversation::InboundConnection;

/// The interval between checks of the thread. Three intervals are shorter than the peer's keepalive timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A connection that runs on another thread.
struct Hosted {
    /// None once shutdown has begun.
    conversation: Option<InboundConnection>,
    /// Wakes its task on that thread.
    waker: Waker,
    /// Whether the task has run since the last check.
    has_run: bool,
}

/// Serves a connection until it closes or `leaving` is cancelled. It moves to the runtime that `home` returns.
pub async fn hold(
    mut conversation: InboundConnection,
    home: impl Future<Output = Handle>,
    leaving: CancellationToken,
) {
    // The peer that opened the connection logs why it closed.
    let home = tokio::select! {
        biased;
        () = leaving.cancelled() => return drop(conversation.shut_down().await),
        home = home => home,
        _ = &mut conversation => return,
    };
    conversation.register_with(&home);
    let hosted = Hosted { conversation: Some(conversation), waker: Waker::noop().clone(), has_run: false };
    let hosted = Arc::new(Mutex::new(hosted));
    let mut held = AbortOnDropHandle::new(home.spawn(run_hosted(Arc::clone(&hosted), leaving)));
    while timeout(CHECK_INTERVAL, &mut held).await.is_err() {
        // If the lock is held, the thread is serving the connection.
        if let Some(mut hosted) = hosted.try_lock() {
            hosted.check();
        }
    }
}

async fn run_hosted(hosted: Arc<Mutex<Hosted>>, leaving: CancellationToken) {
    tokio::select! {
        biased;
        () = leaving.cancelled() => {}
        () = poll_fn(|context| hosted.lock().advance(context)) => return,
    }
    let conversation = hosted.lock().conversation.take();
    if let Some(mut conversation) = conversation {
        drop(conversation.shut_down().await);
    }
}

impl Hosted {
    fn advance(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.has_run = true;
        self.waker.clone_from(context.waker());
        self.conversation.as_mut().map_or(Poll::Ready(()), |open| Pin::new(open).poll(context).map(drop))
    }

    fn check(&mut self) {
        if !std::mem::take(&mut self.has_run)
            && let Some(conversation) = &mut self.conversation
        {
            conversation.send_keepalive(&mut Context::from_waker(&self.waker));
        }
        self.waker.wake_by_ref();
    }
}
