//! Compares the commands that clients can send, and the search indexes that they can query.

use hypercache_command::spec::Flags;
use hypercache_command::table::table;
use hypercache_config::environment::RENAMES_VARIABLE;
use hypercache_data::rdb::file::describe_index;

use crate::parity::settings::{Fields, Settings};
use crate::parity::{Area, Comparison, Difference, shell_line};

/// After this version, Redis, Valkey and HyperCache have added different commands.
const LAST_COMMON: [u32; 3] = [7, 0, 0];
/// Older entries of the command table that some servers do not list.
const UNLISTED: [&str; 3] = ["FILTER", "QUIT", "SENTINEL"];

/// The commands that a server with this `INFO` has, unless they are renamed or disabled.
pub fn standard_commands(info: &Fields) -> Vec<&'static str> {
    let numbers = |version: &str| Vec::from_iter(version.split('.').filter_map(|it| it.parse::<u32>().ok()));
    let version = numbers(info.get("redis_version").map_or("", String::as_str)).min(LAST_COMMON.into());
    let old = table().top_level().filter(|command| numbers(command.spec.since) <= version);
    old.map(|command| command.spec.name)
        .filter(|name| !name.contains('.') && !UNLISTED.contains(name))
        .collect()
}

pub(crate) fn compare(source: &Settings, target: &Settings, comparison: &mut Comparison) {
    let (from, to) = (source.name, target.name);
    match source.hidden_commands.as_ref().zip(target.hidden_commands.as_ref()) {
        Some((wanted, present)) => comparison.differences.extend(renames(wanted, present, source, target)),
        None => comparison.unchecked.push("renamed commands"),
    }
    let lacking = source.used_commands.iter().filter(|name| table().find(name.as_bytes()).is_none());
    let lacking = Vec::from_iter(lacking.map(|name| name.to_uppercase()));
    if !lacking.is_empty() {
        let text = format!("{from} has run {}, which {to} does not have", lacking.join(", "));
        // Applications use the commands of a module. The others may be the server's internal ones.
        let is_loss = lacking.iter().any(|name| name.contains('.'));
        comparison.differences.push(Difference::new(Area::Commands, is_loss, text));
    }
    match (&source.indexes, &target.indexes) {
        (Some(wanted), _) if wanted.is_empty() => {}
        (Some(wanted), Some(present)) => {
            // `FT.INFO` omits parts of a definition, so only the operator can create the same index.
            comparison.differences.extend(wanted.iter().filter(|name| !present.contains(name)).map(|name| {
                let text = format!("{} is on {from}, but not on {to}", describe_index(name));
                Difference::new(Area::Indexes, true, text)
                    .with_instruction(format!("send its FT.CREATE to {to}"))
            }));
        }
        _ => comparison.unchecked.push("search indexes"),
    }
}

/// A command that writes was hidden to protect the data, so exposing it is a loss. Managed services hide the others,
/// and the migration needs some of those on the target.
fn renames(wanted: &[&str], present: &[&str], source: &Settings, target: &Settings) -> Option<Difference> {
    let writes =
        |name: &&str| table().find(name.as_bytes()).is_some_and(|it| it.spec.flags.has(Flags::WRITE));
    let exposed = Vec::from_iter(wanted.iter().copied().filter(|name| !present.contains(name)));
    let is_loss = exposed.iter().any(writes);
    let names = exposed.iter().copied().filter(|name| !is_loss || writes(name));
    let entries = Vec::from_iter(present.iter().copied().chain(names).map(|name| format!("{name} \"\"")));
    let (from, to) = (source.name, target.name);
    let text = format!("{from} has renamed or disabled {}, but {to} has not", exposed.join(", "));
    let instruction = format!(
        "{}start {} with `{RENAMES_VARIABLE}={}`; a new name can replace each \"\"",
        if is_loss { "" } else { "after the cut-over, " },
        target.subject(),
        shell_line([entries.join(" ").as_str()])
    );
    (!exposed.is_empty())
        .then(|| Difference::new(Area::Commands, is_loss, text).with_instruction(instruction))
}
