//! What a failed forward says about whether its commands ran.

use hypercache_cluster::peers::CallError;
use hypercache_cluster::refusal::{Reason, Refusal};
use hypercache_command::ReplyError;
use hypercache_command::error::{Cause, NO_MEMORY, NotRun};
use hypercache_persistence::durability::Uncertain;

/// The reply to a write whose leader did not respond.
const LOST: ReplyError = ReplyError::err(
    "the node that owns the key did not respond; the command may or may not have been executed",
)
.caused_by(Cause::Server)
.with_unknown_outcome();

/// Why a forwarded command has no reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// The command did not run, and never will.
    NotRun(NotRun),
    /// The command did not run, because its store was dropped or is not loaded on that node yet.
    NoStore,
    /// The command may have run. The error is the reply unless the command is safe to repeat.
    Unknown(ReplyError),
    /// Another attempt would fail in the same way.
    Final(ReplyError),
}

impl From<&CallError> for Failure {
    fn from(error: &CallError) -> Self {
        let refusal = match error {
            CallError::Unreachable(_) => return Self::NotRun(NotRun::Unreachable),
            CallError::Lost(_) => return Self::Unknown(LOST),
            CallError::Refused(refusal) => refusal,
        };
        let error = || ReplyError::relayed("ERR", refusal.text.clone());
        match refusal.reason {
            Reason::NotServing => Self::NotRun(NotRun::Unreachable),
            Reason::NoStore => Self::NoStore,
            Reason::NoMemory => Self::Final(NO_MEMORY),
            Reason::NotReplicated => Self::Unknown(error().caused_by(Cause::Server).with_unknown_outcome()),
            Reason::NotPersisted => {
                Self::Unknown(error().caused_by(Cause::WalFailure).with_unknown_outcome())
            }
            Reason::Other | Reason::Unsupported | Reason::Busy => Self::Final(error()),
        }
    }
}

/// The refusal of a batch that has run, but that the WAL or the replicas have not confirmed.
pub fn unacknowledged(uncertain: &Uncertain) -> Refusal {
    let reason =
        if matches!(uncertain, Uncertain::Log(_)) { Reason::NotPersisted } else { Reason::NotReplicated };
    Refusal::new(reason, uncertain.error().text)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hypercache_cluster::NodeId;
    use hypercache_cluster::peers::{Kind, Request};
    use hypercache_cluster::refusal::UNKNOWN_REQUEST;
    use hypercache_cluster::wire::conversation::Responders;
    use hypercache_command::error;
    use hypercache_command_engine::observed::fault::is_server_side;
    use hypercache_persistence_files::log::LogFailure;

    use super::*;
    use crate::merge;

    #[test]
    fn forwarding_failures_are_server_side_also_inside_execabort() {
        let refused = ["the write may be lost", "what was changed may be lost", UNKNOWN_REQUEST]
            .into_iter()
            .map(|text| ReplyError::relayed("ERR", text));
        let relayed = merge::error_of(&merge::written(&error::NO_REPLICAS));
        for error in refused.chain(relayed).chain([LOST, merge::UNREADABLE, Uncertain::Replicas.error()]) {
            assert_eq!(merge::error_of(&merge::written(&error)).unwrap().cause(), error.cause(), "{error}");
            assert!(is_server_side(&error) && is_server_side(&error.aborting_transaction()), "{error}");
        }
        for error in [error::NOT_AN_INTEGER, error::NO_STORE, ReplyError::new("", "OOMPH")] {
            assert!(!is_server_side(&error) && !is_server_side(&error.aborting_transaction()), "{error}");
        }
    }

    #[tokio::test]
    async fn a_node_that_is_still_starting_has_run_nothing() {
        let request = Request { kind: Kind::Forward, body: "".into(), deadline: Duration::ZERO, trace: None };
        let refusal = Responders::default().respond(NodeId(1), request).await.unwrap_err();
        assert_eq!(Failure::from(&CallError::Refused(refusal)), Failure::NotRun(NotRun::Unreachable));
    }

    #[test]
    fn a_forwarded_and_a_local_unacknowledged_write_have_the_same_error() {
        for uncertain in [Uncertain::Replicas, Uncertain::Log(LogFailure("full".to_owned()))] {
            let (refusal, local) = (unacknowledged(&uncertain), uncertain.error());
            let Failure::Unknown(error) = Failure::from(&CallError::Refused(refusal)) else {
                panic!("{local}")
            };
            assert!(
                error == local && error.cause() == local.cause() && error.is_outcome_unknown(),
                "{local}"
            );
        }
    }
}
