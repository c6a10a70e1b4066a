//! Decides whether a session's command runs, waits or is refused.
//!
//! Only commands from the client are checked, never those that `EXEC` or a script runs. A refusal in a transaction
//! therefore happens when the command is queued, and aborts the whole transaction.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_command::error::Cause;
use hypercache_command::spec::{Run, SessionCommand};
use hypercache_command::{Call, ReplyError};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_telemetry::{RuleEffect, nanoseconds};

use crate::Session;
use crate::pause::is_consumer;
use crate::rules::pipeline::Pipeline;
use crate::rules::{Action, ActiveRule, ClientRules, Counts, DELAY_MAX};

/// A client that has watched keys for this long has probably abandoned its transaction, and is delayed again.
const WATCH_TIME_MAX: Duration = Duration::from_secs(1);
/// The value of `SessionRules::checked` that forces a check, because no generation equals it.
const UNCHECKED: u64 = u64::MAX;

#[derive(Debug, PartialEq)]
pub enum Verdict {
    Run,
    /// The command is to be checked again at this time.
    Wait(Instant),
    Refuse(ReplyError),
    /// The client has disconnected during a delay, so its command must not consume an element.
    Close,
}

/// The rules that apply to one session.
#[derive(Debug, Default)]
pub struct SessionRules {
    /// The last generation of the node's rules in which no rule applied to the session.
    checked: u64,
    is_exempt: bool,
    limited: Option<Box<Limited>>,
}

/// The state of a session to which at least one rule applies.
#[derive(Debug, Default)]
struct Limited {
    /// The generation of the node's rules that `rules` were selected from.
    generation: u64,
    rules: Vec<Applicable>,
    /// Whether the next command has been held, and so is counted already.
    is_repeated: bool,
    delay: Option<Delay>,
    pipeline: Pipeline,
    /// When the session was first seen to watch keys, if it still does.
    watching_since: Option<Instant>,
    has_input_ended: bool,
    /// What the rules have done to the commands of this batch, by position.
    effects: Vec<(u32, RuleEffect)>,
}

#[derive(Debug)]
struct Applicable {
    active: Arc<ActiveRule>,
    /// Whether the rule has matched a command of the latest transaction. If so, `EXEC` is charged to the rule, and the
    /// next transaction waits for the rule before it begins.
    covers_transaction: bool,
}

#[derive(Debug)]
struct Delay {
    cause: Arc<ActiveRule>,
    began: Instant,
    until: Instant,
}

impl ClientRules {
    /// Whether the session's commands need `check`.
    #[inline(always)]
    pub fn may_concern(&self, session: &Session) -> bool {
        session.rules.checked != self.generation()
    }

    /// Applies the rules to a valid command that its user may run.
    pub fn check(&self, call: &Call<'_>, session: &mut Session, now: Instant) -> Verdict {
        if session.rules.is_delayed() {
            session.hold = None;
        }
        self.select(session);
        let Some(mut limited) = session.rules.limited.take() else { return Verdict::Run };
        let verdict = limited.check(call, session, now);
        session.rules.limited = Some(limited);
        verdict
    }

    /// Declares a command of the session's next transaction, so that a limit can delay the start of that transaction.
    pub fn anticipate(&self, call: &Call<'_>, session: &mut Session) {
        self.select(session);
        for rule in session.rules.limited.iter_mut().flat_map(|limited| &mut limited.rules) {
            rule.covers_transaction |= rule.active.covers(call);
        }
    }

    /// Selects the session's rules again, if the node's rules or the session's identity have changed.
    fn select(&self, session: &mut Session) {
        let (generation, is_sentinel_port) = (self.generation(), session.on_sentinel_port());
        let (state, client) = (&mut session.rules, &session.client);
        if state.limited.as_ref().is_some_and(|limited| limited.generation == generation) {
            return;
        }
        let mut rules = if state.is_exempt || is_sentinel_port { Vec::new() } else { self.active() };
        rules.retain(|active| active.applies_to(client));
        // Keep the state while `has_input_ended` is set, even if the rule that caused the delay has ended.
        if rules.is_empty() && !state.limited.as_ref().is_some_and(|limited| limited.has_input_ended) {
            (state.checked, state.limited) = (generation, None);
            return;
        }
        let limited = state.limited.get_or_insert_default();
        limited.rules =
            rules.into_iter().map(|active| Applicable { active, covers_transaction: false }).collect();
        (limited.generation, state.checked) = (generation, UNCHECKED);
    }
}

impl SessionRules {
    /// Exempts a session that works for the node itself, such as a backup, a `BULK` job or the link to a Redis primary.
    pub fn exempt(&mut self) {
        self.is_exempt = true;
        self.limited = None;
    }

    /// Must be called when the session's user or name changes.
    pub(crate) fn forget(&mut self) {
        self.checked = UNCHECKED;
        self.limited.iter_mut().for_each(|limited| limited.generation = UNCHECKED);
    }

    /// Whether a rule is delaying the session's next command.
    pub fn is_delayed(&self) -> bool {
        self.limited.as_ref().is_some_and(|limited| limited.delay.is_some())
    }

    /// Notes that the last command was held for any reason, and will be checked again.
    pub fn note_held(&mut self) {
        self.limited.iter_mut().for_each(|limited| limited.is_repeated = true);
    }

    /// Notes that the client has closed its connection, or the sending half of it, during a delay.
    pub fn note_end_of_input(&mut self) {
        self.limited.iter_mut().for_each(|limited| limited.has_input_ended = true);
    }

    /// Notes that all of the client's input has run, so that later input may be delayed again.
    #[inline(always)]
    pub fn end_pipeline(&mut self) {
        if let Some(limited) = &mut self.limited {
            limited.pipeline.end(Instant::now);
        }
    }

    /// Charges a command's execution time, on whichever node it ran, to the `CPU` rules that match the command.
    #[inline(always)]
    pub fn charge(&self, call: &Call<'_>, execution_ns: u64) {
        if let Some(limited) = &self.limited {
            limited.charge(call, Duration::from_nanos(execution_ns));
        }
    }

    /// What a rule has done to the command at this position of the batch.
    pub fn effect(&self, position: u32) -> Option<RuleEffect> {
        let effects = &self.limited.as_ref()?.effects;
        effects.binary_search_by_key(&position, |(at, _)| *at).ok().map(|found| effects[found].1.clone())
    }
}

impl Limited {
    fn check(&mut self, call: &Call<'_>, session: &Session, now: Instant) -> Verdict {
        let is_repeated = std::mem::take(&mut self.is_repeated);
        if call.position == 0 {
            self.effects.retain(|(position, _)| is_repeated && *position == 0);
        }
        if let Some(Delay { cause, began, .. }) = self.delay.take_if(|delay| delay.until <= now) {
            cause.count().delay_micros += nanoseconds(now - began) / 1000;
            self.note(call, &cause, now - began);
        } else if let Some(delay) = &self.delay {
            return Verdict::Wait(delay.until);
        }
        if self.has_input_ended && is_consumer(call.command.spec) {
            return Verdict::Close;
        }
        if let Some(cause) = self.deny(call, session.now(), is_repeated) {
            self.note(call, &cause, Duration::ZERO);
            let text = format!("this command is refused by the temporary rule '{}'", cause.rule.name);
            return Verdict::Refuse(ReplyError::with_prefix("NOPERM", text).caused_by(Cause::DeniedByRule));
        }
        self.delay = if is_repeated { None } else { self.limit(call, session, now) };
        self.delay.as_ref().map_or(Verdict::Run, |delay| Verdict::Wait(delay.until))
    }

    /// Counts a command for the `DENY` rules that match it, and returns the first that is not a dry run.
    fn deny(&self, call: &Call<'_>, now: UnixMillis, is_repeated: bool) -> Option<Arc<ActiveRule>> {
        let mut cause = None;
        for Applicable { active, .. } in &self.rules {
            let rule = &active.rule;
            if rule.action == Action::Deny
                && rule.until > now
                && !(rule.dry_run && is_repeated)
                && active.covers(call)
            {
                *active.count() += Counts { matched: 1, refused: 1, ..Counts::default() };
                cause = cause.or((!rule.dry_run).then_some(active));
            }
        }
        cause.cloned()
    }

    /// Whether the session has sent `WATCH` or `MULTI`, after which a delay would make its transaction abort more
    /// often.
    fn is_in_transaction(&mut self, session: &Session, now: Instant) -> bool {
        let watches = session.watched.is_some() || session.routing.remote.is_some();
        self.watching_since = watches.then(|| self.watching_since.unwrap_or(now));
        session.transaction.is_some() || self.watching_since.is_some_and(|since| now - since < WATCH_TIME_MAX)
    }

    /// Applies the `RATE` and `CPU` rules, and returns the longest delay that one of them asks for.
    fn limit(&mut self, call: &Call<'_>, session: &Session, now: Instant) -> Option<Delay> {
        let is_inside = self.is_in_transaction(session, now);
        let begins =
            matches!(call.command.spec.run, Run::Session(SessionCommand::Multi | SessionCommand::Watch));
        let allowed = self.pipeline.add(call.args.bytes(), now);
        let mut longest: Option<Delay> = None;
        for Applicable { active, covers_transaction } in &mut self.rules {
            let rule = &active.rule;
            let wait = if rule.action == Action::Deny || rule.until <= session.now() {
                continue;
            } else if active.covers(call) {
                *covers_transaction |= is_inside;
                let wait = active.admit(now);
                let mut counts = active.count();
                counts.matched += 1;
                // A dry run does not slow the client down, so it cannot tell whether the limit would hold.
                counts.over_limit +=
                    u64::from(!rule.dry_run && wait > if is_inside { DELAY_MAX } else { allowed });
                wait
            } else if begins && !is_inside && (*covers_transaction || !rule.conditions.selects_commands()) {
                // The `EXEC` of a transaction that is still being forwarded has yet to be charged.
                *covers_transaction &= session.routing.outbox.is_some();
                active.debt(now)
            } else {
                continue;
            };
            let until = now + wait.min(allowed);
            if until > now && !is_inside {
                active.count().delayed += 1;
                if !rule.dry_run && longest.as_ref().is_none_or(|delay| delay.until < until) {
                    longest = Some(Delay { cause: Arc::clone(active), began: now, until });
                }
            }
        }
        longest.inspect(|_| self.pipeline.note_delay(now))
    }

    #[cold]
    #[inline(never)]
    fn charge(&self, call: &Call<'_>, execution: Duration) {
        let is_exec = matches!(call.command.spec.run, Run::Session(SessionCommand::Exec));
        for Applicable { active, covers_transaction } in &self.rules {
            let pays = || if is_exec { *covers_transaction } else { active.covers(call) };
            if matches!(active.rule.action, Action::Cpu(_)) && pays() {
                active.charge(execution, Instant::now());
            }
        }
    }

    fn note(&mut self, call: &Call<'_>, cause: &ActiveRule, delay: Duration) {
        self.effects.truncate(self.effects.partition_point(|(position, _)| *position < call.position));
        let effect = RuleEffect { name: cause.rule.name.as_str().into(), delay_ns: nanoseconds(delay) };
        self.effects.push((call.position, effect));
    }
}
