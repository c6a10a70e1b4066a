//! Refuses the writes that an older node could not replay during a rolling upgrade.

use crate::command::Context;
use crate::command::ReplyError;

const NOT_UPGRADED: ReplyError = ReplyError::err(
    "this command, option or data type is available once every node of the cluster is upgraded",
);

impl Context<'_> {
    /// Fails until every node supports the writes of Redis 8 and Valkey 9, JSON and the sketches. A handler
    /// calls it before its first change. A replay never fails, because a replica can learn the feature level
    /// later than its leader.
    #[inline]
    pub fn require_redis_8(&self) -> Result<(), ReplyError> {
        match self.registry.streams() {
            Some(streams) if !self.replays() && !streams.accepts_redis_8() => Err(NOT_UPGRADED),
            _ => Ok(()),
        }
    }
}
