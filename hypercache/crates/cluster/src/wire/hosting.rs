//! Where a conversation is held: on the thread of whoever answers its requests, if that has one.
//!
//! Such a thread may be held up for seconds, by a script for instance. The other node would take this one for lost, and tell clients that nobody knows
//! what became of their commands. So the cluster's runtime keeps an eye on the conversation, and gives signs of life in its place.

use std::future::Future;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::task::Poll;
use std::task::Waker;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::wire::conversation::Conversation;

/// Time between two looks whether the thread goes on. Three of them are less than another node waits for a sign of life.
const LOOK: Duration = Duration::from_millis(500);

/// A conversation on another thread.
struct Hosted {
    /// None once it takes its leave.
    conversation: Option<Conversation>,
    /// Of its task there.
    waker: Waker,
    /// Whether that has run since the last look.
    has_run: bool,
}

/// Holds a conversation until it ends or the node is `leaving`: here at first, and at `home` once there is one.
pub async fn hold(
    mut conversation: Conversation,
    home: impl Future<Output = Handle>,
    leaving: CancellationToken,
) {
    // How a connection ends is told by who has opened it.
    let home = tokio::select! {
        biased;
        () = leaving.cancelled() => return drop(conversation.take_leave().await),
        home = home => home,
        _ = &mut conversation => return,
    };
    conversation.listen_on(&home);
    let hosted = Hosted { conversation: Some(conversation), waker: Waker::noop().clone(), has_run: false };
    let hosted = Arc::new(Mutex::new(hosted));
    let mut held = AbortOnDropHandle::new(home.spawn(go_on(Arc::clone(&hosted), leaving)));
    while timeout(LOOK, &mut held).await.is_err() {
        // Who has the lock is at work on the conversation.
        if let Some(mut hosted) = hosted.try_lock() {
            hosted.look();
        }
    }
}

async fn go_on(hosted: Arc<Mutex<Hosted>>, leaving: CancellationToken) {
    tokio::select! {
        biased;
        () = leaving.cancelled() => {}
        () = poll_fn(|context| hosted.lock().advance(context)) => return,
    }
    let conversation = hosted.lock().conversation.take();
    if let Some(mut conversation) = conversation {
        drop(conversation.take_leave().await);
    }
}

impl Hosted {
    fn advance(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.has_run = true;
        self.waker.clone_from(context.waker());
        self.conversation.as_mut().map_or(Poll::Ready(()), |open| Pin::new(open).poll(context).map(drop))
    }

    fn look(&mut self) {
        if !std::mem::take(&mut self.has_run)
            && let Some(conversation) = &mut self.conversation
        {
            conversation.give_sign_of_life(&mut Context::from_waker(&self.waker));
        }
        self.waker.wake_by_ref();
    }
}
