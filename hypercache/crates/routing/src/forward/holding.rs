//! The executor that keeps a change of leader from failing a forwarded command.

use hypercache_client::Session;
use hypercache_command::error::{LOADING, NOT_LED};
use hypercache_command::{Call, Execution, ReplyError};
use hypercache_engine::Executor;
use hypercache_protocol::resp::ReplyWriter;

use crate::routed::held;

/// Holds a command that did not run because its partition is changing its leader. The next leader runs it, so the
/// client sees no error and none is counted.
pub struct Holding<E>(pub E);

impl<E: Executor> Executor for Holding<E> {
    fn execute(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        match self.0.execute(call, session, reply) {
            Err(error) if error == NOT_LED || error == LOADING => Ok(held()),
            result => result,
        }
    }
}
