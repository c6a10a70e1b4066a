//! The handler type of this crate's commands. As with the handlers of `admin`, a table entry stores it as `dyn Any`.

use std::any::Any;

use hypercache_command::spec::{AdminHandler, ErasedHandler, Spec};
use hypercache_command::{Call, Flow, ReplyError};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::Session;

use crate::{Admin, Services};

/// What a handler works on.
pub(crate) struct Context<'a> {
    pub call: &'a Call<'a>,
    pub session: &'a mut Session,
    pub node: &'a Services,
    pub admin: &'a dyn Admin,
}

/// What the connection does next, or the error that replaces the reply.
pub type Outcome = Result<Flow, ReplyError>;

/// Reads the arguments (the name is at index 0) and writes the reply.
type Function = fn(&mut Context<'_>, Args<'_>, &mut ReplyWriter) -> Outcome;

/// The code of one command.
pub struct Handler(Function);

impl ErasedHandler for Handler {}

impl Handler {
    pub(crate) const fn new(function: Function) -> Self {
        Self(function)
    }

    /// The handler of an entry, or none if the command is not of this crate.
    pub fn of(spec: &Spec) -> Option<&'static Self> {
        let AdminHandler::Erased(handler) = spec.admin_handler? else { return None };
        (handler as &dyn Any).downcast_ref()
    }

    pub(crate) fn run(&self, cx: &mut Context<'_>, reply: &mut ReplyWriter) -> Outcome {
        (self.0)(cx, cx.call.args, reply)
    }
}

/// Ends a handler with the reply `OK`.
#[inline]
pub fn ok(reply: &mut ReplyWriter) -> Outcome {
    reply.ok();
    Ok(Flow::Continue)
}
