//! The permissions that a user needs to start, see and cancel a job.

use std::sync::Arc;
use std::time::Instant;

use hypercache_command::table::table;
use hypercache_command::{Call, ReplyError};
use hypercache_resp::OwnedArgs;
use hypercache_security::Authenticator;
use hypercache_security::acl::log::DenialContext;
use hypercache_security::acl::{Account, Selector, User};
use hypercache_session::Session;
use hypercache_session::identity::Identity;
use hypercache_store::Store;

use crate::bulk_jobs::{Action, Job, Request};

const NOT_COVERED: ReplyError =
    ReplyError::new("NOPERM", "No permissions to change every key that the pattern can match");

/// The subcommand that starts a job, and the command that its user needs for each key.
fn commands(action: Action) -> ([&'static str; 2], &'static str) {
    match action {
        Action::Delete => (["BULK", "DELETE"], "DEL"),
        Action::Expire { .. } => (["BULK", "EXPIRE"], "EXPIRE"),
    }
}

/// The selectors that allow a command in a store.
fn selectors<'a>(
    account: &'a Account,
    words: &[&str],
    store: &'a Store,
) -> impl Iterator<Item = &'a Selector> + use<'a> {
    let command = table().resolve(OwnedArgs::new(words).view());
    let has_store = move |selector: &Selector| selector.allows_all_stores() || selector.allows_store(store);
    account
        .selectors()
        .iter()
        .filter(move |selector| selector.allows(command.id, None) && has_store(selector))
}

/// Whether a user may run a write command on every key that a job can match.
pub(super) fn may_write(account: &Account, command: &str, request: &Request, store: &Store) -> bool {
    selectors(account, &[command], store).any(|selector| match &request.documents {
        Some(documents) => documents.prefixes.iter().all(|prefix| selector.writes_prefix(prefix)),
        None => selector.writes_pattern(&request.pattern),
    })
}

/// Whether a user may run a job. A pattern that exceeds the user's key permissions is refused as a whole: if keys were
/// skipped, the job would finish with matching keys left.
pub(super) fn may_run(account: &Account, request: &Request, store: &Store) -> bool {
    let (subcommand, command) = commands(request.action);
    let may_start = |words: &[&str]| selectors(account, words, store).next().is_some();
    let may_change = |command| may_write(account, command, request, store);
    !lacks_flush(account, request, store)
        && match request.documents {
            Some(_) => may_start(&["FT.DROPINDEX"]) && (may_change(command) || may_change("UNLINK")),
            None => may_start(&subcommand) && may_change(command),
        }
}

/// Whether a job can empty a store that the user may not flush.
fn lacks_flush(account: &Account, request: &Request, store: &Store) -> bool {
    let matches_any_name = match &request.documents {
        Some(documents) => documents.prefixes.iter().any(Vec::is_empty),
        None => has_only_wildcards(&request.pattern),
    };
    let may_flush = |flush| selectors(account, &[flush], store).next().is_some();
    matches_any_name && !request.dry_run && !may_flush("FLUSHDB") && !may_flush("FLUSHALL")
}

/// Whether a glob pattern has `*`, and no literal character outside of brackets.
fn has_only_wildcards(pattern: &[u8]) -> bool {
    let mut in_class = false;
    let is_wildcard = |byte: &u8| {
        let was_in_class = in_class;
        in_class = if in_class { *byte != b']' } else { *byte == b'[' };
        was_in_class || b"*?[".contains(byte)
    };
    pattern.contains(&b'*') && pattern.iter().all(is_wildcard)
}

/// Returns the session's user if it may start the job.
pub(super) fn check_start(
    authenticator: &Authenticator,
    session: &Session,
    request: &Request,
    store: &Store,
) -> Result<Arc<Identity>, ReplyError> {
    let user = authenticator.users.of(session.user.as_ref());
    if may_run(&user.account, request, store) {
        return Ok(Arc::clone(session.user.as_ref().unwrap_or(&user.identity)));
    }
    let lacks_flush = lacks_flush(&user.account, request, store);
    if request.documents.is_some() && !lacks_flush {
        return Err(NOT_COVERED);
    }
    // The ordinary check names the missing permission and logs the denial.
    let args = if lacks_flush {
        OwnedArgs::new(["FLUSHDB"])
    } else {
        OwnedArgs::new([commands(request.action).1.as_bytes(), &request.pattern[..]])
    };
    let command = table().resolve(args.view());
    let call = Call { command, args: args.view(), received: Instant::now(), position: 0 };
    let denial = authenticator.check(&call, session, DenialContext::TopLevel).err();
    Err(denial.map_or(NOT_COVERED, |(denied, user)| denied.reply(&user, &call)))
}

/// A job as a user may see it. Seeing another user's job requires read access to all keys of the job's store. `store`
/// is none if the store was dropped.
pub(super) fn view(user: &User, mut job: Job, store: Option<&Store>) -> Option<Job> {
    let reads_all = |selector: &Selector| {
        selector.reads_pattern("*")
            && (selector.allows_all_stores() || store.is_some_and(|store| selector.allows_store(store)))
    };
    let sees_all = user.account.selectors().iter().any(reads_all);
    let counts = store.is_some_and(|store| selectors(&user.account, &["DBSIZE"], store).next().is_some());
    job.hides_totals = !sees_all && !counts;
    (sees_all || **user.identity.name() == *job.user).then_some(job)
}

/// Whether a user who sees a job may cancel it.
pub(super) fn may_cancel(user: &User, job: &Job, store: Option<&Store>) -> bool {
    **user.identity.name() == *job.user
        || store.is_some_and(|store| may_run(&user.account, &job.request, store))
}
