//! `MODULE`. HyperCache cannot load modules, but it lists the ones whose commands are built in, because clients
//! detect JSON, search and the probabilistic types by these names.

use hypercache_command::spec::{Flags, Group, Secrets, Spec, StoreAccess, Tip};
use hypercache_command::{Flow, ReplyError};
use hypercache_command_dispatch::modules::{BUILT_IN, write_list};
use hypercache_resp::{Args, ReplyWriter};

use crate::handler::admin_after_load;
use crate::{Context, Handler, Outcome};

pub const COMMANDS: &[Spec] = &[Spec::container("MODULE", Group::Server, MODULE)
    .with(Flags::PROBE)
    .container_doc("4.0.0", "A container for module commands.")];

const MODULE: &[Spec] =
    &[
        Spec::help("5.0.0"),
        admin_after_load("LIST", 2, &Handler::new(list))
            .stores(StoreAccess::None)
            .tips(&[Tip::Unordered])
            .doc("4.0.0", "Returns the Redis modules whose commands are built in.", "", "O(1)"),
        admin_after_load("LOAD", -3, &Handler::new(load))
            .with(Flags::NO_ASYNC_LOADING)
            .secrets(Secrets::From(3))
            .doc("4.0.0", "Not supported: HyperCache cannot load modules.", "path [arg [arg ...]]", "O(1)"),
        admin_after_load("LOADEX", -3, &Handler::new(load))
            .with(Flags::NO_ASYNC_LOADING)
            .secrets(Secrets::From(3))
            .doc(
                "7.0.0",
                "Not supported: HyperCache cannot load modules.",
                "path [CONFIG name value [CONFIG name value ...]] [ARGS args [ARGS args ...]]",
                "O(1)",
            ),
        admin_after_load("UNLOAD", 3, &Handler::new(unload)).with(Flags::NO_ASYNC_LOADING).doc(
            "4.0.0",
            "Returns an error, because built-in modules cannot be unloaded.",
            "name",
            "O(1)",
        ),
    ];

const NOT_PROVIDED: ReplyError = ReplyError::err("modules are not supported");
const NO_SUCH_MODULE: ReplyError = ReplyError::err("Error unloading module: no such module with that name");
const IS_BUILT_IN: ReplyError = ReplyError::err("Error unloading module: the module is built in");

fn list(_: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    write_list(reply);
    Ok(Flow::Continue)
}

fn load(_: &mut Context<'_>, _: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    Err(NOT_PROVIDED)
}

fn unload(_: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    let exists = BUILT_IN.iter().any(|module| module.name.as_bytes() == &args[2]);
    Err(if exists { IS_BUILT_IN } else { NO_SUCH_MODULE })
}

#[cfg(test)]
mod tests {
    use crate::fixture::Fixture;

    #[test]
    fn clients_can_detect_the_built_in_modules() {
        let mut fixture = Fixture::new();
        let list = fixture.raw("MODULE LIST");
        assert!(list.contains("\r\nReJSON\r\n") && list.contains("\r\nbf\r\n"), "{list}");
        assert!(fixture.raw("HELLO").ends_with(&list));
        assert!(fixture.text("INFO modules").contains("module:name=ReJSON,ver=80800,"));
        assert!(fixture.text("INFO modules").contains("module:name=search,ver=80800,"));
        let commands = fixture.raw("COMMAND LIST FILTERBY MODULE bf");
        assert!(commands.contains("cf.add") && !commands.contains("json."), "{commands}");
    }

    #[test]
    fn modules_cannot_be_loaded_or_unloaded() {
        let mut fixture = Fixture::new();
        for (line, answer) in [
            ("MODULE UNLOAD bf", "-ERR Error unloading module: the module is built in\r\n"),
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
