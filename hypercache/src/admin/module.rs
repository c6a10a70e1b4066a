//! `MODULE`. HyperCache cannot load modules, so the list is always empty.

use crate::admin::Context;
use crate::admin::Handler;
use crate::admin::Outcome;
use crate::command::Flow;
use crate::command::ReplyError;
use crate::command::spec::Flags;
use crate::command::spec::Group;
use crate::command::spec::Spec;
use crate::resp::Args;
use crate::resp::ReplyWriter;

/// The table entries.
pub const COMMANDS: &[Spec] = &[Spec::container("MODULE", Group::Server, MODULE).doc(
    "4.0.0",
    "A container for module commands.",
    "",
    "Depends on subcommand.",
)];

const MODULE: &[Spec] = &[
    Spec::help("5.0.0"),
    admin("LIST", 2, &Handler::new(list)).doc(
        "4.0.0",
        "Returns the loaded modules, which is always an empty list.",
        "",
        "O(1)",
    ),
    admin("LOAD", -3, &Handler::new(load)).doc(
        "4.0.0",
        "Not supported: HyperCache cannot load modules.",
        "path [arg [arg ...]]",
        "O(1)",
    ),
    admin("LOADEX", -3, &Handler::new(load)).doc(
        "7.0.0",
        "Not supported: HyperCache cannot load modules.",
        "path [CONFIG name value [CONFIG name value ...]] [ARGS args [ARGS args ...]]",
        "O(1)",
    ),
    admin("UNLOAD", 3, &Handler::new(unload)).doc(
        "4.0.0",
        "Returns an error, because no modules are loaded.",
        "name",
        "O(1)",
    ),
];

const fn admin(name: &'static str, arity: i16, handler: &'static Handler) -> Spec {
    Spec::node(name, arity, handler)
        .without(Flags::LOADING.and(Flags::STALE))
        .with(Flags::ADMIN.and(Flags::NOSCRIPT))
}

const NOT_PROVIDED: ReplyError = ReplyError::err("modules are not supported");
const NO_SUCH_MODULE: ReplyError = ReplyError::err("Error unloading module: no such module with that name");

fn list(_: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.array(0);
    Ok(Flow::Continue)
}

fn load(_: &mut Context<'_>, _: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    Err(NOT_PROVIDED)
}

fn unload(_: &mut Context<'_>, _: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    Err(NO_SUCH_MODULE)
}

#[cfg(test)]
mod tests {
    use crate::admin::fixture::Fixture;

    #[test]
    fn there_are_no_modules() {
        let mut fixture = Fixture::new();
        for (line, answer) in [
            ("MODULE LIST", "*0\r\n"),
            ("MODULE LOAD /tmp/m.so a b", "-ERR modules are not supported\r\n"),
            ("MODULE LOADEX /tmp/m.so", "-ERR modules are not supported\r\n"),
            ("MODULE UNLOAD m", "-ERR Error unloading module: no such module with that name\r\n"),
            ("MODULE WHAT", "-ERR unknown subcommand 'WHAT'. Try MODULE HELP.\r\n"),
        ] {
            assert_eq!(fixture.raw(line), answer, "{line}");
        }
        assert!(fixture.raw("MODULE HELP").contains("+LOAD path [arg [arg ...]]"));
    }
}
