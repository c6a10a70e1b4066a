//! Checks commands that other nodes forward against the rules that their user has on this node.
//!
//! The client's node has checked them too, but it cannot see what a script calls, and its users may be out of
//! date.

use std::sync::Arc;

use hypercache_command::spec::Run;
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_command_engine::Executor;
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;
use hypercache_session::identity::{Identity, UserStatus};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::security::CommandDenied;

use crate::Authenticator;
use crate::acl::log::DenialContext;

/// The identity of a remote session. `unrestricted` is what the client's node says about the user.
pub fn identify(authenticator: &Authenticator, name: &str, unrestricted: bool) -> Option<Arc<Identity>> {
    if name.is_empty() {
        return None;
    }
    let known = authenticator.users.find(name.as_bytes()).map(|user| Arc::clone(&user.identity));
    Some(match known {
        Some(known) if unrestricted || !known.is_unrestricted() => known,
        // The user has limits that this node does not know.
        Some(_) => Arc::new(Identity::new(name)),
        None => {
            let unknown = Identity::new(name);
            unknown.set_status(UserStatus::Deleted);
            Arc::new(unknown)
        }
    })
}

/// An executor that checks forwarded commands before they reach `inner`.
pub struct Forwarded<E> {
    inner: E,
    authenticator: Arc<Authenticator>,
}

impl<E> Forwarded<E> {
    /// Guards `inner`.
    pub fn new(inner: E, authenticator: Arc<Authenticator>) -> Self {
        Self { inner, authenticator }
    }

    #[cold]
    fn check(&self, call: &Call<'_>, session: &mut Session) -> Result<(), ReplyError> {
        if let Some(identity) = session.user.clone() {
            let here = self.authenticator.users.find(identity.name().as_bytes());
            let Some(here) = here else { return Err(refuse(call, session, "does not exist")) };
            let is_script = matches!(call.command.spec.run, Run::Script(command) if command.is_call());
            if identity.is_gone() {
                // The session began before this node had caught up.
                session.set_user(Some(Arc::clone(&here.identity)));
            } else if is_script && here.identity.is_unrestricted() && !identity.is_unrestricted() {
                return Err(refuse(call, session, "has different rules"));
            }
        }
        let scene =
            if session.transaction.is_some() { DenialContext::Multi } else { DenialContext::TopLevel };
        let checked = self.authenticator.check(call, session, scene);
        checked.map_err(|(denied, user)| denied.reply(&user, call))
    }
}

fn refuse(call: &Call<'_>, session: &Session, problem: &str) -> ReplyError {
    let (user, client) = (session.user_name().unwrap_or_default(), &session.client);
    let (command, scene) = (&call.command.name, DenialContext::TopLevel.word());
    CommandDenied { client: client.address, client_id: client.id, user, command, reason: "command", scene }
        .emit();
    let text = format!("User {user} {problem} on the node that this command was forwarded to");
    ReplyError::with_prefix("NOPERM", text)
}

impl<E: Executor> Executor for Forwarded<E> {
    fn execute(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        if !self.authenticator.catch_up.is_complete_for(call.command) {
            // The client's node sends the command again.
            return Ok(Execution { flow: Flow::Hold, ..Execution::default() });
        }
        if !session.user.as_ref().is_some_and(|user| user.is_unrestricted()) {
            self.check(call, session).inspect_err(|_| session.fail_transaction())?;
        }
        self.inner.execute(call, session, reply)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::time::Instant;

    use hypercache_command::table::table;
    use hypercache_resp::OwnedArgs;
    use hypercache_session::Client;
    use hypercache_session::session::Frontend;

    use super::*;

    #[test]
    fn a_user_that_differs_between_nodes_gets_the_stricter_rules() {
        let authenticator = Arc::new(Authenticator::default());
        authenticator.users.change("app", &[b"on", b"+@all", b"~app:*"]).unwrap();
        authenticator.users.change("admin", &[b"on", b"+@all", b"~*", b"&*"]).unwrap();
        let (forwarded, here) =
            (Forwarded::new((), Arc::clone(&authenticator)), SocketAddr::from(([127, 0, 0, 1], 1)));
        for (user, unrestricted, line, refusal) in [
            ("app", false, "GET app:1", None),
            ("app", true, "GET other", Some("No permissions to access a key")),
            ("admin", true, "EVAL x 0", None),
            ("admin", false, "GET other", None),
            ("admin", false, "EVAL x 0", Some("has different rules")),
            ("stranger", true, "GET other", Some("does not exist")),
            ("stranger", false, "FCALL f 0", Some("does not exist")),
        ] {
            let identity = identify(&authenticator, user, unrestricted);
            let mut session = Session::new(Arc::new(Client::new(1, here, here)), Frontend::Resp, identity, 1);
            let args = OwnedArgs::new(line.split(' '));
            let command = table().resolve(args.view());
            let call = Call { command, args: args.view(), received: Instant::now(), position: 0 };
            match (forwarded.check(&call, &mut session), refusal) {
                (Ok(()), None) => {}
                (Err(error), Some(refusal)) if error.text.contains(refusal) => {}
                (found, _) => panic!("{user} {line}: {found:?}"),
            }
        }
    }
}
