//! The routing of `WAIT` and `WAITAOF`. Each leader counts the replicas of its own partitions, and the lowest count is the reply.

use hypercache_command::spec::{NodeCommand, Run};
use hypercache_command::{Command, ReplyError};
use hypercache_resp::{Args, OwnedArgs};

use crate::plan::{Anchor, Part, Planner, parts_for};

pub fn is_wait(command: &Command) -> bool {
    matches!(command.spec.run, Run::Node(NodeCommand::Wait | NodeCommand::WaitAof))
}

impl Planner<'_> {
    /// The parts of a `WAITAOF`. The client may have written to any store, so every leader syncs its own WAL. Only the leaders
    /// of the selected store wait for replicas and count them.
    pub(super) fn wait_aof_parts(&self, args: Args<'_>, store: usize) -> Result<Vec<Part>, ReplyError> {
        let (selected, all) = (self.leaders(Some(store))?, self.leaders(None)?);
        let local_only =
            OwnedArgs::new(args.iter().enumerate().map(|(at, arg)| if at == 2 { b"0" } else { arg }));
        let others = all.difference(&selected).map(|node| Part {
            requests: vec![local_only.clone()],
            positions: vec![0],
            ..Part::new(Some(*node), Anchor::Node)
        });
        let others: Vec<Part> = others.collect();
        Ok(parts_for(selected).into_iter().chain(others).collect())
    }
}
