//! `COMMAND`: returns the command table in the format that clients and `redis-cli` expect.

mod docs;
mod keys;

use std::iter::once;
use std::sync::{LazyLock, OnceLock};

use hypercache_command::spec::{Flags, Keys, Route, Run, Secrets, Spec, Tip};
use hypercache_command::table::table;
use hypercache_command::{Command, Flow, Names, ReplyError, error};
use hypercache_command_dispatch::modules;
use hypercache_data::value::glob;
use hypercache_resp::{Args, Cursor, Protocol, ReplyWriter};
use hypercache_security::acl::categories::CATEGORIES;

use crate::{Context, Handler, Outcome};

pub const COMMANDS: &[Spec] = &[entry("COMMAND", -1, &Handler::new(all))
    .subcommands(COMMAND)
    .tips(&[Tip::Unordered])
    .with(Flags::PROBE.and(Flags::DIAGNOSTIC).and(Flags::SENTINEL))
    .doc(
        "2.8.13",
        "Returns detailed information about all commands.",
        "",
        "O(N) where N is the number of commands",
    )];

const COMMAND: &[Spec] = &[
    entry("COUNT", 2, &Handler::new(count)).doc("2.8.13", "Returns a count of commands.", "", "O(1)"),
    entry("DOCS", -2, &Handler::new(docs)).tips(&[Tip::Unordered]).doc(
        "7.0.0",
        "Returns documentation for one, multiple or all commands.",
        "[command-name [command-name ...]]",
        "O(N) where N is the number of commands to look up",
    ),
    entry("GETKEYS", -3, &Handler::new(get_keys)).secrets(Secrets::Nested(2)).doc(
        "2.8.13",
        "Extracts the key names from an arbitrary command.",
        "command [arg [arg ...]]",
        "O(N) where N is the number of arguments to the command",
    ),
    entry("GETKEYSANDFLAGS", -3, &Handler::new(get_keys_and_flags)).secrets(Secrets::Nested(2)).doc(
        "7.0.0",
        "Extracts the key names and access flags for an arbitrary command.",
        "command [arg [arg ...]]",
        "O(N) where N is the number of arguments to the command",
    ),
    Spec::help("5.0.0").with(Flags::HTTP).category("connection"),
    entry("INFO", -2, &Handler::new(info)).tips(&[Tip::Unordered]).doc(
        "2.8.13",
        "Returns information about one, multiple or all commands.",
        "[command-name [command-name ...]]",
        "O(N) where N is the number of commands to look up",
    ),
    entry("LIST", -2, &Handler::new(list)).tips(&[Tip::Unordered]).doc(
        "7.0.0",
        "Returns a list of command names.",
        "[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]",
        "O(N) where N is the number of commands",
    ),
];

const fn entry(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    Spec::node(name, arity, handler).with(Flags::HTTP).category("connection")
}

const NO_KEYS: ReplyError = ReplyError::err("The command has no key arguments");
const NO_COMMAND: ReplyError = ReplyError::err("Invalid command specified");
const WRONG_NUMBER: ReplyError = ReplyError::err("Invalid number of arguments specified for command");
const WRONG_ARGUMENTS: ReplyError = ReplyError::err("Invalid arguments specified for command");

/// `COMMAND`: the same as `COMMAND INFO` for all commands.
fn all(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (names, is_merging) = (cx.node.names_for(cx.session), is_merging(cx));
    reply.array(names.enabled().count());
    names.enabled().for_each(|command| describe(is_merging, command, reply));
    Ok(Flow::Continue)
}

fn count(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.count(cx.node.names_for(cx.session).enabled().count());
    Ok(Flow::Continue)
}

fn info(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let names = args.from(2);
    if names.is_empty() {
        return all(cx, args, reply);
    }
    reply.array(names.len());
    for name in names.iter() {
        match cx.node.names_for(cx.session).find(name) {
            Some(command) => describe(is_merging(cx), command, reply),
            None => reply.null(),
        }
    }
    Ok(Flow::Continue)
}

/// `COMMAND DOCS`. Unknown names are omitted.
fn docs(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let names = args.from(2);
    let known = cx.node.names_for(cx.session);
    let found: Vec<&Command> = if names.is_empty() {
        known.enabled().collect()
    } else {
        names.iter().filter_map(|name| known.find(name)).collect()
    };
    docs::write(&found, reply);
    Ok(Flow::Continue)
}

/// By command ID, a part of a reply that is encoded once for each protocol.
struct Cache(LazyLock<Vec<ByProtocol>>);
type ByProtocol = [OnceLock<Box<[u8]>>; 2];

impl Cache {
    const fn new() -> Self {
        Self(LazyLock::new(|| vec![Default::default(); table().all().len()]))
    }

    fn write(&self, command: &Command, reply: &mut ReplyWriter, encode: impl FnOnce(&mut ReplyWriter)) {
        let protocol = reply.protocol();
        reply.raw(self.0[usize::from(command.id)][usize::from(protocol == Protocol::Resp3)].get_or_init(
            || {
                let mut encoded = ReplyWriter::new(protocol);
                encode(&mut encoded);
                encoded.bytes().into()
            },
        ));
    }
}

/// Writes a command's description, whose tips depend on `is_merging`.
fn describe(is_merging: bool, command: &Command, reply: &mut ReplyWriter) {
    static CACHES: [Cache; 2] = [Cache::new(), Cache::new()];
    CACHES[usize::from(is_merging)]
        .write(command, reply, |reply| write_description(is_merging, command, reply));
}

/// Whether one node's reply to this connection covers the whole store.
fn is_merging(cx: &Context<'_>) -> bool {
    cx.node.router.as_ref().is_some_and(|router| !router.redirects(cx.session.store))
}

/// Writes ten elements: name, arity, flags, first key, last key, step, categories, tips, key specs and subcommands.
fn write_description(is_merging: bool, command: &Command, reply: &mut ReplyWriter) {
    let spec = command.spec;
    reply.array(10);
    reply.bulk(command.lower_name());
    reply.integer(spec.arity.into());
    words(spec.reported_flags().names(), reply);
    keys::write_positions(command, reply);
    let categories = spec.categories();
    words(CATEGORIES.iter().filter(|name| categories.contains(name)).map(|name| format!("@{name}")), reply);
    // With a policy, a client would ask every node, and count each key several times.
    let is_merged = is_merging && matches!(spec.answered_by(), Route::Holders(_) | Route::Scan);
    let tips = Vec::from_iter(spec.tips.iter().filter(|tip| !is_merged || !tip.is_policy()));
    reply.set(tips.len());
    tips.iter().for_each(|tip| reply.bulk(tip.name()));
    keys::write_specifications(command, reply);
    let subcommands: Vec<&Command> = table().subcommands_of(command).collect();
    if subcommands.is_empty() {
        reply.set(0);
    } else {
        reply.array(subcommands.len());
        subcommands.into_iter().for_each(|subcommand| describe(is_merging, subcommand, reply));
    }
}

/// Writes a set of simple strings.
fn words(words: impl Iterator<Item = impl AsRef<str>>, reply: &mut ReplyWriter) {
    let words: Vec<_> = words.collect();
    reply.set(words.len());
    words.iter().for_each(|word| reply.simple(word.as_ref()));
}

/// The keys of the command that follows in `args`.
fn keys_of<'a>(names: &Names, args: Args<'a>) -> Result<(&'static Command, Vec<&'a [u8]>), ReplyError> {
    let inner = args.from(2);
    let command = names.resolve(inner);
    let spec = command.spec;
    // A container that resolves to itself despite further arguments was given an unknown subcommand.
    let is_unknown_subcommand = !spec.subcommands.is_empty() && inner.len() > 1;
    if is_unknown_subcommand || matches!(spec.run, Run::Unknown) {
        return Err(NO_COMMAND);
    }
    if spec.keys == Keys::None {
        return Err(NO_KEYS);
    }
    if !spec.takes(inner.len()) {
        return Err(WRONG_NUMBER);
    }
    let keys: Vec<&[u8]> = spec.keys.positions(inner).filter_map(|at| inner.get(at)).collect();
    let may_have_none = spec.flags.has(Flags::NO_MANDATORY_KEYS);
    let fewest = if spec.keys == Keys::DestinationAndNumkeys { 2 } else { 1 };
    if keys.len() < fewest && !may_have_none { Err(WRONG_ARGUMENTS) } else { Ok((command, keys)) }
}

fn get_keys(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (_, keys) = keys_of(cx.node.names_for(cx.session), args)?;
    reply.strings(keys);
    Ok(Flow::Continue)
}

fn get_keys_and_flags(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (command, keys) = keys_of(cx.node.names_for(cx.session), args)?;
    reply.array(keys.len());
    for (index, key) in keys.into_iter().enumerate() {
        reply.array(2);
        reply.bulk(key);
        words(command.spec.key_access().of_key(args.from(2), index).iter(), reply);
    }
    Ok(Flow::Continue)
}

fn list(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mut cursor = Cursor::at(args, 2);
    let mut wanted: Box<dyn Fn(&Command) -> bool> = Box::new(|_| true);
    if cursor.word("FILTERBY") {
        wanted = if cursor.word("MODULE") {
            let name = cursor.required()?;
            let found = modules::BUILT_IN.iter().find(|module| module.name.as_bytes() == name);
            Box::new(move |command| found.is_some_and(|module| module.has(command)))
        } else if cursor.word("ACLCAT") {
            let category = cursor.required()?;
            Box::new(move |command| {
                command.spec.categories().iter().any(|has| has.as_bytes().eq_ignore_ascii_case(category))
            })
        } else if cursor.word("PATTERN") {
            let pattern = cursor.required()?;
            Box::new(move |command| glob::matches_ignoring_case(pattern, command.name.as_bytes()))
        } else {
            return Err(error::SYNTAX);
        };
    }
    cursor.end()?;
    let enabled = cx.node.names_for(cx.session).enabled();
    let every = enabled.flat_map(|command| once(command).chain(table().subcommands_of(command)));
    let names: Vec<String> = every.filter(|command| wanted(command)).map(Command::lower_name).collect();
    reply.strings(names);
    Ok(Flow::Continue)
}

#[cfg(test)]
mod tests;
