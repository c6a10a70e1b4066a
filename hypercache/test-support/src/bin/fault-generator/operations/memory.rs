//! Commands that need far more memory than their size suggests, and memory that becomes free again.

use std::thread;
use std::time::Duration;

use hypercache_resp::frame::Frame;

use crate::cold::{Change, Changed, Edit};
use crate::connection::{Connection, Pipeline, code, error_in};
use crate::ledger::{Outcome, Span, Write};
use crate::load::REFUSALS;
use crate::operations::Trait;
use crate::run::{Run, ensure};
use crate::shape::MB;
use crate::{checks, cold};

/// Runs each argument as a command, and returns the replies as `EXEC` does.
const SCRIPT: &str = "
local replies = {}
for index, command in ipairs(ARGV) do
  local words = {}
  for word in command:gmatch('%S+') do words[#words + 1] = word end
  replies[index] = redis.pcall(unpack(words))
end
return replies";

const BURST_VALUE_BYTES: u64 = 4000;
const LARGE_VALUES: u64 = 12;

pub fn cold_transaction(run: &Run<'_>, node: usize, _: Duration) {
    change_cold_keys(run, node, Change::Small, false);
}

pub fn cold_script(run: &Run<'_>, node: usize, _: Duration) {
    change_cold_keys(run, node, Change::Small, true);
}

pub fn cold_rename(run: &Run<'_>, node: usize, _: Duration) {
    change_cold_keys(run, node, Change::Move, run.scenario.seed.is_multiple_of(2));
}

pub fn cold_expand(run: &Run<'_>, node: usize, _: Duration) {
    change_cold_keys(run, node, Change::Expand, run.scenario.seed.is_multiple_of(2));
}

fn change_cold_keys(run: &Run<'_>, node: usize, change: Change, is_script: bool) {
    let (scenario, cold) = (run.scenario, &run.fill().cold);
    let edits: Vec<_> = (0..cold.count).map(|number| change.edit(number)).collect();
    // No key is evicted while a transaction or script runs.
    let may_refuse = |edit: &Edit| {
        let adds_data = change == Change::Expand || edit.is_copy() || scenario.has(Trait::Expands);
        scenario.shape.refuses() || scenario.shape.evicts() && adds_data
    };
    // Nor does a script get room in the process, of which a node under pressure has little.
    let may_reach_process_limit = is_script && run.fill().causes_pressure;
    // Nothing is evicted on a replica for a large write, whether that is a script or a transaction.
    let may_reach_replica_limit = scenario.shape.factor > 1 && run.fill().causes_pressure;
    let sent = run.wait("operation", || {
        let (node, start) = (run.reachable(node), run.now());
        let replies = run.load.unless_paused(|| send(&mut run.connect(node), &edits, is_script));
        let (replies, span) = (replies.ok_or("the load is paused")?, Span { start, end: run.now() });
        if let Err(error) = &replies {
            run.note(&format!("the change of the cold keys got: {error}"));
            checks::client_error(run, node, "the change of the cold keys", span, error);
            ensure(code(error) == "OOM" || !REFUSALS.contains(&code(error)), || error.clone())?;
        }
        Ok((replies, span))
    });
    let Some((replies, span)) = sent else { return };
    let may_be_missing =
        scenario.shape.evicts() || scenario.has(Trait::Erases) || !scenario.guarantees_data();
    let outcome = |(number, edit): (usize, &Edit)| match replies.as_ref().map(|it| error_in(&it[number])) {
        // A script may be refused after its first writes.
        Err(error) if code(error) == "OOM" && !is_script => Outcome::Refused,
        Err(_) => Outcome::Unknown,
        Ok(None) => Outcome::Acknowledged,
        Ok(Some(error)) => {
            let problem =
                || format!("{}, command {} of {}, got: {error}", edit.write, number + 1, edits.len());
            match code(&error) {
                "OOM" if may_refuse(edit) => {}
                "OOM" if may_reach_process_limit && error.contains("node.memory_limit") => {}
                "OOM" if may_reach_replica_limit && error.contains("a replica has free") => {}
                "OOM" => run.fail("out-of-memory", &problem()),
                "MISCONF" if scenario.has(Trait::BreaksDisk) => {}
                _ if may_be_missing && error.contains("no such key") => {}
                _ => run.fail("undocumented-error", &problem()),
            }
            Outcome::Refused
        }
    };
    let writes: Vec<_> = edits.iter().enumerate().map(|it| Write { span, outcome: outcome(it) }).collect();
    let done = writes.iter().filter(|write| write.outcome == Outcome::Acknowledged).count();
    run.note(&format!("{done} of {} cold keys were changed; error: {:?}", edits.len(), replies.err()));
    let is_atomic = !may_reach_process_limit && !may_reach_replica_limit && !edits.iter().any(may_refuse);
    cold.changed.get_or_init(|| Changed { change, writes, is_atomic });
}

/// Returns one reply for each edit.
fn send(connection: &mut Connection, edits: &[Edit], is_script: bool) -> Result<Vec<Frame>, String> {
    let (mut pipeline, writes) = (Pipeline::default(), edits.iter().map(|edit| edit.write.as_str()));
    if is_script {
        let [key, _] = cold::names(0);
        pipeline.begin("EVAL", 3 + edits.len());
        [SCRIPT, "1", &key].into_iter().chain(writes).for_each(|word| pipeline.argument(word.as_bytes()));
    } else {
        // In one pipeline, the commands would run even if `MULTI` were refused.
        connection.run("MULTI")?;
        writes.chain(["EXEC"]).for_each(|command| pipeline.push(command));
    }
    let mut replies = connection.replies(&pipeline)?;
    match replies.pop() {
        Some(Frame::Array(replies)) if replies.len() == edits.len() => {
            refusal_of_all(&replies).map_or(Ok(replies), Err)
        }
        last => {
            Err(replies.iter().chain(&last).find_map(error_in).unwrap_or(format!("the reply is {last:?}")))
        }
    }
}

/// As in Redis, a script runs although too few replicas are in sync, and each of its writes is refused. Returns that
/// refusal, unless one of the writes has succeeded.
fn refusal_of_all(replies: &[Frame]) -> Option<String> {
    let errors: Vec<_> = replies.iter().map(error_in).collect::<Option<_>>()?;
    errors.into_iter().find(|error| code(error) == "NOREPLICAS")
}

/// The fill has left a little room. Keys with the duration as their TTL take it, and give it back.
pub fn expiring_burst(run: &Run<'_>, node: usize, duration: Duration) {
    let mut connection = run.connect(node);
    let accepts_writes = |connection: &mut Connection, when: &str| {
        let write = || connection.run("INCR resumed").map_err(|error| format!("{when}, INCR gets: {error}"));
        run.wait("refusal", write).is_some()
    };
    if !accepts_writes(&mut connection, "after keys were deleted") {
        return;
    }
    let is_refused = (0..run.scenario.shape.limit_mb * MB / BURST_VALUE_BYTES).any(|number| {
        let mut set = Pipeline::default();
        let (key, ttl) = (format!("burst:{number}"), duration.as_millis().max(1).to_string());
        let value = run.fill().strings.values.get(number, BURST_VALUE_BYTES);
        set.begin("SET", 4);
        [key.as_bytes(), &value, b"PX", ttl.as_bytes()].into_iter().for_each(|word| set.argument(word));
        connection.all_succeed(&set).is_err_and(|error| code(&error) == "OOM")
    });
    if !is_refused {
        return run.fail("operation", "the burst has not filled the store; give it a longer duration");
    }
    thread::sleep(duration);
    accepts_writes(&mut connection, "after the burst has expired");
}

/// The values exist one at a time, and add up to the memory limit. The final restart replays them.
pub fn large_values(run: &Run<'_>, node: usize, _: Duration) {
    let value = vec![b'x'; (run.scenario.shape.limit_mb * MB / LARGE_VALUES) as usize];
    run.load.paused(|| {
        for number in 0..LARGE_VALUES {
            let (mut writes, key) = (Pipeline::default(), format!("large:{number}"));
            writes.begin("SET", 2);
            [key.as_bytes(), &value].into_iter().for_each(|word| writes.argument(word));
            writes.push(&format!("DEL {key}"));
            run.wait("operation", || run.connect(node).all_succeed(&writes));
        }
    });
}

/// Without writes, values expand only as far as they fit, so the data check allows no eviction.
pub fn swap_uncompressed(run: &Run<'_>, node: usize, duration: Duration) {
    run.load.paused(|| {
        for setting in ["no", "auto"] {
            run.operate(|| {
                run.connect(node).run(&format!("SWAPDB 0 1; CONFIG SET value-compression {setting}"))
            });
            thread::sleep(duration);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_replicas_is_a_refusal_only_if_no_write_has_succeeded() {
        let [short, full] = ["NOREPLICAS too few", "OOM full"].map(|text| Frame::Error(text.into()));
        assert_eq!(refusal_of_all(&[full.clone(), short.clone()]).as_deref(), Some("NOREPLICAS too few"));
        assert_eq!(refusal_of_all(&[short, Frame::Integer(1)]), None);
        assert_eq!(refusal_of_all(&[full]), None);
    }
}
