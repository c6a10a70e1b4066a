//! The node's flags, which derive from the declarations of the settings.

use std::path::PathBuf;

use clap::{Arg, ArgGroup, ArgMatches, Args, Command, FromArgMatches};
use hypercache_config::setting::Declared;
use hypercache_config::{Overrides, setting};

/// The name by which other arguments refer to all of these flags.
const GROUP: &str = "NodeFlags";
/// The heading of these flags in the help.
const HEADING: &str = "Node options";

/// The node's flags. Their values are parsed with the configuration file, so that both give the same errors.
#[derive(Debug)]
pub struct NodeFlags {
    pub overrides: Overrides,
}

fn argument(Declared { key, flag_name, default, setting }: &'static Declared) -> Option<Arg> {
    let (name, (value_name, help)) = flag_name.as_deref().zip(setting.flag)?;
    let is_complete = default.is_empty() || help.contains("[default:");
    let help = if is_complete { help.to_owned() } else { format!("{help} [default: {default}]") };
    let argument =
        Arg::new(key.as_str()).long(name.trim_start_matches('-')).value_name(value_name).help(help);
    Some(match name {
        // As in Redis, the host and the port can be two arguments.
        "--replicaof" => argument.num_args(1..=2).action(clap::ArgAction::Append),
        "--eviction-policy" => argument.visible_alias("eviction"),
        _ => argument,
    })
}

/// Hides a node flag from the help of `import` and `export`, unless it concerns the data directory. It is still accepted,
/// so that these commands can be given the options of the node.
pub fn hide_unless_about_data(argument: Arg) -> Arg {
    const SHOWN: [&str; 6] = ["config", "node-id", "data-dir", "persistence", "databases", "max-memory"];
    let is_unrelated = argument.get_help_heading() == Some(HEADING)
        && argument.get_long().is_some_and(|name| !SHOWN.contains(&name));
    argument.hide(is_unrelated)
}

impl Args for NodeFlags {
    fn augment_args(command: Command) -> Command {
        let config = Arg::new("config")
            .short('c')
            .long("config")
            .value_name("FILE")
            .value_parser(clap::value_parser!(PathBuf))
            .help("Configuration file (YAML) [env: HYPERCACHE_CONFIG]");
        let all = Vec::from_iter(std::iter::once(config).chain(setting::all().iter().filter_map(argument)));
        let group = ArgGroup::new(GROUP).multiple(true).args(all.iter().map(Arg::get_id));
        command.next_help_heading(HEADING).group(group).args(all)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for NodeFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut overrides =
            matches.get_one::<PathBuf>("config").map(Overrides::from_file).unwrap_or_default();
        for Declared { key, flag_name, .. } in setting::all() {
            if let Some(flag) = flag_name
                && let Some(words) = matches.get_many::<String>(key)
            {
                overrides = overrides.with(flag, key, Vec::from_iter(words.cloned()).join(" "));
            }
        }
        Ok(Self { overrides })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|flags| *self = flags)
    }
}
