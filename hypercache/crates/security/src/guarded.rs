//! The executor that admits only valid commands that the client is allowed to run.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_command::error::NotRun;
use hypercache_command::spec::{Flags, NodeCommand, Run, SessionCommand};
use hypercache_command::table::table;
use hypercache_command::{Call, Execution, Flow, ReplyError, error};
use hypercache_command_engine::{Executor, gate};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::hold::Hold;
use hypercache_session::rules::{ClientRules, Verdict};
use hypercache_session::session::Choice;
use hypercache_session::{Client, CloseReason, Session};

use crate::Authenticator;
use crate::acl::Denial;
use crate::acl::log::DenialContext;
use crate::authenticator::Denied;
use crate::home::{Home, select};

/// A Redis replica whose `PSYNC` is denied tries `SYNC`, and then reconnects without a pause. So a `SYNC` that may be
/// denied waits this long first.
const SYNC_DELAY: Duration = Duration::from_secs(1);
/// The `Hold::database` of a `SYNC` that waits for `SYNC_DELAY`.
const SYNC_HOLD: usize = usize::MAX - 2;
/// The result of a check that has delayed a `SYNC`. It is never sent to the client.
const DELAYED: ReplyError =
    ReplyError::new("TRYAGAIN", "the request is delayed").not_run_because(NotRun::Delayed);
const EXEC_ARITY: ReplyError = ReplyError::new(
    "EXECABORT",
    "Transaction discarded because of: wrong number of arguments for 'exec' command",
);
const NO_HOME: ReplyError =
    ReplyError::new("NOPERM", "No permissions to access database: none of the user's stores exists");

/// Checks requests before they reach `inner`.
pub struct Guarded<E> {
    inner: E,
    authenticator: Arc<Authenticator>,
    rules: Arc<ClientRules>,
    is_loading: Box<dyn Fn() -> bool + Send + Sync>,
}

impl<E> Guarded<E> {
    /// Guards `inner`.
    pub fn new(
        inner: E,
        authenticator: Arc<Authenticator>,
        rules: Arc<ClientRules>,
        is_loading: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { inner, authenticator, rules, is_loading: Box::new(is_loading) }
    }
}

impl<E: Executor> Executor for Guarded<E> {
    #[inline(always)]
    fn execute(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let catch_up = &self.authenticator.catch_up;
        if !catch_up.is_done() && !catch_up.admit(call, session)? {
            return Ok(Execution { flow: Flow::Hold, ..Execution::default() });
        }
        if let Err(error) = gate::shape(call.command, call.args) {
            return refuse(error, call, session);
        }
        if !session.user.as_ref().is_some_and(|user| user.is_unrestricted())
            && let Some(outcome) = self.admit_limited(call, session, reply).transpose()
        {
            return outcome.or_else(|error| refuse(error, call, session));
        }
        if let Err(error) = gate::subscriber(call.command, session) {
            return refuse(error, call, session);
        }
        if self.rules.may_concern(session)
            && let Some(outcome) = apply_rules(&self.rules, call, session)
        {
            return outcome;
        }
        self.inner.execute(call, session, reply)
    }
}

/// Returns none if the temporary client rules let the command run now.
#[cold]
#[inline(never)]
fn apply_rules(
    rules: &ClientRules,
    call: &Call<'_>,
    session: &mut Session,
) -> Option<Result<Execution, ReplyError>> {
    match rules.check(call, session, Instant::now()) {
        Verdict::Run => None,
        Verdict::Wait(until) => {
            session.hold = Some(Box::new(Hold::until(tokio::time::sleep_until(until.into()))));
            Some(Ok(Execution { flow: Flow::Hold, ..Execution::default() }))
        }
        Verdict::Close => Some(Ok(Execution { flow: Flow::Close, ..Execution::default() })),
        Verdict::Refuse(error) => Some(refuse(error, call, session)),
    }
}

#[cold]
fn refuse(error: ReplyError, call: &Call<'_>, session: &mut Session) -> Result<Execution, ReplyError> {
    if error.not_run() == Some(NotRun::Delayed) {
        session.hold =
            Some(Box::new(Hold { database: SYNC_HOLD, ..Hold::until(tokio::time::sleep(SYNC_DELAY)) }));
        return Ok(Execution { flow: Flow::Hold, ..Execution::default() });
    }
    let is_exec = matches!(call.command.spec.run, Run::Session(SessionCommand::Exec));
    if is_exec && session.transaction.is_some() && !call.command.accepts(call.args) {
        session.end_transaction();
        return Err(EXEC_ARITY);
    }
    session.fail_transaction();
    Err(error)
}

impl<E: Executor> Guarded<E> {
    /// The slow path, for clients that are unauthenticated, restricted, or logged in as a deleted user. Returns none if
    /// the command can go on.
    #[cold]
    #[inline(never)]
    fn admit_limited(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Option<Execution>, ReplyError> {
        self.check_login(call, session)?;
        // A denied command still counts as the client's last command.
        session.client.note_command(call.command.id);
        if let Some(args) = self.authenticator.select_home(call.command, call.args, session) {
            gate::subscriber(call.command, session)?;
            return self.enter_home(args.view(), call, session, reply).map(Some);
        }
        let needs_store = !call.command.spec.flags.has(Flags::NO_AUTH) && !session.on_sentinel_port();
        let awaited =
            needs_store.then(|| self.authenticator.follow_home(session, &*self.is_loading)).flatten();
        match awaited {
            Some(Home::Store(_)) => return Ok(Some(Execution { flow: Flow::Hold, ..Execution::default() })),
            Some(Home::Unused(index)) if self.authenticator.catch_up.is_done() => {
                let mut unsent = ReplyWriter::new(reply.protocol());
                let entered = self.enter_home(select(index).view(), call, session, &mut unsent)?;
                session.called = false;
                if entered.flow == Flow::Hold {
                    return Ok(Some(entered));
                }
            }
            _ => {}
        }
        let scene =
            if session.transaction.is_some() { DenialContext::Multi } else { DenialContext::TopLevel };
        let Err((denied, user)) = self.authenticator.check(call, session, scene) else { return Ok(None) };
        let lacks_store = matches!(denied, Denied::Rules(Denial::Store(_)))
            && self.authenticator.home(session.user.as_ref()) == Home::Missing;
        Err(match lacks_store {
            // The store may be in the data directory.
            true if (self.is_loading)() => error::LOADING,
            true => NO_HOME,
            false => denied.reply(&user, call),
        })
    }

    /// Runs a `SELECT` of the user's home, which creates it if it is an unused database. That needs no permission.
    #[inline(never)]
    fn enter_home(
        &self,
        args: Args<'_>,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let done =
            self.inner.execute(&Call { command: table().resolve(args), args, ..*call }, session, reply)?;
        if done.flow != Flow::Hold && !done.queued {
            session.choice = Choice::Open;
        }
        Ok(done)
    }

    fn check_login(&self, call: &Call<'_>, session: &mut Session) -> Result<(), ReplyError> {
        if matches!(call.command.spec.run, Run::Node(NodeCommand::Sync))
            && session.hold.take_if(|hold| hold.database == SYNC_HOLD).is_none()
        {
            return Err(DELAYED);
        }
        let open = call.command.spec.flags.has(Flags::NO_AUTH);
        let must_say_who = match &session.user {
            Some(user) => user.is_gone(),
            None => self.authenticator.required(),
        };
        if must_say_who && !open {
            if matches!(call.command.spec.run, Run::Session(SessionCommand::ClientSetName))
                && Client::is_sentinel_name(&call.args[2])
            {
                // While a Sentinel is connected, it delays its failovers for a replica that refuses the Sentinel's
                // commands.
                session.client.disconnect(CloseReason::Killed);
            }
            return Err(error::NO_AUTH);
        }
        Ok(())
    }
}
