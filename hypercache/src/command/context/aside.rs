//! What few commands bring beside their arguments, or leave behind beside their replies and changes.

use std::sync::Arc;

use crate::command::Context;
use crate::command::context::Garbage;
use crate::command::context::Wait;
use crate::command::context::events::overwrite::Overwrite;
use crate::keyspace::lag::Lags;
use crate::store::events::Notices;
use crate::value::Value;

/// What a command brings and leaves behind. Hardly any leaves something, so its context has this behind a pointer.
#[derive(Debug, Default)]
pub struct Aside {
    /// The buffer that the command has arrived in, if what it writes may be kept there.
    pub arrival: Option<Arc<Vec<u8>>>,
    /// What the command waits for, if it does.
    pub wait: Option<Wait>,
    /// What happened to keys, as far as somebody is interested in it: to be passed on while the locks are still held.
    pub notices: Notices,
    /// A replaced value whose events are not in `notices` yet.
    pub(super) overwrite: Option<Overwrite>,
    /// How late expired keys were met, if any were.
    pub lags: Option<Lags>,
    /// What takes long to drop: to be dropped where that disturbs nobody.
    pub garbage: Garbage,
}

impl Context<'_> {
    /// Takes what the command has left behind, if it has. What is not taken is dropped with the context, after its locks.
    #[inline]
    pub fn take_aside(&mut self) -> Option<Box<Aside>> {
        self.aside.take()
    }

    /// Lets long strings be kept in the buffer that the command has arrived in, instead of being copied.
    pub fn keep_in(&mut self, arrival: &Arc<Vec<u8>>) {
        self.aside().arrival = Some(Arc::clone(arrival));
    }

    pub(super) fn aside(&mut self) -> &mut Aside {
        self.aside.get_or_insert_default()
    }

    /// Drops a value, or puts it aside where that takes long.
    #[inline]
    pub fn discard_value(&mut self, value: Value) {
        if value.view().takes_long_to_drop() {
            self.aside().garbage.add(value);
        }
    }
}
