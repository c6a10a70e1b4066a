//! Temporary client rules that are set while other operations interrupt the nodes.

use std::time::Duration;

use crate::ledger::{Expected, Outcome, Span, Write};
use crate::run::{Run, ensure};

/// Delays the whole load for the duration, which must not fail, repeat or reorder a command. Also denies a prefix, which every
/// member must still refuse at the end.
pub fn limit(run: &Run<'_>, node: usize, duration: Duration) {
    let seconds = duration.as_secs().max(1);
    let set = run.operate(|| {
        let (mut connection, start) = (run.connect(run.reachable(node)), run.now());
        connection.run(&format!("RULE SET load HOST 127.0.0.0/8 RATE 200 FOR {seconds}"))?;
        connection.run("RULE SET denied PREFIX denied: DENY FOR 1h")?;
        Ok(Span { start, end: run.now() })
    });
    let Some(span) = set else { return };
    run.finally(move |run| {
        if run.history.lock().expects(Write { span, outcome: Outcome::Acknowledged }) != Expected::Present {
            return;
        }
        for member in run.members() {
            run.wait("data", || {
                let reply = run.connect(member).text("GET denied:1");
                let is_refused = reply.as_ref().is_err_and(|error| error.contains("rule 'denied'"));
                ensure(is_refused, || format!("a member does not apply the rule: {reply:?}"))
            });
        }
    });
}
