//! `ACL`: manages users and their permissions.

mod reports;
pub mod revocation;

use hypercache_command::args::integer;
use hypercache_command::error::Cause;
use hypercache_command::spec::{Flags, Group, Run, Secrets, Spec, Tip};
use hypercache_command::{Flow, ReplyError};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_security::acl::selector::has_blanks;
use hypercache_security::acl::{Denial, Scope, access, categories};
use hypercache_security::authenticator::DEFAULT_USER;
use hypercache_security::home::Home;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::security::{UsersFileFailed, UsersLoaded};

use crate::handler::{admin, ok};
use crate::shared_state::{Editor, own_users};
use crate::{Context, Handler, NodeState, Outcome, client, shared_state};

pub const COMMANDS: &[Spec] = &[Spec::container("ACL", Group::Server, ACL)
    .with(Flags::SENTINEL)
    .container_doc("6.0.0", "A container for Access List Control commands.")];

const fn open(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    Spec::node(name, arity, handler).with(Flags::NOSCRIPT)
}

const ACL: &[Spec] = &[
    open("CAT", -2, &Handler::new(cat)).doc(
        "6.0.0",
        "Lists the ACL categories, or the commands inside a category.",
        "[category]",
        "O(1) since the categories and commands are a fixed set.",
    ),
    admin("DELUSER", -3, &Handler::new(edit_users).with_cluster_edit(shared_state::users::delete_users))
        .secrets(Secrets::From(2))
        .tips(&[Tip::AllNodes, Tip::AllSucceeded])
        .doc(
            "6.0.0",
            "Deletes ACL users, and terminates their connections.",
            "username [username ...]",
            "O(1) amortized time considering the typical user.",
        ),
    admin("DRYRUN", -4, &Handler::new(dry_run)).secrets(Secrets::Nested(3)).doc(
        "7.0.0",
        "Simulates the execution of a command by a user, without executing the command.",
        "username command [arg [arg ...]]",
        "O(1)",
    ),
    open("GENPASS", -2, &Handler::new(generate_password)).doc(
        "6.0.0",
        "Generates a pseudorandom, secure password that can be used to identify ACL users.",
        "[bits]",
        "O(1)",
    ),
    admin("GETUSER", 3, &Handler::new(reports::get_user)).secrets(Secrets::From(2)).doc(
        "6.0.0",
        "Lists the ACL rules of a user.",
        "username",
        "O(N) where N is the number of password, command and pattern rules that the user has",
    ),
    Spec::help("6.0.0"),
    admin("LIST", 2, &Handler::new(list)).with(Flags::HTTP).doc(
        "6.0.0",
        "Dumps the effective rules in ACL file format.",
        "",
        "O(N) where N is the number of configured users",
    ),
    admin("LOAD", 2, &Handler::new(load).with_cluster_edit(shared_state::users::load_users)).doc(
        "6.0.0",
        "Reloads the rules from the configured ACL file.",
        "",
        "O(N) where N is the number of configured users",
    ),
    admin("LOG", -2, &Handler::new(reports::log)).with(Flags::HTTP).doc(
        "6.0.0",
        "Lists recent security events generated due to ACL rules.",
        "[count | RESET]",
        "O(N) with N being the number of entries shown",
    ),
    admin("SAVE", 2, &Handler::new(save).with_cluster_edit(shared_state::users::save_users))
        .tips(&[Tip::AllNodes, Tip::AllSucceeded])
        .with(Flags::WRITES_FILES)
        .doc(
            "6.0.0",
            "Saves the effective ACL rules in the configured ACL file.",
            "",
            "O(N) where N is the number of configured users",
        ),
    admin("SETUSER", -3, &Handler::new(edit_users).with_cluster_edit(shared_state::users::set_user))
        .secrets(Secrets::From(2))
        .tips(&[Tip::AllNodes, Tip::AllSucceeded])
        .doc(
            "6.0.0",
            "Creates and modifies an ACL user and its rules.",
            "username [rule [rule ...]]",
            "O(N) where N is the number of rules provided",
        ),
    admin("USERS", 2, &Handler::new(users)).doc(
        "6.0.0",
        "Lists all ACL users.",
        "",
        "O(N) where N is the number of configured users",
    ),
    open("WHOAMI", 2, &Handler::new(who_am_i)).with(Flags::HTTP).doc(
        "6.0.0",
        "Returns the authenticated username of the current connection.",
        "",
        "O(1)",
    ),
];

/// The maximum and default size of a generated password.
const PASSWORD_BITS_MAX: i64 = 4096;
const PASSWORD_BITS: i64 = 256;
/// An unknown category is truncated to this many bytes in the error.
const CATEGORY_SHOWN_MAX: usize = 128;

const NO_FILE: ReplyError = ReplyError::err(
    "This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users in the Redis configuration.",
);
const NOT_SAVED: ReplyError = ReplyError::err(
    "There was an error trying to save the ACLs. Please check the server logs for more information",
)
.caused_by(Cause::Server);

fn cat(_: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    at_most(args, 3)?;
    let Some(name) = args.get(2) else {
        reply.strings(categories::CATEGORIES);
        return Ok(Flow::Continue);
    };
    let category = categories::find(name).ok_or_else(|| {
        let shown = String::from_utf8_lossy(&name[..name.len().min(CATEGORY_SHOWN_MAX)]).into_owned();
        ReplyError::text(format!("Unknown category '{shown}'"))
    })?;
    let names: Vec<_> = categories::commands(category).map(|command| command.lower_name()).collect();
    reply.strings(names);
    Ok(Flow::Continue)
}

fn at_most(args: Args<'_>, count: usize) -> Result<(), ReplyError> {
    if args.len() > count { Err(ReplyError::misused_subcommand(args)) } else { Ok(()) }
}

fn who_am_i(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.bulk(cx.session.user_name().unwrap_or(DEFAULT_USER));
    Ok(Flow::Continue)
}

fn users(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let everyone = cx.node.authenticator.users.everyone();
    reply.strings(everyone.keys().map(|name| name.as_bytes()));
    Ok(Flow::Continue)
}

fn list(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let everyone = cx.node.authenticator.users.everyone();
    reply.strings(everyone.values().map(|user| user.line()));
    Ok(Flow::Continue)
}

/// Checks the name in `ACL SETUSER`.
pub fn user_name(name: &[u8]) -> Result<&str, ReplyError> {
    if has_blanks(name) {
        return Err(ReplyError::err("Usernames can't contain spaces or null characters"));
    }
    std::str::from_utf8(name).map_err(|_| ReplyError::err("Usernames can't contain bytes that are not UTF-8"))
}

/// Checks the names in `ACL DELUSER`.
pub fn deletable(args: Args<'_>) -> Result<Args<'_>, ReplyError> {
    let names = args.from(2);
    if names.iter().any(|name| name == DEFAULT_USER.as_bytes()) {
        return Err(ReplyError::err("The 'default' user cannot be removed"));
    }
    Ok(names)
}

/// `ACL SETUSER` and `ACL DELUSER`, which are the same edits on a standalone node as in a cluster.
fn edit_users(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    shared_state::run(cx.call, cx.session, cx.node, reply)
}

fn generate_password(_: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    at_most(args, 3)?;
    let bits = args.get(2).map_or(Ok(PASSWORD_BITS), integer)?;
    if !(1..=PASSWORD_BITS_MAX).contains(&bits) {
        return Err(ReplyError::text(format!(
            "ACL GENPASS argument must be the number of bits for the output password, a positive number up to \
             {PASSWORD_BITS_MAX}"
        )));
    }
    let digits = (bits.unsigned_abs() as usize).div_ceil(4);
    let random: Vec<String> =
        (0..digits.div_ceil(16)).map(|_| format!("{:016x}", rand::random::<u64>())).collect();
    reply.bulk(&random.concat()[..digits]);
    Ok(Flow::Continue)
}

fn dry_run(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (session, node) = (&*cx.session, cx.node);
    let shown = |at: usize| String::from_utf8_lossy(&args[at]).into_owned();
    let user = node.authenticator.users.find(&args[2]);
    let user = user.ok_or_else(|| ReplyError::text(format!("User '{}' not found", shown(2))))?;
    let inner = args.from(3);
    let command = node.names_for(session).resolve(inner);
    let is_unknown_subcommand = !command.spec.subcommands.is_empty() && inner.len() > 1;
    if is_unknown_subcommand || matches!(command.spec.run, Run::Unknown) {
        return Err(ReplyError::text(format!("Command '{}' not found", shown(3))));
    }
    if !command.spec.takes(inner.len()) {
        return Err(ReplyError::arity(&command.name));
    }
    let name = user.identity.name();
    let denied = |at: usize, kind: &str| {
        let object = &inner[at];
        let before = format!("User {name} has no permissions to access the '");
        [before.as_bytes(), object, format!("' {kind}").as_bytes()].concat()
    };
    let selected = match node.authenticator.home(Some(&user.identity)) {
        Home::Store(home) if session.store == 0 => home.index,
        _ => session.store,
    };
    let scope = Scope { registry: Some(&node.registry), selected };
    match access::check(&user.account, command, inner, scope) {
        // No rule denies a command on an index that does not exist.
        Ok(()) | Err(Denial::NoIndex) => reply.ok(),
        Err(Denial::Index | Denial::Documents) => reply.bulk(denied(1, "index")),
        Err(Denial::Command | Denial::Budget) => reply
            .bulk(format!("User {name} has no permissions to run the '{}' command", command.lower_name())),
        Err(Denial::Key(at)) => reply.bulk(denied(at, "key")),
        Err(Denial::Channel(at)) => reply.bulk(denied(at, "channel")),
        Err(Denial::Store(at)) => {
            let store = at.map_or_else(|| session.store.to_string(), |at| shown(3 + at));
            reply.bulk(format!("User {name} has no permissions to access database {store}"));
        }
    }
    Ok(Flow::Continue)
}

/// `ACL LOAD`. Loads all users in the file or none. As in Redis, clients of users other than `default` must reconnect.
fn load(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (session, node) = (&*cx.session, cx.node);
    let _editing = node.authenticator.catch_up.editing.lock();
    with_file(&Editor::of(session), node, || node.authenticator.read_file(false))?;
    own_users::yield_to_acl_file(node)?;
    let gone = with_file(&Editor::of(session), node, || node.authenticator.load())?;
    let (user, client) = (session.user_name().unwrap_or(DEFAULT_USER), session.client.address);
    UsersLoaded { count: node.authenticator.users.everyone().len(), user, client }.emit();
    let flow =
        client::disconnect(&node.clients.matching(|it| it.has_user(|user| gone.contains_key(user))), session);
    reply.ok();
    Ok(flow)
}

/// Calls `read` if there is an ACL file, and logs its failure.
pub fn with_file<T>(
    editor: &Editor,
    node: &NodeState,
    read: impl FnOnce() -> Result<T, String>,
) -> Result<T, ReplyError> {
    node.authenticator.file().ok_or(NO_FILE)?;
    read().map_err(|message| {
        UsersFileFailed { message: &message, user: &editor.user, client: editor.address }.emit();
        ReplyError::text(message)
    })
}

fn save(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    write_file(&Editor::of(cx.session), cx.node)?;
    own_users::yield_to_acl_file(cx.node)?;
    ok(reply)
}

/// Writes the ACL file for `ACL SAVE`.
pub fn write_file(editor: &Editor, node: &NodeState) -> Result<(), ReplyError> {
    let path = node.authenticator.file().ok_or(NO_FILE)?;
    node.authenticator.save().map_err(|error| {
        let message = format!("{}: {error}", path.display());
        UsersFileFailed { message: &message, user: &editor.user, client: editor.address }.emit();
        NOT_SAVED
    })
}

#[cfg(test)]
mod tests;
