//! The counts of waiting clients in `INFO clients`.

use hypercache_command::args::float;
use hypercache_command::spec::{NodeCommand, Run, Timeout};
use hypercache_command_engine::observed::blocks_on_request;
use hypercache_session::parked::Parked;

use crate::NodeState;

impl NodeState {
    /// As `blocked_here`, plus the clients that `CLIENT PAUSE` holds, and those that are blocked on another node.
    pub fn blocked_clients(&self) -> usize {
        let elsewhere = self
            .router
            .as_ref()
            .map_or(0, |router| router.clients_blocked_elsewhere() + self.count_parked(is_forwarded_wait));
        self.blocked_here() + self.pause.held_clients() + elsewhere
    }

    /// The number of this node's clients that are in a blocking command with a timeout.
    pub fn blocked_with_timeout(&self) -> usize {
        self.count_parked(|parked| blocks_on_request(&parked.call()) && has_timeout(parked))
    }

    fn count_parked(&self, counts: impl Fn(&Parked) -> bool) -> usize {
        let parked = self.clients.in_any_order().into_iter().filter_map(|client| client.parked());
        parked.filter(|parked| counts(parked) && parked.while_waiting(|| ()).is_some()).count()
    }
}

fn is_forwarded_wait(parked: &Parked) -> bool {
    matches!(parked.command.spec.run, Run::Node(NodeCommand::Wait | NodeCommand::WaitAof))
        && parked.unserved.is_none()
}

/// It reads the arguments, because the deadline of a forwarded command is known only to the leader.
fn has_timeout(parked: &Parked) -> bool {
    let args = parked.args.view();
    // `WAIT` and `WAITAOF` wait for no key, and end with their timeout.
    let timeout =
        parked.command.spec.timeout.unwrap_or(Timeout::Last).position(args).and_then(|at| args.get(at));
    timeout.is_some_and(|timeout| float(timeout).is_ok_and(|timeout| timeout > 0.0))
}

#[cfg(test)]
mod tests {
    use crate::fixture::Fixture;

    #[test]
    fn a_timeout_of_zero_is_no_timeout() {
        let mut fixture = Fixture::new();
        fixture.raw("XGROUP CREATE s block $ MKSTREAM");
        for command in [
            "BLPOP 1 #",
            "BLMOVE a b LEFT LEFT #",
            "BZMPOP # 1 z MIN COUNT 1",
            "XREAD COUNT 1 BLOCK # STREAMS s 1",
            "XREADGROUP GROUP block 1 BLOCK # STREAMS s >",
            "WAIT 1 #",
        ] {
            for (timeout, expected) in [("0", 0), ("9000", 1)] {
                fixture.raw(&command.replace('#', timeout));
                assert_eq!(
                    (fixture.node.blocked_clients(), fixture.node.blocked_with_timeout()),
                    (1, expected),
                    "{command}"
                );
                fixture.session.unpark();
            }
        }
    }
}
