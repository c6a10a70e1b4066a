//! The reply of `COMMAND DOCS`: the summary and arguments of each command.

use hypercache_command::spec::Keys;
use hypercache_command::syntax::{Argument, Kind};
use hypercache_command::table::table;
use hypercache_command::{Command, syntax};
use hypercache_resp::ReplyWriter;

use crate::command::Cache;

/// Writes a map from command names to their documentation.
pub fn write(commands: &[&Command], reply: &mut ReplyWriter) {
    static CACHE: Cache = Cache::new();
    reply.map(commands.len());
    for command in commands {
        CACHE.write(command, reply, |reply| document(command, reply));
    }
}

fn document(command: &Command, reply: &mut ReplyWriter) {
    let spec = command.spec;
    let arguments = syntax::parse(spec.syntax).expect("a test parses the syntax of every command");
    let subcommands: Vec<&Command> = table().subcommands_of(command).collect();
    reply.bulk(command.lower_name());
    reply.map(4 + usize::from(!arguments.is_empty()) + usize::from(!subcommands.is_empty()));
    reply.field("summary").bulk(spec.summary);
    reply.field("since").bulk(spec.since);
    reply.field("group").bulk(spec.group.name());
    reply.field("complexity").bulk(spec.complexity);
    if !arguments.is_empty() {
        reply.bulk("arguments");
        let has_keys = spec.keys != Keys::None;
        list(&arguments, has_keys, reply);
    }
    if !subcommands.is_empty() {
        reply.bulk("subcommands");
        write(&subcommands, reply);
    }
}

fn list(arguments: &[Argument], has_keys: bool, reply: &mut ReplyWriter) {
    reply.array(arguments.len());
    arguments.iter().for_each(|argument| describe(argument, has_keys, reply));
}

/// Writes the map that describes one argument, omitting empty fields.
fn describe(argument: &Argument, has_keys: bool, reply: &mut ReplyWriter) {
    let parts = match &argument.kind {
        Kind::OneOf(parts) | Kind::Block(parts) => Some(parts),
        _ => None,
    };
    let is_key = has_keys && argument.kind == Kind::Key;
    let flags: Vec<&str> = [
        (argument.optional, "optional"),
        (argument.multiple, "multiple"),
        (argument.multiple_token, "multiple_token"),
    ]
    .into_iter()
    .filter_map(|(set, name)| set.then_some(name))
    .collect();
    let fields = [parts.is_none(), is_key, argument.token.is_some(), !flags.is_empty(), parts.is_some()];
    reply.map(2 + fields.into_iter().filter(|present| *present).count());
    reply.field("name").bulk(&argument.name);
    reply.field("type").bulk(argument.kind.name());
    if parts.is_none() {
        reply.field("display_text").bulk(&argument.name);
    }
    if is_key {
        // All keys of a command are in its one key specification.
        reply.field("key_spec_index").integer(0);
    }
    if let Some(token) = &argument.token {
        reply.field("token").bulk(token);
    }
    if !flags.is_empty() {
        reply.field("flags").set(flags.len());
        flags.into_iter().for_each(|flag| reply.simple(flag));
    }
    if let Some(parts) = parts {
        reply.bulk("arguments");
        list(parts, has_keys, reply);
    }
}
